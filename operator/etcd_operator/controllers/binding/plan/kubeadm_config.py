"""Updates the etcd settings in the kubeadm-config ConfigMap, which kubeadm uses to upgrade and join nodes.

Without this update, the next `kubeadm upgrade` would point an API server back to its previous etcd.
Source: kubeadm's ClusterConfiguration, v1beta3 and v1beta4 (k8s.io/kubernetes, cmd/kubeadm/app/apis/kubeadm).
"""

import json
from contextlib import suppress
from typing import Any

from etcd_operator.controllers.binding.state.client_config import (
    BOUND_BY,
    COMPACTION_FLAG,
    ORIGINAL,
    EtcdClientConfig,
    parse_json_annotation,
)
from etcd_operator.core.apiserver import static_pod
from etcd_operator.core.apiserver.arguments import DEFAULT_PREFIX, LIST_FLAGS
from etcd_operator.core.apiserver.overrides import OVERRIDES_FLAG, Overrides, parse_overrides
from etcd_operator.core.apiserver.static_pod import ManifestError
from etcd_operator.core.apiserver.task import TLS_FILES_BY_FLAG
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject

_CONFIG_KEY = "ClusterConfiguration"
_PREFIX_FLAG = "etcd-prefix"
#: The key for the original compaction interval in the `ORIGINAL` annotation. It exists only while the binding overrides
#: that interval.
_COMPACTION_KEY = "compactionInterval"
#: The key for the original --etcd-servers-overrides. It exists once the binding has changed that flag.
_OVERRIDES_KEY = "overrides"
#: Path, without extension, of the API server's client certificate and key for kubeadm's stacked etcd.
_STACKED_CLIENT_CERT = "/etc/kubernetes/pki/apiserver-etcd-client"


def kubeadm_config_patch(config_map: Manifest, desired: EtcdClientConfig, identity: str) -> Manifest | None:
    """Build the merge patch that sets the desired etcd and records the original settings and the binding's identity.

    Returns None if the ConfigMap is up to date or has no valid ClusterConfiguration.
    """
    before = _read(config_map)
    if before is None:
        return None
    etcd: dict[str, Any] = {"endpoints": list(desired.servers)}
    for field, flag in (("caFile", "etcd-cafile"), ("certFile", "etcd-certfile"), ("keyFile", "etcd-keyfile")):
        if path := desired.flags[flag]:
            etcd[field] = path
    prefix = desired.flags[_PREFIX_FLAG]
    after = {**before, "etcd": {"external": etcd}}
    after = _with_argument(after, _PREFIX_FLAG, None if prefix == DEFAULT_PREFIX else prefix)
    original = json.dumps({"etcd": before.get("etcd"), "prefix": _argument(before, _PREFIX_FLAG)}, sort_keys=True)
    map_annotations = KubeObject(config_map).annotations
    saved_settings = map_annotations.get(ORIGINAL, original) if map_annotations.get(BOUND_BY) == identity else original
    after, saved_settings = _with_compaction(after, saved_settings, desired.flags.get(COMPACTION_FLAG))
    after, saved_settings = _with_overrides(after, saved_settings, desired.flags.get(OVERRIDES_FLAG))
    return None if after == before else _patch(config_map, after, saved_settings, identity)


def overriding_flags(config_map: Manifest) -> list[str]:
    """Return the flags in apiServer.extraArgs that would take precedence over the etcd section."""
    config = _read(config_map) or {}
    return [flag for flag in ("etcd-servers", *TLS_FILES_BY_FLAG) if _argument(config, flag) is not None]


def configured_overrides(config_map: Manifest) -> Overrides:
    """Return the overrides that kubeadm gives to a node that it upgrades or joins."""
    return parse_overrides(_argument(_read(config_map) or {}, OVERRIDES_FLAG))


def _with_compaction(config: dict[str, Any], saved_settings: str, interval: str | None) -> tuple[dict[str, Any], str]:
    """Set the compaction interval and save the original one. If `interval` is None, restore the saved one."""
    try:
        saved = parse_json_annotation(ORIGINAL, saved_settings)
    except ValueError:
        return _with_argument(config, COMPACTION_FLAG, interval) if interval else config, saved_settings
    if interval is not None:
        saved.setdefault(_COMPACTION_KEY, _argument(config, COMPACTION_FLAG))
        config = _with_argument(config, COMPACTION_FLAG, interval)
    elif _COMPACTION_KEY in saved:
        config = _with_argument(config, COMPACTION_FLAG, saved.pop(_COMPACTION_KEY))
    return config, json.dumps(saved, sort_keys=True)


def _with_overrides(config: dict[str, Any], saved_settings: str, value: str | None) -> tuple[dict[str, Any], str]:
    """Set or remove --etcd-servers-overrides, and save its original value."""
    current = _argument(config, OVERRIDES_FLAG)
    if current != value:
        with suppress(ValueError):
            saved = {_OVERRIDES_KEY: current, **parse_json_annotation(ORIGINAL, saved_settings)}
            saved_settings = json.dumps(saved, sort_keys=True)
    return _with_argument(config, OVERRIDES_FLAG, value), saved_settings


