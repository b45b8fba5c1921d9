"""ValidatingAdmissionPolicies that check what the common policies of Kyverno and Gatekeeper check."""

from etcd_operator.core.kube.names import Manifest

ADMISSION_API = "admissionregistration.k8s.io/v1"
PROBES_ERROR = "each container needs a liveness and a readiness probe, and they must differ"

_ALL_CONTAINERS = "(object.spec.containers + object.spec.?initContainers.orValue([]))"
#: CEL expressions by their message. Kubernetes forbids probes on init containers, so those policies skip them.
COMMON_RULES = {
    PROBES_ERROR: (
        "object.spec.containers.all(c, has(c.livenessProbe) && has(c.readinessProbe)"
        " && c.livenessProbe != c.readinessProbe"
        " && [c.livenessProbe, c.readinessProbe].all(p, has(p.exec) || has(p.httpGet) || has(p.tcpSocket)))"
    ),
    "each container needs CPU and memory requests": (
        f"{_ALL_CONTAINERS}.all(c, 'cpu' in c.resources.requests && 'memory' in c.resources.requests)"
    ),
    "root file systems must be read-only": f"{_ALL_CONTAINERS}.all(c, c.securityContext.readOnlyRootFilesystem)",
    "each container must drop all capabilities": (
        f"{_ALL_CONTAINERS}.all(c, 'ALL' in c.securityContext.capabilities.drop)"
    ),
}


def pod_policy(namespace: str, rules: dict[str, str]) -> list[Manifest]:
    """Build a policy and its binding, which have the name of the namespace whose new and changed pods they check."""
    pods = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE", "UPDATE"], "resources": ["pods"]}
    selector = {"matchLabels": {"kubernetes.io/metadata.name": namespace}}
    policy = {
        "matchConstraints": {"namespaceSelector": selector, "resourceRules": [pods]},
        "validations": [{"expression": expression, "message": message} for message, expression in rules.items()],
    }
    binding = {"policyName": namespace, "validationActions": ["Deny"]}
    head = {"apiVersion": ADMISSION_API, "metadata": {"name": namespace}}
    return [
        {**head, "kind": "ValidatingAdmissionPolicy", "spec": policy},
        {**head, "kind": "ValidatingAdmissionPolicyBinding", "spec": binding},
    ]
