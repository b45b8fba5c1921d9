"""Computes how the hashes in a cluster's objects change when the cluster is copied to another namespace.

It calls the operator's own builders. If it misses a hash, the operator corrects each copy, and the benchmark fails.
"""

import base64
from collections.abc import Mapping
from dataclasses import replace
from datetime import UTC, datetime

from devtools import kube
from devtools.project import OPERATOR
from etcd_operator.api.cluster.spec import EtcdCluster
from etcd_operator.controllers.cluster.operations.order import derive_state
from etcd_operator.controllers.cluster.resources import proxy, services, stateful_set
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.config_map import config_map
from etcd_operator.controllers.cluster.resources.network_policies import network_policies
from etcd_operator.controllers.cluster.state.applied.operator_rollout import proxy_config_map_with_source, proxy_login
from etcd_operator.controllers.cluster.state.applied.rendering import with_initial_hash
from etcd_operator.controllers.cluster.state.ca import trust_digest
from etcd_operator.controllers.cluster.state.observation import Objects, Observation
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import PROXY_HASH, Names
from etcd_operator.core.kube.views import Claim, KubeObject, Secret, Workload

#: The data of each Secret, by name.
Secrets = Mapping[str, Mapping[str, bytes]]


def observe(cluster: kube.Cluster, namespace: str, name: str) -> Observation:
    """Read the objects of an EtcdCluster that determine its desired state."""

    def read(plural: str, kind: str) -> list[kube.Manifest]:
        return [item | {"kind": kind} for item in cluster.list(plural, namespace)]

    return Observation(
        at=datetime.now(UTC),
        cluster=EtcdCluster.model_validate(cluster.get("etcdclusters", namespace, name)),
        names=Names(name=name, namespace=namespace, domain="cluster.local"),
        objects=Objects(
            stateful_sets=Workload.by_name(read("statefulsets", "StatefulSet")),
            config_maps=KubeObject.by_name(read("configmaps", "ConfigMap")),
            secrets=Secret.by_name(read("secrets", "Secret")),
            claims=Claim.by_name(read("persistentvolumeclaims", "PersistentVolumeClaim")),
        ),
        operator_namespace=OPERATOR,
        fresh_id="",
        fresh_login=proxy.Login("", ""),
    )


class Digests:
    """Computes the hashes for copies of one healthy cluster."""

    def __init__(self, original: Observation) -> None:
        self._applied = derive_state(original).applied
        self._login = proxy_login(original)

    def compute(self, namespace: str, uids: Mapping[str, str], secrets: Secrets) -> list[str]:
        """Return the values for an EtcdCluster with this namespace and these Secrets, always in the same order.

        Args:
            uids: The UIDs of the copy by those of the original. It is empty for the original.
        """
        names = replace(self._applied.names, namespace=namespace)
        mounted = (secrets[names.peer_certificate], secrets[names.server_certificate])
        applied = replace(
            self._applied,
            names=names,
            uid=uids.get(self._applied.uid, self._applied.uid),
            live_claim_metadata=None,
            peer_ca_digest=trust_digest(mounted[0]["ca.crt"]),
            client_ca_digest=trust_digest(mounted[1]["ca.crt"]),
        )
        applied = with_initial_hash(applied)
        applied = replace(
            applied,
            member_records={
                member: replace(record, template_hash=applied.template_hash, claim=uids.get(record.claim, record.claim))
                for member, record in applied.member_records.items()
            },
        )
        values = [names.origin, applied.template_hash, applied.peer_ca_digest, applied.client_ca_digest]
        values.append(".".join(_secret_digest(data) for data in mounted))
        if proxy_config := proxy_config_map_with_source(applied):
            values.append(proxy.config_digest(proxy_config, self._login))
            values.append(proxy_config["metadata"]["annotations"][PROXY_HASH])
        return values + [digest(manifest) for manifest in self._manifests(applied) if manifest]

    def _manifests(self, applied: AppliedCluster) -> list[kube.Manifest | None]:
        return [
            config_map(applied),
            stateful_set.stateful_set(applied),
            stateful_set.pod_disruption_budget(applied),
            services.peer_service(applied),
            services.client_service(applied, through_proxy=applied.proxy.enabled),
            proxy.proxy_secret(applied, self._login),
            proxy_config_map_with_source(applied),
            proxy.members_service(applied),
            proxy.proxy_deployment(applied, self._login),
            proxy.proxy_disruption_budget(applied),
            *network_policies(applied),
        ]


def _secret_digest(data: Mapping[str, bytes]) -> str:
    """Return the hash that the rule `refresh_certificates` records on pods."""
    return digest({key: base64.b64encode(value).decode() for key, value in data.items()})[:8]
