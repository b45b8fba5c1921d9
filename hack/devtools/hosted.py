"""A hosted kube-apiserver Deployment that has no etcd configuration until an ApiServerBinding adds it.

It runs the upstream image of the cluster's own version. Requests go directly to the pods and use a bearer token.
"""

import base64
import json
import re
import secrets
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field
from typing import Any

import requests
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric import rsa

from devtools.kube import Cluster, Manifest, is_ready_pod
from etcd_operator.core.etcd.model import bracket_ipv6
from localcluster.versions import kubernetes_image

#: Name of the Deployment.
NAME = "kube-apiserver"
LABELS = f"app={NAME}"
#: Controllers that use the API server. Each elects its leader through a Lease of the same name.
CONTROLLERS = ("kube-controller-manager", "kube-scheduler")
#: The `spec.controllerSelector` of a binding.
CONTROLLER_SELECTOR = {"matchExpressions": [{"key": "app", "operator": "In", "values": list(CONTROLLERS)}]}
_BASE_FLAGS = {
    "service-account-issuer": "https://hosted.test",
    "service-account-key-file": "/keys/sa.pub",
    "service-account-signing-key-file": "/keys/sa.key",
    "token-auth-file": "/keys/tokens.csv",
    "service-cluster-ip-range": "10.111.0.0/24",
    "authorization-mode": "RBAC",
    "cert-dir": "/certificates",
    "secure-port": "6443",
    "endpoint-reconciler-type": "lease",
}
API_REQUEST_TIMEOUT_SECONDS = 5.0


