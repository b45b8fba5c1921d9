"""Tests for issuing, copying and deleting the Secrets of `spec.clients`."""

import asyncio
import copy
from dataclasses import replace
from typing import Any

import pytest

from etcd_operator.clients.kube.errors import Conflict, Forbidden, KubeError, Unavailable
from etcd_operator.controllers.cluster.execute.executor import ClusterExecutor
from etcd_operator.controllers.cluster.operations.common.steps import (
    Apply,
    CopySecret,
    Delete,
    DeleteCopy,
    IssueLeaf,
    Outcome,
    Step,
)
from etcd_operator.controllers.cluster.operations.order import RULES
from etcd_operator.controllers.cluster.state.observation import Observation, ObservedClientSecrets, copy_write
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject, Secret
from etcd_operator.core.pki.inspection import inspect
from etcd_operator.core.problem import Problem
from etcd_operator.core.rejections import FailedWrites, Rejection
from etcd_operator.core.steps import MergePatch
from support.builders import NAMES, UID, edited, make_ca, make_state, observation, with_object, with_spec, without
from support.fakes.context import make_context
from support.manifests import secret_data
from support.plans import only_step, plan_for
from support.status import progressing_condition
from unit.controllers.cluster.operations.access.builders import (
    COPY_KEY,
    SHOP,
    current_copy,
    namespace,
    source,
    unowned_copy,
    with_clients,
)

WEB: dict[str, Any] = {"name": "web"}


def progressing_text(observed: Observation) -> str:
    condition = progressing_condition(make_state(observed), Outcome(plan=plan_for(observed)))
    return f"{condition.reason}: {condition.message}"


# --- in the cluster's own namespace -----------------------------------------------------------------------------------


def test_client_gets_named_client_only_certificate() -> None:
    observed = without(with_clients(WEB), "secrets", "a-client-web")
    step = only_step(observed)
    assert isinstance(step, IssueLeaf)
    kube = Recorder()
    run_step(kube, step)
    (manifest,) = kube.applied
    assert (manifest["metadata"]["name"], manifest["metadata"]["namespace"]) == ("a-client-web", "ns")
    assert manifest["metadata"]["ownerReferences"][0]["uid"] == UID
    data = secret_data(manifest)
    info = inspect(data["tls.crt"])
    assert (info.common_name, info.client, info.server) == ("web", True, False)
    assert data["ca.crt"] == make_ca("client").cert_pem
    assert data["endpoints"] == b"https://a.ns.svc:2379"
    assert data["http-endpoints"] == b"https://a.ns.svc:2382"


def test_copy_has_every_key_of_the_client_secret() -> None:
    step = only_step(with_clients(SHOP, has_finalizer=True))
    assert isinstance(step, CopySecret)
    assert step.manifest["data"] == source()["data"]


def test_no_client_secret_before_bootstrap() -> None:
    observed = with_spec(observation(recorded=False), clients=[WEB])
    assert not any("client-web" in str(step) for step in plan_for(observed).steps)


def test_up_to_date_secrets_need_no_steps() -> None:
    assert plan_for(with_clients(WEB)).rule == "steady_state"
    assert (
        plan_for(with_clients(SHOP, has_finalizer=True, copies={COPY_KEY: Secret(current_copy())})).rule
        == "steady_state"
    )


def test_expiring_client_certificate_is_renewed() -> None:
    observed = with_object(with_clients(WEB), "secrets", source(days=61))
    step = only_step(observed)
    assert isinstance(step, IssueLeaf)
    assert "a-client-web expires at" in step.reason


def test_removed_owner_reference_is_restored() -> None:
    observed = edited(
        with_clients(WEB), "secrets", "a-client-web", lambda item: item["metadata"].pop("ownerReferences")
    )
    step = only_step(observed)
    assert isinstance(step, Apply)
    assert secret_data(step.manifest) == secret_data(source())


def test_secret_of_removed_client_is_deleted_only_if_owned() -> None:
    observed = with_object(with_clients(WEB), "secrets", source("worker"))
    step = only_step(observed)
    assert isinstance(step, Delete)
    assert (step.kind, step.name) == ("Secret", "a-client-worker")
    unowned = edited(observed, "secrets", "a-client-worker", lambda item: item["metadata"].pop("ownerReferences"))
    assert plan_for(unowned).rule == "steady_state"


