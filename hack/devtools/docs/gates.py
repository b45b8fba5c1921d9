"""Generates the page that lists what each operation waits for."""

from devtools.docs.markup import blocks, table
from etcd_operator.controllers.cluster.operations.gates import Action, Gate

_INTRODUCTION = """\
Before the operator disturbs an EtcdCluster, it waits for the operations and checks the requirements in this table. The
status names the first one that applies. If an action stops one member, the requirements apply to the other members.

An action can have further checks of its own, which its guide describes. Membership changes, restores and quorum
recoveries are not listed. They repair the cluster, so they cannot wait for it to be healthy."""


def render_page() -> str:
    rows = (_row(action.value) for action in Action)
    return blocks("# What waits for what", _INTRODUCTION, table(("Action", "Waits for", "Requires that", "Note"), rows))


def _row(gate: Gate) -> tuple[str, ...]:
    return gate.action, "<br>".join(gate.waits_for), "<br>".join(need.value for need in gate.needs), gate.note
