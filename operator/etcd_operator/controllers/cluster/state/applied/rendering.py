"""Defines the applied spec, its rendering and its template hash, and compares the applied spec with the user's spec.

The applied spec is the spec that the members run. Its rendering is the pod template and the etcd settings that the
operator generated from it. The template hash identifies a rendering.

A change that needs a rolling restart or a membership change must not reach the StatefulSet and the ConfigMap directly,
because a pod that crashes would pick up a part of the change. These objects therefore store the applied spec and its
rendering in an annotation, the cluster record (see `resources.records`). The user's later edits are listed as pending
until they are rolled out.
"""

import hashlib
import json
from collections.abc import Mapping
from dataclasses import replace
from typing import Any

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.api.limits import EXTRA_OPTIONS_LIMIT, TOO_LARGE
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.config_map import render_settings
from etcd_operator.controllers.cluster.resources.overlay import overlay_problems
from etcd_operator.controllers.cluster.resources.proxy import proxy_template_problems
from etcd_operator.controllers.cluster.resources.records import Rendering
from etcd_operator.controllers.cluster.resources.stateful_set import render_pod_template
from etcd_operator.controllers.cluster.state.applied.access import password_login_problems
from etcd_operator.controllers.cluster.state.applied.upgrade import without_frequent_snapshots
from etcd_operator.controllers.cluster.state.applied.window import window_problems
from etcd_operator.core.etcd.options import check_extra
from etcd_operator.core.helper.settings import cluster_helper_problems

#: The fields of the applied spec. All other fields take effect immediately.
APPLIED_SPEC_FIELDS = (
    "members",
    "version",
    "image",
    "storage",
    "resources",
    "options",
    "tls",
    "podTemplate",
    "accessControl",
)
#: The paths within those fields that also take effect immediately.
IMMEDIATE_PATHS = (
    ("accessControl", "enabled"),
    ("accessControl", "allowRootForBindings"),
    ("accessControl", "passwordLogin", "transport"),
    ("accessControl", "passwordLogin", "from"),
    ("storage", "deletionPolicy"),
    ("tls", "client", "extraSANs"),
    ("tls", "client", "rotationGracePeriod"),
    ("tls", "client", "bindingTimeout"),
    ("tls", "client", "secretRef"),
    ("tls", "client", "issuerRef"),
    ("tls", "client", "allowClusterIssuer"),
    ("tls", "client", "caRef"),
    ("tls", "peer", "secretRef"),
    ("tls", "peer", "issuerRef"),
    ("tls", "peer", "allowClusterIssuer"),
    ("tls", "peer", "caRef"),
    ("tls", "sharedWithNamespaces"),
    ("tls", "certificateDuration"),
    ("tls", "renewBefore"),
    ("tls", "caDuration"),
    ("tls", "caRenewBefore"),
)
_DEFAULT_FIELDS = EtcdClusterSpec().model_dump(by_alias=True, exclude_none=True, mode="json")


def applied_spec_json(spec: EtcdClusterSpec) -> str:
    """Serialize the fields of the applied spec as canonical JSON."""
    return json.dumps(_applied_fields(spec), sort_keys=True, separators=(",", ":"))


def render(applied: AppliedCluster, spec: EtcdClusterSpec) -> Rendering:
    """Return what this operator version generates for a valid spec, in the form in which the record stores it."""
    applied = replace(applied, spec=spec)
    generated = json.dumps([render_pod_template(applied), render_settings(applied)], sort_keys=True)
    pod_template, settings = json.loads(generated)
    return Rendering(version=spec.version, pod_template=pod_template, settings=settings)


def hash_rendering(rendering: Rendering, restart: str) -> str:
    """Return a short hash of a rendering and the value of the restart annotation.

    It does not hash the spec. A new spec field therefore restarts nothing unless it changes what the members run.
    """
    text = json.dumps([rendering.version, rendering.pod_template, rendering.settings, restart], sort_keys=True)
    return hashlib.sha256(text.encode()).hexdigest()[:10]


