image:
  # -- Repository of the operator's image. Helper pods for backups, restores and recovery use the same image.
  repository: external-etcd-operator
  # -- Image tag. If empty, the chart's `appVersion` is used.
  tag: ""
  # -- Image digest, such as `sha256:...`. It takes precedence over the tag.
  digest: ""
  # -- Pull policy of the operator's container.
  pullPolicy: IfNotPresent

# -- Pull secrets for the operator's image, as a list of `name: SECRET`. Helper pods use the same names, so the Secrets
# must also exist in each namespace that has an EtcdCluster. The operator does not copy them.
imagePullSecrets: []

defaultImages:
  # -- Default of `spec.image.repository` for new EtcdClusters, optionally with a tag or digest. Existing clusters keep
  # their image. If empty, the default is the upstream repository. Requires `crds.enabled`.
  etcdRepository: ""
  # -- Default of `spec.version` for new EtcdClusters. Required if `etcdRepository` has a tag or digest, and must be the
  # version in that image. Requires `crds.enabled`.
  etcdVersion: ""
  # -- Default of `spec.proxy.image` for new EtcdClusters, with a tag or digest. If empty, the default is the official
  # image. Requires `crds.enabled`.
  haproxy: ""

# -- Namespaces to watch. They must exist, and the operator gets a Role in each. If empty, the operator watches all
# namespaces and gets a ClusterRole.
watchNamespaces: []

# -- Reject the release if another installation watches one of its namespaces. Disable this check if you have no
# permission to read ClusterRoleBindings.
checkOverlap: true

crds:
  # -- Install and upgrade the CRDs, and add their kinds to the built-in `view`, `edit` and `admin` roles. Only one
  # release in a Kubernetes cluster can enable this. Disabling it or uninstalling the release keeps the CRDs.
  enabled: true

rbac:
  # -- If `watchNamespaces` is set, also create a ClusterRole for Nodes, PersistentVolumes and EndpointSlices. The
  # operator needs it to keep the volumes of a deleted namespace, to replace a member whose node is lost, and to find
  # the addresses of node ports. `null` means the value of `crds.enabled`.
  clusterResources: null

# -- Number of operator pods. One is the leader, and the others are standbys.
replicas: 2

# -- Seconds after which a standby replaces a leader that has failed. The leader keeps working while the API server
# is slow or unreachable for up to three quarters of this time.
leaseDurationSeconds: 30

rollout:
  # -- When clusters restart after an operator upgrade that changes their pods: `Automatic`, or `Manual` to wait for the
  # approval of each cluster.
  mode: Automatic
  # -- Maximum number of clusters that restart at the same time after an operator upgrade.
  maxConcurrent: 1

kubeAPI:
  # -- Maximum sustained rate of requests to the API server, per second. Lease renewals and watches are not limited.
  qps: 100
  # -- Number of requests that may exceed that rate after an idle period.
  burst: 200

# -- Log level: `debug`, `info`, `warning` or `error`.
logLevel: info

# -- Additional environment variables for other operator settings, such as `WORKERS`.
extraEnv: []

# -- Resources of the operator's container. There is no CPU limit, because throttling would delay repairs.
resources:
  requests:
    cpu: 50m
    memory: 128Mi
  limits:
    memory: 512Mi

# -- Additional labels of the operator's pods.
podLabels: {}
# -- Additional annotations of the operator's pods.
podAnnotations: {}

# -- Node selector of the operator's pods.
nodeSelector: {}
# -- Tolerations of the operator's pods.
tolerations: []
# -- Affinity of the operator's pods.
affinity: {}
# -- Priority class of the operator's pods.
priorityClassName: ""
# -- Topology spread constraints of the operator's pods. The default prefers different nodes.
topologySpreadConstraints:
- maxSkew: 1
  topologyKey: kubernetes.io/hostname
  whenUnsatisfiable: ScheduleAnyway
  labelSelector:
    matchLabels:
      app.kubernetes.io/name: external-etcd-operator
  matchLabelKeys: [pod-template-hash]

