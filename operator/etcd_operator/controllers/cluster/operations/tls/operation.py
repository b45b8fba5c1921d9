"""Declares the issuance of certificates and the CA rotation."""

from collections.abc import Iterator

from etcd_operator.api.cluster.reasons import Reason
from etcd_operator.api.cluster.status import EtcdClusterStatus
from etcd_operator.controllers.cluster.operations.common.operation import Operation, Progress, Report, ReportKind
from etcd_operator.controllers.cluster.operations.gates import OperationName
from etcd_operator.controllers.cluster.operations.tls.ca_rotation import (
    certificate_expiry_warning,
    client_rotation_status,
    describe_ca_rotation,
    describe_stalled_rotation,
)
from etcd_operator.controllers.cluster.operations.tls.issuance import lost_ca_secrets
from etcd_operator.controllers.cluster.operations.tls.requests import describe_request_problem
from etcd_operator.controllers.cluster.resources.secrets import tls_sides
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.provided_ca import provided_ca_problems
from etcd_operator.controllers.cluster.state.trust import signing_ca
from etcd_operator.core.kube.conditions import Event
from etcd_operator.core.problem import sentences


def report_unusable_ca(state: ClusterState) -> Report | None:
    """Report a CA whose Secret is lost or invalid."""
    observed, applied = state.observed, state.applied
    if lost := lost_ca_secrets(observed, applied):
        message = sentences(
            *(f"The CA Secret {name} was deleted or replaced." for name in lost),
            "The certificates are valid, but they cannot be renewed. Restore the Secret from a backup.",
        )
        return Report(ReportKind.URGENT, Reason.CA_SECRET_LOST, message)
    if problems := provided_ca_problems(observed):
        is_usable = all(signing_ca(observed, applied, side) for side in tls_sides(applied))
        effect = "The members keep their current CA." if is_usable else "The current CA of the members has expired."
        return Report(ReportKind.URGENT, Reason.INVALID_CA, sentences(*problems, effect))
    return None


def _certificate_reports(state: ClusterState) -> Iterator[Report]:
    if report := report_unusable_ca(state):
        yield report
    request_problem = describe_request_problem(state)
    if warning := certificate_expiry_warning(state):
        message = sentences(warning, request_problem, describe_stalled_rotation(state))
        yield Report(ReportKind.URGENT, Reason.CERTIFICATE_EXPIRING, message)
    if request_problem:
        message = sentences(request_problem, "The existing certificates stay in use.")
        yield Report(ReportKind.NEEDS_ATTENTION, Reason.CERTIFICATE_NOT_ISSUED, message)


def _rotation_reports(state: ClusterState) -> Iterator[Report]:
    if message := describe_stalled_rotation(state):
        yield Report(ReportKind.NEEDS_ATTENTION, Reason.CA_ROTATION_STALLED, message)


def _rotation_events(before: EtcdClusterStatus, after: EtcdClusterStatus) -> Iterator[Event]:
    """Warn once when a client CA rotation stops waiting for bindings."""
    rotation, previous = after.client_ca_rotation, before.client_ca_rotation
    if rotation is None or not rotation.forced or (previous is not None and previous.forced):
        return
    message = "The client CA rotation no longer waits for bound API servers."
    if rotation.outdated_bindings:
        message += (
            f" The API servers of ApiServerBinding {', '.join(rotation.outdated_bindings)} lose access until they "
            "restart."
        )
    yield Event(type="Warning", reason="CARotationForced", message=message)


CERTIFICATES = Operation(name=OperationName.CERTIFICATES, reports=_certificate_reports)
CA_ROTATION = Operation(
    name=OperationName.CA_ROTATION,
    is_active=lambda state: state.rotating_ca is not None,
    progress=Progress(Reason.ROTATING_CA, describe_ca_rotation),
    reports=_rotation_reports,
    status_fields=lambda state: {"client_ca_rotation": client_rotation_status(state)},
    events=_rotation_events,
)
