"""The JSON task and result that the operator exchanges with the control plane node agent (`agent.apiserver`).

The agent is a pod that edits a node's kube-apiserver manifest to use the target etcd instead of the current one.
"""

import hashlib
import json
from collections.abc import Mapping
from contextlib import suppress
from typing import Annotated, Literal, Self

from pydantic import BaseModel, ConfigDict, Field, ValidationError, field_validator
from pydantic.alias_generators import to_camel

from etcd_operator.core.apiserver.arguments import ETCD_FLAGS, PROGRAM
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.etcd.model import TLSIdentity
from etcd_operator.core.kube.names import GROUP

#: The agent mounts this host directory at the same path.
KUBERNETES_DIR = "/etc/kubernetes"
STATIC_POD_PATH = f"{KUBERNETES_DIR}/manifests/kube-apiserver.yaml"
#: Holds the certificate files. kubeadm mounts /etc/kubernetes/pki into the API server's container.
PKI_FOLDER = f"{KUBERNETES_DIR}/pki/external-etcd"
#: Holds the rollback manifest. It is outside the manifests directory, where the kubelet would run it.
SAVED_FOLDER = f"{KUBERNETES_DIR}/external-etcd"

#: Stored next to the certificate files in the task directory.
TASK_FILE = "task.json"
#: File names by flag, in write order. The certificate is last, because kube-apiserver rereads the key pair for each
#: handshake.
TLS_FILES_BY_FLAG = {"etcd-cafile": "ca.crt", "etcd-keyfile": "tls.key", "etcd-certfile": "tls.crt"}

#: Annotations on a configured API server: its original etcd flags, and the binding that set the current ones.
ORIGINAL_ARGUMENTS_ANNOTATION = f"{GROUP}/original-etcd-arguments"
BOUND_BY = f"{GROUP}/bound-by"
#: Annotation on an agent pod: the identity of the binding that started it.
AGENT_BINDING_ANNOTATION = f"{GROUP}/binding"

#: Leaves a margin below the kubelet's limit of 4096 (MaxContainerTerminationMessageLength).
MAX_RESULT_BYTES = 4000


class _Message(BaseModel):
    model_config = ConfigDict(frozen=True, extra="forbid", alias_generator=to_camel, populate_by_name=True)

    def to_json(self) -> str:
        """Serialize with camelCase keys."""
        return self.model_dump_json(by_alias=True)


class TaskInvalidError(Exception):
    """The task cannot be executed. The message contains none of the task's values."""


class Cutover(_Message):
    """Makes the agent wait until a migration has copied the data to the target etcd and disarmed the target's fence.

    Attributes:
        fence_id: Member ID of the migration's fence alarm, in hex. The agent switches the API server only while the
            current etcd has this alarm, which ensures that the target lacks no writes.
        source_cluster_id: Cluster ID of the current etcd, in hex.
        cluster_uid: UID of the kube-system namespace. The agent looks for it in the target to recognize the data.
    """

    fence_id: Annotated[str, Field(pattern="^[0-9a-f]{1,16}$")]
    source_cluster_id: str
    cluster_uid: Annotated[str, Field(min_length=1)]


class Heartbeat(_Message):
    """A status line that an agent with a `Cutover` writes to its log.

    The operator reads the log, because Kubernetes cannot update the status of a pod while its etcd is fenced.

    Attributes:
        problem: Why the agent does not switch the API server although the target accepts writes, or "".
        sees_fence: Whether the agent's last request to the current etcd found the fence. The agent does not switch
            unless it finds the fence.
    """

    state: Literal["Waiting", "Switching"]
    problem: Annotated[str, Field(max_length=256)] = ""
    sees_fence: bool = False

    @classmethod
    def last_in(cls, log: bytes) -> Self | None:
        """Return the last heartbeat in a log, or None. Other lines are ignored."""
        for line in reversed(log.splitlines()):
            with suppress(ValidationError):
                return cls.model_validate_json(line)
        return None