def test_unowned_secret_is_reported_without_blocking_other_clients() -> None:
    observed = without(with_clients(WEB, {"name": "worker"}), "secrets", "a-client-web", "a-client-worker")
    observed = replace(observed, client_secrets=ObservedClientSecrets(name_conflicts=frozenset({"a-client-web"})))
    step = only_step(observed)
    assert isinstance(step, IssueLeaf)
    assert step.request.secret == "a-client-worker"
    observed = with_object(observed, "secrets", source("worker"))
    assert plan_for(observed).rule == "steady_state"
    assert progressing_text(observed).startswith(
        "ClientSecretSyncFailed: Secret a-client-web exists and does not belong to this EtcdCluster"
    )


def test_client_rules_run_after_etcd_rules() -> None:
    names = [rule.name for rule in RULES]
    acting = [name for name in names if not name.startswith("wait_for")]
    of_clients = ["sync_client_secrets", "add_copies_finalizer", "sync_secret_copies", "remove_copies_finalizer"]
    assert [name for name in acting[acting.index("confirm_restore") :] if name in of_clients] == of_clients
    assert acting[-1] == "resolve_nospace_alarm", "it repeats while the database is full"


# --- in other namespaces ----------------------------------------------------------------------------------------------


def test_finalizer_is_added_before_first_copy() -> None:
    step = only_step(with_clients(SHOP))
    assert isinstance(step, MergePatch)
    assert (step.body, step.resource_version) == ({"metadata": {"finalizers": [n.CLIENT_COPIES_FINALIZER]}}, "7")


def test_copy_has_no_cluster_label_or_owner() -> None:
    step = only_step(with_clients(SHOP, has_finalizer=True))
    assert isinstance(step, CopySecret)
    assert step.manifest["type"] == "kubernetes.io/tls"
    assert (step.target, step.uid) == (COPY_KEY, "")
    assert secret_data(step.manifest) == secret_data(source())
    metadata = step.manifest["metadata"]
    assert n.CLUSTER_LABEL not in metadata["labels"]
    assert "ownerReferences" not in metadata


def test_outdated_copy_is_updated() -> None:
    old = current_copy()
    old["data"] = {**old["data"], "ca.crt": ""}
    step = only_step(with_clients(SHOP, has_finalizer=True, copies={COPY_KEY: Secret(old)}))
    assert isinstance(step, CopySecret)
    assert step.uid == old["metadata"]["uid"]


@pytest.mark.parametrize(
    ("label", "agrees"), [("ns", True), ("other_ns", True), ("ns_other", True), ("", False), ("nsx", False)]
)
def test_opt_in_label_must_list_cluster_namespace(label: str, agrees: bool) -> None:
    assert bool(plan_for(with_clients(SHOP, namespaces={"shop": KubeObject(namespace(label))})).steps) is agrees


@pytest.mark.parametrize(
    ("elsewhere", "expected_text"),
    [
        ({"namespaces": {"shop": None}}, f"To allow them, run 'kubectl label namespace shop {n.ACCEPTS_CLIENTS}=ns'"),
        ({"namespaces": {"shop": KubeObject(namespace(deletionTimestamp="now"))}}, "Namespace shop is being deleted"),
        ({"read_errors": {"shop": "Denied."}}, "cannot access namespace shop. Denied."),
    ],
)
def test_blocked_copy_is_reported_with_remediation(elsewhere: dict[str, Any], expected_text: str) -> None:
    observed = with_clients(SHOP, **elsewhere)
    assert plan_for(observed).rule == "steady_state"
    assert progressing_text(observed).startswith("ClientSecretSyncFailed: ")
    assert expected_text in progressing_text(observed)


@pytest.mark.parametrize("live", [namespace(""), namespace("other"), namespace("other", deletionTimestamp="now")])
def test_namespace_without_opt_in_looks_like_missing_namespace(live: Manifest) -> None:
    missing = with_clients(SHOP, namespaces={"shop": None})
    assert progressing_text(with_clients(SHOP, namespaces={"shop": KubeObject(live)})) == progressing_text(missing)


