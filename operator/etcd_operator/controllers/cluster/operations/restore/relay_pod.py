"""Builds the relay pod, which makes a backup on a volume available to all members during a restore.

The relay pod mounts the backup's volume and serves the file over the network. Its clients are the staging pods, which
write the restored data to the members' volumes (see `staging_pod`). The scheduler selects a node that can mount the
backup's volume. The pod runs `agent.restore.relay`.
"""

import json

from etcd_operator.api.store import BackupLocation
from etcd_operator.controllers.cluster.operations.common.volume_pod import helper_metadata
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.core.backup.store_access import AGENT_USER, StoreAccess, secret_files, store_access, with_revision
from etcd_operator.core.helper.pod import PROBE_NEVER, Purpose, agent_container, helper_pod
from etcd_operator.core.helper.protocol import NAME_VARIABLE, RELAY_PORT, RELAY_VARIABLE
from etcd_operator.core.helper.settings import CPU_LIMIT_CORES, apply_settings, helper_settings
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.pod_security import restricted_pod

RELAY_CONTAINER = "relay"
_CERTIFICATE_PATH = "/tls/peer"


def relay_pod(applied: AppliedCluster, location: BackupLocation, *, image: str, directory_id: str) -> Manifest:
    """Build the relay pod, with the same user and node placement as the pods that write backups."""
    store = with_revision(store_access(location.store, location.stored_name), location.revision)
    relay = _access(applied, address="$(POD_IP)", token="$(POD_UID)")
    pod_env = [
        {"name": name, "valueFrom": {"fieldRef": {"fieldPath": path}}}
        for name, path in (("POD_IP", "status.podIP"), ("POD_UID", "metadata.uid"))
    ]
    container = agent_container(
        RELAY_CONTAINER,
        image,
        ["relay"],
        env=[*pod_env, *store.env, *relay.env],
        ports=[{"name": "relay", "containerPort": RELAY_PORT}],
        startupProbe={"tcpSocket": {"port": "relay"}, "periodSeconds": 1, "failureThreshold": 300},
        # The kubelet runs it as soon as the startup probe passes. A frequent one would log a warning at shutdown.
        readinessProbe={"tcpSocket": {"port": "relay"}, "periodSeconds": 60, "failureThreshold": PROBE_NEVER},
        resources={
            "requests": {"cpu": "10m", "memory": "64Mi"},
            "limits": {"cpu": str(CPU_LIMIT_CORES), "memory": "256Mi"},
        },
        volumeMounts=[{**mount, "readOnly": True} for mount in (*store.mounts, *relay.mounts)],
    )
    spec = {
        "restartPolicy": "Always",
        "terminationGracePeriodSeconds": 1,
        "securityContext": restricted_pod(AGENT_USER),
        "volumes": [*store.volumes, *relay.volumes],
    }
    metadata = helper_metadata(applied, applied.names.relay, Purpose.RELAY)
    pod = helper_pod(Purpose.RELAY, directory_id, metadata=metadata, spec=spec, containers=[container])
    return apply_settings(pod, helper_settings(applied.spec))


def relay_access(applied: AppliedCluster, relay: Manifest, backup: str) -> StoreAccess:
    """Return the environment and volumes that a pod needs to download `backup` from a running relay."""
    name = {"name": NAME_VARIABLE, "value": backup}
    return _access(applied, name, address=relay["status"]["podIP"], token=relay["metadata"]["uid"])


def _access(applied: AppliedCluster, *env: Manifest, address: str, token: str) -> StoreAccess:
    """Configure either end of a relay connection. It uses peer TLS if enabled, as snapshots between members do."""
    names, config = applied.names, {"address": address, "token": token}
    mounts: list[Manifest] = []
    volumes: list[Manifest] = []
    if applied.peer_tls:
        config |= {"certificate": _CERTIFICATE_PATH, "host": names.host(applied.members[0])}
        mounts, volumes = secret_files("peer", _CERTIFICATE_PATH, names.peer_certificate)
    relay = {"name": RELAY_VARIABLE, "value": json.dumps(config, sort_keys=True)}
    return StoreAccess(env=(relay, *env), mounts=tuple(mounts), volumes=tuple(volumes))
