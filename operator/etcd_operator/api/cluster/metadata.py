"""EtcdCluster `spec.objectMetadata`: labels and annotations for the objects that the operator generates.

The CRD validates them in full. An invalid label would make the API server reject updates of the cluster's ConfigMap,
and the operator could then not replace failed members.
"""

from typing import Annotated

from pydantic import Field, StringConstraints

from etcd_operator.api.base import GROUP, ApiModel, Rule

_NAME_PATTERN = "[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?"
_DNS_LABEL_PATTERN = "[a-z0-9]([-a-z0-9]*[a-z0-9])?"
#: What Kubernetes calls a qualified name, such as a label's key.
QUALIFIED_NAME_PATTERN = f"^({_DNS_LABEL_PATTERN}([.]{_DNS_LABEL_PATTERN})*/)?{_NAME_PATTERN}$"
_KEY_RULES = (
    Rule(
        f"self.all(key, key.matches('{QUALIFIED_NAME_PATTERN}'))",
        "must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters",
    ),
    Rule(
        f"self.all(key, !key.startsWith('{GROUP}/'))",
        f"must not have keys with the prefix {GROUP}/, which the operator manages",
    ),
)
_OPERATOR_LABELS_RULE = Rule(
    "!('app.kubernetes.io/name' in self) && !('app.kubernetes.io/managed-by' in self)",
    "must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by, which the operator manages",
)
_TRACKING_LABELS_RULE = Rule(
    "!('app.kubernetes.io/instance' in self) && !('argocd.argoproj.io/instance' in self)",
    "must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance: Argo CD can prune objects with these "
    "labels, including the volumes",
)
_LabelValue = Annotated[str, StringConstraints(max_length=63, pattern=f"^({_NAME_PATTERN})?$")]
_AnnotationValue = Annotated[str, StringConstraints(max_length=2048)]


class ExtraMetadata(ApiModel):
    """Additional labels and annotations."""

    labels: Annotated[
        dict[str, _LabelValue], Field(max_length=32), *_KEY_RULES, _OPERATOR_LABELS_RULE, _TRACKING_LABELS_RULE
    ] = Field(default_factory=dict)
    """Additional labels."""
    annotations: Annotated[dict[str, _AnnotationValue], Field(max_length=32), *_KEY_RULES] = Field(default_factory=dict)
    """Additional annotations."""


class ObjectMetadata(ApiModel):
    """Labels and annotations for generated objects. The entry for a kind takes precedence over common."""

    common: ExtraMetadata = Field(default_factory=ExtraMetadata)
    """Labels and annotations for all generated objects except pods, which use spec.podTemplate."""
    persistent_volume_claims: ExtraMetadata = Field(default_factory=ExtraMetadata)
    """Labels and annotations for the members' PersistentVolumeClaims."""
    services: ExtraMetadata = Field(default_factory=ExtraMetadata)
    """Labels and annotations for all Services. To configure a load balancer, use spec.proxy.service.annotations."""
    secrets: ExtraMetadata = Field(default_factory=ExtraMetadata)
    """Labels and annotations for all Secrets, including those with the CA keys and the copies in other namespaces."""

    def of_kind(self, kind: str) -> ExtraMetadata:
        """Return the labels and annotations for objects of a Kubernetes kind, such as Service."""
        by_kind = {
            "PersistentVolumeClaim": self.persistent_volume_claims,
            "Service": self.services,
            "Secret": self.secrets,
        }
        specific = by_kind.get(kind)
        if specific is None:
            return self.common
        return ExtraMetadata(
            labels=self.common.labels | specific.labels, annotations=self.common.annotations | specific.annotations
        )