def test_own_namespace_needs_no_label_or_copy() -> None:
    observed = with_clients({"name": "web", "namespaces": ["ns"]}, namespaces={})
    assert plan_for(observed).rule == "steady_state"
    assert progressing_text(observed).startswith("Reconciled")


@pytest.mark.parametrize("client", [WEB, {"name": "worker", "namespaces": ["shop"]}])
def test_copy_is_deleted_when_no_longer_requested(client: dict[str, Any]) -> None:
    observed = with_clients(client, has_finalizer=True, copies={COPY_KEY: Secret(current_copy())})
    (step,) = (entry for entry in plan_for(observed).steps if isinstance(entry, DeleteCopy))
    assert (step.target, step.uid) == (COPY_KEY, current_copy()["metadata"]["uid"])


def test_copy_is_deleted_when_namespace_opts_out() -> None:
    observed = with_clients(
        SHOP,
        has_finalizer=True,
        copies={COPY_KEY: Secret(current_copy())},
        namespaces={"shop": KubeObject(namespace(""))},
    )
    step = only_step(observed)
    assert isinstance(step, DeleteCopy)
    assert "no longer allows the copy" in step.reason


@pytest.mark.parametrize(
    "elsewhere",
    [
        {"read_errors": {"shop": "no right to"}},
        {"namespaces": {"shop": KubeObject(namespace(deletionTimestamp="now"))}},
    ],
)
def test_copy_is_kept_in_unreadable_or_terminating_namespace(elsewhere: dict[str, Any]) -> None:
    assert (
        plan_for(with_clients(SHOP, has_finalizer=True, copies={COPY_KEY: Secret(current_copy())}, **elsewhere)).rule
        == "steady_state"
    )


@pytest.mark.parametrize("annotations", [None, {n.CLIENT_UID: "uid-of-another"}])
def test_unowned_copy_is_not_overwritten_or_deleted(annotations: dict[str, str] | None) -> None:
    unowned = unowned_copy(annotations)
    observed = with_clients(SHOP, has_finalizer=True, copies={COPY_KEY: Secret(unowned)})
    assert plan_for(observed).rule == "steady_state"
    assert (
        "Secret ns.a-client-web in namespace shop exists and does not belong to this EtcdCluster"
        in progressing_text(observed)
    )
    step = only_step(with_clients(WEB, has_finalizer=True, copies={COPY_KEY: Secret(unowned)}))
    assert isinstance(step, MergePatch)  # An unowned Secret does not keep the finalizer.


def test_finalizer_is_removed_after_last_copy() -> None:
    step = only_step(with_clients(WEB, has_finalizer=True))
    assert isinstance(step, MergePatch)
    assert step.body == {"metadata": {"finalizers": []}}
    terminating = current_copy(deletionTimestamp="now", annotations={n.CLIENT_UID: UID})
    assert (
        plan_for(with_clients(WEB, has_finalizer=True, copies={COPY_KEY: Secret(terminating)})).rule == "steady_state"
    )


def test_finalizer_is_kept_while_copies_cannot_be_listed() -> None:
    observed = with_clients(WEB, has_finalizer=True, list_error="no right to list")
    assert plan_for(observed).rule == "steady_state"
    assert "Secrets in other namespaces cannot be listed" in progressing_text(observed)


def test_rejected_copy_is_reported_and_retried() -> None:
    rejection = Rejection(problem=Problem(reason="", message="exceeded quota"), retry_due=False)
    observed = replace(with_clients(SHOP, has_finalizer=True), handled_rejections={copy_write(COPY_KEY): rejection})
    assert plan_for(observed).rule == "steady_state"
    assert "Secret ns.a-client-web cannot be written to namespace shop: exceeded quota" in progressing_text(observed)
    due = {copy_write(COPY_KEY): replace(rejection, retry_due=True)}
    assert isinstance(only_step(replace(observed, handled_rejections=due)), CopySecret)


def test_clients_without_tls_are_reported() -> None:
    observed = with_spec(observation(tls={"client": {"mode": "Disabled"}}), clients=[WEB])
    assert plan_for(observed).rule == "steady_state"
    assert "client TLS is disabled" in progressing_text(observed)


