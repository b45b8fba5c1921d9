"""`kubectl etcd verify`."""

from contextlib import closing
from datetime import UTC, datetime

from etcd_operator.core.history.protocol import Position, ReadTask
from kubectl_etcd.cluster.kubectl import Kubectl
from kubectl_etcd.commands.reading import read_messages
from kubectl_etcd.model.arguments import ReadOptions
from kubectl_etcd.model.past.listing import describe_position


def verify_point(kubectl: Kubectl, options: ReadOptions) -> None:
    """Build the snapshot as a restore does, and discard it. Raises `CommandError` if that is impossible."""
    with closing(read_messages(kubectl, options, ReadTask(view="verify"))) as messages:
        (position,) = messages
    assert isinstance(position, Position)
    keys = "" if position.keys is None else f", keys: {position.keys}"
    print(f"Restorable (backup: {position.base}{keys}). {describe_position(position, datetime.now(UTC))}")
