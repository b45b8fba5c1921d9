"""The parts of access control that the `AppliedCluster` depends on. See `state.access_control` for the rest."""

from etcd_operator.api.cluster.spec import EtcdClusterSpec
from etcd_operator.controllers.cluster.resources.haproxy import PUBLIC_KEY_FILE
from etcd_operator.controllers.cluster.resources.records import AccessRecord
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.controllers.cluster.state.trust import key_pair_problem
from etcd_operator.core.apiserver.identity import BindingIdentity, is_binding_user
from etcd_operator.core.etcd.auth import AuthStore
from etcd_operator.core.kube.compare import digest
from etcd_operator.core.kube.names import LOGIN_DIGEST


def initial_access_record(observed: Observation, running_spec: EtcdClusterSpec) -> AccessRecord | None:
    """Return the record for a new or adopted cluster. It keeps clients out until the users and roles are applied."""
    is_possible = running_spec.tls.client.mode != "Disabled"
    return AccessRecord() if observed.cluster.spec.access_control.enabled and is_possible else None


def login_certificate_digest(observed: Observation) -> str:
    """Return a digest of the proxy's certificate, CAs and token key for password logins, or "" if there are none yet.

    While the Secret is missing or invalid, this is the digest that the proxies have, so that they keep running.
    """
    data = observed.objects.secret_data(observed.names.login)
    certificate, bundle = data.get("tls.crt", b""), data.get("ca.crt", b"")
    if not data.get(PUBLIC_KEY_FILE) or key_pair_problem(certificate, data.get("tls.key", b""), bundle):
        deployment = observed.objects.deployments.get(observed.names.proxy)
        return deployment.template.annotations.get(LOGIN_DIGEST, "").partition("-")[2] if deployment else ""
    return digest({"pem": (certificate + bundle + data[PUBLIC_KEY_FILE]).hex()})


def password_login_problems(spec: EtcdClusterSpec) -> list[str]:
    if spec.access_control.password_login.enabled and spec.options.extra.get("enable-grpc-gateway") is False:
        return ["Password logins need etcd's JSON gateway. Remove enable-grpc-gateway from spec.options.extra."]
    return []


def stored_identities(observed: Observation) -> list[BindingIdentity]:
    """Return the identities of API servers that have a Secret. Their bindings may have been deleted."""
    names = observed.names
    identities = (
        BindingIdentity.from_secret(names, name, secret.data)
        for name, secret in observed.objects.secrets.items()
        if name.startswith(names.binding_secret_prefix)
    )
    return sorted(filter(None, identities))


def is_operator_user(record: AccessRecord | None, store: AuthStore, user: str) -> bool:
    """Whether the operator created this etcd user.

    The operator gives each of its users a dedicated role (see `role_of`), which also identifies the user in restored
    data. The `AccessRecord` identifies the user after someone has deleted that role.
    """
    return user in store.roles or (record is not None and user in record.clients) or is_binding_user(user)


def is_compaction_disabled(spec: EtcdClusterSpec) -> bool:
    return spec.options.auto_compaction.mode == "Disabled"


def compaction_problems(observed: Observation) -> list[str]:
    """Return a message if the spec disables automatic compaction while API servers depend on it.

    With access control, an API server can access only its own key prefix, and etcd does not let it compact.
    """
    spec = observed.cluster.spec
    if not (spec.access_control.enabled and is_compaction_disabled(spec) and stored_identities(observed)):
        return []
    return [
        "The field spec.options.autoCompaction.mode cannot be Disabled while access control confines API servers "
        "to their key prefixes. They cannot compact etcd's history, so the database would reach its quota. Set the "
        "field to Periodic or Revision."
    ]
