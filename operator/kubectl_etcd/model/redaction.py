"""Removes confidential values from the objects and logs of a support archive."""

import json
import re
from collections.abc import Collection
from typing import Any

from etcd_operator.core.kube.names import GROUP

REDACTED = "REDACTED"

#: Fields in which users can put arbitrary values, at any depth. Pod templates also occur in EtcdCluster specs.
_FREE_FORM_FIELDS = ("args", "command", "httpHeaders", "volumeAttributes", "flexVolume")
#: Prefixes of the annotations to keep. Others are redacted: kubectl and GitOps tools store whole manifests in them.
_KEPT_ANNOTATIONS = (f"{GROUP}/", "pv.kubernetes.io/", "volume.kubernetes.io/", "deployment.kubernetes.io/")
_CREDENTIALS = (
    # The END line is optional, because a truncated message can lack it.
    re.compile(r"()-----BEGIN [A-Z ]*PRIVATE KEY-----[\w\s+/=\\]*(?:-----END [A-Z ]*PRIVATE KEY-----)?"),
    re.compile(r"(?i)(AGE-SECRET-KEY-)[\w-]{2,}"),
    re.compile(r"(://)[^/\s:@\"]+:[^/\s@\"]+(?=@)"),
    re.compile(r"(?i)(\bBearer )[\w.~+/=-]+"),
    re.compile(r"(?i)((?:\bsig|signature|credential|token|password|secret|access_?key|accountkey)=)[^\s&\"'\\]+"),
    # etcd logs the token of a client that fails to authenticate.
    re.compile(r'(?i)("(?:token|password)": ?")[^"]+'),
)


def redact_text(text: str) -> str:
    """Remove private keys and common forms of credentials."""
    for pattern in _CREDENTIALS:
        text = pattern.sub(rf"\g<1>{REDACTED}", text)
    return text


def redact(value: Any) -> Any:
    """Return a redacted copy of decoded JSON."""
    if isinstance(value, dict):
        return {key: _redact_field(key, child) for key, child in value.items() if key != "managedFields"}
    if isinstance(value, list):
        return [redact(child) for child in value]
    if not isinstance(value, str):
        return value
    may_contain_spec = value.lstrip().startswith("{") or '"containers"' in value
    return _redact_embedded_json(value) if may_contain_spec else redact_text(value)


def _redact_field(key: str, value: Any) -> Any:
    if key == "env" and isinstance(value, list):
        return [_redact_variable(variable) for variable in value]
    if key == "annotations" and isinstance(value, dict):
        return {name: redact(text) if name.startswith(_KEPT_ANNOTATIONS) else REDACTED for name, text in value.items()}
    # The API server does not validate spec.podTemplate, so env and annotations can have any type.
    return REDACTED if key in (*_FREE_FORM_FIELDS, "env", "annotations") else redact(value)


def _redact_variable(variable: Any) -> Any:
    if not isinstance(variable, dict):
        return REDACTED
    return {key: value if key in ("name", "valueFrom") else REDACTED for key, value in variable.items()}


def _redact_embedded_json(text: str) -> str:
    """Redact JSON that is stored in a string, such as the operator's saved copies of an EtcdCluster's spec."""
    try:
        return json.dumps(redact(json.loads(text)))
    except ValueError:
        return f"{REDACTED} (not a single JSON document)"


def lines_for_namespaces(log: str, namespaces: Collection[str]) -> str:
    """Remove the operator's log lines about other namespaces, in the JSON or console format."""
    kept = []
    for line in log.splitlines(keepends=True):
        match = re.search(r'(?:"namespace": "|\bnamespace=)([a-z0-9-]+)', line)
        if match is None or match[1] in namespaces:
            kept.append(line)
    return "".join(kept)
