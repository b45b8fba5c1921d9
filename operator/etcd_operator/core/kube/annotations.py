"""Finds annotations on the operator's resources that look like instructions to the operator but have no effect.

The API server cannot validate the annotations of a custom resource.
"""

import re
from difflib import get_close_matches
from itertools import islice

from etcd_operator.api.backup import INHERITED_RECIPIENTS
from etcd_operator.api.base import MIGRATION_UID
from etcd_operator.api.binding import MIGRATION_INSTRUCTIONS
from etcd_operator.core.kube import names as n
from etcd_operator.core.kube.views import KubeObject

MAX_ANNOTATION_WARNINGS = 10
#: The annotations that users set, and the kinds on which each has an effect.
USER_ANNOTATIONS = {
    n.RESTART: "EtcdCluster",
    n.DEFRAGMENT: "EtcdCluster",
    n.ROTATE_CLIENT: "EtcdCluster",
    n.ROTATE_PEER: "EtcdCluster",
    n.FORCE_CA_ROTATION: "EtcdCluster",
    n.ACCEPT_SHARED_ROOT: "EtcdCluster",
    n.ALLOW_UNCHECKED_REPLACEMENT: "EtcdCluster",
    n.REPLACE_VOLUME: "EtcdCluster",
    n.KEEP_CURRENT_DATA: "EtcdCluster",
    n.CONTROLLERS_STOPPED: "EtcdCluster or EtcdKeyRestore",
    n.GIVE_UP_PREVIOUS_DATA: "EtcdCluster",
    n.APPROVE_ROLLOUT: "EtcdCluster",
    n.SKIP_ROLLOUT: "EtcdCluster",
    n.ROLLOUT_ORDER: "EtcdCluster",
    n.ACKNOWLEDGE_STRAY_WRITES: "ApiServerBinding",
    n.OWNS_STORED_BACKUP: "EtcdBackup",
    n.ALLOW_BOOTSTRAP: "PersistentVolumeClaim",
    n.DELETE_WITH_CLAIM: "PersistentVolume",
}
#: The annotations that the operator sets on its own resources.
_INTERNAL_ANNOTATIONS = {
    n.RESTORE,
    n.DIVERGED_TIMELINE,
    n.FINISHED_REQUEST,
    n.BACKUP_ID,
    n.RESTORE_HISTORY,
    n.RESTORE_SOURCE,
    n.PRUNE_SEGMENTS,
    n.REPLACES_ANNOTATION,
    n.INHERITED_SETTINGS,
    INHERITED_RECIPIENTS,
    n.SETTINGS_DIGEST,
    n.HELPER_FOR,
    MIGRATION_UID,
    MIGRATION_INSTRUCTIONS,
}


def annotation_warnings(kind: str, resource: KubeObject) -> tuple[str, ...]:
    """Return one message for each annotation or label that the user probably expects to have an effect but has none."""
    # The number of warnings is limited, because finding a similar key is slow and each warning becomes an event.
    messages = (
        f"The annotation {key} has no effect. {advice}"
        for key, value in sorted(resource.annotations.items())
        if (advice := _advice(kind, key, value))
    )
    warnings = list(islice(messages, MAX_ANNOTATION_WARNINGS))
    warnings += [
        f"The label {key} has no effect. Set it as an annotation on the {USER_ANNOTATIONS[key]}."
        for key in sorted(resource.labels)
        if key in USER_ANNOTATIONS
    ]
    return tuple(warnings)


def _advice(kind: str, key: str, value: str) -> str | None:
    if key == n.KUBECTL_RESTARTED_AT and kind == "EtcdCluster":
        return f"To restart the members, set {n.RESTART} to a new value."
    if not key.startswith(f"{n.GROUP}/") or key in _INTERNAL_ANNOTATIONS:
        return None
    if key not in USER_ANNOTATIONS:
        return _unknown_key_advice(key)
    if kind not in USER_ANNOTATIONS[key].split(" or "):
        return f"Set it on the {USER_ANNOTATIONS[key]}."
    if key == n.ALLOW_UNCHECKED_REPLACEMENT and value not in ("true", "false"):
        return 'Its value must be "true" or "false".'
    if key == n.FORCE_CA_ROTATION and not re.fullmatch("[0-9a-f]{16}", value):
        return "Set it to the value of status.clientCARotation.id."
    return None


def _unknown_key_advice(key: str) -> str:
    prefix = f"{n.GROUP}/"
    matches = get_close_matches(key.removeprefix(prefix), [known.removeprefix(prefix) for known in USER_ANNOTATIONS])
    return f"Did you mean {prefix}{matches[0]}?" if matches else "Remove it, and use the fields of the spec instead."
