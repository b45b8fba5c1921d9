"""Asks the API server with dry runs whether it would admit a write. No object is changed."""

from etcd_operator.clients.kube.client import Kube
from etcd_operator.clients.kube.errors import Conflict, Forbidden
from etcd_operator.clients.kube.resources import PVCS, RESOURCEQUOTAS, resource_of
from etcd_operator.controllers.cluster.execute.resource_quota import Usage, exceeded_quota, requested_above_quota
from etcd_operator.controllers.cluster.operations.common.steps import Check, CheckApply, CheckDeletion, CheckReplacement
from etcd_operator.core.kube.views import KubeObject


async def run_check(kube: Kube, check: Check) -> None:
    """Raise KubeError unless the check passes."""
    match check:
        case CheckDeletion():
            old = KubeObject(check.old)
            await kube.delete(resource_of(check.old), old.namespace, old.name, uid=old.uid, dry_run=True)
        case CheckReplacement():
            await check_replacement(kube, check)
        case CheckApply():
            await kube.apply(check.manifest, dry_run=True)


async def check_replacement(kube: Kube, check: CheckReplacement) -> None:
    """Raise KubeError unless the new object would be admitted after the deletion of the old one."""
    if check.new["kind"] == PVCS.kind:
        # A dry run would need the permission to create PVCs, which the operator lacks. Check only the quotas.
        await _check_quotas(kube, check, {})
        return
    try:
        await kube.create(check.new, dry_run=True)
    except Conflict as error:
        # "Already exists" means success: the API server checks the name only after admission has passed.
        if not error.already_exists:
            raise
    except Forbidden as error:
        # ResourceQuota is the last admission plugin, so a quota error means that all others have passed. The error
        # still counts the old object and names only the first full quota, so all quotas are checked again here.
        reported = requested_above_quota(error.message)
        if not reported:
            raise
        await _check_quotas(kube, check, reported)


async def _check_quotas(kube: Kube, check: CheckReplacement, reported: Usage) -> None:
    quotas = await kube.list(RESOURCEQUOTAS, check.old["metadata"]["namespace"])
    if problem := exceeded_quota(quotas, old=check.old, new=check.new, reported=reported):
        raise Forbidden(status=403, reason="Forbidden", message=problem)
