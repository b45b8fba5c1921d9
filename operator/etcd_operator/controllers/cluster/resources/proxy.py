"""Builds the objects of the client proxy (see `haproxy`). Every builder returns `None` if the proxy is disabled."""

import base64
from typing import NamedTuple

from etcd_operator.api.cluster.proxy import ProxySpec
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster, owned_object
from etcd_operator.controllers.cluster.resources.haproxy import (
    HARD_STOP_SECONDS,
    LOGIN_FILES,
    LOGIN_FOLDER,
    LOGIN_PORT,
    LOGIN_TRANSPORT,
    POD_IP,
    POD_IPS,
    PUBLIC_KEY_FILE,
    STATS_PASSWORD,
    STATS_PORT,
    STATS_USER,
    haproxy_config,
)
from etcd_operator.controllers.cluster.resources.login_filter import LOGIN_SCRIPT, LOGIN_SCRIPT_FILE, TOKEN_PUBLIC_KEY
from etcd_operator.controllers.cluster.resources.services import service_port
from etcd_operator.controllers.cluster.resources.stateful_set import http_probe, spread_affinity
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.merge import merge
from etcd_operator.core.kube.names import (
    CLIENT_PORT,
    CONFIG_DIGEST,
    HTTP_PORT,
    LOGIN_DIGEST,
    PREFERRED_LABEL,
    SERVING_LABEL,
    Manifest,
    helper_labels,
    proxy_selector,
    selector_labels,
)
from etcd_operator.core.kube.pod_security import restricted_container
from etcd_operator.core.kube.pod_template import inherited_template, layer_templates, overlay_of, template_problems

PROXY_CONTAINER = "haproxy"
#: The user of the official image.
HAPROXY_UID = 99
#: How long a terminating proxy still accepts connections, so that every node can remove its endpoint.
PRE_STOP_SECONDS = 3
_CONFIG_DIRECTORY = "/usr/local/etc/haproxy"


class Login(NamedTuple):
    """Credentials for the statistics page. The field names are the keys of the Secret."""

    username: str
    password: str


def proxy_secret(applied: AppliedCluster, login: Login) -> Manifest | None:
    """Build the Secret with the credentials for the statistics page."""
    if not applied.proxy.enabled:
        return None
    data = {key: base64.b64encode(value.encode()).decode() for key, value in login._asdict().items()}
    return owned_object(applied, "Secret", applied.names.proxy, type="kubernetes.io/basic-auth", data=data)


def proxy_config_map(applied: AppliedCluster) -> Manifest | None:
    if not applied.proxy.enabled:
        return None
    data = {"haproxy.cfg": haproxy_config(applied.names), LOGIN_SCRIPT_FILE: LOGIN_SCRIPT}
    return owned_object(applied, "ConfigMap", applied.names.proxy, data=data)


def members_service(applied: AppliedCluster) -> Manifest | None:
    """Build the headless Service for member discovery. It excludes members with foreign data or a slow disk."""
    if not applied.proxy.enabled:
        return None
    spec = {
        "clusterIP": "None",
        # The proxy's health checks react within a second. The kubelet's probes take several.
        "publishNotReadyAddresses": True,
        "selector": {**selector_labels(applied.names.name), SERVING_LABEL: "true", PREFERRED_LABEL: "true"},
        "ports": [service_port("client", CLIENT_PORT), service_port("http", HTTP_PORT)],
    }
    return owned_object(applied, "Service", applied.names.members_service, spec=spec)


def login_service(applied: AppliedCluster) -> Manifest | None:
    """Build the Service for password logins. Only the proxies that serve them have its target port."""
    if not applied.password_login.enabled:
        return None
    spec = {
        "ipFamilyPolicy": "PreferDualStack",
        "selector": proxy_selector(applied.names.name),
        "ports": [service_port("login", CLIENT_PORT)],
    }
    return owned_object(applied, "Service", applied.names.login, spec=spec)


def proxy_disruption_budget(applied: AppliedCluster) -> Manifest | None:
    """Allow one proxy disruption at a time. Return `None` for a single replica, so that its node can be drained."""
    if not applied.proxy.enabled or applied.proxy.replicas == 1:
        return None
    spec = {"maxUnavailable": 1, "selector": {"matchLabels": proxy_selector(applied.names.name)}}
    return owned_object(applied, "PodDisruptionBudget", applied.names.proxy, spec=spec)


