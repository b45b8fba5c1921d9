"""Keeps the fence record: a Secret that tells an administrator how to lift the source's fence.

It is in the operator's namespace and has a copy of the source's credentials, so it outlives the EtcdMigration, its
Secrets and its namespace. It is written before the source is fenced, loses its command before the target opens, and is
deleted once the fence is lifted or the target has opened.
"""

import shlex
from collections.abc import Mapping

from etcd_operator.api.migration import MIGRATION_LABEL, SourceStatus
from etcd_operator.controllers.migration.resources import encode_secret_data, lift_connection, record_name
from etcd_operator.controllers.migration.state import Observation
from etcd_operator.core.budget import KIB
from etcd_operator.core.steps import Apply, Delete, Step

#: Larger credentials are not copied, because a tenant's quota does not apply to the operator's namespace.
MAX_CREDENTIALS_BYTES = 64 * KIB


def lift_command(observed: Observation, source: SourceStatus) -> str:
    """Return the etcdctl command that disarms the source's fence.

    The user must run it in a directory that has one file for each key of the source's Secrets.
    """
    spec, credentials = observed.migration.connection, observed.credentials
    endpoints = lift_connection(observed.migration, source).endpoints
    # The URLs are quoted, because they include untrusted ones that the source's members advertise.
    words = ["etcdctl", shlex.quote(f"--endpoints={','.join(endpoints)}")]
    if spec.tls_ref:
        flags = {"ca.crt": "--cacert", "tls.crt": "--cert", "tls.key": "--key"}
        words += [f"{flag}={key}" for key, flag in flags.items() if not credentials or key in credentials]
    if spec.password_ref:
        words += ['--user="$(cat username)"', '--password="$(cat password)"']
    return " ".join([*words, "alarm", "disarm"])


def record_lift_command(observed: Observation, source: SourceStatus) -> tuple[Step, ...]:
    """Record that lifting the fence loses no data. Returns no step if the record already says so."""
    advice = (
        "The operator has not let the target accept writes. Make sure that nobody else has, and that `alarm list` "
        "shows no other alarm. Then run `command` in a directory that has a file for each key of this Secret."
    )
    return _apply(observed, advice, {"command": lift_command(observed, source).encode()})


def withdraw_lift_command(observed: Observation) -> tuple[Step, ...]:
    """Record that the target is about to open. Returns no step if the record already says so."""
    advice = "The target may have accepted writes that the source lacks. Do not disarm the alarm while the target runs."
    return _apply(observed, advice, {})


def delete_record(observed: Observation) -> tuple[Step, ...]:
    record = observed.record
    return (Delete(kind=record.kind, name=record.name, uid=record.uid, namespace=record.namespace),) if record else ()


def _apply(observed: Observation, advice: str, command: Mapping[str, bytes]) -> tuple[Step, ...]:
    metadata = observed.migration.metadata
    instructions = (
        f"EtcdMigration {metadata.namespace}/{metadata.name} blocks writes to its source with a CORRUPT alarm for "
        f"memberID:{observed.fence.member_id}. Its target is EtcdCluster {observed.cluster_name}. If the EtcdMigration "
        f"exists, follow its status instead. {advice} Delete this Secret when you no longer need it.\n"
    )
    data = {"instructions": instructions.encode(), **command}
    if sum(map(len, observed.checked_credentials.values())) <= MAX_CREDENTIALS_BYTES:
        data |= observed.checked_credentials
    if observed.record and observed.record.data == data:
        return ()
    manifest = {
        "apiVersion": "v1",
        "kind": "Secret",
        "metadata": {
            "name": record_name(observed.migration),
            "namespace": observed.operator_namespace,
            "labels": {MIGRATION_LABEL: metadata.name},
        },
        "data": encode_secret_data(data),
    }
    return (Apply(manifest=manifest),)
