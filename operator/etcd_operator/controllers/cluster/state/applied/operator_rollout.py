"""Finds what an operator upgrade changes in a cluster's pods, and delays that change until the cluster may restart.

A new operator version can generate other pod templates or settings from the same spec. Applying them is called an
operator rollout. `state.fleet` limits how many clusters do that at once. Changes by the user are not delayed.

A difference comes from the operator if the previous spec now gives another result than the stored one. It comes from
the user if this operator version generates different results from the previous and the current spec. The members'
previous spec is in the cluster record. The proxies' previous spec is in an annotation of their ConfigMap.
"""

from dataclasses import replace

from pydantic import ValidationError

from etcd_operator.api.cluster.spec import EtcdCluster, EtcdClusterSpec
from etcd_operator.api.cluster.status import OperatorRollout
from etcd_operator.controllers.cluster.resources.applied import AppliedCluster
from etcd_operator.controllers.cluster.resources.proxy import (
    Login,
    config_digest,
    proxy_config_map,
    proxy_deployment,
    proxy_template_problems,
)
from etcd_operator.controllers.cluster.state.applied.rendering import (
    hash_rendering,
    is_rendering_outdated,
    render,
    rendering_changes,
)
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.merge import merge
from etcd_operator.core.kube.names import CONFIG_DIGEST, LOGIN_DIGEST, PROXY_HASH, PROXY_SOURCE, SKIP_ROLLOUT, Manifest

#: Keeps the credentials out of the proxy hash.
_NO_LOGIN = Login("", "")


def is_operator_rollout_started(cluster: EtcdCluster) -> bool:
    """Whether the stored status has `operatorRollout.startedAt` and the user has not skipped this rollout."""
    rollout = cluster.status.operator_rollout
    return rollout is not None and rollout.started_at is not None and not is_skipped(cluster, rollout)


def is_skipped(cluster: EtcdCluster, rollout: OperatorRollout) -> bool:
    return cluster.metadata.annotations.get(SKIP_ROLLOUT) == rollout.id


def find_operator_rollout(observed: Observation, applied: AppliedCluster) -> OperatorRollout | None:
    """Return the changes of the operator that the members or the proxies do not have yet, or `None`."""
    if not applied.bootstrapped:
        return None
    proxy_changes = ("proxy",) if _has_outdated_proxies(observed, applied) else ()
    if is_rendering_outdated(applied):
        template_hash = hash_rendering(render(applied, applied.spec), applied.restart)
        return OperatorRollout(id=template_hash, changes=(*rendering_changes(applied), *proxy_changes))
    return OperatorRollout(id=_proxy_hash(applied), changes=proxy_changes) if proxy_changes else None


def must_keep_proxy_templates(observed: Observation, applied: AppliedCluster) -> bool:
    """Whether the proxy ConfigMap and Deployment must not be updated yet. The proxies restart after the members."""
    if not _has_outdated_proxies(observed, applied):
        return False
    return not is_operator_rollout_started(observed.cluster) or is_rendering_outdated(applied)


def proxy_config_map_with_source(applied: AppliedCluster) -> Manifest | None:
    """Build the proxy ConfigMap, with the annotations from which a later operator version detects its own changes."""
    config = proxy_config_map(applied)
    if config is None:
        return None
    spec = applied.spec.model_copy(update={"object_metadata": applied.object_metadata})
    # The proxies discover the members, so scaling does not have to update the annotation.
    source = spec.model_dump_json(by_alias=True, exclude_none=True, exclude={"members"})
    annotations = {PROXY_SOURCE: source, PROXY_HASH: _proxy_hash(applied)}
    return {**config, "metadata": merge(config["metadata"], {"annotations": annotations})}


def proxy_login(observed: Observation) -> Login:
    """Return the credentials in the proxy Secret, even if a user set them. Missing values are generated."""
    data = observed.objects.secret_data(observed.names.proxy)
    existing = {key: data[key].decode(errors="replace") for key in Login._fields if data.get(key)}
    return observed.fresh_login._replace(**existing)


def _has_outdated_proxies(observed: Observation, applied: AppliedCluster) -> bool:
    """Whether the proxies differ from the desired ones only because of the operator.

    Proxies that need a repair or a change by the user are not outdated in this sense. They are updated at once.
    """
    config = observed.objects.config_maps.get(applied.names.proxy)
    deployment = observed.objects.deployments.get(applied.names.proxy)
    if not applied.proxy.enabled or config is None or deployment is None or proxy_template_problems(applied.proxy):
        return False
    if applied.is_hibernated:
        return False  # The Deployment is about to be deleted.
    if deployment.template.annotations.get(LOGIN_DIGEST, "") != applied.login_digest:
        return False  # Neither a renewal nor closing the endpoint can wait.
    template_hash = _proxy_hash(applied)
    if config.annotations.get(PROXY_HASH) == template_hash or deployment.replicas != applied.proxy.replicas:
        return False
    if deployment.template.annotations.get(CONFIG_DIGEST) != config_digest(config.raw, proxy_login(observed)):
        return False
    try:
        previous_spec = EtcdClusterSpec.model_validate_json(config.annotations.get(PROXY_SOURCE, ""))
    except ValidationError:
        return False
    if previous_spec.object_metadata.common != applied.object_metadata.common:
        return False
    return _proxy_hash(replace(applied, spec=previous_spec)) == template_hash


def _proxy_hash(applied: AppliedCluster) -> str:
    """Return a short hash of the Deployment's spec, which includes the digest of the HAProxy configuration."""
    deployment = proxy_deployment(applied, _NO_LOGIN)
    return digest(deployment["spec"])[:10] if deployment else ""