def proxy_deployment(applied: AppliedCluster, login: Login) -> Manifest | None:
    """Build the proxy Deployment. During a rollout, a new pod is ready before an old one stops.

    `login` must match the Secret. HAProxy reads its credentials and configuration only at startup. A cluster that is
    hibernated has no Deployment.
    """
    config = proxy_config_map(applied)
    if config is None or applied.is_hibernated:
        return None
    metadata = {
        "labels": helper_labels(applied.names.name, "proxy"),
        "annotations": {CONFIG_DIGEST: config_digest(config, login)},
    }
    generated = merge({"metadata": metadata, "spec": _pod(applied)}, _password_login(applied))
    template = layer_templates(inherited_template(applied.spec, PROXY_CONTAINER), applied.proxy.pod_template)
    spec = {
        "replicas": applied.proxy.replicas,
        "revisionHistoryLimit": 2,
        "strategy": {"type": "RollingUpdate", "rollingUpdate": {"maxUnavailable": 0, "maxSurge": 1}},
        "selector": {"matchLabels": proxy_selector(applied.names.name)},
        "template": merge(generated, overlay_of(template)),
    }
    return owned_object(applied, "Deployment", applied.names.proxy, spec=spec)


def proxy_template_problems(proxy: ProxySpec) -> list[str]:
    """Return one message for each reason why `spec.proxy.podTemplate` cannot be used."""
    path = "spec.proxy.podTemplate"
    return template_problems(proxy.pod_template, path, container=PROXY_CONTAINER, volumes=("config", "login"))


def config_digest(config_map: Manifest, login: Login) -> str:
    """Return the pod annotation whose change replaces the pods. The login's digest is truncated to protect it."""
    return f"{digest(config_map.get('data', {}))}-{digest(login._asdict())[:4]}"


def _password_login(applied: AppliedCluster) -> Manifest:
    """Return what password logins add to the pod template."""
    if not applied.login_digest:
        return {}
    environment = [{"name": LOGIN_TRANSPORT, "value": applied.password_login.transport}]
    if "auth-token" not in applied.spec.options.extra:
        environment.append({"name": TOKEN_PUBLIC_KEY, "value": f"{LOGIN_FOLDER}/{PUBLIC_KEY_FILE}"})
    container = {
        "name": PROXY_CONTAINER,
        "env": environment,
        "ports": [{"name": "login", "containerPort": LOGIN_PORT}],
        "volumeMounts": [{"name": "login", "mountPath": LOGIN_FOLDER, "readOnly": True}],
    }
    files = [{"key": key, "path": path} for key, path in LOGIN_FILES.items()]
    volume = {"name": "login", "secret": {"secretName": applied.names.login, "items": files}}
    return {
        "metadata": {"annotations": {LOGIN_DIGEST: applied.login_digest}},
        "spec": {"containers": [container], "volumes": [volume]},
    }


def _pod(applied: AppliedCluster) -> Manifest:
    return {
        "automountServiceAccountToken": False,
        "enableServiceLinks": False,
        "terminationGracePeriodSeconds": PRE_STOP_SECONDS + HARD_STOP_SECONDS + 5,
        "securityContext": {
            "runAsNonRoot": True,
            "runAsUser": HAPROXY_UID,
            "runAsGroup": HAPROXY_UID,
            "seccompProfile": {"type": "RuntimeDefault"},
        },
        "affinity": spread_affinity(proxy_selector(applied.names.name)),
        "containers": [_container(applied)],
        "volumes": [{"name": "config", "configMap": {"name": applied.names.proxy}}],
    }


def _container(applied: AppliedCluster) -> Manifest:
    return {
        "name": PROXY_CONTAINER,
        "image": applied.proxy.image,
        "imagePullPolicy": "IfNotPresent",
        "command": ["haproxy", "-W", "-db", "-f", f"{_CONFIG_DIRECTORY}/haproxy.cfg"],
        "env": [
            _from_secret(applied, STATS_USER, "username"),
            _from_secret(applied, STATS_PASSWORD, "password"),
            {"name": POD_IP, "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
            {"name": POD_IPS, "valueFrom": {"fieldRef": {"fieldPath": "status.podIPs"}}},
        ],
        "ports": [
            {"name": "client", "containerPort": CLIENT_PORT},
            {"name": "http", "containerPort": HTTP_PORT},
            {"name": "stats", "containerPort": STATS_PORT},
        ],
        "lifecycle": {"preStop": {"sleep": {"seconds": PRE_STOP_SECONDS}}},
        "terminationMessagePolicy": "FallbackToLogsOnError",
        "securityContext": restricted_container(),
        "startupProbe": http_probe("stats", "/livez", period=1, failures=30),
        "livenessProbe": http_probe("stats", "/livez", period=10, failures=3),
        "readinessProbe": http_probe("stats", "/readyz", period=2, failures=2),
        "resources": dict(applied.proxy.resources),
        "volumeMounts": [{"name": "config", "mountPath": _CONFIG_DIRECTORY, "readOnly": True}],
    }


def _from_secret(applied: AppliedCluster, variable: str, key: str) -> Manifest:
    reference = {"name": applied.names.proxy, "key": key}
    return {"name": variable, "valueFrom": {"secretKeyRef": reference}}