class Task(_Message):
    """Desired etcd settings of a node's static pod.

    Attributes:
        flags: etcd flags by name without the leading dashes. None removes a flag.
        annotations: Annotations of the static pod. None removes an annotation.
        observed_flags: The etcd flags that the operator observed, as returned by `arguments.flags`.
        known_endpoints: Addresses that are known to belong to the target etcd.
        cluster_id: Cluster ID of the target etcd in hex, or "" if unknown.
        events_cluster_id: The same for the etcd in --etcd-servers-overrides.
        allow_different_data: Switch without comparing the data of the current and the target etcd.
        verify_target: Require the target endpoints to respond, report that cluster ID, and have the same data.
        require_same_etcd: Require the target endpoints to belong to the current etcd, which other API servers use.
        ready_timeout_seconds: Seconds to wait for the API server to become ready.
        cutover: Wait for a migration instead of comparing the data, and never roll back.
        retire_stacked_etcd: Stop the node's etcd static pod once the API server is ready.
    """

    container: str = PROGRAM
    flags: dict[str, str | None]
    annotations: dict[str, str | None] = {}
    observed_flags: dict[str, str]
    known_endpoints: tuple[str, ...] = ()
    cluster_id: str = ""
    events_cluster_id: str = ""
    allow_different_data: bool = False
    verify_target: bool = True
    require_same_etcd: bool = False
    ready_timeout_seconds: Annotated[float, Field(gt=0)] = 180.0
    cutover: Cutover | None = None
    retire_stacked_etcd: bool = False

    @field_validator("flags")
    @classmethod
    def _validate_flags(cls, flags: dict[str, str | None]) -> dict[str, str | None]:
        if not flags.keys() <= ETCD_FLAGS:
            raise ValueError("only etcd flags can be set")
        return flags

    def digest(self, files: Mapping[str, bytes]) -> str:
        """Hash the desired settings and certificate files. The observed and original flags are excluded."""
        annotations = {name: value for name, value in self.annotations.items() if name != ORIGINAL_ARGUMENTS_ANNOTATION}
        file_hashes = {name: hashlib.sha256(value).hexdigest() for name, value in files.items()}
        actions = self.model_dump(include={"cutover", "retire_stacked_etcd"})
        payload = json.dumps([self.flags, annotations, self.container, file_hashes, actions], sort_keys=True)
        return hashlib.sha256(payload.encode()).hexdigest()[:16]

    @classmethod
    def parse(cls, text: str | bytes) -> Self:
        """Parse JSON. Raises `TaskInvalidError`."""
        try:
            return cls.model_validate_json(text)
        except ValidationError as error:
            details = "; ".join(f"{'.'.join(map(str, item['loc']))}: {item['msg']}" for item in error.errors())
            raise TaskInvalidError(f"The agent's task is invalid ({details}).") from None


class Result(_Message):
    """Outcome of one run of the node agent.

    Attributes:
        result: "Applied" if the new manifest is in place, "Unchanged" if the manifest was left in place,
            "RolledBack" if the previous manifest was restored, or "Refused" if the change was not made.
        reason: "" on success.
    """

    result: Literal["Applied", "Unchanged", "RolledBack", "Refused"]
    reason: Reason | Literal[""] = ""
    message: str = ""

    @property
    def succeeded(self) -> bool:
        """Whether the API server is ready with the desired settings."""
        return not self.reason

    def to_json(self) -> str:
        """Serialize the result, truncating the message to fit `MAX_RESULT_BYTES`."""
        text, message = super().to_json(), self.message
        while len(text.encode()) > MAX_RESULT_BYTES and message:
            message = message[: len(message) * 9 // 10]
            text = _Message.to_json(self.model_copy(update={"message": f"{message}…"}))
        return text


def tls_identity(files: Mapping[str, bytes]) -> TLSIdentity | None:
    """Return the identity in the files of a client Secret, or None if one is missing, as for an etcd without TLS."""
    if not files.keys() >= set(TLS_FILES_BY_FLAG.values()):
        return None
    return TLSIdentity(ca=files["ca.crt"], cert=files["tls.crt"], key=files["tls.key"])