def with_initial_hash(applied: AppliedCluster) -> AppliedCluster:
    """Set the template hash of a cluster that has no record. With an invalid spec, return `applied` unchanged."""
    if find_spec_problems(applied.spec):
        return applied
    rendering = render(applied, applied.spec)
    template_hash = hash_rendering(rendering, applied.restart)
    return replace(
        applied,
        template_hash=template_hash,
        stateful_set_hash=template_hash,
        target_hash=template_hash,
        renderings={template_hash: rendering},
    )


def is_rendering_outdated(applied: AppliedCluster) -> bool:
    """Whether this operator version generates something else for the applied spec than what is stored."""
    return bool(applied.template_hash) and applied.renderings.get(applied.template_hash) != render(
        applied, applied.spec
    )


def rendering_changes(applied: AppliedCluster) -> list[str]:
    """Return the paths at which this operator version would change the stored rendering of the applied spec."""
    stored, new = applied.renderings.get(applied.template_hash), render(applied, applied.spec)
    return [
        *_differences(stored and stored.pod_template, new.pod_template, "pod"),
        *_differences(stored and stored.settings, new.settings, "config"),
    ]


def find_spec_problems(spec: EtcdClusterSpec) -> list[str]:
    """Return one message for each error in the spec that the CRD's validation cannot detect."""
    extra = spec.options.extra
    if TOO_LARGE in extra:
        option_problems = [EXTRA_OPTIONS_LIMIT.describe("spec.options.extra")]
    else:
        option_problems = check_extra(spec.version, extra)
    return [
        *option_problems,
        *overlay_problems(spec.pod_template, spec.version),
        *proxy_template_problems(spec.proxy),
        *cluster_helper_problems(spec),
        *window_problems(spec),
        *password_login_problems(spec),
    ]


def pending_spec_paths(user_spec: EtcdClusterSpec, running: EtcdClusterSpec) -> tuple[str, ...]:
    """Return the paths at which the user's spec differs from the running one, such as `spec.version`.

    After bootstrap they never include `spec.members`, which takes effect through membership changes.
    """
    applied = _applied_fields(without_frequent_snapshots(running, user_spec))
    return tuple(_differences(_applied_fields(user_spec), applied, "spec"))


def customized_paths(spec: EtcdClusterSpec) -> list[str]:
    """Return the paths at which the spec differs from the defaults, such as `spec.proxy.replicas`."""
    fields = spec.model_dump(by_alias=True, exclude_none=True, mode="json")
    return _differences(fields, _DEFAULT_FIELDS, "spec")


def target_spec(user_spec: EtcdClusterSpec, running: EtcdClusterSpec) -> EtcdClusterSpec:
    """Return the user's spec with the running volume size and class, which a restart does not change."""
    if user_spec.storage.medium == "Memory":
        return with_running_size(user_spec, running)
    volume_settings = {"size": running.storage.size, "storage_class_name": running.storage.storage_class_name}
    storage = user_spec.storage.model_copy(update=volume_settings)
    return user_spec.model_copy(update={"storage": storage})


def with_running_size(user_spec: EtcdClusterSpec, running: EtcdClusterSpec) -> EtcdClusterSpec:
    """Fill in an omitted `spec.storage.size`."""
    storage = user_spec.storage.model_copy(update={"size": user_spec.storage.size or running.storage.size})
    return user_spec.model_copy(update={"storage": storage})


def _applied_fields(spec: EtcdClusterSpec) -> dict[str, Any]:
    full = spec.model_dump(by_alias=True, exclude_none=True, mode="json")
    fields = {name: full[name] for name in APPLIED_SPEC_FIELDS if name in full}
    fields["storage"]["size"] = str(spec.storage.size_or_default)
    for *parents, last in IMMEDIATE_PATHS:
        section: Any = fields
        for parent in parents:
            section = section.get(parent, {})
        section.pop(last, None)
    for side in ("peer", "client"):  # A CA rotation handles a change between Managed, Provided and Issuer.
        if fields.get("tls", {}).get(side, {}).get("mode") in ("Provided", "Issuer"):
            fields["tls"][side]["mode"] = "Managed"
    return fields


def _differences(one: Any, other: Any, path: str) -> list[str]:
    if isinstance(one, Mapping) and isinstance(other, Mapping):
        return [
            difference
            for name in sorted({*one, *other})
            for difference in _differences(one.get(name), other.get(name), f"{path}.{name}")
        ]
    return [] if one == other else [path]
