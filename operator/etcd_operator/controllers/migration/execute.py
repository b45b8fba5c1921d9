"""Executes the steps of an EtcdMigration against Kubernetes and the target EtcdCluster. Each is safe to repeat."""

from collections.abc import Iterable

import structlog

from etcd_operator.clients.kube.errors import Forbidden, Invalid, KubeError, NotFound
from etcd_operator.clients.kube.resources import CLUSTER_KINDS, OWN_KINDS
from etcd_operator.controllers.migration.plan.steps import (
    ApplyPolicy,
    ApplyRecord,
    Create,
    Delete,
    FenceTarget,
    LiftSource,
    OpenTarget,
    Patch,
    Step,
)
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.core.etcd.errors import EtcdError
from etcd_operator.core.helper.pod import with_pull_secrets
from etcd_operator.core.problem import sentences
from etcd_operator.runtime.controller import Context

log = structlog.get_logger(__name__)

_RESOURCES = {**CLUSTER_KINDS, **OWN_KINDS}


async def execute(context: Context, observed: Observation, steps: Iterable[Step]) -> list[KubeError | EtcdError]:
    """Attempt every step, even after a failure, and return the errors.

    During an abort, no failed write may prevent the creation of the pod that lets the source accept writes again.
    """
    errors: list[KubeError | EtcdError] = []
    for step in steps:
        try:
            await _execute_step(context, observed, step)
        except (KubeError, EtcdError) as error:
            log.warning("migration.step_failed", step=type(step).__name__, error=str(error))
            errors.append(error)
    return errors


async def _execute_step(context: Context, observed: Observation, step: Step) -> None:
    kube, namespace = context.kube, observed.migration.metadata.namespace
    match step:
        case Create():
            await kube.create(with_pull_secrets(step.manifest, context.settings.agent_pull_secrets))
            log.info("migration.created", object=f"{step.manifest['kind']}/{step.manifest['metadata']['name']}")
        case ApplyPolicy():
            await _apply_policy(context, observed, step)
        case ApplyRecord():
            await kube.apply(step.manifest)
        case Patch():
            patch = {**step.changes, "metadata": {**step.changes.get("metadata", {}), "uid": step.metadata.uid}}
            try:
                await kube.patch(_RESOURCES[step.kind], namespace, step.metadata.name, patch, kind="merge")
            except NotFound:
                return
        case Delete():
            await kube.delete(_RESOURCES[step.kind], step.namespace or namespace, step.name, uid=step.uid)
        case FenceTarget():
            await context.etcd.raise_alarm(step.endpoint, step.fence)
            log.info("migration.target_fenced")
        case OpenTarget():
            await context.etcd.disarm(step.endpoint, step.fence)
            log.info("migration.target_opened")
        case LiftSource():
            await context.etcd.disarm(step.endpoint, step.fence)
            log.info("migration.fence_lifted")


async def _apply_policy(context: Context, observed: Observation, step: ApplyPolicy) -> None:
    try:
        await context.kube.apply(step.manifest)
    except (Forbidden, Invalid) as error:
        message = (
            f"The API server rejected NetworkPolicy {step.manifest['metadata']['name']}: {sentences(error.message)} "
            "If the namespace denies traffic by default, the pods fail until another policy allows their traffic."
        )
        context.events.emit(observed.raw, "Warning", "NetworkPolicyRejected", message)
