"""Determines the passwords of `spec.clients`.

A password moves in one direction: from the user's Secret or a random source to the client's Secret, and from there to
etcd. The client's Secret therefore keeps the last valid password, and etcd never gets one that is not stored.
"""

from etcd_operator.api.cluster.access import ClientAccess
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.etcd.auth import MAX_PASSWORD_BYTES, parse_password
from etcd_operator.core.problem import sentences


def stored_password(observed: Observation, client: ClientAccess) -> str | None:
    """Return the password in the client's Secret. Return None if there is none, or the spec asks for none."""
    data = observed.objects.secret_data(observed.names.client_secret(client.name))
    return parse_password(data.get("password", b"")) if client.password else None


def desired_password(observed: Observation, client: ClientAccess) -> str | None:
    """Return the password that the client's Secret should have, or None if none is known."""
    stored, offered = stored_password(observed, client), _offered_password(observed, client)
    if client.password and client.password.secret_ref:
        return offered or stored
    return stored or offered


def password_problem(observed: Observation, client: ClientAccess) -> str | None:
    """Describe why `password.secretRef` cannot be used, without quoting its value."""
    reference = client.password.secret_ref if client.password else None
    if reference is None or _offered_password(observed, client):
        return None
    has_secret = observed.names.client_secret(client.name) in observed.objects.secrets
    effect = "keeps its current credentials" if has_secret else "waits for its password"
    invalid = f"Store 1 to {MAX_PASSWORD_BYTES} bytes of UTF-8 in the key {reference.key} of Secret {reference.name}."
    return sentences(
        f"Client {client.name} {effect}.", observed.client_secrets.password_errors.get(client.name, invalid)
    )


def _offered_password(observed: Observation, client: ClientAccess) -> str | None:
    return parse_password(observed.client_secrets.passwords.get(client.name, b""))
