"""Builds `status.accessControl`."""

from etcd_operator.api.cluster.access import AccessControlPhase, AccessControlStatus, UserState, UserStatus
from etcd_operator.controllers.cluster.state.access_control import (
    User,
    is_applied,
    pending_auth_changes,
    requested_users,
)
from etcd_operator.controllers.cluster.state.cluster import ClusterState


def access_control_status(state: ClusterState) -> AccessControlStatus | None:
    """Return the status, or `None` if the operator does not manage etcd's users."""
    if not state.desired.wants_access_control and state.desired.access is None:
        return None
    store = state.observed.auth
    return AccessControlStatus(
        phase=_phase(state),
        authentication_enabled=store.status.enabled if store else None,
        users=tuple(_user_status(state, user) for user in requested_users(state)),
    )


def _phase(state: ClusterState) -> AccessControlPhase:
    desired, store, record = state.desired, state.observed.auth, state.desired.access
    if not desired.wants_access_control:
        return "Disabling"
    if record is None or desired.is_closed_to_clients:
        return "Pending"
    if store is None:
        return "Unknown"
    if pending_auth_changes(state, store):
        return "Pending"
    return "Revoking" if record.is_restart_due or record.outdated_pods else "Enforced"


def _user_status(state: ClusterState, user: User) -> UserStatus:
    return UserStatus(
        name=user.name,
        binding=user.identity.binding if user.identity else None,
        secret_name=None if user.identity and user.refusal else user.secret,
        state=_user_state(state, user),
        message=user.refusal or None,
    )


def _user_state(state: ClusterState, user: User) -> UserState:
    if user.refusal:
        return "Refused"
    if state.observed.auth is None:
        return "Unknown"
    if not is_applied(state.observed.auth, user) or user.secret not in state.observed.objects.secrets:
        return "Pending"
    return "Retained" if user.is_retained else "Applied"
