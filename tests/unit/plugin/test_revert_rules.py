"""Which objects a revert leaves alone, and what it keeps of the others."""

from typing import Any

import pytest

from etcd_operator.core.history.write import Write
from etcd_operator.core.keyspace.layout import Location
from kubectl_etcd.model.past.differences import Comparison, describe_restore
from kubectl_etcd.model.past.revert import Rules, build_replacement, find_dependent, find_obstacle
from kubectl_etcd.model.past.values import Value
from support.past import stored_object

RESTARTED = {"annotations": {"kubectl.kubernetes.io/restartedAt": "now"}}


def value(resource: str, name: str = "a", *, owner: str = "", managers: Any = (), **fields: Any) -> Value:
    """The UID is the name. A manager is NAME or NAME/SUBRESOURCE."""
    location = Location(b"/registry/", resource, "shop")
    entries = [dict(zip(("manager", "subresource"), manager.split("/"), strict=False)) for manager in managers]
    metadata = {"ownerReferences": [{"uid": owner}] if owner else [], "managedFields": entries}
    stored = stored_object("Object", name, metadata=metadata, **fields)
    return Value.of(Write(key=location.key(name), value=stored, revision=2, version=1, location=location))


@pytest.mark.parametrize(
    ("resource", "is_new", "is_protected"),
    [
        ("secrets", False, True),
        ("namespaces", True, True),
        ("persistentvolumeclaims", True, True),
        ("pods", True, False),
    ],
)
def test_owner_of_an_older_object_or_of_data_is_not_deleted(resource: str, is_new: bool, is_protected: bool) -> None:
    comparisons = [
        Comparison(None if is_new else value(resource, "last"), value(resource, "last", owner="middle")),
        Comparison(None, value("statefulsets", "middle", owner="first")),
    ]
    assert bool(find_dependent(value("widgets.example.com", "first"), comparisons)) == is_protected


@pytest.mark.parametrize(
    ("before", "after", "obstacle"),
    [
        (None, value("configmaps", managers=["team", "ci"]), "team changed it too"),
        (value("configmaps"), value("configmaps", managers=["kube-controller-manager"]), "Kubernetes maintains it"),
        (value("persistentvolumes"), value("persistentvolumes", managers=["ci"]), "its disk may be"),
        (None, value("etcdbackups.externaletcd.io", managers=["ci"]), "can destroy data"),
        (value("nodes"), value("nodes", managers=["ci"]), "Kubernetes maintains it"),
        (
            value("deployments", managers=["kubectl/scale"], spec={"replicas": 3}),
            value("deployments", managers=["kubectl/scale", "ci"], spec={"replicas": 20}),
            "kubectl changed it too",
        ),
    ],
)
def test_object_is_skipped(before: Value | None, after: Value, obstacle: str) -> None:
    assert obstacle in find_obstacle(Comparison(before, after), Rules(field_manager="ci", deletes_created=True))


@pytest.mark.parametrize(("image", "is_kept"), [("good", True), ("bad", False)])
def test_restart_is_kept_only_if_nothing_else_in_the_template_is_reverted(image: str, is_kept: bool) -> None:
    earlier = value("deployments", spec={"template": {"spec": {"image": "good"}}})
    live = value("deployments", spec={"template": {"metadata": RESTARTED, "spec": {"image": image}}})
    template = build_replacement(earlier, live)["spec"]["template"]
    assert (template["spec"], "metadata" in template) == ({"image": "good"}, is_kept)


def test_autoscaled_replicas_and_the_live_owner_are_kept() -> None:
    earlier = value("deployments", owner="gone", spec={"replicas": 2, "paused": False})
    live = value("deployments", managers=["kube-controller-manager/scale"], spec={"replicas": 9, "paused": True})
    body = build_replacement(earlier, live)
    assert (body["spec"], body["metadata"]["ownerReferences"]) == ({"replicas": 9, "paused": False}, [])


def test_preview_of_a_restore_counts_from_the_present_to_the_point() -> None:
    pod = value("pods")
    comparisons = [Comparison(None, pod), *[Comparison(pod, None)] * 2, *[Comparison(pod, pod)] * 3]
    assert describe_restore(comparisons) == (
        "1 object will be deleted, 2 will return, and 3 will go back to an earlier version. Namespaces: shop (6)."
    )
