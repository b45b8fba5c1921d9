"""Checks whether an API server can safely switch from its current etcd to an EtcdCluster.

The ApiServerBinding controller and the agent on a control plane node share these checks.
"""

from collections.abc import Mapping

from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.etcd.model import Comparison
from etcd_operator.core.problem import Problem

ALLOW_DIFFERENT_DATA_HINT = "To use the data in the EtcdCluster anyway, set spec.allowDifferentData to true."


def describe_endpoints(details: Mapping[str, str]) -> str:
    """List endpoints for a message, each with its error or other detail in parentheses."""
    return ", ".join(f"{server} ({detail})" for server, detail in sorted(details.items()))


def unreachable_problem(errors: Mapping[str, str]) -> Problem:
    """Report the errors of the endpoints that cannot be read."""
    message = (
        f"Cannot read from etcd with the client certificate at {describe_endpoints(errors)}. Check that etcd is"
        " running, and that no firewall or NetworkPolicy blocks the connection."
    )
    return Problem(reason=Reason.ENDPOINT_UNREACHABLE, message=message, transient=True)


def check_data(comparison: Comparison, *, is_stopped: bool, how_to_stop: str) -> Problem | None:
    """Allow a switch to another etcd only if it has the same objects and the API server no longer writes.

    `how_to_stop` is a sentence that tells the user how to stop this API server.
    """
    if comparison.same_etcd:
        return None
    state = f"The API server uses another etcd or prefix ({comparison.servers})."
    current, target = comparison.before, comparison.target
    if current is None or target is None:
        message = (
            f"{state} Cannot compare the data ({comparison.problem}). Resolve that cause, and the operator compares"
            f" again. {ALLOW_DIFFERENT_DATA_HINT}"
        )
        return Problem(reason=Reason.COMPARISON_FAILED, message=message)
    if current.digest != target.digest:
        reason = Reason.DIFFERENT_DATA
        detail = "The objects differ. Stop the API server and copy its data to the EtcdCluster."
    elif target.revision < current.revision:
        reason = Reason.REVISION_TOO_LOW
        detail = (
            "The objects match, but watchers would miss changes because the revision would decrease. Back up the"
            " EtcdCluster and restore it in place to raise its revision."
        )
    elif comparison.has_concurrent_writes or not is_stopped:
        reason = Reason.WRITES_NOT_STOPPED
        detail = f"The objects match, but writes during the switch would be lost. {how_to_stop}"
    else:
        return None
    return Problem(
        reason=reason,
        message=f"{state} It has {current.keys} keys at revision {current.revision}, and the EtcdCluster has"
        f" {target.keys} keys at revision {target.revision}. {detail} {ALLOW_DIFFERENT_DATA_HINT}",
    )
