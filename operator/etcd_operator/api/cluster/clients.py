"""EtcdCluster `spec.clients`: client certificates for applications."""

from typing import Annotated

from pydantic import Field

from etcd_operator.api.base import SET, ApiModel, Rule

#: A DNS label, for RE2.
_DNS_LABEL_PATTERN = "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$"
#: Common names in the operator's certificates, and "ca", which would collide with the Secret `<cluster>-client-ca`.
RESERVED_CLIENTS = ("root", "external-etcd-operator", "ca")

_Namespace = Annotated[str, Field(min_length=1, max_length=63, pattern=_DNS_LABEL_PATTERN)]


class ClientAccess(ApiModel):
    """An application that receives its own client certificate and the connection details in a Secret."""

    name: Annotated[
        str,
        Field(min_length=1, max_length=63),
        Rule(
            f"self.matches('{_DNS_LABEL_PATTERN}')",
            "must be lower case letters, digits and hyphens, such as web: Secrets are named after it, and it is the"
            " certificate's common name",
        ),
        Rule(
            f"!(self in [{', '.join(repr(name) for name in RESERVED_CLIENTS)}])",
            f"must be none of {', '.join(RESERVED_CLIENTS)}: these are the operator's own; choose another name",
        ),
    ]
    """Name of the client. It is the common name of the certificate, which etcd uses as the user name.

    The Secret <cluster>-client-<name> contains ca.crt, tls.crt, tls.key and endpoints, and is renewed automatically.
    """
    namespaces: Annotated[tuple[_Namespace, ...], Field(max_length=32, json_schema_extra=SET)] = ()
    """Other namespaces that receive a copy of the Secret, named <cluster namespace>.<cluster>-client-<name>.

    Each namespace must opt in with a label whose value is the namespace of the EtcdCluster:

        kubectl label namespace NAME externaletcd.io/accept-clients-from=NAMESPACE

    Separate multiple namespaces in the value with underscores. A copy is deleted when you remove the label, this entry
    or the EtcdCluster. The namespace of the EtcdCluster always has the Secret and needs no label.
    """