def test_operator_secret_names_are_not_client_secrets() -> None:
    assert NAMES.client_secret("ca") == NAMES.client_ca
    assert NAMES.client_of_secret(NAMES.client_ca) is None
    assert NAMES.client_of_secret(NAMES.client_access) is None
    assert NAMES.client_of_secret("a-client-web") == "web"


# --- execution --------------------------------------------------------------------------------------------------------


class Recorder:
    """A fake API server that records writes, or raises `error`."""

    def __init__(self, error: KubeError | None = None) -> None:
        self.error = error
        self.applied: list[Manifest] = []
        self.created: list[Manifest] = []
        self.deleted: list[tuple[str, str | None, str, str | None]] = []
        self.patched: list[Manifest] = []

    async def get(self, *_: object) -> None:
        return None

    async def apply(self, manifest: Manifest) -> Manifest:
        return self._take(self.applied, manifest)

    async def create(self, manifest: Manifest) -> Manifest:
        return self._take(self.created, manifest)

    async def patch(self, resource: object, namespace: str, name: str, patch: Manifest) -> Manifest:
        return self._take(self.patched, patch)

    async def delete(self, resource: Any, namespace: str, name: str, *, uid: str | None = None) -> bool:
        if self.error:
            raise self.error
        self.deleted.append((resource.kind, namespace, name, uid))
        return True

    def _take(self, into: list[Manifest], manifest: Manifest) -> Manifest:
        if self.error:
            raise self.error
        into.append(copy.deepcopy(manifest))
        return manifest


def run_step(kube: Recorder, step: Step, failed_writes: FailedWrites | None = None) -> None:
    executor = ClusterExecutor(
        context=make_context(kube),
        raw={"metadata": {"name": "a", "namespace": "ns"}},
        failed_writes=failed_writes or FailedWrites(),
        endpoints={},
        cluster_id="",
    )
    asyncio.run(executor.send(step))


def test_copy_is_created_if_absent_and_updated_by_uid() -> None:
    kube = Recorder()
    run_step(kube, only_step(with_clients(SHOP, has_finalizer=True)))
    assert (len(kube.created), len(kube.applied)) == (1, 0)
    old = current_copy()
    old["data"] = {}
    run_step(kube, only_step(with_clients(SHOP, has_finalizer=True, copies={COPY_KEY: Secret(old)})))
    assert [item["metadata"]["uid"] for item in kube.applied] == [old["metadata"]["uid"]]


def test_copy_is_deleted_with_uid_precondition() -> None:
    kube = Recorder()
    run_step(
        kube,
        only_step(
            with_clients(
                SHOP,
                has_finalizer=True,
                copies={COPY_KEY: Secret(current_copy())},
                namespaces={"shop": KubeObject(namespace(""))},
            )
        ),
    )
    assert kube.deleted == [("Secret", *COPY_KEY, current_copy()["metadata"]["uid"])]


def test_finalizer_patch_has_preconditions() -> None:
    kube = Recorder()
    run_step(kube, only_step(with_clients(SHOP)))
    (patch,) = kube.patched
    assert patch["metadata"] == {"uid": UID, "resourceVersion": "7", "finalizers": [n.CLIENT_COPIES_FINALIZER]}


@pytest.mark.parametrize(
    ("error", "message"),
    [
        (Forbidden(status=403, reason="Forbidden", message="exceeded quota"), "exceeded quota"),
        (Unavailable(status=500, reason="InternalError", message="after 3.1 s"), "the API server did not respond"),
    ],
)
def test_rejected_copy_does_not_fail_reconcile(error: KubeError, message: str) -> None:
    failed_writes = FailedWrites()
    step = only_step(with_clients(SHOP, has_finalizer=True))
    run_step(Recorder(error), step, failed_writes=failed_writes)
    assert failed_writes.rejections(0.0, handled=True)[copy_write(COPY_KEY)].problem.message == message
    run_step(Recorder(), step, failed_writes=failed_writes)
    assert not failed_writes.rejections(0.0, handled=True)


def test_concurrently_created_secret_raises_conflict() -> None:
    with pytest.raises(Conflict):
        run_step(
            Recorder(Conflict(status=409, reason="AlreadyExists", message="x")),
            only_step(with_clients(SHOP, has_finalizer=True)),
        )