def original_flags(config_map: Manifest, identity: str) -> dict[str, str] | None:
    """Return the etcd flags that kubeadm generated before this binding changed the ConfigMap, or None if it did not.

    Mirrors cmd/kubeadm/app/phases/controlplane/manifests.go. Raises ValueError if the annotation is unreadable.
    """
    saved_settings = _original_settings(config_map, identity)
    if saved_settings is None:
        return None
    external = (saved_settings.get("etcd") or {}).get("external")
    flags = {
        "etcd-servers": ",".join(external["endpoints"]) if external else _stacked_etcd_url(config_map),
        "etcd-cafile": (external or {}).get("caFile", "" if external else "/etc/kubernetes/pki/etcd/ca.crt"),
        "etcd-certfile": (external or {}).get("certFile", "" if external else f"{_STACKED_CLIENT_CERT}.crt"),
        "etcd-keyfile": (external or {}).get("keyFile", "" if external else f"{_STACKED_CLIENT_CERT}.key"),
        _PREFIX_FLAG: saved_settings.get("prefix") or "",
        COMPACTION_FLAG: saved_settings.get(_COMPACTION_KEY, _argument(_read(config_map) or {}, COMPACTION_FLAG)),
        OVERRIDES_FLAG: saved_settings.get(_OVERRIDES_KEY, _argument(_read(config_map) or {}, OVERRIDES_FLAG)),
    }
    return {name: str(value) for name, value in flags.items() if value}


def _stacked_etcd_url(config_map: Manifest) -> str:
    """Return the stacked etcd's loopback URL. Its IP family is that of the first range in `serviceSubnet`."""
    networking = (_read(config_map) or {}).get("networking") or {}
    primary_range = str(networking.get("serviceSubnet", "")).partition(",")[0]
    return "https://[::1]:2379" if ":" in primary_range else "https://127.0.0.1:2379"


def _original_settings(config_map: Manifest, identity: str) -> dict[str, Any] | None:
    map_annotations = KubeObject(config_map).annotations
    if map_annotations.get(BOUND_BY) != identity or ORIGINAL not in map_annotations:
        return None
    return parse_json_annotation(ORIGINAL, map_annotations[ORIGINAL])


def kubeadm_revert_patch(config_map: Manifest, identity: str, *, drops_overrides: bool = False) -> Manifest | None:
    """Build the merge patch that restores the original etcd settings, or return None if this binding recorded none.

    An earlier --etcd-servers-overrides is never restored, because its etcd may be deleted by now. The present one is
    removed with `drops_overrides`. Raises ValueError if the annotation is unreadable.
    """
    current, saved_settings = _read(config_map), _original_settings(config_map, identity)
    if current is None:
        return None
    after = _with_argument(current, OVERRIDES_FLAG, None) if drops_overrides else current
    if saved_settings is None:
        return None if after == current else _patch(config_map, after, None, None)
    after = {key: value for key, value in after.items() if key != "etcd"}
    if saved_settings.get("etcd") is not None:
        after["etcd"] = saved_settings["etcd"]
    if _COMPACTION_KEY in saved_settings:
        after = _with_argument(after, COMPACTION_FLAG, saved_settings[_COMPACTION_KEY])
    return _patch(config_map, _with_argument(after, _PREFIX_FLAG, saved_settings.get("prefix")), None, None)


def _read(config_map: Manifest) -> dict[str, Any] | None:
    try:
        return static_pod.read(((config_map.get("data") or {}).get(_CONFIG_KEY) or "").encode())
    except ManifestError:
        return None


def _patch(config_map: Manifest, after: dict[str, Any], original: str | None, identity: str | None) -> Manifest:
    """Include the resourceVersion, because the patch replaces the whole document and would lose a concurrent edit."""
    version = config_map["metadata"]["resourceVersion"]
    return {
        "metadata": {"resourceVersion": version, "annotations": {ORIGINAL: original, BOUND_BY: identity}},
        "data": {_CONFIG_KEY: static_pod.write(after).decode()},
    }


def _argument(config: dict[str, Any], flag: str) -> str | None:
    """Return the effective value of a flag in apiServer.extraArgs. Since v1beta4, a flag can be repeated."""
    match config:
        case {"apiServer": {"extraArgs": dict(arguments)}}:  # v1beta3
            pairs = list(arguments.items())
        case {"apiServer": {"extraArgs": list(entries)}}:
            pairs = [(entry.get("name"), entry.get("value")) for entry in entries if isinstance(entry, dict)]
        case _:
            return None
    values = [str(value) for name, value in pairs if _is_flag(name, flag) and value is not None]
    if not values:
        return None
    return ",".join(values) if flag in LIST_FLAGS else values[-1]


def _is_flag(name: object, flag: str) -> bool:
    return str(name).replace("_", "-") == flag


def _with_argument(config: dict[str, Any], flag: str, value: str | None) -> dict[str, Any]:
    if _argument(config, flag) == value:
        return config
    server = dict(config.get("apiServer") or {})
    arguments = server.get("extraArgs") or ({} if str(config.get("apiVersion", "")).endswith("v1beta3") else [])
    if isinstance(arguments, dict):
        extra_args: Any = {name: other for name, other in arguments.items() if not _is_flag(name, flag)}
        extra_args |= {} if value is None else {flag: value}
    else:
        extra_args = [argument for argument in arguments if not _is_flag(argument.get("name"), flag)]
        extra_args += [] if value is None else [{"name": flag, "value": value}]
    server["extraArgs"] = extra_args
    return {**config, "apiServer": server}