@dataclass(kw_only=True, slots=True)
class HostedApiServer:
    """The kube-apiserver in one namespace."""

    cluster: Cluster
    namespace: str
    token: str = field(default_factory=lambda: secrets.token_hex(16))

    def manifests(self, *, replicas: int = 2, arguments: tuple[str, ...] = ()) -> list[Manifest]:
        """Build the Secret and the Deployment. `arguments` are appended to the required flags."""
        head = {"namespace": self.namespace}
        keys = {name: base64.b64encode(data).decode() for name, data in self._keys().items()}
        secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"{NAME}-keys", **head}, "data": keys}
        deployment = {
            "apiVersion": "apps/v1",
            "kind": "Deployment",
            "metadata": {"name": NAME, **head},
            "spec": {
                "replicas": replicas,
                "selector": {"matchLabels": {"app": NAME}},
                "strategy": {"rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}},
                "template": {
                    "metadata": {"labels": {"app": NAME}},
                    "spec": api_server_pod(self._image(NAME), arguments),
                },
            },
        }
        return [secret, deployment]

    def controllers(self, names: tuple[str, ...] = CONTROLLERS) -> list[Manifest]:
        """Build a Service for the API server, and a controller manager and a scheduler that use it."""
        head = {"namespace": self.namespace}
        port = {"port": 443, "targetPort": 6443}
        service = {"metadata": {"name": NAME, **head}, "spec": {"selector": {"app": NAME}, "ports": [port]}}
        access = {
            "kubeconfig": base64.b64encode(self.kubeconfig(f"https://{NAME}.{self.namespace}.svc").encode()).decode()
        }
        return [
            {"apiVersion": "v1", "kind": "Service", **service},
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"{NAME}-access", **head}, "data": access},
            *(_controller(name, self._image(name), self.namespace) for name in names),
        ]

    def _image(self, program: str) -> str:
        """Return the image that the nodes already have: the one of the cluster's own version."""
        version = json.loads(self.cluster.kubectl("version", "--output=json"))["serverVersion"]["gitVersion"]
        return kubernetes_image(program, re.split("[-+]", version.removeprefix("v"))[0])  # Providers add a suffix.

    def kubeconfig(self, url: str) -> str:
        """Return an administrator's kubeconfig. It does not verify the server, whose certificate is self-signed."""
        server = {"server": url, "insecure-skip-tls-verify": True}
        config = {
            "apiVersion": "v1",
            "kind": "Config",
            "clusters": [{"name": "hosted", "cluster": server}],
            "users": [{"name": "tester", "user": {"token": self.token}}],
            "contexts": [{"name": "hosted", "context": {"cluster": "hosted", "user": "tester"}}],
            "current-context": "hosted",
        }
        return json.dumps(config)

    def deployment(self) -> Manifest:
        """Fetch the live Deployment."""
        deployment = self.cluster.get("deployments", self.namespace, NAME)
        assert deployment is not None
        return deployment

    def arguments(self) -> list[str]:
        """Return the container arguments of the live Deployment."""
        arguments: list[str] = self.deployment()["spec"]["template"]["spec"]["containers"][0]["args"]
        return arguments

    def pods(self) -> dict[str, str]:
        """The addresses of the pods that are ready, by name."""
        return {
            pod["metadata"]["name"]: pod["status"]["podIP"]
            for pod in self.cluster.list("pods", self.namespace, labels=LABELS)
            if is_ready_pod(pod) and not pod["metadata"].get("deletionTimestamp")
        }

    def request(
        self, address: str, method: str, path: str, *, timeout: float = API_REQUEST_TIMEOUT_SECONDS, **options: Any
    ) -> requests.Response:
        """Send a request to the API server at this pod IP. `timeout` is in seconds, and is extended under load."""
        headers = {"Authorization": f"Bearer {self.token}", "Connection": "close"}
        with requests.Session() as session:
            session.trust_env = False
            return session.request(
                method,
                f"https://{bracket_ipv6(address)}:6443{path}",
                headers=headers,
                verify=False,
                timeout=timeout * self.cluster.timeout_factor(),
                **options,
            )

    @contextmanager
    def stream(self, address: str, path: str, query: dict[str, str]) -> Iterator[Iterator[bytes]]:
        """Stream the lines of a watch response. Reading times out after 10 s without data."""
        with requests.Session() as session:
            session.trust_env = False
            headers = {"Authorization": f"Bearer {self.token}"}
            url = f"https://{bracket_ipv6(address)}:6443{path}"
            with session.get(url, params=query, headers=headers, verify=False, timeout=10, stream=True) as response:
                response.raise_for_status()
                yield response.iter_lines()

    def put(self, name: str, *, timeout: float = API_REQUEST_TIMEOUT_SECONDS) -> None:
        """Create a ConfigMap through a random ready pod. Raises requests.RequestException."""
        address = secrets.choice(sorted(self.pods().values()))
        body = {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": name}}
        self.request(
            address, "POST", "/api/v1/namespaces/default/configmaps", json=body, timeout=timeout
        ).raise_for_status()

    def names(self) -> set[str]:
        """Return the names of all ConfigMaps in the default namespace."""
        address = next(iter(self.pods().values()))
        body = self.request(address, "GET", "/api/v1/namespaces/default/configmaps").json()
        return {item["metadata"]["name"] for item in body["items"]}

    def _keys(self) -> dict[str, bytes]:
        key = rsa.generate_private_key(public_exponent=65537, key_size=2048)
        encoding, private = serialization.Encoding.PEM, serialization.PrivateFormat.TraditionalOpenSSL
        public = serialization.PublicFormat.SubjectPublicKeyInfo
        return {
            "sa.key": key.private_bytes(encoding, private, serialization.NoEncryption()),
            "sa.pub": key.public_key().public_bytes(encoding, public),
            "tokens.csv": f"{self.token},tester,tester,system:masters\n".encode(),
        }


def api_server_pod(image: str, arguments: tuple[str, ...]) -> Manifest:
    """Build the pod spec, which satisfies the restricted Pod Security Standard."""
    base_flags = tuple(f"--{name}={value}" for name, value in _BASE_FLAGS.items())
    probe = {"path": "/readyz", "port": 6443, "scheme": "HTTPS"}
    # The published program has this file capability. Linux refuses to run it without, whichever port it uses.
    capabilities = {"drop": ["ALL"], "add": ["NET_BIND_SERVICE"]}
    return {
        "securityContext": {"runAsNonRoot": True, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
        "terminationGracePeriodSeconds": 10,
        "automountServiceAccountToken": False,
        "containers": [
            {
                "name": NAME,
                "image": image,
                "command": ["kube-apiserver"],
                "args": [*base_flags, *arguments],
                "resources": {"requests": {"cpu": "50m", "memory": "256Mi"}},
                "securityContext": {"allowPrivilegeEscalation": False, "capabilities": capabilities},
                "readinessProbe": {"httpGet": probe, "periodSeconds": 1, "failureThreshold": 3, "timeoutSeconds": 5},
                "volumeMounts": [
                    {"name": "keys", "mountPath": "/keys", "readOnly": True},
                    {"name": "certificates", "mountPath": "/certificates"},
                ],
            }
        ],
        "volumes": [
            {"name": "keys", "secret": {"secretName": f"{NAME}-keys"}},
            {"name": "certificates", "emptyDir": {}},
        ],
    }


def _controller(name: str, image: str, namespace: str) -> Manifest:
    """A Deployment of one controller of the hosted control plane."""
    arguments = ["--kubeconfig=/access/kubeconfig", "--leader-elect=true", "--cert-dir=/certificates"]
    container = {
        "name": name,
        "image": image,
        "command": [name],
        "args": arguments,
        "resources": {"requests": {"cpu": "20m", "memory": "64Mi"}},
        "securityContext": {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}},
        "volumeMounts": [
            {"name": "access", "mountPath": "/access", "readOnly": True},
            {"name": "certificates", "mountPath": "/certificates"},
        ],
    }
    pod = {
        "securityContext": {"runAsNonRoot": True, "runAsUser": 65532, "seccompProfile": {"type": "RuntimeDefault"}},
        "terminationGracePeriodSeconds": 5,
        "automountServiceAccountToken": False,
        "containers": [container],
        "volumes": [
            {"name": "access", "secret": {"secretName": f"{NAME}-access"}},
            {"name": "certificates", "emptyDir": {}},
        ],
    }
    return {
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": {"name": name, "namespace": namespace},
        "spec": {
            "selector": {"matchLabels": {"app": name}},
            "template": {"metadata": {"labels": {"app": name}}, "spec": pod},
        },
    }
