"""Finds the fields of an EtcdCluster that have no effect, because another field disables their feature."""

from collections.abc import Iterator, Sequence

from etcd_operator.api.cluster.spec import EtcdClusterSpec

_NO_DEFRAGMENTATION = "spec.defragmentation.enabled is false, or omitted with one member"
_INACTIVE_FIELD_ADVICE = {_NO_DEFRAGMENTATION: "Set spec.defragmentation.enabled to true, or remove these fields."}
#: The chart can change the default of the proxy image, so a different image does not show the user's intent.
#: The traffic distribution also applies without the proxy.
_NEVER_REPORTED = ("spec.proxy.enabled", "spec.proxy.image", "spec.proxy.service.trafficDistribution")


def describe_inactive_fields(spec: EtcdClusterSpec, customized_paths: Sequence[str]) -> Iterator[str]:
    """Describe those of `customized_paths` that have no effect. These are the paths that differ from the defaults."""
    customized = [path for path in customized_paths if path not in _NEVER_REPORTED]
    for cause, fields in _disabled_features(spec):
        prefixes = tuple(f"spec.{field}." for field in fields)
        if paths := [path for path in customized if f"{path}.".startswith(prefixes)]:
            advice = _INACTIVE_FIELD_ADVICE.get(cause, "Remove these fields from the spec.")
            yield f"These fields have no effect while {cause}: {', '.join(paths)}. {advice}"


def _disabled_features(spec: EtcdClusterSpec) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Yield each setting that disables a feature, with the fields of that feature."""
    tls_modes = {spec.tls.peer.mode, spec.tls.client.mode}
    if not spec.proxy.enabled:
        yield "spec.proxy.enabled is false", ("proxy",)
    if not spec.network.policy.enabled:
        peers = ("network.from", "network.metricsFrom", "network.backupsTo", "accessControl.passwordLogin.from")
        yield "spec.network.policy.enabled is false", peers
    if not spec.access_control.password_login.enabled:
        yield "spec.accessControl.passwordLogin.enabled is false", ("accessControl.passwordLogin",)
    if spec.storage.medium == "Memory":
        yield "spec.storage.medium is Memory", ("storage.storageClassName", "healing.oldDataRetention")
    if spec.tls.client.mode == "Disabled":
        yield (
            "spec.tls.client.mode is Disabled",
            (
                "tls.client.extraSANs",
                "tls.client.rotationGracePeriod",
                "tls.client.bindingTimeout",
                "options.httpOnClientPort",
            ),
        )
    if tls_modes == {"Disabled"}:
        options = (f"options.extra.{key}" for key in ("cipher-suites", "tls-min-version", "tls-max-version"))
        yield "TLS is disabled", ("tls.certificateDuration", "tls.renewBefore", "tls.caRenewBefore", *options)
    if "Managed" not in tls_modes:
        yield "no TLS mode is Managed", ("tls.caDuration",)
    if spec.options.auto_compaction.mode == "Disabled":
        yield "spec.options.autoCompaction.mode is Disabled", ("options.autoCompaction.retention",)
    if not spec.defragments_automatically:
        fields = ("defragmentation.minUnusedPercent", "defragmentation.minUnusedSize", "defragmentation.window")
        yield _NO_DEFRAGMENTATION, fields
    if spec.recovery.force_from is None:
        fields = ("recovery.confirm", "recovery.acceptDataLoss", "recovery.allowRevisionDecrease")
        yield "spec.recovery.forceFrom is not set", fields