# -- Security context of the operator's pods. On OpenShift, set `runAsUser` and `runAsGroup` to `null`.
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 65532
  runAsGroup: 65532
  seccompProfile:
    type: RuntimeDefault

# -- Security context of the operator's container.
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities:
    drop: [ALL]

networkPolicy:
  # -- Create a NetworkPolicy that lets the operator work in a namespace that denies traffic by default.
  enabled: true
  # -- Egress rules of that policy. The default allows all destinations, because the addresses of the API server and of
  # bound control planes differ between clusters.
  egress:
  - {}

admissionPolicy:
  # -- Create a ValidatingAdmissionPolicy that keeps users from running their own code, or from using Secrets that they
  # may not read, through the operator's resources. Users with the verb `bypass-policy` on a resource are exempt.
  enabled: false
  # -- What happens to a request that violates the policy: `Deny` or `Warn`, and optionally `Audit`.
  actions: [Deny]
  # -- Images that users may choose in addition to the default images. A repository allows all its tags and digests.
  images: []
  # -- Names of the ServiceAccounts that users may choose for pods and backup stores.
  serviceAccounts: []
  # -- Names of the pull secrets that users may choose without permission to read Secrets.
  pullSecrets: []
  # -- cert-manager issuers that all users may choose, as `KIND.GROUP/NAME`, such as `ClusterIssuer.cert-manager.io/peers`.
  issuers: []
  # -- Fields that users may set in the `spec` of a pod template. Their content is not checked, so adding `containers`,
  # `initContainers` or `volumes` gives users access to all Secrets in their namespace.
  podFields: [affinity, nodeSelector, tolerations, topologySpreadConstraints]
  # -- Keys of the labels that users may add to pods, claims and Secrets. Labels can select a pod for a NetworkPolicy,
  # a Service or the injection of a container.
  labels: []
  # -- Keys of the annotations that users may add to pods, claims and Secrets. Other controllers can act on
  # annotations, for example by injecting a container or copying a Secret.
  annotations: []

bindings:
  # -- Create a ValidatingAdmissionPolicy that refuses to point a bound Deployment or StatefulSet to another etcd or
  # prefix. A release with `watchNamespaces` creates it only with `crds.enabled` or `rbac.clusterResources`.
  protectArguments: true
  # -- CIDRs in which the operator may read the previous etcd of a hosted API server, in addition to the pods of the
  # binding's namespace. Anyone who can create an ApiServerBinding can make the operator connect to them.
  # It may also lift the fence of a migration's source there, if the migration's namespace is being deleted.
  etcdNetworks: []
  # -- CIDRs in which the server of an ApiServerBinding's kubeconfig may be. If empty, all addresses except loopback and
  # link-local ones are allowed. The same applies to lifting the fence of a migration's source that uses TLS.
  kubeconfigNetworks: []

monitoring:
  # -- Namespaces in which Prometheus runs. The NetworkPolicies of every EtcdCluster allow their pods to read metrics.
  prometheusNamespaces: []
  # -- Additional labels for the PodMonitors and the PrometheusRule, to match the selectors of your Prometheus.
  labels: {}
  podMonitors:
    # -- Create PodMonitors for the operator, the members and the proxies. Requires the Prometheus Operator and
    # `monitoring.prometheusNamespaces`.
    enabled: false
    # -- Scrape interval. The alert rules assume at most one minute.
    interval: 30s
  prometheusRule:
    # -- Create a PrometheusRule with the alerts. Requires the Prometheus Operator.
    enabled: false
    # -- Names of alerts to omit.
    disabledAlerts: []
    # -- URL of your copy of the alert runbooks. If set, each alert has a `runbook_url` annotation.
    runbookURL: ""
  dashboard:
    # -- Create a ConfigMap with the Grafana dashboard.
    enabled: false
    # -- Namespace of the ConfigMap. Defaults to the release namespace.
    namespace: ""
    # -- Labels by which Grafana's sidecar finds the ConfigMap.
    labels:
      grafana_dashboard: "1"
