"""The policies of a strict production namespace, and a webhook that acts like OpenShift and a service mesh."""

import base64
import json
import ssl
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from datetime import UTC, datetime, timedelta
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from devtools.kube import Cluster, Manifest
from etcd_operator.core.kube.names import PURPOSE_LABEL
from etcd_operator.core.kube.pod_security import restricted_container
from etcd_operator.core.pki.issuing import generate_ca, issue
from localcluster.host.addresses import HOST
from localcluster.versions import PAUSE_IMAGE

PLATFORM_UID = 1000660000
REQUIRED_LABELS = {"example.com/team": "storage"}
TOLERATION = {"key": "example.com/dedicated", "operator": "Exists", "effect": "NoSchedule"}
#: Resources that satisfy the quota and the LimitRange.
ALLOWED_RESOURCES = {"requests": {"cpu": "20m", "memory": "48Mi"}, "limits": {"cpu": "1", "memory": "512Mi"}}
LABEL_ERROR = "the label example.com/team is required"
UID_ERROR = "runAsUser must be in the range of the namespace"
_ADMISSION_API = "admissionregistration.k8s.io/v1"


@contextmanager
def lock_down(cluster: Cluster, namespace: str, folder: Path) -> Iterator[None]:
    """Apply the policies and taint all nodes. `fresh_namespace` already enforces restricted Pod Security."""
    with ExitStack() as stack:
        cluster_scoped = [stack.enter_context(_webhook(namespace, folder)), *_admission_policies(namespace)]
        for manifest in cluster_scoped:
            stack.callback(cluster.kubectl, "delete", manifest["kind"], manifest["metadata"]["name"])
            cluster.apply(manifest)
        cluster.kubectl("taint", "nodes", "--all", f"{TOLERATION['key']}:NoSchedule")
        stack.callback(cluster.kubectl, "taint", "nodes", "--all", f"{TOLERATION['key']}-")
        cluster.apply(*_namespace_policies(), namespace=namespace)
        cluster.wait_for_one(lambda quota: "used" in quota.get("status", {}), "resourcequotas", namespace, "strict")
        yield


def _namespace_policies() -> list[Manifest]:
    hard = {"requests.cpu": "1", "requests.memory": "4Gi", "limits.cpu": "30", "limits.memory": "16Gi", "pods": "16"}
    limits = [{"type": "Container", "maxLimitRequestRatio": {"cpu": "50"}}, {"type": "Pod", "max": {"cpu": "4"}}]
    specs = {
        ("v1", "ResourceQuota"): {"hard": hard},
        ("v1", "LimitRange"): {"limits": limits},
        ("networking.k8s.io/v1", "NetworkPolicy"): {"podSelector": {}, "policyTypes": ["Ingress", "Egress"]},
    }
    return [
        {"apiVersion": version, "kind": kind, "metadata": {"name": "strict"}, "spec": spec}
        for (version, kind), spec in specs.items()
    ]


def _admission_policies(namespace: str) -> Iterator[Manifest]:
    labeled = ["pods", "persistentvolumeclaims", "services", "secrets"]
    in_range = (
        f"object.spec.securityContext.runAsUser == {PLATFORM_UID}"
        " && (object.spec.containers + object.spec.?initContainers.orValue([]))"
        ".all(c, !c.?securityContext.?runAsUser.hasValue())"
    )
    for suffix, resources, expression, message in (
        ("label", labeled, "'example.com/team' in object.metadata.?labels.orValue({})", LABEL_ERROR),
        ("uid", ["pods"], in_range, UID_ERROR),
    ):
        head = {"apiVersion": _ADMISSION_API, "metadata": {"name": f"{namespace}-{suffix}"}}
        policy = {
            "matchConstraints": {"namespaceSelector": _selector(namespace), "resourceRules": [_rule(resources)]},
            "validations": [{"expression": expression, "message": message}],
        }
        binding = {"policyName": f"{namespace}-{suffix}", "validationActions": ["Deny"]}
        yield {**head, "kind": "ValidatingAdmissionPolicy", "spec": policy}
        yield {**head, "kind": "ValidatingAdmissionPolicyBinding", "spec": binding}


def _selector(namespace: str) -> Manifest:
    return {"matchLabels": {"kubernetes.io/metadata.name": namespace}}


def _rule(resources: list[str]) -> Manifest:
    return {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": resources}


@contextmanager
def _webhook(namespace: str, folder: Path) -> Iterator[Manifest]:
    """Serve the mutating webhook on the host, and yield its configuration."""
    now = datetime.now(UTC)
    ca = generate_ca("webhook", now)
    leaf = issue(
        ca,
        common_name="webhook",
        now=now,
        lifetime=timedelta(days=1),
        ip_addresses=(str(HOST),),
        server=True,
        client=False,
    )
    (folder / "webhook.pem").write_bytes(leaf.cert_pem + leaf.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(folder / "webhook.pem")
    with ThreadingHTTPServer((str(HOST), 0), _AdmissionHandler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True, name="webhook").start()
        client = {"url": f"https://{HOST}:{server.server_port}", "caBundle": base64.b64encode(ca.cert_pem).decode()}
        webhook = {
            "name": "platform.example.com",
            "admissionReviewVersions": ["v1"],
            "sideEffects": "None",
            "clientConfig": client,
            "namespaceSelector": _selector(namespace),
            "rules": [_rule(["pods"])],
        }
        head = {"apiVersion": _ADMISSION_API, "kind": "MutatingWebhookConfiguration"}
        try:
            yield {**head, "metadata": {"name": namespace}, "webhooks": [webhook]}
        finally:
            server.shutdown()


class _AdmissionHandler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        request = json.loads(self.rfile.read(int(self.headers["Content-Length"])))["request"]
        patch = base64.b64encode(json.dumps(_mutations(request["object"])).encode()).decode()
        response = {"uid": request["uid"], "allowed": True, "patchType": "JSONPatch", "patch": patch}
        body = json.dumps({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response})
        self.send_response(HTTPStatus.OK)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())

    def log_message(self, *_: object) -> None:
        """Do not log requests."""


def _mutations(pod: Manifest) -> list[Manifest]:
    """Assign the IDs that the pod leaves unset, and insert a sidecar that never exits as the first container."""
    sidecar: Manifest = {
        "name": "a-mesh",
        "image": PAUSE_IMAGE,
        "resources": ALLOWED_RESOURCES,
        "securityContext": restricted_container(),
    }
    if PURPOSE_LABEL in pod["metadata"]["labels"]:
        sidecar["readinessProbe"] = {"tcpSocket": {"port": 1}}  # In helper pods, it never becomes ready either.
    security_context = {"runAsUser": PLATFORM_UID, "fsGroup": PLATFORM_UID, **pod["spec"]["securityContext"]}
    return [
        {"op": "add", "path": "/spec/securityContext", "value": security_context},
        {"op": "add", "path": "/spec/containers/0", "value": sidecar},
    ]
