"""Configuration keys of etcd 3.5 to 3.7 that the operator manages and `spec.options.extra` rejects.

The code that writes the configuration file checks separately whether an etcd version supports a key.
"""

from typing import Any

from etcd_operator.api.base import INT_OR_STRING

_STORAGE = "the operator places the data on the volumes of spec.storage"
_ADDRESS = "addresses and ports belong to the operator; status.endpoints tells them"
_MEMBERSHIP = "members are set by spec.members, and the operator alone founds and joins them"
_DISCOVERY = "members find each other through their Service"
_TLS = "TLS is set under spec.tls"
_LOG = "the operator reads etcd's log to tell why a member fails; log-level may be set"

#: Large enough for real configurations, and small enough to validate on every reconcile.
MAX_EXTRA_OPTIONS = 64

#: Maps each key to the explanation in its validation message.
OWNED_OPTIONS: dict[str, str] = {
    "name": "members are named after the EtcdCluster",
    "data-dir": _STORAGE,
    "wal-dir": _STORAGE,
    "listen-peer-urls": _ADDRESS,
    "listen-client-urls": _ADDRESS,
    "listen-client-http-urls": _ADDRESS,
    "listen-metrics-urls": _ADDRESS,
    "initial-advertise-peer-urls": _ADDRESS,
    "advertise-client-urls": _ADDRESS,
    "initial-cluster": _MEMBERSHIP,
    "initial-cluster-state": _MEMBERSHIP,
    "initial-cluster-token": _MEMBERSHIP,
    "max-learners": "every member must hold the same number, or members disagree for good",
    "strict-reconfig-check": "without it a membership change could cost the quorum",
    "force-new-cluster": "it throws the other members away, at every restart again",
    "unsafe-no-fsync": "acknowledged writes would be lost with the power",
    "discovery": _DISCOVERY,
    "discovery-config": _DISCOVERY,
    "discovery-proxy": _DISCOVERY,
    "discovery-srv": _DISCOVERY,
    "discovery-srv-name": _DISCOVERY,
    "client-transport-security": _TLS,
    "peer-transport-security": _TLS,
    "self-signed-cert-validity": _TLS,
    "experimental-peer-skip-client-san-verification": _TLS,
    "logger": _LOG,
    "log-format": _LOG,
    "log-outputs": _LOG,
    "enable-log-rotation": _LOG,
    "log-rotation-config-json": _LOG,
    "quota-backend-bytes": "use spec.options.quotaBackendBytes",
    "heartbeat-interval": "use spec.options.heartbeatInterval",
    "election-timeout": "use spec.options.electionTimeout",
    "snapshot-count": "use spec.options.snapshotCount",
    "auto-compaction-mode": "use spec.options.autoCompaction",
    "auto-compaction-retention": "use spec.options.autoCompaction",
}

_BOOLEAN = {"type": "boolean"}
_OBJECT = {"type": "object", "x-kubernetes-preserve-unknown-fields": True}
#: Schemas of the keys that are not IntOrString. A value of another type gets a type error instead of the explanation.
_VALUE_SCHEMAS: dict[str, dict[str, Any]] = {
    "client-transport-security": _OBJECT,
    "peer-transport-security": _OBJECT,
    "discovery-config": _OBJECT,
    "log-outputs": {"type": "array", "items": {"type": "string"}, "x-kubernetes-list-type": "atomic"},
    "enable-log-rotation": _BOOLEAN,
    "experimental-peer-skip-client-san-verification": _BOOLEAN,
    "force-new-cluster": _BOOLEAN,
    "strict-reconfig-check": _BOOLEAN,
    "unsafe-no-fsync": _BOOLEAN,
}


def extra_schema() -> dict[str, Any]:
    """Return the JSON schema of `spec.options.extra`, which accepts any key except OWNED_OPTIONS.

    CEL can access only declared properties, so each forbidden key is declared with a rule that always fails.
    """
    return {
        "type": "object",
        "maxProperties": MAX_EXTRA_OPTIONS,
        "x-kubernetes-preserve-unknown-fields": True,
        "properties": {key: _forbidden_key_schema(key) for key in sorted(OWNED_OPTIONS)},
    }


def _forbidden_key_schema(key: str) -> dict[str, Any]:
    explanation = OWNED_OPTIONS[key]
    rule = {"rule": "false", "message": f"is the operator's business: {explanation}"}
    value_schema = _VALUE_SCHEMAS.get(key, INT_OR_STRING)
    return {"description": f"Not accepted: {explanation}.", **value_schema, "x-kubernetes-validations": [rule]}
