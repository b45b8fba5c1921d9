"""Builds the agent pod that edits a node's kube-apiserver manifest, and the Secret that holds its task.

Both are created in kube-system of the kubeadm cluster. The pod is named after the node, so two agents never edit the
same manifest. The completed pod is kept as a record of the last task applied to the node.
"""

import base64
from collections.abc import Mapping

from etcd_operator.api.pods import HelperSpec
from etcd_operator.core.apiserver.task import AGENT_BINDING_ANNOTATION, BOUND_BY, KUBERNETES_DIR, TASK_FILE, Task
from etcd_operator.core.helper.pod import AGENT_COMMAND, Purpose, agent_container, helper_pod, purpose_labels
from etcd_operator.core.helper.settings import apply_settings, settings_digest
from etcd_operator.core.kube.names import GROUP, SETTINGS_DIGEST, Manifest

KUBE_SYSTEM = "kube-system"
AGENT_LABELS = purpose_labels(Purpose.NODE_AGENT)
CONTAINER = "agent"
#: Agent pod annotation with the requested image. An admission webhook may rewrite the image in the container spec.
AGENT_IMAGE_ANNOTATION = f"{GROUP}/image"
#: Annotation on an agent pod that waits for a migration: the ID of the fence, which is new for each attempt.
AGENT_FENCE_ANNOTATION = f"{GROUP}/fence"

_TASK_DIR = "/task"


def agent_name(node: str) -> str:
    """Return the name of both the agent pod and its Secret."""
    return f"external-etcd-{node}"


def agent_secret(node: str, task: Task, files: Mapping[str, bytes]) -> Manifest:
    """Build the Secret with the task and the certificate files. It is deleted when the agent finishes."""
    data = {TASK_FILE: task.to_json().encode(), **files}
    return {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {"name": agent_name(node), "namespace": KUBE_SYSTEM, "labels": AGENT_LABELS},
        "type": "Opaque",
        "data": {name: base64.b64encode(value).decode() for name, value in data.items()},
    }


def agent_pod(
    node: str, task: Task, files: Mapping[str, bytes], *, binding: str, image: str, settings: HelperSpec
) -> Manifest:
    """Build the agent pod. It tolerates all taints and runs as root, because only root can edit the manifests.

    The pod has no deadline, and the kubelet restarts it if it is killed before it reports a result. This ensures that
    an agent is always there to revert a manifest that was just replaced.
    """
    digest = task.digest(files)
    annotations = {
        AGENT_BINDING_ANNOTATION: binding,
        AGENT_IMAGE_ANNOTATION: image,
        SETTINGS_DIGEST: settings_digest(settings),
    }
    if bound_by := task.annotations.get(BOUND_BY):
        annotations[BOUND_BY] = bound_by
    capabilities = ["CHOWN", "DAC_OVERRIDE", "FOWNER"]
    if task.cutover is not None:
        annotations[AGENT_FENCE_ANNOTATION] = task.cutover.fence_id
        capabilities.append("KILL")  # The old API server may run as another user.
    metadata = {"name": agent_name(node), "namespace": KUBE_SYSTEM, "annotations": annotations}
    spec = {
        "nodeName": node,
        "hostNetwork": True,  # etcd must be reachable from the API server's network.
        "hostPID": True,  # Only the process list shows the arguments of the running kube-apiserver.
        "dnsPolicy": "Default",
        "restartPolicy": "OnFailure",
        "priorityClassName": "system-node-critical",
        "tolerations": [{"operator": "Exists"}],
        "volumes": [
            {"name": "kubernetes", "hostPath": {"path": KUBERNETES_DIR, "type": "Directory"}},
            {"name": "task", "secret": {"secretName": agent_name(node), "defaultMode": 0o400}},
        ],
    }
    container = _container(image, digest, capabilities)
    pod = helper_pod(Purpose.NODE_AGENT, digest, metadata=metadata, spec=spec, containers=[container])
    return _with_hold(apply_settings(pod, settings), digest)


def _with_hold(pod: Manifest, digest: str) -> Manifest:
    """Add a container that outlives the agent. The kubeadm cluster may delete a completed pod before the next poll."""
    containers = pod["spec"]["containers"]
    hold = {**containers[0], "name": "hold", "command": [*AGENT_COMMAND, "hold", digest], "volumeMounts": []}
    return {**pod, "spec": {**pod["spec"], "containers": [*containers, hold]}}


def _container(image: str, digest: str, capabilities: list[str]) -> Manifest:
    return agent_container(
        CONTAINER,
        image,
        ["configure-apiserver", _TASK_DIR, f"--digest={digest}"],
        resources={"requests": {"cpu": "10m", "memory": "64Mi"}, "limits": {"cpu": "1", "memory": "256Mi"}},
        securityContext={
            "runAsUser": 0,
            "runAsNonRoot": False,
            "allowPrivilegeEscalation": False,
            "readOnlyRootFilesystem": True,
            "capabilities": {"drop": ["ALL"], "add": capabilities},
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        volumeMounts=[
            {"name": "kubernetes", "mountPath": KUBERNETES_DIR},
            {"name": "task", "mountPath": _TASK_DIR, "readOnly": True},
        ],
    )
