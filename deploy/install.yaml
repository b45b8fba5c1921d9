# Installs the CRDs and an operator that watches all namespaces.
# Generated from the Helm chart by hack/generate; edit the chart instead.
---
apiVersion: v1
kind: Namespace
metadata:
  name: external-etcd-operator
  labels:
    pod-security.kubernetes.io/enforce: restricted
    pod-security.kubernetes.io/warn: restricted
    pod-security.kubernetes.io/audit: restricted
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: external-etcd-operator
  policyTypes:
  - Ingress
  - Egress
  ingress:
  - ports:
    - protocol: TCP
      port: 8080
  egress:
  - {}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  maxUnavailable: 1
  unhealthyPodEvictionPolicy: AlwaysAllow
  selector:
    matchLabels:
      app.kubernetes.io/name: external-etcd-operator
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
automountServiceAccountToken: false
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: apiserverbindings.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: ApiServerBinding
    listKind: ApiServerBindingList
    plural: apiserverbindings
    shortNames:
    - apibind
    singular: apiserverbinding
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: The EtcdCluster
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: The kube-apiserver
      jsonPath: .status.target
      name: Target
      type: string
    - description: Proxy or Members
      jsonPath: .spec.endpoints
      name: Endpoints
      type: string
    - description: API server instances that are ready and use the EtcdCluster, out of the total
      jsonPath: .status.readyInstances
      name: Instances
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: ApiServerBinding configures a kube-apiserver to use an EtcdCluster and keeps --etcd-servers
          up to date.
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: ApiServerBinding.
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of the binding.
            properties:
              allowDifferentData:
                default: false
                description: 'Allow the switch even if the API server''s current etcd and the EtcdCluster contain
                  different objects.


                  After the switch, the API server sees only the objects in the EtcdCluster. This field does not
                  allow an EtcdCluster that was created again with other data than the API server used in it.'
                type: boolean
              allowHostCluster:
                default: false
                description: Allow binding the API server that the operator itself depends on.
                type: boolean
              allowSharedPrefix:
                default: false
                description: 'Allow other bindings in this namespace to use the same prefix, so that their API servers
                  share their objects.


                  All of those bindings must set this field, and must have the same clusterRef and overrides.'
                type: boolean
              clusterRef:
                description: EtcdCluster that the API server uses. Immutable.
                properties:
                  name:
                    description: Name of the EtcdCluster.
                    maxLength: 253
                    minLength: 1
                    type: string
                  namespace:
                    description: Namespace of the EtcdCluster. Defaults to the binding's namespace. An EtcdCluster
                      in another namespace must list the binding's namespace in spec.bindingNamespaces.
                    maxLength: 63
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'is immutable: delete this ApiServerBinding and create another'
                  rule: self == oldSelf
              controllerSelector:
                description: 'Selects the pods of kube-controller-manager, kube-scheduler and other controllers
                  in the binding''s namespace.


                  The operator restarts them whenever it restores this API server''s data. That shortens the outage,
                  which otherwise lasts until the controller manager''s Lease has run out. Set it if the controllers
                  run without leader election. It never selects the pods of an EtcdCluster or a Job, or pods that
                  have no workload.'
                properties:
                  matchExpressions:
                    description: Label selector requirements that must all match.
                    items:
                      description: A label selector requirement.
                      properties:
                        key:
                          description: Label key that the requirement applies to.
                          maxLength: 316
                          minLength: 1
                          pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                          type: string
                        operator:
                          description: 'Relationship between the key and the values: In, NotIn, Exists or DoesNotExist.'
                          enum:
                          - In
                          - NotIn
                          - Exists
                          - DoesNotExist
                          type: string
                        values:
                          description: Label values. Required for In and NotIn. Must be empty for Exists and DoesNotExist.
                          items:
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                            type: string
                          maxItems: 32
                          type: array
                          x-kubernetes-list-type: atomic
                      required:
                      - key
                      - operator
                      type: object
                      x-kubernetes-validations:
                      - fieldPath: .values
                        message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                        rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values) > 0)
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  matchLabels:
                    additionalProperties:
                      maxLength: 63
                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                      type: string
                    description: Label keys and values that must all match.
                    maxProperties: 16
                    type: object
                type: object
              deletionPolicy:
                default: Retain
                description: What happens when the binding is deleted. Retain leaves the API server unchanged. Revert
                  reverts it to its original arguments.
                enum:
                - Retain
                - Revert
                type: string
              endpoints:
                default: Proxy
                description: Addresses to set in --etcd-servers. Proxy uses the stable client address of the EtcdCluster.
                  Members lists every member and is updated when members are added or removed.
                enum:
                - Proxy
                - Members
                type: string
              helpers:
                description: Customizations for the pod that edits the manifest on each node of a kubeadm cluster.
                  The pod runs as root in that cluster, so it inherits nothing from the EtcdCluster.
                properties:
                  podTemplate:
                    description: Customizations for the pods. A container named helper is merged into each of the
                      operator's containers.
                    properties:
                      metadata:
                        description: Labels and annotations for the pods.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 16384
                              type: string
                            description: Additional pod annotations. They cannot override annotations that the operator
                              sets.
                            maxProperties: 64
                            type: object
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Additional pod labels. They cannot override labels that the operator sets.
                            maxProperties: 64
                            type: object
                        type: object
                      spec:
                        description: "Partial pod spec that is merged into the generated one, as with kubectl patch.\
                          \ Objects are merged. Lists such as containers and volumes are merged by name, and other\
                          \ lists are replaced. A null value removes a field.\n\n    spec:\n      nodeSelector:\
                          \ {disk: nvme}\n      tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]\n\
                          \      priorityClassName: system-cluster-critical\n      containers:\n      - name: log-shipper\n\
                          \        image: registry.example.com/shipper:1.4\n\nYou cannot override the command, image,\
                          \ ports or probes of the operator's containers, or the pod's host name, node name, restart\
                          \ policy or network settings. A null value cannot remove the containers or volumes.\n\n\
                          The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting."
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      userIDs:
                        description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them.
                          Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller,
                          such as OpenShift''s security context constraints.


                          If omitted, the value is inherited from the members, whose default is Operator.'
                        enum:
                        - Operator
                        - Platform
                        type: string
                    type: object
                  resources:
                    description: 'Compute resources of each container. They replace the defaults: small requests,
                      and CPU and memory limits.


                      Restores, test restores and quorum recovery run etcd in a helper pod. They can need as much
                      memory as a member.'
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Maximum resources that the container can use. For etcd, allow memory of at
                          least three times the database size, and avoid a CPU limit, because throttling can cause
                          leader elections.
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Resources that the scheduler reserves for the container. If only limits are
                          set, requests default to them.
                        maxProperties: 8
                        type: object
                    type: object
                type: object
              overrides:
                description: 'A second EtcdCluster for Events (--etcd-servers-overrides), under the same prefix.


                  Both EtcdClusters need the same provided client CA or issuer, and the same spec.accessControl.enabled.
                  Existing Events are not copied.'
                items:
                  description: A resource that the API server stores in another EtcdCluster.
                  properties:
                    clusterRef:
                      description: EtcdCluster for the resource, in the same namespace as the one in spec.clusterRef.
                      properties:
                        name:
                          description: Name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    resource:
                      description: Only events is supported. It also covers events.k8s.io.
                      enum:
                      - events
                      type: string
                  required:
                  - resource
                  - clusterRef
                  type: object
                maxItems: 1
                type: array
                x-kubernetes-list-type: atomic
              prefix:
                default: /registry
                description: 'Key prefix (--etcd-prefix). API servers with different prefixes can share an etcd
                  cluster. Immutable.


                  If the EtcdCluster has spec.accessControl.enabled, the API server can use only the keys under
                  this prefix.'
                maxLength: 256
                minLength: 2
                pattern: ^(/[A-Za-z0-9_-][A-Za-z0-9._-]*)+$
                type: string
                x-kubernetes-validations:
                - message: 'is immutable: delete this ApiServerBinding and create another'
                  rule: self == oldSelf
              stackedEtcd:
                default: Retain
                description: 'What happens to the etcd static pods on the nodes of a kubeadm cluster. Retire stops
                  them once all API servers use the EtcdCluster: it moves etcd.yaml to /etc/kubernetes/external-etcd
                  and keeps the data directory. Returning to Retain does not start them again.'
                enum:
                - Retain
                - Retire
                type: string
              target:
                description: The kube-apiserver to configure. Exactly one field must be set. Immutable.
                properties:
                  deployment:
                    description: Deployment of a hosted control plane, in the binding's namespace.
                    properties:
                      container:
                        default: kube-apiserver
                        description: Name of the container that runs kube-apiserver. The operator sets its arguments.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Deployment or StatefulSet.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  kubeadm:
                    description: Control plane of another cluster, created by kubeadm.
                    properties:
                      kubeconfigRef:
                        description: Secret in the binding's namespace with an administrator kubeconfig for the
                          kubeadm cluster. Credentials must be embedded. Credential plugins and file references
                          are not allowed.
                        properties:
                          key:
                            default: kubeconfig
                            description: Key in the Secret that contains the kubeconfig.
                            maxLength: 253
                            minLength: 1
                            pattern: ^[-._a-zA-Z0-9]+$
                            type: string
                          name:
                            description: Name of the Secret.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      nodeSelector:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Labels that select the nodes that run kube-apiserver.
                        maxProperties: 8
                        type: object
                      readyTimeout:
                        default: 3m
                        description: Timeout for an API server to become ready. If it expires, the node's previous
                          manifest is restored.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration between 30s and 1h, such as 3m
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''30s'') && (self.contains(''d'') ? timestamp(86400
                            * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) <= duration(''1h'')'
                    required:
                    - kubeconfigRef
                    type: object
                  manual:
                    description: An API server that you configure yourself, such as a systemd unit. Use the flags
                      in status.arguments.
                    maxProperties: 0
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  statefulSet:
                    description: StatefulSet of a hosted control plane, in the binding's namespace.
                    properties:
                      container:
                        default: kube-apiserver
                        description: Name of the container that runs kube-apiserver. The operator sets its arguments.
                        maxLength: 63
                        minLength: 1
                        type: string
                      name:
                        description: Name of the Deployment or StatefulSet.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                type: object
                x-kubernetes-validations:
                - message: must specify exactly one of deployment, statefulSet, kubeadm or manual
                  rule: '[has(self.deployment), has(self.statefulSet), has(self.kubeadm), has(self.manual)].exists_one(isSet,
                    isSet)'
                - message: 'is immutable: delete this ApiServerBinding and create another'
                  rule: self == oldSelf
            required:
            - clusterRef
            - target
            type: object
            x-kubernetes-validations:
            - fieldPath: .helpers
              message: 'may be set only with spec.target.kubeadm: other API servers need no helper pod'
              rule: '!has(self.helpers) || has(self.target.kubeadm)'
            - fieldPath: .deletionPolicy
              message: 'must be Retain for a manual target: the operator cannot revert an API server that you configure
                yourself'
              rule: '!has(self.target.manual) || self.deletionPolicy != ''Revert'''
            - fieldPath: .stackedEtcd
              message: may be Retire only with spec.target.kubeadm
              rule: self.stackedEtcd == 'Retain' || has(self.target.kubeadm)
            - fieldPath: .overrides
              message: 'must name another EtcdCluster than spec.clusterRef: remove the entry to store Events there'
              rule: '!has(self.overrides) || self.overrides.all(entry, entry.clusterRef.name != self.clusterRef.name)'
            - fieldPath: .controllerSelector
              message: 'may be set only with a deployment or statefulSet target: other controllers restart through
                their Lease'
              rule: '!has(self.controllerSelector) || has(self.target.deployment) || has(self.target.statefulSet)'
            - fieldPath: .controllerSelector
              message: 'must specify matchLabels or matchExpressions: an empty selector would restart every pod
                in the namespace'
              rule: '!has(self.controllerSelector) || has(self.controllerSelector.matchLabels) && size(self.controllerSelector.matchLabels)
                > 0 || has(self.controllerSelector.matchExpressions) && size(self.controllerSelector.matchExpressions)
                > 0'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the binding.
            properties:
              arguments:
                description: Flags that configure kube-apiserver to use the EtcdCluster.
                items:
                  maxLength: 4096
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              clusterID:
                description: ID of the etcd cluster that has the API server's data. It follows restores, recoveries
                  and migrations. If the EtcdCluster is created again with other data, the binding refuses it.
                maxLength: 512
                type: string
              conditions:
                description: 'Conditions of the binding. Ready: the phase is Bound or Manual. Bound: all instances
                  use the EtcdCluster, even if a problem blocks further updates. Degraded: a problem needs attention.


                  ReadyForCutover is present only during a migration. It is True if the checks passed (stage Check),
                  or if every agent pod is waiting or has switched its API server (stage Standby). It is False if
                  a problem prevents the cutover, and Unknown until the result is known. Ignore it once the EtcdCluster
                  accepts writes with the copied data.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              controllerPods:
                description: Names of the pods that spec.controllerSelector selects.
                items:
                  maxLength: 512
                  type: string
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              instances:
                description: Status of each kube-apiserver pod.
                items:
                  description: One running kube-apiserver.
                  properties:
                    bound:
                      description: Whether the instance runs with the desired arguments.
                      type: boolean
                    etcdServers:
                      description: Value of --etcd-servers that the instance runs with.
                      maxLength: 4096
                      type: string
                    etcdServersOverrides:
                      description: Value of --etcd-servers-overrides that the instance runs with.
                      maxLength: 4096
                      type: string
                    name:
                      description: Name of the pod.
                      maxLength: 512
                      type: string
                    node:
                      description: Name of the node that runs the pod.
                      maxLength: 512
                      type: string
                    ready:
                      description: Whether the pod is ready.
                      type: boolean
                    since:
                      description: Time at which the instance started with this value of --etcd-servers.
                      format: date-time
                      maxLength: 64
                      type: string
                    verified:
                      description: Whether the running process was seen using the EtcdCluster. A hosted API server
                        must renew its lease there.
                      type: boolean
                  required:
                  - name
                  - ready
                  - bound
                  type: object
                maxItems: 128
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              internal:
                description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                properties:
                  caBundleDigest:
                    description: Digest of the trusted CA bundle, recorded the last time that all instances were
                      bound.
                    maxLength: 512
                    type: string
                  certificateDigest:
                    description: Digest of the client certificate, recorded the last time that all control plane
                      nodes were up to date.
                    maxLength: 512
                    type: string
                  currentEtcd:
                    description: Set to Unknown if the API server has used an etcd that its pod template does not
                      name. The binding then does not treat the API server as new, even after its pods are gone.
                    enum:
                    - Unknown
                    type: string
                type: object
              message:
                description: Explanation of the phase.
                maxLength: 4096
                type: string
              migration:
                description: Present while an EtcdMigration controls the binding. The API servers then change only
                  at its cutover.
                properties:
                  nodes:
                    description: The control plane nodes, as last observed.
                    items:
                      description: The progress of one control plane node in a migration.
                      properties:
                        name:
                          description: Name of the node.
                          maxLength: 512
                          type: string
                        state:
                          description: 'Pending: the node''s agent pod has not reported yet. Waiting: the agent
                            is waiting for the EtcdCluster to accept writes with the copied data. Switching: the
                            API server is restarting. Switched: the API server uses the EtcdCluster. Failed: the
                            agent has failed, is missing, or has stopped reporting.'
                          enum:
                          - Pending
                          - Waiting
                          - Switching
                          - Switched
                          - Failed
                          type: string
                      required:
                      - name
                      - state
                      type: object
                    maxItems: 128
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  observedInstructions:
                    description: The value of the annotation externaletcd.io/migration-instructions that this status
                      is based on.
                    maxLength: 512
                    type: string
                  switched:
                    description: Whether every API server uses the EtcdCluster. The migration then hands the binding
                      over.
                    type: boolean
                type: object
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              overrides:
                description: The EtcdCluster for Events, and any previous one until all instances have left it.
                items:
                  description: An EtcdCluster that the API server uses for Events.
                  properties:
                    clusterID:
                      description: ID of the etcd cluster that has the Events, like status.clusterID.
                      maxLength: 512
                      type: string
                    name:
                      description: Name of the EtcdCluster.
                      maxLength: 512
                      type: string
                    servers:
                      description: The addresses of the EtcdCluster in --etcd-servers-overrides.
                      items:
                        maxLength: 512
                        type: string
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: atomic
                  required:
                  - name
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              phase:
                description: 'Summary of the state. Pending: waiting for a check or a dependency. Updating: not
                  all instances are updated and ready. Bound: all instances use the EtcdCluster. Manual: status.arguments
                  is ready for you to apply. Degraded: a problem needs attention.'
                enum:
                - Pending
                - Updating
                - Bound
                - Manual
                - Degraded
                type: string
              readyInstances:
                description: Number of instances that are ready and use the EtcdCluster, out of the total, such
                  as 2/2.
                maxLength: 512
                type: string
              secretName:
                description: Name of the Secret in the binding's namespace that contains ca.crt, tls.crt and tls.key
                  for the API server.
                maxLength: 512
                type: string
              stackedEtcd:
                description: 'Set to Retired once spec.stackedEtcd: Retire has stopped the etcd static pod on every
                  node.'
                enum:
                - Retired
                type: string
              strayWrites:
                description: Present if the API server ran on another etcd after it was bound. The binding is not
                  ready until you acknowledge the incident.
                properties:
                  id:
                    description: Value for the annotation externaletcd.io/acknowledge-stray-writes. It changes if
                      the incident grows.
                    maxLength: 512
                    type: string
                  locations:
                    description: The key prefixes and etcd addresses that may have the writes.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 8
                    type: array
                    x-kubernetes-list-type: atomic
                  newestPodCreatedAt:
                    description: Creation time of the newest pod that the incident covers.
                    format: date-time
                    maxLength: 64
                    type: string
                  source:
                    description: The last pod or workload revision that used one of the locations.
                    maxLength: 512
                    type: string
                required:
                - id
                - locations
                - source
                type: object
              target:
                description: Short name of the API server, such as deployment/kube-apiserver.
                maxLength: 512
                type: string
              targetUID:
                description: UID of the kubeadm cluster's kube-system namespace, recorded on first use. No other
                  cluster can be bound.
                maxLength: 512
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: etcdbackups.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: EtcdBackup
    listKind: EtcdBackupList
    plural: etcdbackups
    shortNames:
    - etcdbak
    singular: etcdbackup
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: EtcdCluster to back up
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Size of the snapshot
      jsonPath: .status.size
      name: Size
      type: string
    - description: etcd revision
      jsonPath: .status.revision
      name: Revision
      type: integer
    - description: Verification that passed
      jsonPath: .status.verified
      name: Verified
      type: string
    - description: Why it may be unreliable
      jsonPath: .status.warning
      name: Warning
      type: string
    - description: Whether a restore needs a private key
      jsonPath: .status.encrypted
      name: Encrypted
      priority: 1
      type: string
    - description: Time taken
      jsonPath: .status.duration
      name: Duration
      priority: 1
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: EtcdBackup takes one snapshot of an EtcdCluster and saves it to object storage or a volume.
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: EtcdBackup.
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of the backup.
            properties:
              acceptClusterID:
                description: 'The EtcdCluster''s status.clusterID, to accept its data as the cluster''s latest in
                  the store. Immutable.


                  A restore of the latest data then uses it, and earlier backups can expire. kubectl etcd accept
                  sets this field.'
                maxLength: 16
                pattern: ^[0-9a-f]{1,16}$
                type: string
                x-kubernetes-validations:
                - message: 'is immutable: create another EtcdBackup instead'
                  rule: self == oldSelf
              allowUnencrypted:
                default: false
                description: 'If true, the backup stores all keys, including Kubernetes Secrets, in plain text,
                  and inherits no recipients.


                  A change has no effect once the backup has started.'
                type: boolean
              clusterRef:
                description: EtcdCluster or UnmanagedEtcd to back up, in the same namespace. Immutable.
                properties:
                  kind:
                    default: EtcdCluster
                    description: Kind of the object.
                    enum:
                    - EtcdCluster
                    - UnmanagedEtcd
                    type: string
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'is immutable: create another EtcdBackup instead'
                  rule: self == oldSelf
              deletionPolicy:
                default: Retain
                description: 'Whether the stored backup is kept (Retain) or deleted (Delete) when this EtcdBackup
                  is deleted.


                  If this object was recreated from an export, the original may still use the stored backup. Delete
                  then applies only if you set the annotation externaletcd.io/owns-stored-backup to the UID of this
                  object.'
                enum:
                - Retain
                - Delete
                type: string
              encryption:
                description: 'Encrypts the backup before it leaves its pod. Immutable.


                  If omitted, the backup inherits the recipients of an EtcdBackupSchedule of the same etcd, preferably
                  one with the same store. If no schedule has any, a backup to an object store waits for recipients
                  or for allowUnencrypted, unless a schedule already uses that store.'
                properties:
                  identityRef:
                    description: 'Secret with the private key of a recipient, for the test restore. Set it only
                      if verify is Restore.


                      Each value in the Secret can be a file from age-keygen. Restores do not use this field.'
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                    x-kubernetes-validations:
                    - message: name must be the name of a Secret, but is a private key. Store the key in a Secret
                      rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                  recipients:
                    description: 'Public keys from age-keygen, which start with age1. The private key of any one
                      of them decrypts the backup.


                      Keep the private keys outside this Kubernetes cluster. Without them, the backup cannot be
                      restored.'
                    items:
                      maxLength: 4096
                      type: string
                    maxItems: 32
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - recipients
                type: object
                x-kubernetes-validations:
                - message: recipients must be public keys, but one is a private key. Print its public key with age-keygen
                    -y FILE. Replace the private key if others can read this manifest
                  rule: '!self.recipients.exists(key, key.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY''))'
                - message: each recipient must be one age X25519 public key, which starts with age1 and has 62 characters.
                    Print it with age-keygen -y FILE. SSH, plugin and post-quantum keys are not supported
                  rule: self.recipients.all(key, key.matches('^age1[02-9ac-hj-np-z]{58}$|(?i)AGE-SECRET-KEY-|PRIVATE
                    KEY'))
                - message: 'is immutable: create another EtcdBackup instead'
                  rule: self == oldSelf
              helpers:
                description: 'Customizations for the pods that save and delete the backup.


                  They take precedence over spec.helpers of the EtcdCluster.'
                properties:
                  podTemplate:
                    description: Customizations for the pods. A container named helper is merged into each of the
                      operator's containers.
                    properties:
                      metadata:
                        description: Labels and annotations for the pods.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 16384
                              type: string
                            description: Additional pod annotations. They cannot override annotations that the operator
                              sets.
                            maxProperties: 64
                            type: object
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Additional pod labels. They cannot override labels that the operator sets.
                            maxProperties: 64
                            type: object
                        type: object
                      spec:
                        description: "Partial pod spec that is merged into the generated one, as with kubectl patch.\
                          \ Objects are merged. Lists such as containers and volumes are merged by name, and other\
                          \ lists are replaced. A null value removes a field.\n\n    spec:\n      nodeSelector:\
                          \ {disk: nvme}\n      tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]\n\
                          \      priorityClassName: system-cluster-critical\n      containers:\n      - name: log-shipper\n\
                          \        image: registry.example.com/shipper:1.4\n\nYou cannot override the command, image,\
                          \ ports or probes of the operator's containers, or the pod's host name, node name, restart\
                          \ policy or network settings. A null value cannot remove the containers or volumes.\n\n\
                          The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting."
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      userIDs:
                        description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them.
                          Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller,
                          such as OpenShift''s security context constraints.


                          If omitted, the value is inherited from the members, whose default is Operator.'
                        enum:
                        - Operator
                        - Platform
                        type: string
                    type: object
                  resources:
                    description: 'Compute resources of each container. They replace the defaults: small requests,
                      and CPU and memory limits.


                      Restores, test restores and quorum recovery run etcd in a helper pod. They can need as much
                      memory as a member.'
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Maximum resources that the container can use. For etcd, allow memory of at
                          least three times the database size, and avoid a CPU limit, because throttling can cause
                          leader elections.
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Resources that the scheduler reserves for the container. If only limits are
                          set, requests default to them.
                        maxProperties: 8
                        type: object
                    type: object
                type: object
              store:
                description: Storage for the backup. The backup is stored under the name of this EtcdBackup. Immutable.
                properties:
                  azure:
                    description: Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        pattern: ^[a-z0-9]+$
                        type: string
                      caRef:
                        description: Secret with the CA certificate of the server or the proxy in ca.crt. Not needed
                          for a publicly trusted CA.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      container:
                        description: Name of the container, which must exist.
                        maxLength: 63
                        minLength: 3
                        pattern: ^[a-z0-9][a-z0-9-]*$
                        type: string
                      credentialsRef:
                        description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET
                          and AZURE_TENANT_ID.


                          If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                        maxLength: 512
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                        type: string
                      prefix:
                        default: ''
                        description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                          is a different prefix.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                        type: string
                      proxyURL:
                        description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                          If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                          to credentialsRef.'
                        maxLength: 300
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                        type: string
                      serviceAccountName:
                        description: ServiceAccount that provides the cloud identity for accessing the store. It
                          needs no RBAC permissions.
                        maxLength: 253
                        minLength: 1
                        type: string
                      storageClass:
                        description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                          or Cool.


                          Defaults to that of the store. The class must allow reads at any time.'
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .caRef
                      message: has no effect on an http:// endpoint, which is not encrypted. Use an https:// endpoint,
                        or omit caRef
                      rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                    - fieldPath: .storageClass
                      message: must not be an archive class, whose objects can be neither verified nor restored
                        without a retrieval request
                      rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                  gcs:
                    description: Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of the bucket, which must exist.
                        maxLength: 222
                        minLength: 1
                        pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                        type: string
                      caRef:
                        description: Secret with the CA certificate of the server or the proxy in ca.crt. Not needed
                          for a publicly trusted CA.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsRef:
                        description: 'Secret with a Google service account key in credentials.json.


                          If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      prefix:
                        default: ''
                        description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                          is a different prefix.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                        type: string
                      proxyURL:
                        description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                          If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                          to credentialsRef.'
                        maxLength: 300
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                        type: string
                      serviceAccountName:
                        description: ServiceAccount that provides the cloud identity for accessing the store. It
                          needs no RBAC permissions.
                        maxLength: 253
                        minLength: 1
                        type: string
                      storageClass:
                        description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                          or Cool.


                          Defaults to that of the store. The class must allow reads at any time.'
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - bucket
                    type: object
                  s3:
                    description: Amazon S3 or an S3-compatible service.
                    properties:
                      bucket:
                        description: Name of the bucket, which must exist.
                        maxLength: 222
                        minLength: 1
                        pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                        type: string
                      caRef:
                        description: Secret with the CA certificate of the server or the proxy in ca.crt. Not needed
                          for a publicly trusted CA.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      checksum:
                        description: 'Checksum header of uploads. Object Lock requires it, and some S3-compatible
                          services reject it.


                          If omitted, an upload has the header, and is repeated without it if the store rejects
                          the request.'
                        enum:
                        - SHA256
                        - None
                        type: string
                      credentialsRef:
                        description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for temporary
                          credentials, AWS_SESSION_TOKEN.


                          If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: 'URL of an S3-compatible service, such as https://s3.example:9000, or of a
                          private endpoint of Amazon S3.


                          Omit for the public endpoint of an AWS region, including those in China and in the European
                          Sovereign Cloud.'
                        maxLength: 512
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                        type: string
                      kmsKeyID:
                        description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted, the store
                          chooses the key.
                        maxLength: 512
                        minLength: 1
                        pattern: ^[A-Za-z0-9:/_.-]+$
                        type: string
                      pathStyle:
                        default: true
                        description: 'Whether to put the bucket name in the request path instead of the host name.


                          Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS and Huawei
                          OBS.'
                        type: boolean
                      prefix:
                        default: ''
                        description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                          is a different prefix.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                        type: string
                      proxyURL:
                        description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                          If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                          to credentialsRef.'
                        maxLength: 300
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                        type: string
                      region:
                        default: us-east-1
                        description: The bucket's region.
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9-]+$
                        type: string
                      serverSideEncryption:
                        description: Encryption that uploads request from the store. If omitted, the default of
                          the bucket applies.
                        enum:
                        - AES256
                        - aws:kms
                        - aws:kms:dsse
                        type: string
                      serviceAccountName:
                        description: ServiceAccount that provides the cloud identity for accessing the store. It
                          needs no RBAC permissions.
                        maxLength: 253
                        minLength: 1
                        type: string
                      storageClass:
                        description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                          or Cool.


                          Defaults to that of the store. The class must allow reads at any time.'
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .pathStyle
                      message: must be true if endpoint is an IP address
                      rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                    - fieldPath: .kmsKeyID
                      message: requires serverSideEncryption aws:kms or aws:kms:dsse
                      rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                        != ''AES256'''
                    - fieldPath: .caRef
                      message: has no effect on an http:// endpoint, which is not encrypted. Use an https:// endpoint,
                        or omit caRef
                      rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                    - fieldPath: .storageClass
                      message: must not be an archive class, whose objects can be neither verified nor restored
                        without a retrieval request
                      rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'', ''DEEP_ARCHIVE''])'
                  volume:
                    description: A PersistentVolumeClaim in the same namespace.
                    properties:
                      claimName:
                        description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because a restore
                          mounts it in only one pod.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory on the volume. It is created if it does not exist.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: must specify exactly one of s3, gcs, azure or volume
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet, isSet)'
                - message: 'is immutable: create another EtcdBackup instead'
                  rule: self == oldSelf
              verify:
                default: Checksum
                description: 'How the backup is verified. Immutable.


                  Checksum reads the whole backup from the store and compares it with the snapshot that etcd sent.
                  Restore also restores it into a temporary etcd and compares the keys, which needs node disk space
                  for two copies of the data. None skips verification, but a later restore still rejects a damaged
                  backup.'
                enum:
                - None
                - Checksum
                - Restore
                type: string
                x-kubernetes-validations:
                - message: 'is immutable: create another EtcdBackup instead'
                  rule: self == oldSelf
            required:
            - clusterRef
            - store
            type: object
            x-kubernetes-validations:
            - fieldPath: .encryption
              message: 'is immutable: create another EtcdBackup instead'
              rule: has(self.encryption) == has(oldSelf.encryption)
            - fieldPath: .acceptClusterID
              message: 'is immutable: create another EtcdBackup instead'
              rule: has(self.acceptClusterID) == has(oldSelf.acceptClusterID)
            - fieldPath: .allowUnencrypted
              message: contradicts spec.encryption. Remove one of them
              rule: '!has(self.encryption) || !self.?allowUnencrypted.orValue(false)'
            - fieldPath: .encryption.identityRef
              message: is required if verify is Restore, because the test restore decrypts the backup. Set it, or
                use Checksum
              rule: '!has(self.encryption) || self.verify != ''Restore'' || has(self.encryption.identityRef)'
            - fieldPath: .encryption.identityRef
              message: 'has no effect unless verify is Restore. Remove it: a backup needs only public keys'
              rule: '!has(self.encryption) || self.verify == ''Restore'' || !has(self.encryption.identityRef)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the backup.
            properties:
              accepted:
                description: Whether the store has the acceptance that spec.acceptClusterID requests.
                type: boolean
              clusterID:
                description: etcd's cluster ID in hexadecimal, as etcdctl prints it.
                maxLength: 512
                type: string
              completedAt:
                description: Time when the backup completed.
                format: date-time
                maxLength: 64
                type: string
              conditions:
                description: 'Conditions of the backup. Complete: it is stored and verified. Failed: it cannot complete,
                  and the message gives the cause and says what was retained. Ready: it is Complete, this object
                  took the snapshot, and status.warning is not Corrupt. A recreated EtcdBackup that found its stored
                  backup is Complete and can be restored, but not Ready. DeletionBlocked: present only while the
                  stored backup cannot be deleted.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              duration:
                description: Duration of the backup, from the first byte to the end of verification.
                maxLength: 512
                type: string
              encrypted:
                description: Whether the stored backup is encrypted for the recipients in spec.encryption or those
                  of a schedule.
                type: boolean
              etcdVersion:
                description: etcd version that produced the snapshot.
                maxLength: 512
                type: string
              internal:
                description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                properties:
                  authVersion:
                    description: Version of the users and roles. Omitted if it is unknown, or if the operator manages
                      all of them.
                    maxLength: 512
                    type: string
                  catalog:
                    description: For a scheduled backup, what the store had of the EtcdCluster afterward. Omitted
                      if it could not be listed.
                    properties:
                      heldBackups:
                        description: Backups whose data the latest point of the only timeline may lack.
                        items:
                          description: The last point that can be restored from a timeline or a backup.
                          properties:
                            backup:
                              description: Name of the base backup. Omitted if the timeline has no usable backup.
                              maxLength: 512
                              type: string
                            clusterID:
                              description: ID of the timeline.
                              maxLength: 512
                              type: string
                            inherited:
                              description: Whether the timeline has stored nothing, so that the point is the one
                                that it started with.
                              type: boolean
                            keys:
                              description: Number of keys in the backup.
                              type: integer
                            lastTime:
                              description: Last time at which the timeline is known to have existed.
                              format: date-time
                              maxLength: 64
                              type: string
                            mayBeDrill:
                              description: Whether its data was recently copied from one Kubernetes cluster to another,
                                as in a drill or a failover.
                              type: boolean
                            needsReplay:
                              description: Whether the point includes writes that were recorded after the backup.
                              type: boolean
                            revision:
                              description: Revision of the point.
                              type: integer
                            time:
                              description: Time of the point.
                              format: date-time
                              maxLength: 64
                              type: string
                          required:
                          - clusterID
                          - lastTime
                          - time
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      histories:
                        description: The timelines that have data and that no restore or acceptance has ended. Normally
                          there is one.
                        items:
                          description: The last point that can be restored from a timeline or a backup.
                          properties:
                            backup:
                              description: Name of the base backup. Omitted if the timeline has no usable backup.
                              maxLength: 512
                              type: string
                            clusterID:
                              description: ID of the timeline.
                              maxLength: 512
                              type: string
                            inherited:
                              description: Whether the timeline has stored nothing, so that the point is the one
                                that it started with.
                              type: boolean
                            keys:
                              description: Number of keys in the backup.
                              type: integer
                            lastTime:
                              description: Last time at which the timeline is known to have existed.
                              format: date-time
                              maxLength: 64
                              type: string
                            mayBeDrill:
                              description: Whether its data was recently copied from one Kubernetes cluster to another,
                                as in a drill or a failover.
                              type: boolean
                            needsReplay:
                              description: Whether the point includes writes that were recorded after the backup.
                              type: boolean
                            revision:
                              description: Revision of the point.
                              type: integer
                            time:
                              description: Time of the point.
                              format: date-time
                              maxLength: 64
                              type: string
                          required:
                          - clusterID
                          - lastTime
                          - time
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      omittedHistories:
                        description: Number of further timelines that are not listed.
                        type: integer
                      otherCluster:
                        description: NAMESPACE/NAME of an EtcdCluster whose schedule has the same name and prefix,
                          and that is no copy of this one.
                        maxLength: 512
                        type: string
                      time:
                        description: Time when the operator received the summary.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - time
                    type: object
                  keyAges:
                    description: Ages of the keys, which show whether those of an earlier backup were replaced.
                      Omitted if unknown.
                    properties:
                      keys:
                        description: Number of keys that have no lease, or of those in the sample.
                        type: integer
                      oldestRevisions:
                        description: Revisions that created the oldest of these keys, and the 4th, 16th and 64th
                          oldest.
                        items:
                          type: integer
                        maxItems: 4
                        type: array
                        x-kubernetes-list-type: atomic
                      sampled:
                        description: Whether the other fields describe a sample, because more than 4,096 keys had
                          no lease.
                        type: boolean
                      total:
                        description: For a sample, the number of all keys that have no lease. Omitted if they could
                          not be counted.
                        type: integer
                    type: object
                  orphanedBackups:
                    description: For a scheduled backup, how many backups of the schedule in the store had no EtcdBackup,
                      and can expire.
                    type: integer
                  raftPosition:
                    description: For an UnmanagedEtcd, the revision with its Raft index, which shows whether etcd
                      is restored later.
                    maxLength: 512
                    type: string
                type: object
              keys:
                description: Number of keys at status.revision.
                type: integer
              lockedUntil:
                description: Time until which S3 Object Lock prevents the deletion of the stored backup, as reported
                  when it was saved.
                format: date-time
                maxLength: 64
                type: string
              member:
                description: Name of the member that the snapshot was taken from.
                maxLength: 512
                type: string
              message:
                description: Human-readable details of the phase, including any action to take.
                maxLength: 4096
                type: string
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              phase:
                description: Phase of the backup. Only a Completed backup can be restored. It changes to Failed
                  if the stored data turns out to be damaged or missing. Failed is final, unless missing files return.
                enum:
                - Pending
                - Running
                - Completed
                - Failed
                type: string
              revision:
                description: etcd revision at the start of the snapshot. The backup contains all writes up to this
                  revision.
                type: integer
              size:
                anyOf:
                - type: integer
                - type: string
                description: Size of the snapshot, which is the space a restore needs. While Running, the amount
                  saved so far.
                maxLength: 32
                x-kubernetes-int-or-string: true
              snapshotBytes:
                description: Uncompressed size of the snapshot, in bytes.
                type: integer
              snapshotSHA256:
                description: SHA-256 digest of the uncompressed snapshot.
                maxLength: 512
                type: string
              startedAt:
                description: Time when the snapshot started.
                format: date-time
                maxLength: 64
                type: string
              storedBytes:
                description: Size of the stored object, in bytes.
                type: integer
              storedSHA256:
                description: SHA-256 digest of the stored object.
                maxLength: 512
                type: string
              timelineID:
                description: ID of the backup's timeline, if it differs from clusterID. A copy of the volumes starts
                  such a timeline.
                maxLength: 512
                type: string
              url:
                description: URL of the stored backup, such as s3://bucket/prefix/name.1a2b3c4d.db.zst.
                maxLength: 4096
                type: string
              verified:
                description: Verification that the backup passed. See spec.verify.
                enum:
                - None
                - Checksum
                - Restore
                type: string
              warning:
                description: 'Reason why a complete backup may be unreliable. Corrupt: etcd reported that the data
                  differs between members. WithoutQuorum: the cluster had no quorum, so the latest writes may be
                  missing. RestoreNotTested: spec.verify is Restore, but the test restore could not run.'
                enum:
                - Corrupt
                - WithoutQuorum
                - RestoreNotTested
                type: string
            type: object
        required:
        - spec
        type: object
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: etcdbackupschedules.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: EtcdBackupSchedule
    listKind: EtcdBackupScheduleList
    plural: etcdbackupschedules
    shortNames:
    - etcdsched
    singular: etcdbackupschedule
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: EtcdCluster to back up
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Cron expression
      jsonPath: .spec.schedule
      name: Schedule
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Time of last success
      jsonPath: .status.lastBackup.time
      name: Last Backup
      type: date
    - description: Size of the last backup
      jsonPath: .status.lastBackup.size
      name: Size
      type: string
    - description: Change in size
      jsonPath: .status.sizeTrend
      name: Trend
      priority: 1
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'EtcdBackupSchedule backs up an EtcdCluster periodically.


          Each run creates an EtcdBackup named after the schedule and the time in UTC, with a suffix from the schedule''s
          UID. Deleting the schedule does not delete its EtcdBackups. If you delete one of them yourself, its stored
          data stays until it expires.'
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: EtcdBackupSchedule.
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of the backup schedule.
            properties:
              allowUnencrypted:
                default: false
                description: If true, backups go to an object store in plain text, with all keys, including Kubernetes
                  Secrets.
                type: boolean
              clusterRef:
                description: EtcdCluster or UnmanagedEtcd to back up, in the same namespace. Immutable.
                properties:
                  kind:
                    default: EtcdCluster
                    description: Kind of the object.
                    enum:
                    - EtcdCluster
                    - UnmanagedEtcd
                    type: string
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'is immutable: retention would delete the backups of the previous cluster. Create another
                    schedule'
                  rule: self == oldSelf
              concurrencyPolicy:
                default: Forbid
                description: 'What to do if the previous backup is still running. Forbid waits for it. Allow runs
                  both. Replace cancels it, unless that backup has itself replaced an earlier one and is making
                  progress. This lets slow backups finish.


                  A backup that has not started, for example because a Secret is missing, is always replaced.'
                enum:
                - Allow
                - Forbid
                - Replace
                type: string
              continuous:
                default:
                  enabled: false
                  interval: 10s
                description: Continuous backup, which allows point-in-time recovery (PITR) within status.recoveryWindows.
                properties:
                  enabled:
                    default: false
                    description: Whether a recorder pod writes every revision to the store. A PVC store must allow
                      ReadWriteMany.
                    type: boolean
                  interval:
                    default: 10s
                    description: How often new revisions are stored. It determines the recovery point objective
                      (RPO).
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration between 1s and 5m, such as 10s
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''1s'') && (self.contains(''d'') ? timestamp(86400 *
                        int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) <= duration(''5m'')'
                  window:
                    description: 'How far back point-in-time recovery reaches at least, measured like spec.retention.maxAge.
                      All backups of that period are retained. Earlier segments are deleted, even if their backups
                      stay. At least 1h. The unit m is minutes.


                      If omitted, it is the period that keepLast and maxAge cover, and at least 7d with spec.tieredRetention.
                      Without a retention policy, all segments are retained.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be a duration of at least 1h, such as 7d. The unit m means minutes, not months:
                        write 6 months as 180d'
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''1h'')'
                type: object
              encryption:
                description: 'Encrypts new backups. Existing backups keep their recipients. Manual backups of the
                  same etcd inherit them.


                  An object store requires either this field or allowUnencrypted.'
                properties:
                  identityRef:
                    description: 'Secret with the private key of a recipient, for the test restore. Set it only
                      if verify is Restore.


                      Each value in the Secret can be a file from age-keygen. Restores do not use this field.'
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                    x-kubernetes-validations:
                    - message: name must be the name of a Secret, but is a private key. Store the key in a Secret
                      rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                  recipients:
                    description: 'Public keys from age-keygen, which start with age1. The private key of any one
                      of them decrypts the backup.


                      Keep the private keys outside this Kubernetes cluster. Without them, the backup cannot be
                      restored.'
                    items:
                      maxLength: 4096
                      type: string
                    maxItems: 32
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - recipients
                type: object
                x-kubernetes-validations:
                - message: recipients must be public keys, but one is a private key. Print its public key with age-keygen
                    -y FILE. Replace the private key if others can read this manifest
                  rule: '!self.recipients.exists(key, key.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY''))'
                - message: each recipient must be one age X25519 public key, which starts with age1 and has 62 characters.
                    Print it with age-keygen -y FILE. SSH, plugin and post-quantum keys are not supported
                  rule: self.recipients.all(key, key.matches('^age1[02-9ac-hj-np-z]{58}$|(?i)AGE-SECRET-KEY-|PRIVATE
                    KEY'))
              helpers:
                description: 'Customizations for the pods of new backups, the recorder, and the pods that test the
                  store.


                  They take precedence over spec.helpers of the EtcdCluster.'
                properties:
                  podTemplate:
                    description: Customizations for the pods. A container named helper is merged into each of the
                      operator's containers.
                    properties:
                      metadata:
                        description: Labels and annotations for the pods.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 16384
                              type: string
                            description: Additional pod annotations. They cannot override annotations that the operator
                              sets.
                            maxProperties: 64
                            type: object
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Additional pod labels. They cannot override labels that the operator sets.
                            maxProperties: 64
                            type: object
                        type: object
                      spec:
                        description: "Partial pod spec that is merged into the generated one, as with kubectl patch.\
                          \ Objects are merged. Lists such as containers and volumes are merged by name, and other\
                          \ lists are replaced. A null value removes a field.\n\n    spec:\n      nodeSelector:\
                          \ {disk: nvme}\n      tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]\n\
                          \      priorityClassName: system-cluster-critical\n      containers:\n      - name: log-shipper\n\
                          \        image: registry.example.com/shipper:1.4\n\nYou cannot override the command, image,\
                          \ ports or probes of the operator's containers, or the pod's host name, node name, restart\
                          \ policy or network settings. A null value cannot remove the containers or volumes.\n\n\
                          The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting."
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      userIDs:
                        description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them.
                          Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller,
                          such as OpenShift''s security context constraints.


                          If omitted, the value is inherited from the members, whose default is Operator.'
                        enum:
                        - Operator
                        - Platform
                        type: string
                    type: object
                  resources:
                    description: 'Compute resources of each container. They replace the defaults: small requests,
                      and CPU and memory limits.


                      Restores, test restores and quorum recovery run etcd in a helper pod. They can need as much
                      memory as a member.'
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Maximum resources that the container can use. For etcd, allow memory of at
                          least three times the database size, and avoid a CPU limit, because throttling can cause
                          leader elections.
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Resources that the scheduler reserves for the container. If only limits are
                          set, requests default to them.
                        maxProperties: 8
                        type: object
                    type: object
                type: object
              maxBackupAge:
                description: 'Maximum age of the latest successful backup. If exceeded, condition UpToDate is False
                  and a metric reports it.


                  If omitted, the limit is reached after three consecutive runs without a successful backup.'
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m, s and ms
                  rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                    ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                    + 1)) : duration(self)) >= duration(''1m'')'
              retention:
                description: When to delete the schedule's backups, including those in the store that have no EtcdBackup.
                  A backup is deleted only if no rule keeps it and a newer successful backup exists. Nothing is
                  deleted while status.heldBackups is set. Without this field or tieredRetention, all backups are
                  retained.
                properties:
                  keepLast:
                    description: Number of most recent successful backups to retain. Extra base backups of spec.continuous
                      do not count.
                    maximum: 10000
                    minimum: 1
                    type: integer
                  maxAge:
                    description: How long to retain backups, such as 14d, measured back from the latest successful
                      backup. Periods in which scheduled backups failed or were missed do not count, so nothing
                      expires during an outage.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m, s and
                        ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''1m'')'
                type: object
                x-kubernetes-validations:
                - message: must specify keepLast, maxAge or both. To retain all backups, omit retention
                  rule: has(self.keepLast) || has(self.maxAge)
              schedule:
                description: 'Cron expression (minute, hour, day of month, month, day of week), or @hourly, @daily,
                  @weekly, @monthly, @yearly.


                  To spread the load, each schedule starts at its own offset within the minute. If runs were missed
                  while the operator was down, one backup is taken to catch up.'
                maxLength: 128
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a cron expression of five fields (minute, hour, day of month, month, day of week),
                    such as */30 * * * * for every half hour, or @hourly, @daily, @weekly, @monthly, @yearly
                  rule: self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?(,([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?)*
                    +([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?(,([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?)*
                    +([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?)*
                    +([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*
                    +([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*)$')
              startingDeadline:
                description: Maximum delay after the scheduled time before a run is skipped. If omitted, there is
                  no deadline.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m, s and ms
                  rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                    ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                    + 1)) : duration(self)) >= duration(''1m'')'
              store:
                description: Storage for the backups. A new or changed store is tested at once.
                properties:
                  azure:
                    description: Azure Blob Storage.
                    properties:
                      account:
                        description: Name of the storage account.
                        maxLength: 24
                        minLength: 3
                        pattern: ^[a-z0-9]+$
                        type: string
                      caRef:
                        description: Secret with the CA certificate of the server or the proxy in ca.crt. Not needed
                          for a publicly trusted CA.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      container:
                        description: Name of the container, which must exist.
                        maxLength: 63
                        minLength: 3
                        pattern: ^[a-z0-9][a-z0-9-]*$
                        type: string
                      credentialsRef:
                        description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET
                          and AZURE_TENANT_ID.


                          If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                        maxLength: 512
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                        type: string
                      prefix:
                        default: ''
                        description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                          is a different prefix.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                        type: string
                      proxyURL:
                        description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                          If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                          to credentialsRef.'
                        maxLength: 300
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                        type: string
                      serviceAccountName:
                        description: ServiceAccount that provides the cloud identity for accessing the store. It
                          needs no RBAC permissions.
                        maxLength: 253
                        minLength: 1
                        type: string
                      storageClass:
                        description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                          or Cool.


                          Defaults to that of the store. The class must allow reads at any time.'
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - account
                    - container
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .caRef
                      message: has no effect on an http:// endpoint, which is not encrypted. Use an https:// endpoint,
                        or omit caRef
                      rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                    - fieldPath: .storageClass
                      message: must not be an archive class, whose objects can be neither verified nor restored
                        without a retrieval request
                      rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                  gcs:
                    description: Google Cloud Storage.
                    properties:
                      bucket:
                        description: Name of the bucket, which must exist.
                        maxLength: 222
                        minLength: 1
                        pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                        type: string
                      caRef:
                        description: Secret with the CA certificate of the server or the proxy in ca.crt. Not needed
                          for a publicly trusted CA.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      credentialsRef:
                        description: 'Secret with a Google service account key in credentials.json.


                          If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      prefix:
                        default: ''
                        description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                          is a different prefix.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                        type: string
                      proxyURL:
                        description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                          If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                          to credentialsRef.'
                        maxLength: 300
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                        type: string
                      serviceAccountName:
                        description: ServiceAccount that provides the cloud identity for accessing the store. It
                          needs no RBAC permissions.
                        maxLength: 253
                        minLength: 1
                        type: string
                      storageClass:
                        description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                          or Cool.


                          Defaults to that of the store. The class must allow reads at any time.'
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - bucket
                    type: object
                  s3:
                    description: Amazon S3 or an S3-compatible service.
                    properties:
                      bucket:
                        description: Name of the bucket, which must exist.
                        maxLength: 222
                        minLength: 1
                        pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                        type: string
                      caRef:
                        description: Secret with the CA certificate of the server or the proxy in ca.crt. Not needed
                          for a publicly trusted CA.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      checksum:
                        description: 'Checksum header of uploads. Object Lock requires it, and some S3-compatible
                          services reject it.


                          If omitted, an upload has the header, and is repeated without it if the store rejects
                          the request.'
                        enum:
                        - SHA256
                        - None
                        type: string
                      credentialsRef:
                        description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for temporary
                          credentials, AWS_SESSION_TOKEN.


                          If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      endpoint:
                        description: 'URL of an S3-compatible service, such as https://s3.example:9000, or of a
                          private endpoint of Amazon S3.


                          Omit for the public endpoint of an AWS region, including those in China and in the European
                          Sovereign Cloud.'
                        maxLength: 512
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                        type: string
                      kmsKeyID:
                        description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted, the store
                          chooses the key.
                        maxLength: 512
                        minLength: 1
                        pattern: ^[A-Za-z0-9:/_.-]+$
                        type: string
                      pathStyle:
                        default: true
                        description: 'Whether to put the bucket name in the request path instead of the host name.


                          Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS and Huawei
                          OBS.'
                        type: boolean
                      prefix:
                        default: ''
                        description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                          is a different prefix.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                        type: string
                      proxyURL:
                        description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                          If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                          to credentialsRef.'
                        maxLength: 300
                        pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                        type: string
                      region:
                        default: us-east-1
                        description: The bucket's region.
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9-]+$
                        type: string
                      serverSideEncryption:
                        description: Encryption that uploads request from the store. If omitted, the default of
                          the bucket applies.
                        enum:
                        - AES256
                        - aws:kms
                        - aws:kms:dsse
                        type: string
                      serviceAccountName:
                        description: ServiceAccount that provides the cloud identity for accessing the store. It
                          needs no RBAC permissions.
                        maxLength: 253
                        minLength: 1
                        type: string
                      storageClass:
                        description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                          or Cool.


                          Defaults to that of the store. The class must allow reads at any time.'
                        maxLength: 63
                        minLength: 1
                        pattern: ^[A-Za-z0-9_-]+$
                        type: string
                    required:
                    - bucket
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .pathStyle
                      message: must be true if endpoint is an IP address
                      rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                    - fieldPath: .kmsKeyID
                      message: requires serverSideEncryption aws:kms or aws:kms:dsse
                      rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                        != ''AES256'''
                    - fieldPath: .caRef
                      message: has no effect on an http:// endpoint, which is not encrypted. Use an https:// endpoint,
                        or omit caRef
                      rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                    - fieldPath: .storageClass
                      message: must not be an archive class, whose objects can be neither verified nor restored
                        without a retrieval request
                      rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'', ''DEEP_ARCHIVE''])'
                  volume:
                    description: A PersistentVolumeClaim in the same namespace.
                    properties:
                      claimName:
                        description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because a restore
                          mounts it in only one pod.
                        maxLength: 253
                        minLength: 1
                        type: string
                      path:
                        default: ''
                        description: Directory on the volume. It is created if it does not exist.
                        maxLength: 256
                        pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                        type: string
                    required:
                    - claimName
                    type: object
                type: object
                x-kubernetes-validations:
                - message: must specify exactly one of s3, gcs, azure or volume
                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet, isSet)'
              suspend:
                default: false
                description: If true, no new backups start, and continuous backup stops.
                type: boolean
              tieredRetention:
                description: Use this instead of retention to also keep hourly, daily, weekly, monthly or yearly
                  backups.
                properties:
                  keepDaily:
                    description: Retains the last backup of each of this many most recent days that have one. Days
                      are in spec.timeZone.
                    maximum: 10000
                    minimum: 1
                    type: integer
                  keepHourly:
                    description: Retains the last backup of each of this many most recent hours that have a successful
                      backup.
                    maximum: 10000
                    minimum: 1
                    type: integer
                  keepLast:
                    description: Number of most recent successful backups to retain. Extra base backups of spec.continuous
                      do not count.
                    maximum: 10000
                    minimum: 1
                    type: integer
                  keepMonthly:
                    description: Retains the last backup of each of this many most recent months that have one.
                    maximum: 10000
                    minimum: 1
                    type: integer
                  keepWeekly:
                    description: Retains the last backup of each of this many most recent weeks that have one. A
                      week starts on Monday.
                    maximum: 10000
                    minimum: 1
                    type: integer
                  keepYearly:
                    description: Retains the last backup of each of this many most recent years that have one.
                    maximum: 10000
                    minimum: 1
                    type: integer
                  maxAge:
                    description: How long to retain backups, such as 14d, measured back from the latest successful
                      backup. Periods in which scheduled backups failed or were missed do not count, so nothing
                      expires during an outage.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m, s and
                        ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''1m'')'
                type: object
                x-kubernetes-validations:
                - message: must specify at least one of keepHourly, keepDaily, keepWeekly, keepMonthly, keepYearly.
                    Otherwise, use spec.retention
                  rule: has(self.keepHourly) || has(self.keepDaily) || has(self.keepWeekly) || has(self.keepMonthly)
                    || has(self.keepYearly)
              timeZone:
                default: UTC
                description: IANA name of the time zone for the schedule, such as Europe/Berlin.
                maxLength: 64
                minLength: 1
                pattern: ^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$
                type: string
              verify:
                default: Checksum
                description: 'How backups are verified. Checksum reads each backup back and compares it. Restore
                  also runs a test restore.


                  With spec.continuous, Restore also replays the revisions since the previous backup, and compares
                  the result.'
                enum:
                - Checksum
                - Restore
                type: string
            required:
            - clusterRef
            - schedule
            - store
            type: object
            x-kubernetes-validations:
            - fieldPath: .allowUnencrypted
              message: contradicts spec.encryption. Remove one of them
              rule: '!has(self.encryption) || !self.?allowUnencrypted.orValue(false)'
            - fieldPath: .encryption.identityRef
              message: is required if verify is Restore, because the test restore decrypts the backup. Set it, or
                use Checksum
              rule: '!has(self.encryption) || self.verify != ''Restore'' || has(self.encryption.identityRef)'
            - fieldPath: .encryption.identityRef
              message: 'has no effect unless verify is Restore. Remove it: a backup needs only public keys'
              rule: '!has(self.encryption) || self.verify == ''Restore'' || !has(self.encryption.identityRef)'
            - fieldPath: .encryption
              message: is required for an object store, because backups contain every Secret. Create a key with
                `age-keygen -o backup-key.txt`, keep that file outside this Kubernetes cluster, and print its public
                key with `age-keygen -y backup-key.txt`. Add the public key to spec.encryption.recipients. To store
                plain text, set spec.allowUnencrypted to true
              optionalOldSelf: true
              rule: '!has(self.store.volume) && !has(self.encryption) && !self.?allowUnencrypted.orValue(false)
                ? oldSelf.hasValue() && !has(oldSelf.value().store.volume) && !has(oldSelf.value().encryption) &&
                !oldSelf.value().?allowUnencrypted.orValue(false) : true'
            - fieldPath: .retention
              message: cannot be combined with spec.tieredRetention. Move keepLast and maxAge there
              rule: '!has(self.retention) || !has(self.tieredRetention)'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the backup schedule.
            properties:
              conditions:
                description: 'Conditions of the schedule. UpToDate: the latest successful backup is within spec.maxBackupAge.
                  Degraded: a problem needs attention. Ready: the phase is Suspended, or it is Active and the store
                  has passed its test. With spec.continuous, the latest writes must also be restorable. Missing
                  encryption or keys do not affect Ready.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              heldBackups:
                description: Backups whose data the cluster may lack, because most keys were deleted, or because
                  they belong to another timeline in the store. They need not have an EtcdBackup. While this is
                  set, no backup expires.
                items:
                  description: A backup of the schedule's EtcdCluster.
                  properties:
                    clusterID:
                      description: Timeline ID of the backup.
                      maxLength: 512
                      type: string
                    keys:
                      description: Number of keys in the snapshot.
                      type: integer
                    name:
                      description: Name of the backup. For a timeline that has no usable backup, the name of the
                        folder of segments.
                      maxLength: 512
                      type: string
                    size:
                      anyOf:
                      - type: integer
                      - type: string
                      description: Uncompressed size of the snapshot.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                    time:
                      description: Time when the backup was taken.
                      format: date-time
                      maxLength: 64
                      type: string
                  required:
                  - name
                  - time
                  type: object
                maxItems: 8
                type: array
                x-kubernetes-list-type: atomic
              internal:
                description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                properties:
                  catalog:
                    description: What that test found in the store. Omitted once a later backup has listed the store.
                    properties:
                      heldBackups:
                        description: Backups whose data the latest point of the only timeline may lack.
                        items:
                          description: The last point that can be restored from a timeline or a backup.
                          properties:
                            backup:
                              description: Name of the base backup. Omitted if the timeline has no usable backup.
                              maxLength: 512
                              type: string
                            clusterID:
                              description: ID of the timeline.
                              maxLength: 512
                              type: string
                            inherited:
                              description: Whether the timeline has stored nothing, so that the point is the one
                                that it started with.
                              type: boolean
                            keys:
                              description: Number of keys in the backup.
                              type: integer
                            lastTime:
                              description: Last time at which the timeline is known to have existed.
                              format: date-time
                              maxLength: 64
                              type: string
                            mayBeDrill:
                              description: Whether its data was recently copied from one Kubernetes cluster to another,
                                as in a drill or a failover.
                              type: boolean
                            needsReplay:
                              description: Whether the point includes writes that were recorded after the backup.
                              type: boolean
                            revision:
                              description: Revision of the point.
                              type: integer
                            time:
                              description: Time of the point.
                              format: date-time
                              maxLength: 64
                              type: string
                          required:
                          - clusterID
                          - lastTime
                          - time
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      histories:
                        description: The timelines that have data and that no restore or acceptance has ended. Normally
                          there is one.
                        items:
                          description: The last point that can be restored from a timeline or a backup.
                          properties:
                            backup:
                              description: Name of the base backup. Omitted if the timeline has no usable backup.
                              maxLength: 512
                              type: string
                            clusterID:
                              description: ID of the timeline.
                              maxLength: 512
                              type: string
                            inherited:
                              description: Whether the timeline has stored nothing, so that the point is the one
                                that it started with.
                              type: boolean
                            keys:
                              description: Number of keys in the backup.
                              type: integer
                            lastTime:
                              description: Last time at which the timeline is known to have existed.
                              format: date-time
                              maxLength: 64
                              type: string
                            mayBeDrill:
                              description: Whether its data was recently copied from one Kubernetes cluster to another,
                                as in a drill or a failover.
                              type: boolean
                            needsReplay:
                              description: Whether the point includes writes that were recorded after the backup.
                              type: boolean
                            revision:
                              description: Revision of the point.
                              type: integer
                            time:
                              description: Time of the point.
                              format: date-time
                              maxLength: 64
                              type: string
                          required:
                          - clusterID
                          - lastTime
                          - time
                          type: object
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                      omittedHistories:
                        description: Number of further timelines that are not listed.
                        type: integer
                      otherCluster:
                        description: NAMESPACE/NAME of an EtcdCluster whose schedule has the same name and prefix,
                          and that is no copy of this one.
                        maxLength: 512
                        type: string
                      time:
                        description: Time when the operator received the summary.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - time
                    type: object
                  checkedStore:
                    description: Digest of the store settings that have passed a test of writing, reading and deleting.
                    maxLength: 512
                    type: string
                  expiredAfter:
                    description: Identifies the last backup after which expired segments and backups without an
                      EtcdBackup were deleted.
                    maxLength: 512
                    type: string
                  outdatedBase:
                    description: Name of the latest base backup, if it lacks a change of users or roles that the
                      operator does not manage.
                    maxLength: 512
                    type: string
                type: object
              lastBackup:
                description: Most recent backup of the schedule that completed, passed verification, and is not
                  known to be missing.
                properties:
                  clusterID:
                    description: Timeline ID of the backup.
                    maxLength: 512
                    type: string
                  keys:
                    description: Number of keys in the snapshot.
                    type: integer
                  name:
                    description: Name of the backup. For a timeline that has no usable backup, the name of the folder
                      of segments.
                    maxLength: 512
                    type: string
                  size:
                    anyOf:
                    - type: integer
                    - type: string
                    description: Uncompressed size of the snapshot.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                  time:
                    description: Time when the backup was taken.
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - name
                - time
                type: object
              lastReplayTest:
                description: Result of the latest replay test of continuous backup. See spec.verify.
                properties:
                  backup:
                    description: Name of the later backup, with which the result was compared.
                    maxLength: 512
                    type: string
                  error:
                    description: Why the segments are invalid. It is omitted if the test passed. The backup itself
                      is not affected.
                    maxLength: 4096
                    type: string
                required:
                - backup
                type: object
              lastScheduleTime:
                description: Scheduled time of the most recent backup.
                format: date-time
                maxLength: 64
                type: string
              message:
                description: Human-readable details of the phase, including any action to take.
                maxLength: 4096
                type: string
              nextScheduleTime:
                description: Scheduled time of the next backup.
                format: date-time
                maxLength: 64
                type: string
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              phase:
                description: 'Phase of the schedule. Active: no problem is known. Degraded: the latest run has a
                  problem, a backup is overdue, retention is paused, or encryption or a private key is missing.
                  Suspended: spec.suspend is true, or the cluster is hibernated. Invalid: a field of the spec must
                  be corrected.'
                enum:
                - Active
                - Degraded
                - Suspended
                - Invalid
                type: string
              recoveryWindows:
                description: The recovery windows of continuous backup, oldest first. Only the latest 32 are listed.
                items:
                  description: 'A recovery window: a period in which point-in-time recovery can reach any time.'
                  properties:
                    afterHibernation:
                      description: Whether the cluster was hibernated before this window, so that the gap is expected.
                      type: boolean
                    clusterID:
                      description: Timeline ID. It is etcd's cluster ID in hexadecimal, unless the cluster runs
                        on a copy of its volumes.
                      maxLength: 512
                      type: string
                    end:
                      description: Latest time that can be restored. It is omitted while the window grows.
                      format: date-time
                      maxLength: 64
                      type: string
                    start:
                      description: Earliest time that can be restored.
                      format: date-time
                      maxLength: 64
                      type: string
                  required:
                  - clusterID
                  - start
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              sizeTrend:
                description: Recent change in snapshot size, such as +12% in 7d.
                maxLength: 512
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must have at most 42 characters: backups and their Jobs are named after it'
          rule: size(self.metadata.name) <= 42
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: etcdclusters.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: EtcdCluster
    listKind: EtcdClusterList
    plural: etcdclusters
    shortNames:
    - etcd
    singular: etcdcluster
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Desired members
      jsonPath: .spec.members
      name: Members
      type: integer
    - description: Healthy voters
      jsonPath: .status.readyMembers
      name: Ready
      type: integer
    - description: Members that can fail without loss of quorum
      jsonPath: .status.toleratedFailures
      name: Tolerates
      type: integer
    - description: Name of the leader
      jsonPath: .status.leader
      name: Leader
      type: string
    - description: Lowest running version
      jsonPath: .status.version
      name: Version
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: "EtcdCluster is an etcd cluster that the operator creates, secures with TLS and keeps healthy.\n\
          \nA minimal example:\n\n    apiVersion: externaletcd.io/v1alpha1\n    kind: EtcdCluster\n    metadata:\
          \ {name: tenant-a}\n    spec: {members: 3}\n\nClients connect to the Service with the same name, using\
          \ the certificates in the Secret <name>-client."
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: EtcdCluster.
            type: string
          metadata:
            type: object
          spec:
            default:
              accessControl:
                enabled: false
                passwordLogin:
                  enabled: false
                  transport: TLS
              bootstrap:
                startEmptyIfNoBackup: false
              defragmentation:
                minUnusedPercent: 45
                minUnusedSize: 100Mi
              healing:
                oldDataRetention: 168h
                replaceAfter: 5m
              hibernation:
                allowDisruption: false
                enabled: false
              image:
                pullPolicy: IfNotPresent
                repository: gcr.io/etcd-development/etcd
              members: 3
              network:
                memberExposure: Internal
                policy:
                  enabled: true
              options:
                autoCompaction:
                  mode: Periodic
                  retention: 30m
                electionTimeout: 1s
                heartbeatInterval: 100ms
                httpOnClientPort: false
                quotaBackendBytes: 2Gi
                snapshotCount: 2000
              paused: false
              proxy:
                enabled: true
                image: docker.io/library/haproxy:3.0
                replicas: 2
                resources:
                  requests:
                    cpu: 50m
                    memory: 64Mi
                service:
                  ipFamilyPolicy: PreferDualStack
                  type: ClusterIP
              recovery:
                allowRevisionDecrease: false
              resources:
                requests:
                  cpu: 100m
                  memory: 256Mi
              storage:
                deletionPolicy: Retain
                medium: Disk
              tls:
                caDuration: 87600h
                caRenewBefore: 8760h
                certificateDuration: 2160h
                client:
                  bindingTimeout: 10m
                  mode: Managed
                  rotationGracePeriod: 5m
                peer:
                  mode: Managed
                renewBefore: 720h
              version: 3.7.5
            description: Desired state of the etcd cluster.
            properties:
              accessControl:
                default:
                  enabled: false
                  passwordLogin:
                    enabled: false
                    transport: TLS
                description: etcd users and roles for spec.clients and for ApiServerBindings.
                properties:
                  allowRootForBindings:
                    description: Consent to give other namespaces access to all keys. While enabled is false, spec.bindingNamespaces
                      and the namespaces of spec.clients require it. So do the namespaces of a client whose permissions
                      include all of /registry/.
                    type: boolean
                  enabled:
                    default: false
                    description: 'If true, the operator enables etcd''s authentication. Each entry of spec.clients
                      is limited to its permissions, and each ApiServerBinding to its prefix. The Secret <cluster>-client
                      keeps full access.


                      It requires client TLS and etcd 3.5.37, 3.6.18, 3.7.5 or a later patch. Enabling it on a running
                      cluster restarts the members and bound API servers, and rotates a managed client CA. Users
                      that the operator did not create are not changed. Setting it back to false disables authentication,
                      unless that was already enabled before.'
                    type: boolean
                  passwordLogin:
                    default:
                      enabled: false
                      transport: TLS
                    description: An endpoint at the proxy for clients that have a password and no certificate.
                    properties:
                      enabled:
                        default: false
                        description: 'If true, the Service <cluster>-login serves gRPC and the JSON gateway on port
                          2379. Every etcd user that has a password can log in there. The endpoint accepts connections
                          only while etcd confirms that authentication is enabled.


                          A change restarts the proxies, and the members one at a time. While it is true, the members
                          issue JSON Web Tokens, which stay valid across restarts. They expire after 10 minutes,
                          or after auth-token-ttl in spec.options.extra.'
                        type: boolean
                      from:
                        description: Sources that the NetworkPolicy admits to this endpoint. It always admits the
                          pods of this namespace that have the label externaletcd.io/client-of=<cluster>. spec.network.from
                          does not apply.
                        items:
                          description: A source or destination of traffic, as in a NetworkPolicy.
                          properties:
                            ipBlock:
                              description: Selects addresses that do not belong to pods.
                              properties:
                                cidr:
                                  description: IP address range in CIDR notation, such as 192.0.2.0/24.
                                  maxLength: 64
                                  minLength: 1
                                  type: string
                                  x-kubernetes-validations:
                                  - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                    rule: isCIDR(self)
                                except:
                                  description: Ranges to exclude. They must be within cidr.
                                  items:
                                    maxLength: 64
                                    minLength: 1
                                    type: string
                                    x-kubernetes-validations:
                                    - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                      rule: isCIDR(self)
                                  maxItems: 32
                                  type: array
                                  x-kubernetes-list-type: atomic
                              required:
                              - cidr
                              type: object
                              x-kubernetes-validations:
                              - fieldPath: .except
                                message: must be within cidr
                                rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                                  || cidr(self.cidr).containsCIDR(each))'
                            namespaceSelector:
                              description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                              properties:
                                matchExpressions:
                                  description: Label selector requirements that must all match.
                                  items:
                                    description: A label selector requirement.
                                    properties:
                                      key:
                                        description: Label key that the requirement applies to.
                                        maxLength: 316
                                        minLength: 1
                                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                        type: string
                                      operator:
                                        description: 'Relationship between the key and the values: In, NotIn, Exists
                                          or DoesNotExist.'
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        type: string
                                      values:
                                        description: Label values. Required for In and NotIn. Must be empty for
                                          Exists and DoesNotExist.
                                        items:
                                          maxLength: 63
                                          pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                          type: string
                                        maxItems: 32
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                    x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  maxItems: 16
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  additionalProperties:
                                    maxLength: 63
                                    pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                    type: string
                                  description: Label keys and values that must all match.
                                  maxProperties: 16
                                  type: object
                              type: object
                            podSelector:
                              description: Selects pods in the EtcdCluster's namespace, or in the namespaces that
                                namespaceSelector selects.
                              properties:
                                matchExpressions:
                                  description: Label selector requirements that must all match.
                                  items:
                                    description: A label selector requirement.
                                    properties:
                                      key:
                                        description: Label key that the requirement applies to.
                                        maxLength: 316
                                        minLength: 1
                                        pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                        type: string
                                      operator:
                                        description: 'Relationship between the key and the values: In, NotIn, Exists
                                          or DoesNotExist.'
                                        enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                        type: string
                                      values:
                                        description: Label values. Required for In and NotIn. Must be empty for
                                          Exists and DoesNotExist.
                                        items:
                                          maxLength: 63
                                          pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                          type: string
                                        maxItems: 32
                                        type: array
                                        x-kubernetes-list-type: atomic
                                    required:
                                    - key
                                    - operator
                                    type: object
                                    x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  maxItems: 16
                                  type: array
                                  x-kubernetes-list-type: atomic
                                matchLabels:
                                  additionalProperties:
                                    maxLength: 63
                                    pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                    type: string
                                  description: Label keys and values that must all match.
                                  maxProperties: 16
                                  type: object
                              type: object
                          type: object
                          x-kubernetes-validations:
                          - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                            rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      transport:
                        default: TLS
                        description: TLS presents a server certificate from the client CA. PlainText exposes passwords
                          and keys to the network between a client and the proxy. The proxy always reaches the members
                          with mutual TLS.
                        enum:
                        - TLS
                        - PlainText
                        type: string
                    type: object
                type: object
                x-kubernetes-validations:
                - fieldPath: .passwordLogin.enabled
                  message: 'must be false while spec.accessControl.enabled is false: etcd would not ask for a password'
                  rule: self.enabled || !self.passwordLogin.enabled
              allowDowngradeTo:
                description: 'Consent to downgrade to this minor version, such as "3.6". Set it together with spec.version,
                  and remove it afterward. To cancel the downgrade, set spec.version back.


                  Backups from the newer minor version cannot be restored into the downgraded cluster. A cluster
                  with in-memory storage cannot be downgraded.'
                enum:
                - '3.5'
                - '3.6'
                type: string
              bindingNamespaces:
                description: 'Other namespaces whose ApiServerBindings may use this cluster.


                  This requires spec.accessControl.enabled, which limits each binding to its prefix, or spec.accessControl.allowRootForBindings.'
                items:
                  maxLength: 63
                  minLength: 1
                  pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                  type: string
                maxItems: 256
                type: array
                x-kubernetes-list-type: set
              bootstrap:
                default:
                  startEmptyIfNoBackup: false
                description: Initial data for a new cluster. If omitted, the cluster starts empty.
                properties:
                  decryption:
                    description: 'Private keys, which an encrypted backup requires.


                      While spec.bootstrap.from means the latest backup of this cluster, its schedule is Degraded
                      without a matching key. Otherwise, you can remove this field and the Secret after bootstrap.'
                    properties:
                      identityRef:
                        description: 'Secret with the private key of one of the backup''s recipients.


                          Each value in the Secret can be a file from age-keygen. The Secret can have up to 32 private
                          keys.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: name must be the name of a Secret, but is a private key. Store the key in a Secret
                          rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                    required:
                    - identityRef
                    type: object
                  from:
                    description: 'Source of the initial data. If omitted, the cluster starts empty.


                      After bootstrap, it restores nothing. Then remove it, or set only scheduleRef or store for
                      disaster recovery. Data on retained volumes of an EtcdCluster with the same name takes precedence,
                      and status.restore reports this.'
                    properties:
                      backupRef:
                        description: An EtcdBackup in the same namespace. The restore waits until it exists and
                          is Completed.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      name:
                        description: 'Name of a stored backup, which is that of the EtcdBackup that created it.


                          With time or revision, this is the base backup onto which the later writes are replayed.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                        type: string
                      revision:
                        description: Restore all writes up to and including this etcd revision.
                        maximum: 9007199254740992
                        minimum: 1
                        type: integer
                      scheduleRef:
                        description: An EtcdBackupSchedule in the same namespace, whose store has the data.
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      snapshot:
                        description: A snapshot file in store to import, instead of a backup that this operator
                          created.
                        properties:
                          allowMissingChecksum:
                            default: false
                            description: 'Whether to accept a copy of a member''s file member/snap/db, which lacks
                              the checksum that ends a snapshot.


                              Such a copy can lack the member''s latest writes, and damage to its keys and values
                              cannot be detected.'
                            type: boolean
                          path:
                            description: 'Path of the file, relative to the store''s prefix or directory.


                              The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its
                              content determines the format.'
                            maxLength: 253
                            pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*)*$
                            type: string
                          sha256:
                            description: Expected SHA-256 digest of the file as it is stored, which sha256sum prints.
                              Any other file is rejected.
                            maxLength: 64
                            pattern: ^[0-9A-Fa-f]{64}$
                            type: string
                        required:
                        - path
                        type: object
                      store:
                        description: Storage that has the data, for example that of another Kubernetes cluster.
                        properties:
                          azure:
                            description: Azure Blob Storage.
                            properties:
                              account:
                                description: Name of the storage account.
                                maxLength: 24
                                minLength: 3
                                pattern: ^[a-z0-9]+$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              container:
                                description: Name of the container, which must exist.
                                maxLength: 63
                                minLength: 3
                                pattern: ^[a-z0-9][a-z0-9-]*$
                                type: string
                              credentialsRef:
                                description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET
                                  and AZURE_TENANT_ID.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              endpoint:
                                description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                                maxLength: 512
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                type: string
                              prefix:
                                default: ''
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - account
                            - container
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .caRef
                              message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                                endpoint, or omit caRef
                              rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                            - fieldPath: .storageClass
                              message: must not be an archive class, whose objects can be neither verified nor restored
                                without a retrieval request
                              rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                          gcs:
                            description: Google Cloud Storage.
                            properties:
                              bucket:
                                description: Name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              credentialsRef:
                                description: 'Secret with a Google service account key in credentials.json.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              prefix:
                                default: ''
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - bucket
                            type: object
                          s3:
                            description: Amazon S3 or an S3-compatible service.
                            properties:
                              bucket:
                                description: Name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              checksum:
                                description: 'Checksum header of uploads. Object Lock requires it, and some S3-compatible
                                  services reject it.


                                  If omitted, an upload has the header, and is repeated without it if the store
                                  rejects the request.'
                                enum:
                                - SHA256
                                - None
                                type: string
                              credentialsRef:
                                description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and,
                                  for temporary credentials, AWS_SESSION_TOKEN.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              endpoint:
                                description: 'URL of an S3-compatible service, such as https://s3.example:9000,
                                  or of a private endpoint of Amazon S3.


                                  Omit for the public endpoint of an AWS region, including those in China and in
                                  the European Sovereign Cloud.'
                                maxLength: 512
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                type: string
                              kmsKeyID:
                                description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted,
                                  the store chooses the key.
                                maxLength: 512
                                minLength: 1
                                pattern: ^[A-Za-z0-9:/_.-]+$
                                type: string
                              pathStyle:
                                default: true
                                description: 'Whether to put the bucket name in the request path instead of the
                                  host name.


                                  Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS
                                  and Huawei OBS.'
                                type: boolean
                              prefix:
                                default: ''
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              region:
                                default: us-east-1
                                description: The bucket's region.
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9-]+$
                                type: string
                              serverSideEncryption:
                                description: Encryption that uploads request from the store. If omitted, the default
                                  of the bucket applies.
                                enum:
                                - AES256
                                - aws:kms
                                - aws:kms:dsse
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - bucket
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .pathStyle
                              message: must be true if endpoint is an IP address
                              rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                            - fieldPath: .kmsKeyID
                              message: requires serverSideEncryption aws:kms or aws:kms:dsse
                              rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                                != ''AES256'''
                            - fieldPath: .caRef
                              message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                                endpoint, or omit caRef
                              rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                            - fieldPath: .storageClass
                              message: must not be an archive class, whose objects can be neither verified nor restored
                                without a retrieval request
                              rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'',
                                ''DEEP_ARCHIVE''])'
                          volume:
                            description: A PersistentVolumeClaim in the same namespace.
                            properties:
                              claimName:
                                description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because
                                  a restore mounts it in only one pod.
                                maxLength: 253
                                minLength: 1
                                type: string
                              path:
                                default: ''
                                description: Directory on the volume. It is created if it does not exist.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                                type: string
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: must specify exactly one of s3, gcs, azure or volume
                          rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                            isSet)'
                      time:
                        description: Time for a point-in-time recovery, such as 2026-01-31T14:02:00Z. It requires
                          continuous backup.
                        format: date-time
                        maxLength: 64
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - message: must specify exactly one of backupRef, scheduleRef or store
                      rule: '[has(self.backupRef), has(self.scheduleRef), has(self.store)].exists_one(isSet, isSet)'
                    - fieldPath: .backupRef
                      message: cannot be combined with name, time or revision. To restore later writes, use scheduleRef
                        or store
                      rule: '!has(self.backupRef) || !has(self.name) && !has(self.time) && !has(self.revision)'
                    - fieldPath: .snapshot
                      message: requires store, which says where the file is. Use it instead of backupRef or scheduleRef
                      rule: '!has(self.snapshot) || has(self.store)'
                    - fieldPath: .snapshot
                      message: cannot be combined with name, time or revision, because a file is imported as it
                        is. Remove those fields
                      rule: '!has(self.snapshot) || !has(self.name) && !has(self.time) && !has(self.revision)'
                    - fieldPath: .revision
                      message: cannot be combined with time. Remove one of them
                      rule: '!has(self.time) || !has(self.revision)'
                  startEmptyIfNoBackup:
                    default: false
                    description: 'Whether to start empty if the object store is readable and has no trace of a backup
                      or of a restore.


                      One manifest then serves the first installation and disaster recovery. A mistyped prefix looks
                      like a first installation, so status.restore and a Warning event report an empty start. It
                      has no effect after bootstrap, or while spec.bootstrap.from has a name, time or revision.'
                    type: boolean
                type: object
                x-kubernetes-validations:
                - fieldPath: .decryption
                  message: has no effect without spec.bootstrap.from, and the cluster would start empty. Name the
                    backup
                  rule: '!has(self.decryption) || has(self.from)'
                - fieldPath: .startEmptyIfNoBackup
                  message: requires spec.bootstrap.from with store or scheduleRef, and without snapshot. Remove
                    this field
                  rule: '!self.startEmptyIfNoBackup || has(self.from) && !has(self.from.backupRef) && !has(self.from.snapshot)'
                - fieldPath: .startEmptyIfNoBackup
                  message: 'requires an object store: a volume without backups may only be a new or wrong one. Remove
                    this field'
                  rule: '!self.startEmptyIfNoBackup || !has(self.from) || !has(self.from.store) || !has(self.from.store.volume)'
              clients:
                description: 'Applications that each receive a certificate or a password in a Secret, also in other
                  namespaces that opt in.


                  Every client can read and write all keys unless spec.accessControl.enabled is true.'
                items:
                  description: An application that receives its own certificate or password, and the connection
                    details, in a Secret.
                  properties:
                    certificateDuration:
                      description: 'Validity period of this client''s certificate. Defaults to spec.tls.certificateDuration.
                        Choose a long period for a program that reads its certificate only at startup. No certificate
                        outlives its CA.


                        A new value replaces the certificate at once. With a cert-manager issuer, it applies at
                        the next renewal, or when you delete the client''s Secret.'
                      maxLength: 32
                      type: string
                      x-kubernetes-validations:
                      - message: must be a duration of at least 10m, such as 43800h. The units are d, h, m, s and
                          ms
                        rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                          ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                          + 1)) : duration(self)) >= duration(''10m'')'
                    name:
                      description: 'Name of the client and of its etcd user. It is the common name of the certificate.


                        The Secret <cluster>-client-<name> contains ca.crt, tls.crt, tls.key, endpoints (gRPC) and
                        http-endpoints (JSON gateway). It is renewed automatically.'
                      maxLength: 63
                      minLength: 1
                      type: string
                      x-kubernetes-validations:
                      - message: must consist of lowercase letters, digits and hyphens, such as web
                        rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                      - message: must not be a reserved name (root, external-etcd-operator, ca)
                        rule: '!(self in [''root'', ''external-etcd-operator'', ''ca''])'
                    namespaces:
                      description: "Other namespaces that receive a copy of the Secret, named <cluster namespace>.<cluster>-client-<name>.\n\
                        \nThis requires spec.accessControl.enabled and permissions that do not include all of /registry/,\
                        \ or spec.accessControl.allowRootForBindings.\n\nEach namespace must opt in with a label\
                        \ whose value is the namespace of the EtcdCluster:\n\n    kubectl label namespace NAME externaletcd.io/accept-clients-from=NAMESPACE\n\
                        \nSeparate multiple namespaces in the value with underscores. A copy is deleted when you\
                        \ remove the label, this entry or the EtcdCluster. The namespace of the EtcdCluster always\
                        \ has the Secret and needs no label."
                      items:
                        maxLength: 63
                        minLength: 1
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                        type: string
                      maxItems: 32
                      type: array
                      x-kubernetes-list-type: set
                    password:
                      description: 'If set, the client logs in with a password at the endpoint of spec.accessControl.passwordLogin.
                        Its Secret has username and password instead of tls.crt and tls.key. With {}, the operator
                        generates the password.


                        Changing or removing a password causes a rolling restart, which ends the watches that were
                        opened with it.'
                      properties:
                        secretRef:
                          description: 'Your own Secret with the password. Change it to rotate the password. While
                            it is missing or invalid, the client keeps its current password.


                            If omitted, the operator generates a password unless the Secret <cluster>-client-<name>
                            has one. To rotate that password, delete that Secret.'
                          properties:
                            key:
                              default: password
                              description: Key whose value is the password. It must have 1 to 72 bytes of UTF-8.
                              maxLength: 253
                              minLength: 1
                              type: string
                            name:
                              description: Name of the object.
                              maxLength: 253
                              minLength: 1
                              type: string
                          required:
                          - name
                          type: object
                      type: object
                    permissions:
                      description: 'Keys that the client may use. A nonempty list requires spec.accessControl.enabled,
                        which in turn requires this field.


                        The certificate is issued after the operator has created the etcd user. With an empty list,
                        the operator creates no user, and you can manage one with this name yourself. Removing read
                        access causes a rolling restart, which ends the client''s open watches.'
                      items:
                        description: Access to all keys that start with a prefix.
                        properties:
                          access:
                            description: Read allows reading and watching the keys. ReadWrite also allows writing
                              and deleting them.
                            enum:
                            - Read
                            - ReadWrite
                            type: string
                          prefix:
                            description: Start of the keys, such as /web/. Include the final slash, because /web
                              also matches /webhooks. The empty prefix matches all keys. There are no wildcards.
                            maxLength: 256
                            type: string
                        required:
                        - prefix
                        - access
                        type: object
                      maxItems: 16
                      type: array
                      x-kubernetes-list-map-keys:
                      - prefix
                      x-kubernetes-list-type: map
                  required:
                  - name
                  type: object
                  x-kubernetes-validations:
                  - fieldPath: .permissions
                    message: must list at least one prefix for a client with a password
                    rule: '!has(self.password) || has(self.permissions) && size(self.permissions) > 0'
                  - fieldPath: .certificateDuration
                    message: 'cannot be set together with password: such a client gets no certificate'
                    rule: '!has(self.password) || !has(self.certificateDuration)'
                maxItems: 32
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              defragmentation:
                default:
                  minUnusedPercent: 45
                  minUnusedSize: 100Mi
                description: Automatic defragmentation of the database files. A change restarts no member.
                properties:
                  enabled:
                    description: Whether the operator defragments by itself. If omitted, it does so unless the cluster
                      has only one member.
                    type: boolean
                  minUnusedPercent:
                    default: 45
                    description: 'Percentage of a database file that must be unused before an automatic defragmentation.


                      Both this minimum and minUnusedSize must be met for ten minutes. Neither applies to a file
                      above 80% of the quota, which is defragmented as soon as that would free 10% of the quota.'
                    maximum: 99
                    minimum: 10
                    type: integer
                  minUnusedSize:
                    anyOf:
                    - type: integer
                    - type: string
                    default: 100Mi
                    description: Amount of space in a database file that must be unused before an automatic defragmentation.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a quantity of at least 1Mi, such as 100Mi
                      rule: '!string(self).matches(''[eE][+-]?[0-9]{3}'') && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity(''1Mi''))
                        >= 0'
                  window:
                    description: When automatic defragmentation may run. If omitted, at any time. A file above 90%
                      of the quota does not wait.
                    properties:
                      duration:
                        default: 1h
                        description: How long the window stays open. If it closes while a member is being defragmented,
                          that member finishes.
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration of at least 1m, such as 2h. The units are d, h, m, s and ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''1m'')'
                      schedule:
                        description: When the window opens, as a cron expression such as "0 2 * * 6" for Saturdays
                          at 02:00.
                        maxLength: 128
                        minLength: 1
                        type: string
                        x-kubernetes-validations:
                        - message: must be a cron expression of five fields (minute, hour, day of month, month,
                            day of week), such as */30 * * * * for every half hour, or @hourly, @daily, @weekly,
                            @monthly, @yearly
                          rule: self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?(,([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?)*
                            +([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?(,([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?)*
                            +([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?)*
                            +([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*
                            +([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*)$')
                      timeZone:
                        default: UTC
                        description: IANA name of the time zone for the schedule, such as Europe/Berlin.
                        maxLength: 64
                        minLength: 1
                        pattern: ^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$
                        type: string
                    required:
                    - schedule
                    type: object
                type: object
              healing:
                default:
                  oldDataRetention: 168h
                  replaceAfter: 5m
                description: Automatic replacement of failed members.
                properties:
                  oldDataRetention:
                    default: 168h
                    description: 'How long a replaced member''s data is retained on the volume. Forever retains
                      it indefinitely.


                      The period starts when the new member serves requests. Data is deleted only while all members
                      are healthy. Set 0s to delete retained data now. This does not apply to volumes left behind
                      by deletionPolicy Retain or a lost node.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration such as 7d, 0s to delete the data immediately, or Forever
                      rule: self == 'Forever' || self.matches('^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$')
                  replaceAfter:
                    default: 5m
                    description: 'How long a member can be continuously unreachable or unhealthy before it is replaced,
                      or Never.


                      A member that hangs is first restarted, after half of this time. Choose a value longer than
                      a node restart. Time counts only while the pod is not ready and a quorum of the other members
                      responds. A member is not replaced if that would not help: its image cannot be pulled, no
                      node has capacity, its volume is full, or etcd rejects its configuration.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 10s, such as 5m, or Never
                      rule: 'self == ''Never'' || (self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')
                        && (self.contains(''d'') ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) +
                        duration(''0s'' + self.substring(self.indexOf(''d'') + 1)) : duration(self)) >= duration(''10s''))'
                type: object
              helpers:
                description: 'Customizations for the pods that run backups, restores, quorum recovery and cleanup.
                  They take precedence over what these pods inherit from spec.podTemplate. A change restarts no
                  member.


                  A pod that mounts a member''s volume always has that member''s node placement and security context.'
                properties:
                  podTemplate:
                    description: Customizations for the pods. A container named helper is merged into each of the
                      operator's containers.
                    properties:
                      metadata:
                        description: Labels and annotations for the pods.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 16384
                              type: string
                            description: Additional pod annotations. They cannot override annotations that the operator
                              sets.
                            maxProperties: 64
                            type: object
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Additional pod labels. They cannot override labels that the operator sets.
                            maxProperties: 64
                            type: object
                        type: object
                      spec:
                        description: "Partial pod spec that is merged into the generated one, as with kubectl patch.\
                          \ Objects are merged. Lists such as containers and volumes are merged by name, and other\
                          \ lists are replaced. A null value removes a field.\n\n    spec:\n      nodeSelector:\
                          \ {disk: nvme}\n      tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]\n\
                          \      priorityClassName: system-cluster-critical\n      containers:\n      - name: log-shipper\n\
                          \        image: registry.example.com/shipper:1.4\n\nYou cannot override the command, image,\
                          \ ports or probes of the operator's containers, or the pod's host name, node name, restart\
                          \ policy or network settings. A null value cannot remove the containers or volumes.\n\n\
                          The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting."
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      userIDs:
                        description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them.
                          Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller,
                          such as OpenShift''s security context constraints.


                          If omitted, the value is inherited from the members, whose default is Operator.'
                        enum:
                        - Operator
                        - Platform
                        type: string
                    type: object
                  resources:
                    description: 'Compute resources of each container. They replace the defaults: small requests,
                      and CPU and memory limits.


                      Restores, test restores and quorum recovery run etcd in a helper pod. They can need as much
                      memory as a member.'
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Maximum resources that the container can use. For etcd, allow memory of at
                          least three times the database size, and avoid a CPU limit, because throttling can cause
                          leader elections.
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Resources that the scheduler reserves for the container. If only limits are
                          set, requests default to them.
                        maxProperties: 8
                        type: object
                    type: object
                type: object
              hibernation:
                default:
                  allowDisruption: false
                  enabled: false
                description: Stops all pods of a cluster that is not needed for a while, and keeps its data.
                properties:
                  allowDisruption:
                    default: false
                    description: If true, the cluster hibernates despite bound API servers, running backups and
                      unhealthy members. It still waits for an operation in progress. This applies to every hibernation
                      until you remove it.
                    type: boolean
                  enabled:
                    default: false
                    description: 'If true, all pods stop. Set it back to false to resume the cluster with the same
                      cluster ID and data.


                      A hibernation is refused while bound API servers use the cluster. It waits for running backups,
                      for unhealthy members, and for an operation in progress, such as a restore or a rolling restart.'
                    type: boolean
                type: object
              image:
                default:
                  pullPolicy: IfNotPresent
                  repository: gcr.io/etcd-development/etcd
                description: Container image for etcd.
                properties:
                  pullPolicy:
                    default: IfNotPresent
                    description: 'Image pull policy: Always, IfNotPresent or Never.'
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                    type: string
                  pullSecrets:
                    description: Secrets of type kubernetes.io/dockerconfigjson in the same namespace, for a private
                      registry.
                    items:
                      description: A reference to an object in the same namespace.
                      properties:
                        name:
                          description: Name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  repository:
                    default: gcr.io/etcd-development/etcd
                    description: 'Image repository, optionally with a tag, a digest or both, such as registry.k8s.io/etcd:3.7.5-0.


                      Without a tag or digest, the tag is spec.version prefixed with "v". Otherwise, change both
                      fields together. The image must contain the etcd release in spec.version, with etcd, etcdctl
                      and etcdutl on its PATH.'
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be an image reference, such as registry.example/etcd, registry.k8s.io/etcd:3.7.5-0
                        or registry.example/etcd@sha256: followed by 64 hexadecimal digits'
                      rule: self.matches('^([][A-Za-z0-9.:-]+/)?[a-z0-9][a-z0-9._/-]*(:[A-Za-z0-9_][A-Za-z0-9._-]*)?(@[a-z0-9+._-]+:[0-9a-f]{32,})?$')
                type: object
              members:
                default: 3
                description: 'Number of members: 1, 3, 5 or 7, which tolerate 0, 1, 2 or 3 failures. Use 1 only
                  for testing.


                  Even numbers are rejected because they add no fault tolerance. You can also set this field with
                  kubectl scale.'
                type: integer
                x-kubernetes-validations:
                - message: 'must be 1, 3, 5 or 7: an even number of members adds no fault tolerance'
                  rule: self < 1 || self > 7 || self % 2 == 1
                - message: 'must be 1, 3, 5 or 7: more than 7 members slow down writes'
                  rule: self <= 7
                - message: 'must be 1, 3, 5 or 7: to stop the cluster and keep its data, set spec.hibernation.enabled
                    to true'
                  rule: self >= 1
              network:
                default:
                  memberExposure: Internal
                  policy:
                    enabled: true
                description: Network access to the cluster.
                properties:
                  backupsTo:
                    description: 'Destinations that backup and restore pods may connect to: the object store, and
                      the service that issues its credentials. For an EtcdMigration, also list its source etcd.
                      If empty, all destinations are allowed.'
                    items:
                      description: A source or destination of traffic, as in a NetworkPolicy.
                      properties:
                        ipBlock:
                          description: Selects addresses that do not belong to pods.
                          properties:
                            cidr:
                              description: IP address range in CIDR notation, such as 192.0.2.0/24.
                              maxLength: 64
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                rule: isCIDR(self)
                            except:
                              description: Ranges to exclude. They must be within cidr.
                              items:
                                maxLength: 64
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                  rule: isCIDR(self)
                              maxItems: 32
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .except
                            message: must be within cidr
                            rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                              || cidr(self.cidr).containsCIDR(each))'
                        namespaceSelector:
                          description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                          properties:
                            matchExpressions:
                              description: Label selector requirements that must all match.
                              items:
                                description: A label selector requirement.
                                properties:
                                  key:
                                    description: Label key that the requirement applies to.
                                    maxLength: 316
                                    minLength: 1
                                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    type: string
                                  operator:
                                    description: 'Relationship between the key and the values: In, NotIn, Exists
                                      or DoesNotExist.'
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: Label values. Required for In and NotIn. Must be empty for Exists
                                      and DoesNotExist.
                                    items:
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    maxItems: 32
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .values
                                  message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                  rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                    > 0)
                              maxItems: 16
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                type: string
                              description: Label keys and values that must all match.
                              maxProperties: 16
                              type: object
                          type: object
                        podSelector:
                          description: Selects pods in the EtcdCluster's namespace, or in the namespaces that namespaceSelector
                            selects.
                          properties:
                            matchExpressions:
                              description: Label selector requirements that must all match.
                              items:
                                description: A label selector requirement.
                                properties:
                                  key:
                                    description: Label key that the requirement applies to.
                                    maxLength: 316
                                    minLength: 1
                                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    type: string
                                  operator:
                                    description: 'Relationship between the key and the values: In, NotIn, Exists
                                      or DoesNotExist.'
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: Label values. Required for In and NotIn. Must be empty for Exists
                                      and DoesNotExist.
                                    items:
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    maxItems: 32
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .values
                                  message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                  rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                    > 0)
                              maxItems: 16
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                type: string
                              description: Label keys and values that must all match.
                              maxProperties: 16
                              type: object
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                        rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  from:
                    description: Clients that may connect to the proxies and members, in addition to bound API servers.
                      If empty, all sources are allowed. Traffic through a node port or load balancer may have a
                      node's IP address as its source.
                    items:
                      description: A source or destination of traffic, as in a NetworkPolicy.
                      properties:
                        ipBlock:
                          description: Selects addresses that do not belong to pods.
                          properties:
                            cidr:
                              description: IP address range in CIDR notation, such as 192.0.2.0/24.
                              maxLength: 64
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                rule: isCIDR(self)
                            except:
                              description: Ranges to exclude. They must be within cidr.
                              items:
                                maxLength: 64
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                  rule: isCIDR(self)
                              maxItems: 32
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .except
                            message: must be within cidr
                            rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                              || cidr(self.cidr).containsCIDR(each))'
                        namespaceSelector:
                          description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                          properties:
                            matchExpressions:
                              description: Label selector requirements that must all match.
                              items:
                                description: A label selector requirement.
                                properties:
                                  key:
                                    description: Label key that the requirement applies to.
                                    maxLength: 316
                                    minLength: 1
                                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    type: string
                                  operator:
                                    description: 'Relationship between the key and the values: In, NotIn, Exists
                                      or DoesNotExist.'
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: Label values. Required for In and NotIn. Must be empty for Exists
                                      and DoesNotExist.
                                    items:
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    maxItems: 32
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .values
                                  message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                  rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                    > 0)
                              maxItems: 16
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                type: string
                              description: Label keys and values that must all match.
                              maxProperties: 16
                              type: object
                          type: object
                        podSelector:
                          description: Selects pods in the EtcdCluster's namespace, or in the namespaces that namespaceSelector
                            selects.
                          properties:
                            matchExpressions:
                              description: Label selector requirements that must all match.
                              items:
                                description: A label selector requirement.
                                properties:
                                  key:
                                    description: Label key that the requirement applies to.
                                    maxLength: 316
                                    minLength: 1
                                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    type: string
                                  operator:
                                    description: 'Relationship between the key and the values: In, NotIn, Exists
                                      or DoesNotExist.'
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: Label values. Required for In and NotIn. Must be empty for Exists
                                      and DoesNotExist.
                                    items:
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    maxItems: 32
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .values
                                  message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                  rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                    > 0)
                              maxItems: 16
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                type: string
                              description: Label keys and values that must all match.
                              maxProperties: 16
                              type: object
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                        rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  memberExposure:
                    default: Internal
                    description: 'How individual members are exposed: inside the Kubernetes cluster only (Internal),
                      or on a port of every node (NodePort). External addresses appear in status.members.


                      An API server in another cluster needs NodePort if its ApiServerBinding sets endpoints to
                      Members. The server certificates then include node addresses; see spec.proxy.service.type.
                      If spec.tls.client.mode is Disabled, clients cannot verify which etcd answers on a member
                      or proxy node port, so use node ports only on trusted networks.'
                    enum:
                    - Internal
                    - NodePort
                    type: string
                  metricsFrom:
                    description: 'Sources, such as Prometheus, that may read member and proxy metrics and the HAProxy
                      statistics page.


                      The operator and the namespaces in its METRICS_NAMESPACES setting are always allowed.'
                    items:
                      description: A source or destination of traffic, as in a NetworkPolicy.
                      properties:
                        ipBlock:
                          description: Selects addresses that do not belong to pods.
                          properties:
                            cidr:
                              description: IP address range in CIDR notation, such as 192.0.2.0/24.
                              maxLength: 64
                              minLength: 1
                              type: string
                              x-kubernetes-validations:
                              - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                rule: isCIDR(self)
                            except:
                              description: Ranges to exclude. They must be within cidr.
                              items:
                                maxLength: 64
                                minLength: 1
                                type: string
                                x-kubernetes-validations:
                                - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                  rule: isCIDR(self)
                              maxItems: 32
                              type: array
                              x-kubernetes-list-type: atomic
                          required:
                          - cidr
                          type: object
                          x-kubernetes-validations:
                          - fieldPath: .except
                            message: must be within cidr
                            rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                              || cidr(self.cidr).containsCIDR(each))'
                        namespaceSelector:
                          description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                          properties:
                            matchExpressions:
                              description: Label selector requirements that must all match.
                              items:
                                description: A label selector requirement.
                                properties:
                                  key:
                                    description: Label key that the requirement applies to.
                                    maxLength: 316
                                    minLength: 1
                                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    type: string
                                  operator:
                                    description: 'Relationship between the key and the values: In, NotIn, Exists
                                      or DoesNotExist.'
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: Label values. Required for In and NotIn. Must be empty for Exists
                                      and DoesNotExist.
                                    items:
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    maxItems: 32
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .values
                                  message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                  rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                    > 0)
                              maxItems: 16
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                type: string
                              description: Label keys and values that must all match.
                              maxProperties: 16
                              type: object
                          type: object
                        podSelector:
                          description: Selects pods in the EtcdCluster's namespace, or in the namespaces that namespaceSelector
                            selects.
                          properties:
                            matchExpressions:
                              description: Label selector requirements that must all match.
                              items:
                                description: A label selector requirement.
                                properties:
                                  key:
                                    description: Label key that the requirement applies to.
                                    maxLength: 316
                                    minLength: 1
                                    pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    type: string
                                  operator:
                                    description: 'Relationship between the key and the values: In, NotIn, Exists
                                      or DoesNotExist.'
                                    enum:
                                    - In
                                    - NotIn
                                    - Exists
                                    - DoesNotExist
                                    type: string
                                  values:
                                    description: Label values. Required for In and NotIn. Must be empty for Exists
                                      and DoesNotExist.
                                    items:
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                      type: string
                                    maxItems: 32
                                    type: array
                                    x-kubernetes-list-type: atomic
                                required:
                                - key
                                - operator
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .values
                                  message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                  rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                    > 0)
                              maxItems: 16
                              type: array
                              x-kubernetes-list-type: atomic
                            matchLabels:
                              additionalProperties:
                                maxLength: 63
                                pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                type: string
                              description: Label keys and values that must all match.
                              maxProperties: 16
                              type: object
                          type: object
                      type: object
                      x-kubernetes-validations:
                      - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                        rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  policy:
                    default:
                      enabled: true
                    description: The NetworkPolicies that enforce from, metricsFrom and backupsTo.
                    properties:
                      enabled:
                        default: true
                        description: 'Whether the operator creates NetworkPolicies.


                          The policies restrict both ingress and egress. A sidecar that opens its own connections
                          needs an additional policy.'
                        type: boolean
                    type: object
                type: object
              objectMetadata:
                description: Labels and annotations for generated objects, such as PersistentVolumeClaims, Services
                  and Secrets.
                properties:
                  common:
                    description: Labels and annotations for all generated objects except pods, which use spec.podTemplate.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                        - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by, which
                            the operator manages
                          rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by'' in
                            self)'
                        - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                            Argo CD can prune objects with these labels, including the volumes'
                          rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                            in self)'
                    type: object
                  persistentVolumeClaims:
                    description: Labels and annotations for the members' PersistentVolumeClaims.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                        - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by, which
                            the operator manages
                          rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by'' in
                            self)'
                        - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                            Argo CD can prune objects with these labels, including the volumes'
                          rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                            in self)'
                    type: object
                  secrets:
                    description: Labels and annotations for all Secrets, including those with the CA keys and the
                      copies in other namespaces.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                        - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by, which
                            the operator manages
                          rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by'' in
                            self)'
                        - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                            Argo CD can prune objects with these labels, including the volumes'
                          rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                            in self)'
                    type: object
                  services:
                    description: Labels and annotations for all Services. To configure a load balancer, use spec.proxy.service.annotations.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 2048
                          type: string
                        description: Additional annotations.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                      labels:
                        additionalProperties:
                          maxLength: 63
                          pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                          type: string
                        description: Additional labels.
                        maxProperties: 32
                        type: object
                        x-kubernetes-validations:
                        - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63 characters
                          rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                        - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                          rule: self.all(key, !key.startsWith('externaletcd.io/'))
                        - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by, which
                            the operator manages
                          rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by'' in
                            self)'
                        - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                            Argo CD can prune objects with these labels, including the volumes'
                          rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                            in self)'
                    type: object
                type: object
              options:
                default:
                  autoCompaction:
                    mode: Periodic
                    retention: 30m
                  electionTimeout: 1s
                  heartbeatInterval: 100ms
                  httpOnClientPort: false
                  quotaBackendBytes: 2Gi
                  snapshotCount: 2000
                description: etcd configuration.
                properties:
                  autoCompaction:
                    default:
                      mode: Periodic
                      retention: 30m
                    description: Automatic compaction of the key history. The default does not affect a kube-apiserver
                      that compacts by itself.
                    properties:
                      mode:
                        default: Periodic
                        description: 'Compaction mode. Periodic retains history for a period of time. Revision retains
                          a number of revisions.


                          With Disabled, a client must compact the history. Otherwise the database grows until it
                          reaches its quota.'
                        enum:
                        - Periodic
                        - Revision
                        - Disabled
                        type: string
                      retention:
                        anyOf:
                        - type: integer
                        - type: string
                        default: 30m
                        description: 'How much history to keep at least: a duration such as 1h with Periodic, a
                          number such as 1000 with Revision.


                          Periodic compacts once per retention period, or hourly if that is shorter. The quota must
                          therefore hold the writes of up to two periods. A kube-apiserver needs at least 5m.'
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                    type: object
                    x-kubernetes-validations:
                    - message: retention must be a duration such as 1h if mode is Periodic. To disable compaction,
                        set mode to Disabled
                      rule: self.mode != 'Periodic' || (string(self.retention).matches('^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$')
                        && string(self.retention).matches('[1-9]'))
                    - message: retention must be a number of revisions such as 1000 if mode is Revision. To disable
                        compaction, set mode to Disabled
                      rule: self.mode != 'Revision' || string(self.retention).matches('^[1-9][0-9]{0,17}$')
                  electionTimeout:
                    default: 1s
                    description: 'How long a follower waits for a heartbeat before starting an election. At least
                      five times heartbeatInterval.


                      A shorter timeout replaces a failed leader sooner, but a slow disk or network can then cause
                      needless elections.'
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at most 50s (etcd's limit), such as 1s or 1500ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) <= duration(''50s'')'
                  extra:
                    description: "Additional settings, using the keys of the etcd configuration file for spec.version.\n\
                      \n    extra:\n      max-request-bytes: 3145728\n      log-level: debug\n\nKeys that the operator\
                      \ manages are rejected, and the error explains what to use instead. Keys unknown to the etcd\
                      \ version are not applied, and the Progressing condition reports them. A value can have at\
                      \ most 2048 characters, and all settings together at most 16 KiB as JSON."
                    maxProperties: 64
                    properties:
                      advertise-client-urls:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                          see status.endpoints.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                          rule: 'false'
                      auto-compaction-mode:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.options.autoCompaction.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.options.autoCompaction'
                          rule: 'false'
                      auto-compaction-retention:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.options.autoCompaction.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.options.autoCompaction'
                          rule: 'false'
                      client-transport-security:
                        description: 'Managed by the operator and cannot be set: use spec.tls.'
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.tls'
                          rule: 'false'
                      data-dir:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.storage.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.storage'
                          rule: 'false'
                      discovery:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: members discover each other through
                          a headless Service.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: members discover each other through a headless Service'
                          rule: 'false'
                      discovery-config:
                        description: 'Managed by the operator and cannot be set: members discover each other through
                          a headless Service.'
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: members discover each other through a headless Service'
                          rule: 'false'
                      discovery-proxy:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: members discover each other through
                          a headless Service.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: members discover each other through a headless Service'
                          rule: 'false'
                      discovery-srv:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: members discover each other through
                          a headless Service.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: members discover each other through a headless Service'
                          rule: 'false'
                      discovery-srv-name:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: members discover each other through
                          a headless Service.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: members discover each other through a headless Service'
                          rule: 'false'
                      election-timeout:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.options.electionTimeout.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.options.electionTimeout'
                          rule: 'false'
                      enable-log-rotation:
                        description: 'Managed by the operator and cannot be set: failure diagnosis depends on the
                          log format, so only log-level can be changed.'
                        type: boolean
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: failure diagnosis depends on the log format, so
                            only log-level can be changed'
                          rule: 'false'
                      experimental-peer-skip-client-san-verification:
                        description: 'Managed by the operator and cannot be set: use spec.tls.'
                        type: boolean
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.tls'
                          rule: 'false'
                      force-new-cluster:
                        description: 'Managed by the operator and cannot be set: use spec.recovery.forceFrom.'
                        type: boolean
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.recovery.forceFrom'
                          rule: 'false'
                      heartbeat-interval:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.options.heartbeatInterval.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.options.heartbeatInterval'
                          rule: 'false'
                      initial-advertise-peer-urls:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                          see status.endpoints.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                          rule: 'false'
                      initial-cluster:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.members.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.members'
                          rule: 'false'
                      initial-cluster-state:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.members.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.members'
                          rule: 'false'
                      initial-cluster-token:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.members.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.members'
                          rule: 'false'
                      listen-client-http-urls:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.options.httpOnClientPort.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.options.httpOnClientPort'
                          rule: 'false'
                      listen-client-urls:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                          see status.endpoints.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                          rule: 'false'
                      listen-metrics-urls:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                          see status.endpoints.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                          rule: 'false'
                      listen-peer-urls:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                          see status.endpoints.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                          rule: 'false'
                      log-format:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: failure diagnosis depends on the
                          log format, so only log-level can be changed.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: failure diagnosis depends on the log format, so
                            only log-level can be changed'
                          rule: 'false'
                      log-outputs:
                        description: 'Managed by the operator and cannot be set: failure diagnosis depends on the
                          log format, so only log-level can be changed.'
                        items:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                        maxItems: 8
                        type: array
                        x-kubernetes-list-type: atomic
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: failure diagnosis depends on the log format, so
                            only log-level can be changed'
                          rule: 'false'
                      log-rotation-config-json:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: failure diagnosis depends on the
                          log format, so only log-level can be changed.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: failure diagnosis depends on the log format, so
                            only log-level can be changed'
                          rule: 'false'
                      logger:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: failure diagnosis depends on the
                          log format, so only log-level can be changed.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: failure diagnosis depends on the log format, so
                            only log-level can be changed'
                          rule: 'false'
                      max-learners:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: different values would make the
                          members diverge permanently.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: different values would make the members diverge
                            permanently'
                          rule: 'false'
                      name:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: members are named after the EtcdCluster.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: members are named after the EtcdCluster'
                          rule: 'false'
                      peer-transport-security:
                        description: 'Managed by the operator and cannot be set: use spec.tls.'
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.tls'
                          rule: 'false'
                      quota-backend-bytes:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.options.quotaBackendBytes.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.options.quotaBackendBytes'
                          rule: 'false'
                      self-signed-cert-validity:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.tls.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.tls'
                          rule: 'false'
                      snapshot-count:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.options.snapshotCount.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.options.snapshotCount'
                          rule: 'false'
                      strict-reconfig-check:
                        description: 'Managed by the operator and cannot be set: without this check, a membership
                          change could cause a loss of quorum.'
                        type: boolean
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: without this check, a membership change could cause
                            a loss of quorum'
                          rule: 'false'
                      unsafe-no-fsync:
                        description: 'Managed by the operator and cannot be set: acknowledged writes would be lost
                          in a power failure.'
                        type: boolean
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: acknowledged writes would be lost in a power failure'
                          rule: 'false'
                      wal-dir:
                        anyOf:
                        - type: integer
                        - type: string
                        description: 'Managed by the operator and cannot be set: use spec.storage.'
                        maxLength: 2048
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                        - message: 'is managed by the operator: use spec.storage'
                          rule: 'false'
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  heartbeatInterval:
                    default: 100ms
                    description: Interval between leader heartbeats. Set it to about the longest round-trip time
                      between members.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 10ms, such as 100ms. The units are d, h, m, s and
                        ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''10ms'')'
                  httpOnClientPort:
                    default: false
                    description: 'Whether members serve HTTP, including the JSON gateway, on port 2379 in addition
                      to gRPC. Without client TLS, they always do.


                      Port 2382 always serves HTTP. Enable this field for HTTP clients that discover members, such
                      as Patroni, because members advertise port 2379. With TLS, gRPC then goes through etcd''s
                      HTTP server, where heavy reads can delay watches. Leave it off for a kube-apiserver.'
                    type: boolean
                  quotaBackendBytes:
                    anyOf:
                    - type: integer
                    - type: string
                    default: 2Gi
                    description: 'Database size at which etcd rejects writes until space is freed.


                      Keep it well below spec.storage.size, and below 8Gi, the maximum that etcd recommends.'
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: must be a quantity of at least 1Mi, such as 2Gi
                      rule: '!string(self).matches(''[eE][+-]?[0-9]{3}'') && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity(''1Mi''))
                        >= 0'
                  snapshotCount:
                    default: 2000
                    description: 'Number of writes after which etcd takes a snapshot and truncates its log.


                      The write-ahead log keeps all writes since the last snapshot, and each can have 1.5Mi. Higher
                      values therefore need a larger volume, and more memory. The default fits the default spec.storage.size.'
                    maximum: 10000000
                    minimum: 1
                    type: integer
                type: object
                x-kubernetes-validations:
                - message: electionTimeout must be at least five times heartbeatInterval, or etcd does not start
                  rule: '!(self.heartbeatInterval.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')
                    && self.electionTimeout.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')) ||
                    [(self.heartbeatInterval.contains(''d'') ? timestamp(86400 * int(self.heartbeatInterval.split(''d'')[0]))
                    - timestamp(0) + duration(''0s'' + self.heartbeatInterval.substring(self.heartbeatInterval.indexOf(''d'')
                    + 1)) : duration(self.heartbeatInterval))].all(beat, (self.electionTimeout.contains(''d'') ?
                    timestamp(86400 * int(self.electionTimeout.split(''d'')[0])) - timestamp(0) + duration(''0s''
                    + self.electionTimeout.substring(self.electionTimeout.indexOf(''d'') + 1)) : duration(self.electionTimeout))
                    >= beat + beat + beat + beat + beat)'
              paused:
                default: false
                description: 'If true, the operator reports status but makes no changes. Use it during manual maintenance.


                  A paused cluster is not Ready, even if it is healthy. The Available condition reports whether
                  clients can write.'
                type: boolean
              podTemplate:
                description: 'Customizations for member pods, such as labels, a node selector, tolerations or additional
                  containers.


                  Proxies and helper pods inherit the labels, annotations, node placement, pull secrets and security
                  settings. By default, members prefer different nodes, then different zones. To require this, set
                  topologySpreadConstraints or affinity.'
                properties:
                  metadata:
                    description: Labels and annotations for the pods.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 16384
                          type: string
                        description: Additional pod annotations. They cannot override annotations that the operator
                          sets.
                        maxProperties: 64
                        type: object
                      labels:
                        additionalProperties:
                          maxLength: 63
                          type: string
                        description: Additional pod labels. They cannot override labels that the operator sets.
                        maxProperties: 64
                        type: object
                    type: object
                  spec:
                    description: "Partial pod spec that is merged into the generated one, as with kubectl patch.\
                      \ Objects are merged. Lists such as containers and volumes are merged by name, and other lists\
                      \ are replaced. A null value removes a field.\n\n    spec:\n      nodeSelector: {disk: nvme}\n\
                      \      tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]\n      priorityClassName:\
                      \ system-cluster-critical\n      containers:\n      - name: log-shipper\n        image: registry.example.com/shipper:1.4\n\
                      \nYou cannot override the command, image, ports or probes of the operator's containers, or\
                      \ the pod's host name, node name, restart policy or network settings. A null value cannot\
                      \ remove the containers or volumes.\n\nThe whole template can have at most 32 KiB as JSON,\
                      \ 2000 values and 24 levels of nesting."
                    type: object
                    x-kubernetes-preserve-unknown-fields: true
                  userIDs:
                    description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them.
                      Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller,
                      such as OpenShift''s security context constraints.


                      If omitted, the value is inherited from the members, whose default is Operator.'
                    enum:
                    - Operator
                    - Platform
                    type: string
                type: object
              proxy:
                default:
                  enabled: true
                  image: docker.io/library/haproxy:3.0
                  replicas: 2
                  resources:
                    requests:
                      cpu: 50m
                      memory: 64Mi
                  service:
                    ipFamilyPolicy: PreferDualStack
                    type: ClusterIP
                description: HAProxy load balancer in front of the members.
                properties:
                  enabled:
                    default: true
                    description: Whether the Service named after the EtcdCluster routes to the proxy. If false,
                      it routes directly to the ready members and cannot be exposed outside the Kubernetes cluster.
                    type: boolean
                  image:
                    default: docker.io/library/haproxy:3.0
                    description: 'Container image of HAProxy 2.6 or later. It must have the same layout as the official
                      image.


                      The proxy uses the pull secrets in spec.image.pullSecrets. To change its pull policy, use
                      podTemplate.'
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: must be an image reference, such as registry.example/haproxy:3.0
                      rule: self.matches('^([][A-Za-z0-9.:-]+/)?[a-z0-9][a-z0-9._/-]*(:[A-Za-z0-9_][A-Za-z0-9._-]*)?(@[a-z0-9+._-]+:[0-9a-f]{32,})?$')
                  podTemplate:
                    description: Customizations for proxy pods, whose container is named haproxy. They take precedence
                      over what the proxies inherit from spec.podTemplate.
                    properties:
                      metadata:
                        description: Labels and annotations for the pods.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 16384
                              type: string
                            description: Additional pod annotations. They cannot override annotations that the operator
                              sets.
                            maxProperties: 64
                            type: object
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Additional pod labels. They cannot override labels that the operator sets.
                            maxProperties: 64
                            type: object
                        type: object
                      spec:
                        description: "Partial pod spec that is merged into the generated one, as with kubectl patch.\
                          \ Objects are merged. Lists such as containers and volumes are merged by name, and other\
                          \ lists are replaced. A null value removes a field.\n\n    spec:\n      nodeSelector:\
                          \ {disk: nvme}\n      tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]\n\
                          \      priorityClassName: system-cluster-critical\n      containers:\n      - name: log-shipper\n\
                          \        image: registry.example.com/shipper:1.4\n\nYou cannot override the command, image,\
                          \ ports or probes of the operator's containers, or the pod's host name, node name, restart\
                          \ policy or network settings. A null value cannot remove the containers or volumes.\n\n\
                          The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting."
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      userIDs:
                        description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them.
                          Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller,
                          such as OpenShift''s security context constraints.


                          If omitted, the value is inherited from the members, whose default is Operator.'
                        enum:
                        - Operator
                        - Platform
                        type: string
                    type: object
                  replicas:
                    default: 2
                    description: Number of proxy pods.
                    maximum: 9
                    minimum: 1
                    type: integer
                  resources:
                    default:
                      requests:
                        cpu: 50m
                        memory: 64Mi
                    description: Compute resources of each proxy. 1,000 connections use about 40 MiB of memory.
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Maximum resources that the container can use. For etcd, allow memory of at
                          least three times the database size, and avoid a CPU limit, because throttling can cause
                          leader elections.
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Resources that the scheduler reserves for the container. If only limits are
                          set, requests default to them.
                        maxProperties: 8
                        type: object
                    type: object
                  service:
                    default:
                      ipFamilyPolicy: PreferDualStack
                      type: ClusterIP
                    description: Service that exposes the proxy to clients.
                    properties:
                      annotations:
                        additionalProperties:
                          maxLength: 4096
                          type: string
                        description: Annotations to add to the Service, for example to configure a load balancer.
                        maxProperties: 64
                        type: object
                      ipFamilyPolicy:
                        default: PreferDualStack
                        description: Whether the Service has an address of every IP family of the Kubernetes cluster
                          (PreferDualStack), or only of the primary family (SingleStack). Use SingleStack if your
                          load balancer does not support dual-stack Services.
                        enum:
                        - PreferDualStack
                        - SingleStack
                        type: string
                      loadBalancerClass:
                        description: 'Implementation of the load balancer, such as service.k8s.aws/nlb. If omitted,
                          the default one is used.


                          As in a Service, it can be set, changed or removed only together with a change of type.'
                        maxLength: 253
                        pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                        type: string
                      loadBalancerSourceRanges:
                        description: Client IP ranges that the load balancer allows. If empty, all sources are allowed.
                        items:
                          maxLength: 64
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                            rule: isCIDR(self)
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: set
                      nodePort:
                        description: Node port for gRPC. If omitted, Kubernetes allocates one.
                        maximum: 65535
                        minimum: 1
                        type: integer
                      trafficDistribution:
                        description: 'Prefers endpoints in the client''s zone or on its node, as in a Service. Kubernetes
                          before 1.34 accepts only PreferClose, which is the older name of PreferSameZone.


                          The endpoints are the proxies, which forward to members in all zones. If spec.proxy.enabled
                          is false, they are the members.'
                        enum:
                        - PreferSameZone
                        - PreferSameNode
                        - PreferClose
                        type: string
                      type:
                        default: ClusterIP
                        description: 'Type of the Service: ClusterIP, NodePort or LoadBalancer.


                          The server certificates include the load balancer address or, for NodePort, the addresses
                          of all nodes. With more than 100 nodes, the certificates keep the addresses that they
                          already have, and gain only those that the status lists (at least three nodes, if that
                          many are ready). Add other addresses that clients use to spec.tls.client.extraSANs. If
                          the operator has no permission to read nodes, you must add all node addresses there.'
                        enum:
                        - ClusterIP
                        - NodePort
                        - LoadBalancer
                        type: string
                    type: object
                    x-kubernetes-validations:
                    - fieldPath: .nodePort
                      message: may be set only if type is NodePort or LoadBalancer
                      rule: '!has(self.nodePort) || self.type != ''ClusterIP'''
                    - fieldPath: .loadBalancerSourceRanges
                      message: may be set only if type is LoadBalancer
                      rule: '!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0 ||
                        self.type == ''LoadBalancer'''
                    - fieldPath: .loadBalancerClass
                      message: may be set only if type is LoadBalancer
                      rule: '!has(self.loadBalancerClass) || self.type == ''LoadBalancer'''
                    - fieldPath: .loadBalancerClass
                      message: cannot change while type is LoadBalancer. First set type to ClusterIP, which deletes
                        the load balancer
                      rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || has(self.loadBalancerClass)
                        == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass
                        == oldSelf.loadBalancerClass)
                type: object
                x-kubernetes-validations:
                - fieldPath: .service.type
                  message: must be ClusterIP while spec.proxy.enabled is false. For external access, enable the
                    proxy or set spec.network.memberExposure to NodePort
                  rule: self.enabled || self.service.type == 'ClusterIP'
              recovery:
                default:
                  allowRevisionDecrease: false
                description: Recovery from a permanent loss of quorum.
                properties:
                  acceptDataLoss:
                    description: Set to status.quorumLost.id to recover from the forceFrom member even if another
                      member has newer writes, or cannot be checked for them.
                    maxLength: 64
                    type: string
                  allowRevisionDecrease:
                    default: false
                    description: 'If true, a quorum recovery skips the revision bump, which needs free space for
                      two copies of the database.


                      The revision can then decrease, so restart all kube-apiservers and other clients that cache
                      or watch keys. This applies to every quorum recovery until you remove it.'
                    type: boolean
                  confirm:
                    description: 'Set to status.quorumLost.id to start the recovery. Remove it to cancel, until
                      all members have stopped.


                      An ID works once. If the recovery has not started within 10 minutes, or before the operator
                      restarts, the request ends, and the ID changes. You cannot set it while the cluster is paused.'
                    maxLength: 64
                    type: string
                  forceFrom:
                    description: 'Name of the member to recover the cluster from. The recovery starts when you also
                      set confirm.


                      Acknowledged writes that reached no surviving member are lost permanently. Check the revision
                      in the Available condition first. The operator stops all members and forms a single-member
                      cluster from this member, or from another survivor with a more recent log. The others rejoin
                      with empty data directories, and their old data is retained.'
                    maxLength: 63
                    type: string
                    x-kubernetes-validations:
                    - message: must be the name of a member, such as tenant-a-2
                      rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?-[0-6]$')
                type: object
              resources:
                default:
                  requests:
                    cpu: 100m
                    memory: 256Mi
                description: Compute resources of each member's etcd container.
                properties:
                  limits:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      maxLength: 32
                      pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                      x-kubernetes-int-or-string: true
                    description: Maximum resources that the container can use. For etcd, allow memory of at least
                      three times the database size, and avoid a CPU limit, because throttling can cause leader
                      elections.
                    maxProperties: 8
                    type: object
                  requests:
                    additionalProperties:
                      anyOf:
                      - type: integer
                      - type: string
                      maxLength: 32
                      pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                      x-kubernetes-int-or-string: true
                    description: Resources that the scheduler reserves for the container. If only limits are set,
                      requests default to them.
                    maxProperties: 8
                    type: object
                type: object
              storage:
                default:
                  deletionPolicy: Retain
                  medium: Disk
                description: Storage for each member.
                properties:
                  deletionPolicy:
                    default: Retain
                    description: 'What happens to member volumes when the EtcdCluster is deleted or scaled down,
                      or when a volume is replaced.


                      Retain keeps them, and a new EtcdCluster with the same name adopts them and their data. Delete
                      deletes them. After a scale-down, a volume with old data, such as pre-restore data, is kept
                      until spec.healing.oldDataRetention expires. When a volume is replaced, or the PVCs or the
                      namespace are deleted, Retain keeps the PersistentVolume without its PVC. With Delete and
                      no spec.bootstrap.from, a new cluster starts empty even if an earlier one has left volumes.
                      The value at the end of a deletion applies. A deletion with --cascade=orphan keeps the volumes,
                      and so does one while an API server that was bound may still run.'
                    enum:
                    - Retain
                    - Delete
                    type: string
                  medium:
                    default: Disk
                    description: 'Storage medium. Disk gives each member a persistent volume. Memory uses a tmpfs
                      of the given size. Immutable.


                      Use Memory only for data that you can afford to lose. A member whose pod is deleted loses
                      its data and is replaced, which requires at least three members. If more than half of the
                      pods are lost at once, all data is lost permanently. The data counts toward the memory usage
                      of the etcd container, so include it in spec.resources.limits.memory.'
                    enum:
                    - Disk
                    - Memory
                    type: string
                    x-kubernetes-validations:
                    - message: 'is immutable: to use another medium, restore a backup into a new EtcdCluster'
                      rule: self == oldSelf
                  size:
                    anyOf:
                    - type: integer
                    - type: string
                    description: 'Size of each member''s volume. If omitted, a new cluster gets 8Gi, and an existing
                      one keeps its size.


                      A larger size expands the volumes. If the StorageClass cannot do that, or if the size is smaller,
                      the operator replaces the members one at a time with new volumes, which requires at least
                      three members.


                      Allow twice spec.options.quotaBackendBytes, because defragmentation writes a second copy of
                      the database. Add room for the write-ahead log: 384 MB, plus spec.options.snapshotCount times
                      the size of a write. That is at most 3.3Gi with the defaults.'
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                    x-kubernetes-validations:
                    - message: 'must be a quantity of at least 128Mi, such as 8Gi: etcd preallocates two 64 MB write-ahead
                        log files'
                      rule: '!string(self).matches(''[eE][+-]?[0-9]{3}'') && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity(''128Mi''))
                        >= 0'
                  storageClassName:
                    description: 'StorageClass of the volumes. If omitted, the default StorageClass is used.


                      If you set another class, the operator replaces the members one at a time with new volumes.
                      If you remove the field, the existing volumes stay.


                      etcd syncs every write to disk. Local SSDs work best, and network file systems are not suitable.'
                    maxLength: 253
                    minLength: 1
                    type: string
                type: object
              tls:
                default:
                  caDuration: 87600h
                  caRenewBefore: 8760h
                  certificateDuration: 2160h
                  client:
                    bindingTimeout: 10m
                    mode: Managed
                    rotationGracePeriod: 5m
                  peer:
                    mode: Managed
                  renewBefore: 720h
                description: TLS encryption and authentication. Enabled by default.
                properties:
                  caDuration:
                    default: 87600h
                    description: Validity period of CAs that the operator creates. A change takes effect at the
                      next CA rotation.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 10m, such as 87600h. The units are d, h, m, s and
                        ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''10m'')'
                  caRenewBefore:
                    default: 8760h
                    description: How long before expiry a CA is rotated. A rotation requires two rolling restarts.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 5m, such as 8760h. The units are d, h, m, s and ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''5m'')'
                  certificateDuration:
                    default: 2160h
                    description: Validity period of server, peer and client certificates.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 10m, such as 2160h. The units are d, h, m, s and ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''10m'')'
                  client:
                    default:
                      bindingTimeout: 10m
                      mode: Managed
                      rotationGracePeriod: 5m
                    description: TLS between clients and members.
                    properties:
                      allowClusterIssuer:
                        description: Consent to use an issuer whose kind contains Cluster, such as a ClusterIssuer.
                          Unless an approval policy prevents it, anyone who may create a Certificate in any namespace
                          can then act as root or as a member, and use all keys.
                        type: boolean
                      bindingTimeout:
                        default: 10m
                        description: 'How long bound API servers may take to load a new CA or certificate during
                          a client CA rotation.


                          After this time, the cluster is Degraded, and the message lists the outdated ApiServerBindings.
                          The rotation keeps waiting for them unless you force it; see status.clientCARotation.'
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration of at least 1s, such as 10m. The units are d, h, m, s and
                            ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''1s'')'
                      caRef:
                        description: 'Secret with the issuer''s root CA certificate in ca.crt, as PEM. Set it if
                          the issuer does not return its root CA.


                          If it is set, certificates from other CAs are rejected.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      extraSANs:
                        description: Additional DNS names and IP addresses for the server certificates, such as
                          those of your own load balancer.
                        items:
                          maxLength: 253
                          minLength: 1
                          type: string
                          x-kubernetes-validations:
                          - message: must be an IP address or a DNS name in lowercase, such as etcd.example.com
                              or *.example.com
                            rule: isIP(self) || self.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: set
                      issuerRef:
                        description: 'The cert-manager issuer that signs the certificates. Required for mode Issuer.


                          Changing the issuer or its root CA starts a CA rotation.'
                        properties:
                          group:
                            default: cert-manager.io
                            description: API group of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            default: Issuer
                            description: 'Kind of the issuer: Issuer, ClusterIssuer, or the kind of an external
                              issuer.'
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer. A namespaced issuer must be in the namespace of the
                              EtcdCluster.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: kind must be Issuer or ClusterIssuer. For an external issuer, also set group
                          rule: self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']
                      mode:
                        default: Managed
                        description: 'Source of server and client certificates. Cannot be changed to or from Disabled.


                          Managed: the operator issues and renews them, and clients use the Secret <name>-client.
                          Provided: the operator uses the CA in secretRef. Issuer: it requests them from the cert-manager
                          issuer in issuerRef. With Provided and Issuer, every client certificate from the same
                          root CA is accepted, so clients of clusters that share a CA can access all of those clusters;
                          see sharedWithNamespaces. Disabled: anyone who can reach the Service can read and write
                          all keys; use only for testing.'
                        enum:
                        - Managed
                        - Provided
                        - Issuer
                        - Disabled
                        type: string
                        x-kubernetes-validations:
                        - message: 'cannot be changed to or from Disabled: clients would lose access. Create a new
                            EtcdCluster instead'
                          rule: (self == 'Disabled') == (oldSelf == 'Disabled')
                      rotationGracePeriod:
                        default: 5m
                        description: 'How long a client CA rotation waits for clients to reload the Secret <name>-client.


                          The rotation waits twice: after adding the new CA to the Secret, and after issuing a certificate
                          from it. Mounted Secrets take up to two minutes to update. During each wait, restart clients
                          that read the Secret only at startup.'
                        maxLength: 32
                        type: string
                        x-kubernetes-validations:
                        - message: must be a duration such as 5m
                          rule: self.matches('^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$')
                      secretRef:
                        description: 'Secret with a self-signed CA certificate in tls.crt and its key in tls.key,
                          both PEM. Required for mode Provided.


                          You can use the Secret of a cert-manager Certificate with isCA set. Replacing the CA starts
                          a CA rotation.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: secretRef is required if mode is Provided, and must be omitted otherwise
                      rule: (self.mode == 'Provided') == has(self.secretRef)
                    - message: issuerRef is required if mode is Issuer, and must be omitted otherwise
                      rule: (self.mode == 'Issuer') == has(self.issuerRef)
                    - message: caRef must be omitted unless mode is Issuer
                      rule: self.mode == 'Issuer' || !has(self.caRef)
                    - fieldPath: .issuerRef
                      message: is cluster-scoped, so anyone who may create a Certificate in any namespace could
                        get access to all keys. Use an Issuer in this namespace, or consent with allowClusterIssuer
                        next to issuerRef
                      optionalOldSelf: true
                      rule: '!has(self.issuerRef) || !self.issuerRef.kind.contains(''Cluster'') || self.?allowClusterIssuer.orValue(false)
                        || oldSelf.hasValue() && !oldSelf.value().?allowClusterIssuer.orValue(false) && has(oldSelf.value().issuerRef)
                        && oldSelf.value().issuerRef == self.issuerRef'
                  peer:
                    default:
                      mode: Managed
                    description: TLS between members.
                    properties:
                      allowClusterIssuer:
                        description: Consent to use an issuer whose kind contains Cluster, such as a ClusterIssuer.
                          Unless an approval policy prevents it, anyone who may create a Certificate in any namespace
                          can then act as root or as a member, and use all keys.
                        type: boolean
                      caRef:
                        description: 'Secret with the issuer''s root CA certificate in ca.crt, as PEM. Set it if
                          the issuer does not return its root CA.


                          If it is set, certificates from other CAs are rejected.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                      issuerRef:
                        description: 'The cert-manager issuer that signs the certificates. Required for mode Issuer.


                          Changing the issuer or its root CA starts a CA rotation.'
                        properties:
                          group:
                            default: cert-manager.io
                            description: API group of the issuer.
                            maxLength: 253
                            minLength: 1
                            type: string
                          kind:
                            default: Issuer
                            description: 'Kind of the issuer: Issuer, ClusterIssuer, or the kind of an external
                              issuer.'
                            maxLength: 63
                            minLength: 1
                            type: string
                          name:
                            description: Name of the issuer. A namespaced issuer must be in the namespace of the
                              EtcdCluster.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                        x-kubernetes-validations:
                        - message: kind must be Issuer or ClusterIssuer. For an external issuer, also set group
                          rule: self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']
                      mode:
                        default: Managed
                        description: 'Source of peer certificates. Cannot be changed to or from Disabled.


                          Managed: the operator issues and renews them with a CA dedicated to this EtcdCluster.
                          Provided: it uses the CA in secretRef. Issuer: it requests them from the cert-manager
                          issuer in issuerRef. Disabled: peer traffic is neither encrypted nor authenticated; use
                          only for testing.


                          Provided and Issuer require etcd 3.5.15 or later, which accepts only the members'' own
                          common name on the peer port.'
                        enum:
                        - Managed
                        - Provided
                        - Issuer
                        - Disabled
                        type: string
                        x-kubernetes-validations:
                        - message: 'cannot be changed to or from Disabled: members would lose contact. Create a
                            new EtcdCluster instead'
                          rule: (self == 'Disabled') == (oldSelf == 'Disabled')
                      secretRef:
                        description: 'Secret with a self-signed CA certificate in tls.crt and its key in tls.key,
                          both PEM. Required for mode Provided.


                          You can use the Secret of a cert-manager Certificate with isCA set. Replacing the CA starts
                          a CA rotation.'
                        properties:
                          name:
                            description: Name of the object.
                            maxLength: 253
                            minLength: 1
                            type: string
                        required:
                        - name
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: secretRef is required if mode is Provided, and must be omitted otherwise
                      rule: (self.mode == 'Provided') == has(self.secretRef)
                    - message: issuerRef is required if mode is Issuer, and must be omitted otherwise
                      rule: (self.mode == 'Issuer') == has(self.issuerRef)
                    - message: caRef must be omitted unless mode is Issuer
                      rule: self.mode == 'Issuer' || !has(self.caRef)
                    - fieldPath: .issuerRef
                      message: is cluster-scoped, so anyone who may create a Certificate in any namespace could
                        get access to all keys. Use an Issuer in this namespace, or consent with allowClusterIssuer
                        next to issuerRef
                      optionalOldSelf: true
                      rule: '!has(self.issuerRef) || !self.issuerRef.kind.contains(''Cluster'') || self.?allowClusterIssuer.orValue(false)
                        || oldSelf.hasValue() && !oldSelf.value().?allowClusterIssuer.orValue(false) && has(oldSelf.value().issuerRef)
                        && oldSelf.value().issuerRef == self.issuerRef'
                  renewBefore:
                    default: 720h
                    description: How long before expiry a certificate is renewed. etcd reloads certificates without
                      a restart.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration of at least 5m, such as 720h. The units are d, h, m, s and ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''5m'')'
                  sharedWithNamespaces:
                    description: 'Other namespaces whose EtcdClusters may use the same issuer or provided CA, and
                      so get full access to this one.


                      Both clusters must list each other''s namespace. Otherwise, the later one gets no certificate
                      from that CA, unless both use it only for peers. Removing a namespace does not affect a cluster
                      that already uses the CA.'
                    items:
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    maxItems: 256
                    type: array
                    x-kubernetes-list-type: set
                type: object
                x-kubernetes-validations:
                - message: renewBefore must be shorter than certificateDuration
                  rule: '!(self.certificateDuration.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')
                    && self.renewBefore.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')) || (self.renewBefore.contains(''d'')
                    ? timestamp(86400 * int(self.renewBefore.split(''d'')[0])) - timestamp(0) + duration(''0s''
                    + self.renewBefore.substring(self.renewBefore.indexOf(''d'') + 1)) : duration(self.renewBefore))
                    < (self.certificateDuration.contains(''d'') ? timestamp(86400 * int(self.certificateDuration.split(''d'')[0]))
                    - timestamp(0) + duration(''0s'' + self.certificateDuration.substring(self.certificateDuration.indexOf(''d'')
                    + 1)) : duration(self.certificateDuration))'
                - message: caRenewBefore must be shorter than caDuration
                  rule: '!(self.caDuration.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && self.caRenewBefore.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$''))
                    || (self.caRenewBefore.contains(''d'') ? timestamp(86400 * int(self.caRenewBefore.split(''d'')[0]))
                    - timestamp(0) + duration(''0s'' + self.caRenewBefore.substring(self.caRenewBefore.indexOf(''d'')
                    + 1)) : duration(self.caRenewBefore)) < (self.caDuration.contains(''d'') ? timestamp(86400 *
                    int(self.caDuration.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.caDuration.substring(self.caDuration.indexOf(''d'')
                    + 1)) : duration(self.caDuration))'
              version:
                default: 3.7.5
                description: 'etcd version, without a leading "v". Releases from 3.5.11 to 3.7 are accepted. Prefer
                  the latest patches.


                  A running cluster can change to another patch release or to the next minor version, with a rolling
                  restart. You can return to the previous version while at least one member still runs it. After
                  that, returning to the previous minor version requires spec.allowDowngradeTo.'
                maxLength: 32
                minLength: 1
                type: string
                x-kubernetes-validations:
                - message: must be a full version of etcd 3.5, 3.6 or 3.7 without a leading v, such as 3.7.5. To
                    choose an image tag, set spec.image.repository
                  rule: self.matches('^3[.][567][.](0|[1-9][0-9]{0,2})$')
                - message: 'must be at least 3.5.11: older releases lack the health endpoints /livez and /readyz'
                  rule: '!self.matches(''^3[.]5[.]([0-9]|10)$'')'
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state of the etcd cluster.
            properties:
              accessControl:
                description: State of etcd's users and roles. Omitted unless the operator manages them.
                properties:
                  authenticationEnabled:
                    description: Whether authentication is enabled in etcd. Omitted if unknown.
                    type: boolean
                  phase:
                    description: 'Pending: etcd differs from the spec. Revoking: etcd matches the spec, but watches
                      that were opened with earlier permissions, or root certificates from before access control,
                      may still work. Enforced: etcd matches the spec, except for refused users. Disabling: spec.accessControl.enabled
                      was set to false. Unknown: etcd''s users cannot be read.'
                    enum:
                    - Pending
                    - Revoking
                    - Enforced
                    - Disabling
                    - Unknown
                    type: string
                  users:
                    description: The users that the spec and the ApiServerBindings request, and those that the operator
                      has yet to delete.
                    items:
                      description: The etcd user of an entry of spec.clients or of an ApiServerBinding.
                      properties:
                        binding:
                          description: The ApiServerBinding as namespace/name. Omitted for an entry of spec.clients.
                          maxLength: 512
                          type: string
                        message:
                          description: Why the user is refused or lacks its password, or what its deletion waits
                            for.
                          maxLength: 4096
                          type: string
                        name:
                          description: Name of the etcd user, which is the common name of its certificate.
                          maxLength: 512
                          type: string
                        secretName:
                          description: Name of the Secret with the certificate or the password, in the namespace
                            of the EtcdCluster.
                          maxLength: 512
                          type: string
                        state:
                          description: 'Pending: the user or its Secret is being written. Applied: both are up to
                            date. Refused: see message. Retained: the binding was deleted, and its API server keeps
                            access until you delete the Secret. Deleting: the user is no longer requested, but still
                            has access. Unknown: etcd''s users cannot be read.'
                          enum:
                          - Pending
                          - Applied
                          - Retained
                          - Deleting
                          - Refused
                          - Unknown
                          type: string
                      required:
                      - name
                      - state
                      type: object
                    maxItems: 512
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                required:
                - phase
                type: object
              bootstrap:
                description: Record of the completed bootstrap. It prevents the cluster from being bootstrapped
                  again.
                properties:
                  clusterID:
                    description: etcd's cluster ID in hexadecimal.
                    maxLength: 512
                    type: string
                  id:
                    description: Bootstrap ID, which is the name of the initial data directory on the volumes.
                    maxLength: 512
                    type: string
                  recordedAt:
                    description: Time when the bootstrap was recorded, after a quorum responded.
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - clusterID
                - id
                type: object
              certificates:
                description: Validity of the CAs and certificates in the cluster's Secrets. Omitted if TLS is disabled.
                items:
                  description: Validity of a CA or a certificate.
                  properties:
                    name:
                      description: Name of the Secret that contains the certificate.
                      maxLength: 512
                      type: string
                    notAfter:
                      description: Time when the certificate expires.
                      format: date-time
                      maxLength: 64
                      type: string
                    notBefore:
                      description: Time when the certificate becomes valid.
                      format: date-time
                      maxLength: 64
                      type: string
                    renewalTime:
                      description: Time when the certificate is due for renewal. The operator does not renew a CA
                        that you provide.
                      format: date-time
                      maxLength: 64
                      type: string
                    type:
                      description: CA for the CA that currently signs, or Leaf for a peer, server or client certificate.
                      enum:
                      - CA
                      - Leaf
                      type: string
                  required:
                  - name
                  - type
                  - notBefore
                  - notAfter
                  - renewalTime
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              clientCARotation:
                description: The client CA rotation that is in progress, if any. The Progressing condition reports
                  what it waits for.
                properties:
                  completedPhase:
                    description: The current phase, once this cluster has completed it. EtcdClusters that serve
                      one API server wait for each other before they begin the next phase.
                    enum:
                    - Trust
                    - Reissue
                    type: string
                  forced:
                    description: Whether the rotation continues without those API servers.
                    type: boolean
                  id:
                    description: 'Identifies the rotation.


                      Set the annotation externaletcd.io/force-ca-rotation to this value to stop waiting for bound
                      API servers. Those that have not loaded the new CA lose access to etcd.'
                    maxLength: 512
                    type: string
                  outdatedBindings:
                    description: ApiServerBindings whose API servers have not loaded the new CA or certificate,
                      as namespace/name. At most 10 are listed.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 10
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - id
                type: object
              clusterID:
                description: etcd's cluster ID in hexadecimal, as etcdctl prints it.
                maxLength: 512
                type: string
              conditions:
                description: 'Conditions of the cluster.


                  Ready: the cluster is healthy, the spec is applied, and the client Secret and Service can be used.
                  Ready is Unknown while Available is Unknown. A paused cluster is not Ready, even if it is healthy.
                  Available: clients can read and write. Progressing: a change is in progress. Degraded: a problem
                  needs attention. UpToDate: the members and proxies use the templates of the running operator version.
                  It does not affect Ready. SpecWarning: a setting has no effect or does not fit another one. It
                  is omitted if there is no warning. DeletionBlocked: the cluster was deleted, and keeps running
                  because a binding uses it. It is omitted otherwise.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              defragmentation:
                description: State of defragmentation. Omitted until one is needed or requested.
                properties:
                  acceptedRequest:
                    description: The last value of the annotation externaletcd.io/defragment that started a run.
                    maxLength: 512
                    type: string
                  fragmentedSince:
                    description: Time since which a member has had enough unused space for an automatic defragmentation.
                    format: date-time
                    maxLength: 64
                    type: string
                  run:
                    description: The current or most recent defragmentation.
                    properties:
                      currentMember:
                        description: The member that is being defragmented, if any.
                        properties:
                          dbSizeBytes:
                            description: Size of its database file before the defragmentation.
                            type: integer
                          name:
                            description: Name of the member.
                            maxLength: 512
                            type: string
                          processStartedAt:
                            description: Start time of its etcd container. A restart ends the defragmentation.
                            format: date-time
                            maxLength: 64
                            type: string
                          startedAt:
                            description: Time when its defragmentation started.
                            format: date-time
                            maxLength: 64
                            type: string
                        required:
                        - name
                        - startedAt
                        - dbSizeBytes
                        type: object
                      finishedAt:
                        description: Time when the run ended.
                        format: date-time
                        maxLength: 64
                        type: string
                      message:
                        description: Details of the phase, including any action to take.
                        maxLength: 4096
                        type: string
                      phase:
                        description: Running, Completed, Failed or Canceled. Remaining members of a failed or canceled
                          run are not defragmented.
                        enum:
                        - Running
                        - Completed
                        - Failed
                        - Canceled
                        type: string
                      remainingMembers:
                        description: The members that have not finished, including the current one.
                        items:
                          maxLength: 512
                          type: string
                        maxItems: 64
                        type: array
                        x-kubernetes-list-type: atomic
                      startedAt:
                        description: Time when the run started.
                        format: date-time
                        maxLength: 64
                        type: string
                      trigger:
                        description: 'Why the run started: UnusedSpace, NearQuota, NoSpaceAlarm or Request.'
                        enum:
                        - UnusedSpace
                        - NearQuota
                        - NoSpaceAlarm
                        - Request
                        type: string
                    required:
                    - phase
                    - trigger
                    - startedAt
                    type: object
                  waitingFor:
                    description: Why a defragmentation that is needed or requested has not started.
                    maxLength: 4096
                    type: string
                type: object
              empty:
                description: True if a quorum confirms that no key has ever been written. Omitted otherwise.
                type: boolean
              endpoints:
                description: Client addresses of the cluster.
                properties:
                  client:
                    description: Stable address for clients. It routes only to ready members.
                    maxLength: 512
                    type: string
                  external:
                    description: 'Addresses outside the Kubernetes cluster: up to three nodes, or a load balancer.
                      See spec.proxy.service.'
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  members:
                    description: The client address of each member.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  passwordLogin:
                    description: Address for clients that log in with a password. Omitted unless a ready proxy serves
                      it.
                    maxLength: 512
                    type: string
                type: object
              fences:
                description: 'IDs of the fences with which a migration has stopped all writes, in hexadecimal.


                  A fence is a CORRUPT alarm for a member ID that no member has. Without a quorum, the last known
                  IDs are kept.'
                items:
                  maxLength: 512
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              helpers:
                description: The image of helper pods. Omitted if the operator cannot determine it.
                properties:
                  image:
                    description: Name of the image.
                    maxLength: 4096
                    type: string
                  pullSecrets:
                    description: Names of the pull secrets that the operator adds to helper pods.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - image
                type: object
              internal:
                description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                properties:
                  activeSince:
                    description: Time after which the cluster has certainly not been paused or hibernated. Omitted
                      while it is.
                    format: date-time
                    maxLength: 64
                    type: string
                  backupRequestedAt:
                    description: Time after which the cluster's schedules must take a backup. Omitted unless an
                      upgrade has yet to begin.
                    format: date-time
                    maxLength: 64
                    type: string
                  caReservations:
                    description: The issuers and provided CAs that the cluster uses or requests. Omitted if it has
                      only managed CAs.
                    items:
                      description: A cluster's use of an issuer or a provided CA.
                      properties:
                        issuer:
                          description: The issuer as KIND.GROUP/NAME. Omitted for a provided CA.
                          maxLength: 4096
                          type: string
                        publicKey:
                          description: SHA-256 digest of the root CA's public key. Omitted until the issuer has
                            answered.
                          maxLength: 512
                          type: string
                        side:
                          description: Whether the CA signs peer or client certificates.
                          enum:
                          - peer
                          - client
                          type: string
                        state:
                          description: 'Requested: the operator is checking whether the CA is in use. Accepted:
                            the cluster may use the CA. Refused: the CA was in use by a cluster in another namespace;
                            see spec.tls.sharedWithNamespaces.'
                          enum:
                          - Requested
                          - Accepted
                          - Refused
                          type: string
                      required:
                      - side
                      - state
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  controlPlanes:
                    description: During a restore or a quorum recovery, the Kubernetes control planes that store
                      their data in the cluster.
                    items:
                      description: The leader election of the kube-controller-manager of one API server.
                      properties:
                        election:
                          description: 'Active: the Lease is being renewed. Inactive: it is not, or is unusable.
                            Absent: no controller has ever run.'
                          enum:
                          - Inactive
                          - Active
                          - Absent
                          type: string
                        leaseSeconds:
                          description: How long etcd must stay stopped for the leader to exit.
                          type: integer
                        prefix:
                          description: Key prefix of the API server.
                          maxLength: 512
                          type: string
                      required:
                      - prefix
                      - election
                      - leaseSeconds
                      type: object
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  restartStartedAt:
                    description: Time when the current rolling restart began. Omitted while a member's pod or volume
                      has a known problem.
                    format: date-time
                    maxLength: 64
                    type: string
                type: object
              keyPrefixes:
                description: Owners of key prefixes, as recorded in etcd. A binding from another namespace cannot
                  take over such a prefix.
                items:
                  description: The namespace whose ApiServerBindings may use a key prefix.
                  properties:
                    namespace:
                      description: The namespace that used the prefix first, or to which it was handed over.
                      maxLength: 512
                      type: string
                    prefix:
                      description: Start of the keys.
                      maxLength: 512
                      type: string
                  required:
                  - prefix
                  - namespace
                  type: object
                maxItems: 512
                type: array
                x-kubernetes-list-type: atomic
              leader:
                description: Name of the leader.
                maxLength: 512
                type: string
              members:
                description: Status of each member, including pods that are not in etcd's member list.
                items:
                  description: Observed state of one member.
                  properties:
                    dbSize:
                      anyOf:
                      - type: integer
                      - type: string
                      description: 'Size of the database file, which counts toward spec.options.quotaBackendBytes.


                        Sizes are updated with other status changes, and when the largest file has changed by 5%
                        of the quota.'
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                    dbSizeInUse:
                      anyOf:
                      - type: integer
                      - type: string
                      description: Space in use in the database file. Defragmentation frees the rest of dbSize.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                    external:
                      description: Client address of the member outside the Kubernetes cluster. See spec.network.memberExposure.
                      maxLength: 512
                      type: string
                    fsyncLatency:
                      description: 'Mean time that the member''s disk takes for an fsync. Omitted unless the disk
                        is slow.


                        The value is updated when it has doubled or halved.'
                      maxLength: 32
                      type: string
                    healthy:
                      description: Whether the member responds and participates in the cluster. Omitted if unknown.
                      type: boolean
                    id:
                      description: etcd's member ID in hexadecimal, as etcdctl prints it.
                      maxLength: 512
                      type: string
                    lastUnhealthyTime:
                      description: Last time the member was recorded as unhealthy. Updated in steps of one tenth
                        of spec.healing.replaceAfter.
                      format: date-time
                      maxLength: 64
                      type: string
                    leader:
                      description: Whether the member is the leader.
                      type: boolean
                    message:
                      description: What is wrong with the member, and what the operator or you can do about it.
                      maxLength: 4096
                      type: string
                    name:
                      description: Name of the member and of its pod.
                      maxLength: 512
                      type: string
                    node:
                      description: The node that the member runs on.
                      maxLength: 512
                      type: string
                    reason:
                      description: Why the member is not healthy, is slow or serves no requests, as a CamelCase
                        code.
                      maxLength: 512
                      type: string
                    role:
                      description: 'Role of the member: Voter, or Learner while it catches up and cannot vote.'
                      enum:
                      - Voter
                      - Learner
                      type: string
                    unhealthySince:
                      description: 'Time since which the member has been continuously unhealthy. spec.healing.replaceAfter
                        is measured from it.


                        Periods without an observed quorum do not count. Omitted if restarting or replacing the
                        member would not help.'
                      format: date-time
                      maxLength: 64
                      type: string
                    version:
                      description: The etcd version that the member runs.
                      maxLength: 512
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 64
                type: array
                x-kubernetes-list-map-keys:
                - name
                x-kubernetes-list-type: map
              message:
                description: Explanation of the phase.
                maxLength: 4096
                type: string
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              operatorRollout:
                description: The unfinished rollout after an operator upgrade, if any. The UpToDate condition reports
                  its state.
                properties:
                  changes:
                    description: 'What changes: paths in the members'' pod template (pod) and etcd configuration
                      (config), and the proxy.'
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  id:
                    description: 'Identifies the change.


                      Set the annotation externaletcd.io/approve-rollout to this value to start now, or externaletcd.io/skip-rollout
                      to keep the previous templates.'
                    maxLength: 512
                    type: string
                  phase:
                    description: 'State of the rollout. The UpToDate condition explains it.


                      Deferred: it is skipped, or waits for the user or the cluster. Queued: it waits for other
                      clusters. Running: the pods are restarting. Failed: no other cluster starts until this rollout
                      completes or is skipped.'
                    enum:
                    - Deferred
                    - Queued
                    - Running
                    - Failed
                    type: string
                  startedAt:
                    description: Time when the rollout started. While it is set, the cluster counts toward the limit
                      of concurrent rollouts.
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - id
                type: object
              pendingChanges:
                description: Spec changes that are not applied yet, each with the reason.
                items:
                  maxLength: 4096
                  type: string
                maxItems: 64
                type: array
                x-kubernetes-list-type: atomic
              phase:
                description: 'State of the cluster in one word. The Available condition reports whether clients
                  can write.


                  Creating: the cluster has not been ready yet. Ready: the cluster is healthy and matches its spec.
                  Scaling: members are being added, removed or replaced. Updating: another change is being applied.
                  Restoring: a restore is in progress. Recovering: a quorum recovery is in progress. Degraded: clients
                  can write, but there is a problem. Blocked: the operator cannot apply the spec. Hibernating, Hibernated,
                  Resuming: the pods are stopping, stopped or starting because of spec.hibernation. Paused: spec.paused
                  is true. QuorumLost: too few members are running to accept writes. Fenced: a migration has stopped
                  all writes. Terminating: the cluster is healthy, but its deletion waits. Unavailable: clients
                  cannot write for another reason. Unknown: the operator cannot confirm a quorum.'
                enum:
                - Creating
                - Ready
                - Scaling
                - Updating
                - Restoring
                - Recovering
                - Degraded
                - Blocked
                - Paused
                - Hibernating
                - Hibernated
                - Resuming
                - Fenced
                - Terminating
                - QuorumLost
                - Unavailable
                - Unknown
                type: string
              quorum:
                description: Number of healthy voters out of all voters, such as 3/3.
                maxLength: 512
                type: string
              quorumLost:
                description: Details of the ongoing loss of quorum. Omitted while the cluster has a quorum.
                properties:
                  expiresAt:
                    description: Time when the request in spec.recovery expires, unless the recovery has started.
                    format: date-time
                    maxLength: 64
                    type: string
                  id:
                    description: Value for spec.recovery.confirm. It changes with each loss, ended request and restart
                      of the operator.
                    maxLength: 512
                    type: string
                  members:
                    description: Members that were down when the loss was first observed.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  since:
                    description: Time when the loss was first observed.
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - id
                - since
                type: object
              readyMembers:
                description: Number of members that respond and participate in the cluster.
                type: integer
              recovery:
                description: Status of the most recent quorum recovery, if any.
                properties:
                  forceFrom:
                    description: Member that the cluster is recovered from. If several survived, the one with the
                      most recent log.
                    maxLength: 512
                    type: string
                  phase:
                    description: 'Phase of the recovery.


                      Stopping: all members are stopping. ForcingNewCluster: the source member is forming a single-member
                      cluster. BumpingRevision: its data is being copied with a higher revision. Switching: the
                      operator is switching the member to that copy. Completed: the member starts and the others
                      join.'
                    enum:
                    - Stopping
                    - ForcingNewCluster
                    - BumpingRevision
                    - Switching
                    - Completed
                    type: string
                  quorumLostAt:
                    description: The status.quorumLost.since value of the loss.
                    format: date-time
                    maxLength: 64
                    type: string
                  revision:
                    description: Revision of the source member, if known. Later writes that did not reach it are
                      lost.
                    type: integer
                required:
                - forceFrom
                - quorumLostAt
                - phase
                type: object
              restore:
                description: Progress of the most recent restore, if any.
                properties:
                  backup:
                    description: Name of the stored backup that could not be restored. Set only in the Failed phase.
                    maxLength: 512
                    type: string
                  clusterID:
                    description: etcd cluster ID of the restored cluster. Set after the members switch to the restored
                      data.
                    maxLength: 512
                    type: string
                  error:
                    description: Problem that prevents staging of the backup, if any. The operator retries unless
                      the phase is Failed.
                    maxLength: 4096
                    type: string
                  id:
                    description: ID of the restore request, or "bootstrap" for spec.bootstrap.from.
                    maxLength: 512
                    type: string
                  message:
                    description: Human-readable description of the current step, anything that blocks it, and any
                      action to take.
                    maxLength: 4096
                    type: string
                  phase:
                    description: 'Phase of the restore. It can be canceled until the members switch to the restored
                      data.


                      Staging: the backup is being written next to the current data while the members keep serving.
                      Stopping: all members are stopping. Starting: the restored cluster is starting and being checked.
                      Completed: it serves the restored data. Failed: the message gives the cause and says which
                      data is served. Skipped: the cluster started empty (spec.bootstrap.startEmptyIfNoBackup).'
                    enum:
                    - Staging
                    - Stopping
                    - Starting
                    - Completed
                    - Failed
                    - Skipped
                    type: string
                  reason:
                    description: 'Machine-readable cause of the Failed phase, such as BackupDamaged or DecryptionKeyMissing.


                      RestoreFailed is used if there is no more specific reason.'
                    maxLength: 512
                    type: string
                  revision:
                    description: 'Starting revision of the restored data. It is higher than any revision that clients
                      of this cluster have seen.


                      A restore for a migration keeps the revision of the backup instead.'
                    type: integer
                  rollback:
                    description: Whether the restored data is that from before an earlier restore. Set after the
                      members switch to it.
                    type: boolean
                  since:
                    description: Time when the restore entered the current state.
                    format: date-time
                    maxLength: 64
                    type: string
                  source:
                    description: The data that spec.bootstrap.from has selected. An EtcdRestore has this in its
                      own status.
                    properties:
                      etcdVersion:
                        description: etcd version that produced the snapshot, if known.
                        maxLength: 512
                        type: string
                      keys:
                        description: Number of keys in the backup, if known.
                        type: integer
                      location:
                        description: Location of the backup.
                        properties:
                          name:
                            description: 'Name of the EtcdBackup that created the backup.


                              The stored objects are NAME.json and NAME.ID.db.zst, or NAME.ID.db.zst.age if the
                              backup is encrypted.'
                            maxLength: 253
                            minLength: 1
                            pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                            type: string
                          revision:
                            description: The etcd revision to recover. The named backup is advanced with recorded
                              revisions, or rewound.
                            maximum: 9007199254740992
                            minimum: 1
                            type: integer
                          snapshot:
                            description: A snapshot file to import, instead of a backup that this operator created.
                            properties:
                              allowMissingChecksum:
                                description: 'Whether to accept a copy of a member''s file member/snap/db, which
                                  lacks the checksum that ends a snapshot.


                                  Such a copy can lack the member''s latest writes, and damage to its keys and values
                                  cannot be detected.'
                                type: boolean
                              path:
                                description: 'Path of the file, relative to the store''s prefix or directory.


                                  The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip.
                                  Its content determines the format.'
                                maxLength: 253
                                pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*)*$
                                type: string
                              sha256:
                                description: Expected SHA-256 digest of the file as it is stored, which sha256sum
                                  prints. Any other file is rejected.
                                maxLength: 64
                                pattern: ^[0-9A-Fa-f]{64}$
                                type: string
                            required:
                            - path
                            type: object
                          store:
                            description: Storage that contains the backup.
                            properties:
                              azure:
                                description: Azure Blob Storage.
                                properties:
                                  account:
                                    description: Name of the storage account.
                                    maxLength: 24
                                    minLength: 3
                                    pattern: ^[a-z0-9]+$
                                    type: string
                                  caRef:
                                    description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                      Not needed for a publicly trusted CA.
                                    properties:
                                      name:
                                        description: Name of the object.
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  container:
                                    description: Name of the container, which must exist.
                                    maxLength: 63
                                    minLength: 3
                                    pattern: ^[a-z0-9][a-z0-9-]*$
                                    type: string
                                  credentialsRef:
                                    description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID,
                                      AZURE_CLIENT_SECRET and AZURE_TENANT_ID.


                                      If omitted, pods use the cloud identity of serviceAccountName or of their
                                      node.'
                                    properties:
                                      name:
                                        description: Name of the object.
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  endpoint:
                                    description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                                    maxLength: 512
                                    pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                    type: string
                                  prefix:
                                    description: Prefix for object names, such as tenant-a/. No slash is added,
                                      so tenant-a is a different prefix.
                                    maxLength: 256
                                    pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                    type: string
                                  proxyURL:
                                    description: 'URL of the HTTP proxy through which pods reach the store, such
                                      as http://proxy.example:3128.


                                      If the proxy requires a login, add the key PROXY_CREDENTIALS with the value
                                      USER:PASSWORD to credentialsRef.'
                                    maxLength: 300
                                    pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                    type: string
                                  serviceAccountName:
                                    description: ServiceAccount that provides the cloud identity for accessing the
                                      store. It needs no RBAC permissions.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  storageClass:
                                    description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                      NEARLINE or Cool.


                                      Defaults to that of the store. The class must allow reads at any time.'
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9_-]+$
                                    type: string
                                required:
                                - account
                                - container
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .caRef
                                  message: has no effect on an http:// endpoint, which is not encrypted. Use an
                                    https:// endpoint, or omit caRef
                                  rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                                - fieldPath: .storageClass
                                  message: must not be an archive class, whose objects can be neither verified nor
                                    restored without a retrieval request
                                  rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                              gcs:
                                description: Google Cloud Storage.
                                properties:
                                  bucket:
                                    description: Name of the bucket, which must exist.
                                    maxLength: 222
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                    type: string
                                  caRef:
                                    description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                      Not needed for a publicly trusted CA.
                                    properties:
                                      name:
                                        description: Name of the object.
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  credentialsRef:
                                    description: 'Secret with a Google service account key in credentials.json.


                                      If omitted, pods use the cloud identity of serviceAccountName or of their
                                      node.'
                                    properties:
                                      name:
                                        description: Name of the object.
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  prefix:
                                    description: Prefix for object names, such as tenant-a/. No slash is added,
                                      so tenant-a is a different prefix.
                                    maxLength: 256
                                    pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                    type: string
                                  proxyURL:
                                    description: 'URL of the HTTP proxy through which pods reach the store, such
                                      as http://proxy.example:3128.


                                      If the proxy requires a login, add the key PROXY_CREDENTIALS with the value
                                      USER:PASSWORD to credentialsRef.'
                                    maxLength: 300
                                    pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                    type: string
                                  serviceAccountName:
                                    description: ServiceAccount that provides the cloud identity for accessing the
                                      store. It needs no RBAC permissions.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  storageClass:
                                    description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                      NEARLINE or Cool.


                                      Defaults to that of the store. The class must allow reads at any time.'
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9_-]+$
                                    type: string
                                required:
                                - bucket
                                type: object
                              s3:
                                description: Amazon S3 or an S3-compatible service.
                                properties:
                                  bucket:
                                    description: Name of the bucket, which must exist.
                                    maxLength: 222
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                    type: string
                                  caRef:
                                    description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                      Not needed for a publicly trusted CA.
                                    properties:
                                      name:
                                        description: Name of the object.
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  checksum:
                                    description: 'Checksum header of uploads. Object Lock requires it, and some
                                      S3-compatible services reject it.


                                      If omitted, an upload has the header, and is repeated without it if the store
                                      rejects the request.'
                                    enum:
                                    - SHA256
                                    - None
                                    type: string
                                  credentialsRef:
                                    description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY
                                      and, for temporary credentials, AWS_SESSION_TOKEN.


                                      If omitted, pods use the cloud identity of serviceAccountName or of their
                                      node.'
                                    properties:
                                      name:
                                        description: Name of the object.
                                        maxLength: 253
                                        minLength: 1
                                        type: string
                                    required:
                                    - name
                                    type: object
                                  endpoint:
                                    description: 'URL of an S3-compatible service, such as https://s3.example:9000,
                                      or of a private endpoint of Amazon S3.


                                      Omit for the public endpoint of an AWS region, including those in China and
                                      in the European Sovereign Cloud.'
                                    maxLength: 512
                                    pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                    type: string
                                  kmsKeyID:
                                    description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted,
                                      the store chooses the key.
                                    maxLength: 512
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9:/_.-]+$
                                    type: string
                                  pathStyle:
                                    description: 'Whether to put the bucket name in the request path instead of
                                      the host name.


                                      Set it to false for services that refuse this, such as Alibaba OSS, Tencent
                                      COS and Huawei OBS.'
                                    type: boolean
                                  prefix:
                                    description: Prefix for object names, such as tenant-a/. No slash is added,
                                      so tenant-a is a different prefix.
                                    maxLength: 256
                                    pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                    type: string
                                  proxyURL:
                                    description: 'URL of the HTTP proxy through which pods reach the store, such
                                      as http://proxy.example:3128.


                                      If the proxy requires a login, add the key PROXY_CREDENTIALS with the value
                                      USER:PASSWORD to credentialsRef.'
                                    maxLength: 300
                                    pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                    type: string
                                  region:
                                    description: The bucket's region.
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9-]+$
                                    type: string
                                  serverSideEncryption:
                                    description: Encryption that uploads request from the store. If omitted, the
                                      default of the bucket applies.
                                    enum:
                                    - AES256
                                    - aws:kms
                                    - aws:kms:dsse
                                    type: string
                                  serviceAccountName:
                                    description: ServiceAccount that provides the cloud identity for accessing the
                                      store. It needs no RBAC permissions.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  storageClass:
                                    description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                      NEARLINE or Cool.


                                      Defaults to that of the store. The class must allow reads at any time.'
                                    maxLength: 63
                                    minLength: 1
                                    pattern: ^[A-Za-z0-9_-]+$
                                    type: string
                                required:
                                - bucket
                                type: object
                                x-kubernetes-validations:
                                - fieldPath: .pathStyle
                                  message: must be true if endpoint is an IP address
                                  rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                                - fieldPath: .kmsKeyID
                                  message: requires serverSideEncryption aws:kms or aws:kms:dsse
                                  rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                                    != ''AES256'''
                                - fieldPath: .caRef
                                  message: has no effect on an http:// endpoint, which is not encrypted. Use an
                                    https:// endpoint, or omit caRef
                                  rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                                - fieldPath: .storageClass
                                  message: must not be an archive class, whose objects can be neither verified nor
                                    restored without a retrieval request
                                  rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'',
                                    ''DEEP_ARCHIVE''])'
                              volume:
                                description: A PersistentVolumeClaim in the same namespace.
                                properties:
                                  claimName:
                                    description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient,
                                      because a restore mounts it in only one pod.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                  path:
                                    description: Directory on the volume. It is created if it does not exist.
                                    maxLength: 256
                                    pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                                    type: string
                                required:
                                - claimName
                                type: object
                            type: object
                            x-kubernetes-validations:
                            - message: must specify exactly one of s3, gcs, azure or volume
                              rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                                isSet)'
                        required:
                        - store
                        type: object
                        x-kubernetes-validations:
                        - message: must specify exactly one of name or snapshot
                          rule: '[has(self.name), has(self.snapshot)].exists_one(isSet, isSet)'
                      recipients:
                        description: Public keys that the backup is encrypted for, if it is known to be encrypted.
                        items:
                          maxLength: 512
                          type: string
                        maxItems: 32
                        type: array
                        x-kubernetes-list-type: atomic
                      revision:
                        description: etcd revision of the backup, if known.
                        type: integer
                      sha256:
                        description: SHA-256 digest of the snapshot, if known.
                        maxLength: 512
                        type: string
                      snapshotBytes:
                        description: Uncompressed size of the snapshot in bytes, if known.
                        type: integer
                      time:
                        description: Time when the backup was taken, if known.
                        format: date-time
                        maxLength: 64
                        type: string
                    required:
                    - location
                    type: object
                  warning:
                    description: The controllers of Kubernetes control planes that you must restart yourself, and
                      the commands for that.
                    maxLength: 4096
                    type: string
                required:
                - id
                - phase
                - message
                - since
                type: object
              restoreHistory:
                description: 'Finished restore requests and former etcd cluster IDs. A recreated EtcdRestore that
                  is listed here is skipped.


                  ID: the members switched to the data of this request. ID/abandoned: the request failed before
                  it changed any data. ID/replaced: the cluster had this etcd cluster ID before. ID.REVISION/source:
                  a backup of that cluster was restored. TIMELINE.ID.TIME/timeline: a copy of the volumes started
                  a new timeline. The list is also stored on the members'' PersistentVolumeClaims.'
                items:
                  maxLength: 512
                  type: string
                maxItems: 4096
                type: array
                x-kubernetes-list-type: atomic
              resumedAt:
                description: Time when the most recent hibernation ended. Omitted while the cluster is hibernated.
                format: date-time
                maxLength: 64
                type: string
              selector:
                description: Label selector of the members' pods, for the scale subresource.
                maxLength: 512
                type: string
              toleratedFailures:
                description: Number of additional members that can fail without loss of quorum.
                type: integer
              version:
                description: Lowest etcd version that any member runs.
                maxLength: 512
                type: string
              volumeReplacement:
                description: The requested replacement of a volume. Omitted once that volume's PVC is gone.
                properties:
                  expiresAt:
                    description: Time after which the operator no longer deletes the PVC.
                    format: date-time
                    maxLength: 64
                    type: string
                  request:
                    description: Value of the annotation externaletcd.io/replace-volume.
                    maxLength: 512
                    type: string
                required:
                - request
                - expiresAt
                type: object
            type: object
        type: object
        x-kubernetes-validations:
        - message: metadata.name must consist of lowercase letters, digits and hyphens, start with a letter, and
            have at most 48 characters
          rule: size(self.metadata.name) <= 48 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
        - fieldPath: .spec.members
          message: 'must be 3, 5 or 7 while spec.storage.medium is Memory: a single member would lose all data when
            its pod is deleted'
          rule: self.spec.storage.medium != 'Memory' || self.spec.members >= 3
        - fieldPath: .spec.bootstrap.from
          message: 'cannot be set while spec.storage.medium is Memory: a backup is restored to volumes. Use the
            medium Disk'
          rule: self.spec.storage.medium != 'Memory' || !has(self.spec.bootstrap) || !has(self.spec.bootstrap.from)
        - fieldPath: .spec.hibernation.enabled
          message: 'must be false while spec.storage.medium is Memory: all data would be lost when the pods stop'
          rule: self.spec.storage.medium != 'Memory' || !self.spec.hibernation.enabled
        - fieldPath: .spec.version
          message: cannot skip a minor version. Set a 3.6 version first, and wait until all members run it
          rule: '!has(oldSelf.status) || !has(oldSelf.status.bootstrap) || !(oldSelf.spec.version.startsWith(''3.5.'')
            && self.spec.version.startsWith(''3.7.'') || oldSelf.spec.version.startsWith(''3.7.'') && self.spec.version.startsWith(''3.5.''))
            || has(oldSelf.status.version) && oldSelf.status.version.substring(0, 4) == self.spec.version.substring(0,
            4)'
        - fieldPath: .spec.version
          message: an upgrade to 3.6 requires at least 3.5.32. Set 3.5.37 first, and wait until all members run
            it
          rule: '!has(oldSelf.status) || !has(oldSelf.status.version) || self.spec.version == oldSelf.spec.version
            || !self.spec.version.startsWith(''3.6.'') || !oldSelf.status.version.startsWith(''3.5.'') || int(oldSelf.status.version.split(''.'')[2])
            >= 32'
        - fieldPath: .spec.version
          message: an upgrade to 3.7 requires at least 3.6.11. Set 3.6.18 first, and wait until all members run
            it
          rule: '!has(oldSelf.status) || !has(oldSelf.status.version) || self.spec.version == oldSelf.spec.version
            || !self.spec.version.startsWith(''3.7.'') || !oldSelf.status.version.startsWith(''3.6.'') || int(oldSelf.status.version.split(''.'')[2])
            >= 11'
        - fieldPath: .spec.accessControl.enabled
          message: 'must be false while spec.tls.client.mode is Disabled: client certificates identify the users'
          rule: '!self.spec.accessControl.enabled || self.spec.tls.client.mode != ''Disabled'''
        - fieldPath: .spec.clients
          message: must each have permissions while spec.accessControl.enabled is true. For a client whose etcd
            user you manage yourself, set permissions to []
          rule: '!self.spec.accessControl.enabled || !has(self.spec.clients) || self.spec.clients.all(client, has(client.permissions))'
        - fieldPath: .spec.proxy.enabled
          message: 'must be true while spec.accessControl.passwordLogin.enabled is true: the proxy serves that endpoint'
          rule: '!self.spec.accessControl.passwordLogin.enabled || self.spec.proxy.enabled'
        - fieldPath: .spec.version
          message: 'must be at least 3.5.37 while spec.accessControl.enabled is true: clients can bypass permissions
            in older 3.5 releases'
          optionalOldSelf: true
          rule: '!self.spec.accessControl.enabled || !self.spec.version.matches(''^3[.]5[.][0-9]{1,3}$'') || int(self.spec.version.substring(4))
            >= 37 || oldSelf.hasValue() && oldSelf.value().spec.accessControl.enabled && (self.spec.version == oldSelf.value().spec.version
            || self.spec.version == oldSelf.value().?status.?version.orValue(''''))'
        - fieldPath: .spec.version
          message: 'must be at least 3.6.18 while spec.accessControl.enabled is true: clients can bypass permissions
            in older 3.6 releases'
          optionalOldSelf: true
          rule: '!self.spec.accessControl.enabled || !self.spec.version.matches(''^3[.]6[.][0-9]{1,3}$'') || int(self.spec.version.substring(4))
            >= 18 || oldSelf.hasValue() && oldSelf.value().spec.accessControl.enabled && (self.spec.version == oldSelf.value().spec.version
            || self.spec.version == oldSelf.value().?status.?version.orValue(''''))'
        - fieldPath: .spec.version
          message: 'must be at least 3.7.5 while spec.accessControl.enabled is true: clients can bypass permissions
            in older 3.7 releases'
          optionalOldSelf: true
          rule: '!self.spec.accessControl.enabled || !self.spec.version.matches(''^3[.]7[.][0-9]{1,3}$'') || int(self.spec.version.substring(4))
            >= 5 || oldSelf.hasValue() && oldSelf.value().spec.accessControl.enabled && (self.spec.version == oldSelf.value().spec.version
            || self.spec.version == oldSelf.value().?status.?version.orValue(''''))'
        - fieldPath: .spec.accessControl.enabled
          message: 'must be true while an entry of spec.clients has permissions: that client could otherwise use
            all keys'
          rule: self.spec.accessControl.enabled || !has(self.spec.clients) || self.spec.clients.all(client, !(has(client.permissions)
            && size(client.permissions) > 0) || !oldSelf.spec.accessControl.enabled && has(oldSelf.spec.clients)
            && oldSelf.spec.clients.exists(old, old.name == client.name && has(old.permissions) && size(old.permissions)
            > 0))
        - fieldPath: .spec.accessControl.enabled
          message: 'must be true while an entry of spec.clients has permissions: that client could otherwise use
            all keys'
          optionalOldSelf: true
          rule: self.spec.accessControl.enabled || !has(self.spec.clients) || self.spec.clients.all(client, !(has(client.permissions)
            && size(client.permissions) > 0) || oldSelf.hasValue())
        - fieldPath: .spec.bindingNamespaces
          message: would give these namespaces the root certificate, which can use all keys. Set spec.accessControl.enabled
            to true to limit each binding to its prefix, or consent with spec.accessControl.allowRootForBindings
          rule: (self.spec.accessControl.enabled || self.spec.accessControl.?allowRootForBindings.orValue(false))
            || !has(self.spec.bindingNamespaces) || self.spec.bindingNamespaces.all(name, !(oldSelf.spec.accessControl.enabled
            || oldSelf.spec.accessControl.?allowRootForBindings.orValue(false)) && has(oldSelf.spec.bindingNamespaces)
            && name in oldSelf.spec.bindingNamespaces)
        - fieldPath: .spec.bindingNamespaces
          message: would give these namespaces the root certificate, which can use all keys. Set spec.accessControl.enabled
            to true to limit each binding to its prefix, or consent with spec.accessControl.allowRootForBindings
          optionalOldSelf: true
          rule: (self.spec.accessControl.enabled || self.spec.accessControl.?allowRootForBindings.orValue(false))
            || !has(self.spec.bindingNamespaces) || self.spec.bindingNamespaces.all(name, oldSelf.hasValue())
        - fieldPath: .spec.clients
          message: would give other namespaces access to all keys, including Kubernetes Secrets. Set spec.accessControl.enabled
            to true and limit each client with namespaces to its own prefix, or consent with spec.accessControl.allowRootForBindings
          rule: self.spec.accessControl.?allowRootForBindings.orValue(false) || !has(self.spec.clients) || self.spec.clients.all(client,
            !has(client.namespaces) || size(client.namespaces) == 0 || self.spec.accessControl.enabled && !(has(client.permissions)
            && client.permissions.exists(item, '/registry/'.startsWith(item.prefix))) || !oldSelf.spec.accessControl.?allowRootForBindings.orValue(false)
            && has(oldSelf.spec.clients) && oldSelf.spec.clients.exists(old, old.name == client.name && (!oldSelf.spec.accessControl.enabled
            || self.spec.accessControl.enabled && has(old.permissions) && old.permissions.exists(item, '/registry/'.startsWith(item.prefix)))
            && has(old.namespaces) && client.namespaces.all(name, name in old.namespaces)))
        - fieldPath: .spec.clients
          message: would give other namespaces access to all keys, including Kubernetes Secrets. Set spec.accessControl.enabled
            to true and limit each client with namespaces to its own prefix, or consent with spec.accessControl.allowRootForBindings
          optionalOldSelf: true
          rule: self.spec.accessControl.?allowRootForBindings.orValue(false) || !has(self.spec.clients) || self.spec.clients.all(client,
            !has(client.namespaces) || size(client.namespaces) == 0 || self.spec.accessControl.enabled && !(has(client.permissions)
            && client.permissions.exists(item, '/registry/'.startsWith(item.prefix))) || oldSelf.hasValue())
        - fieldPath: .spec.image.repository
          message: has the tag of another etcd version than spec.version. Set both fields to the same version
          rule: self.spec.image.repository.find(':v?3[.][0-9]+[.][0-9]+') in ['', ':' + self.spec.version, ':v'
            + self.spec.version]
        - fieldPath: .spec.tls.peer.mode
          message: 'can be Provided or Issuer only with etcd 3.5.15 or later: older releases accept any certificate
            of that CA as a member. Upgrade etcd first, or use Managed'
          rule: '!self.spec.version.matches(''^3[.]5[.]1[1-4]$'') || self.spec.tls.peer.mode in [''Managed'', ''Disabled'']'
        - fieldPath: .spec.clients
          message: 'must be empty while spec.tls.client.mode is Disabled: client certificates require TLS'
          rule: '!has(self.spec.clients) || size(self.spec.clients) == 0 || self.spec.tls.client.mode != ''Disabled'''
        - fieldPath: .spec.recovery.forceFrom
          message: 'must be a member of this EtcdCluster: the cluster name, a hyphen, and an ordinal from 0 to 6'
          rule: '!has(self.spec.recovery) || !has(self.spec.recovery.forceFrom) || self.spec.recovery.forceFrom.startsWith(self.metadata.name
            + ''-'') && size(self.spec.recovery.forceFrom) == size(self.metadata.name) + 2'
        - fieldPath: .spec.recovery.confirm
          message: cannot be set while spec.paused is true. Resume the cluster first
          rule: '!self.spec.paused || !has(self.spec.recovery) || !has(self.spec.recovery.confirm) || !has(oldSelf.status)
            || !has(oldSelf.status.quorumLost) || self.spec.recovery.confirm != oldSelf.status.quorumLost.id ||
            has(oldSelf.spec.recovery) && has(oldSelf.spec.recovery.confirm) && self.spec.recovery.confirm == oldSelf.spec.recovery.confirm'
        - fieldPath: .spec.bootstrap
          message: cannot name another backup or point after bootstrap. To restore into this cluster, create an
            EtcdRestore
          rule: '!has(oldSelf.status) || !has(oldSelf.status.bootstrap) || !has(self.spec.bootstrap) || !has(self.spec.bootstrap.from)
            || !has(self.spec.bootstrap.from.backupRef) && !has(self.spec.bootstrap.from.name) && !has(self.spec.bootstrap.from.snapshot)
            && !has(self.spec.bootstrap.from.time) && !has(self.spec.bootstrap.from.revision) || has(oldSelf.spec.bootstrap)
            && has(oldSelf.spec.bootstrap.from) && self.spec.bootstrap.from == oldSelf.spec.bootstrap.from'
    served: true
    storage: true
    subresources:
      scale:
        labelSelectorPath: .status.selector
        specReplicasPath: .spec.members
        statusReplicasPath: .status.readyMembers
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: etcdkeyrestores.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: EtcdKeyRestore
    listKind: EtcdKeyRestoreList
    plural: etcdkeyrestores
    shortNames:
    - etcdkeys
    singular: etcdkeyrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Target EtcdCluster
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Selected backup
      jsonPath: .status.source.location.name
      name: Backup
      type: string
    - description: Missing or Replace
      jsonPath: .spec.mode
      name: Mode
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'EtcdKeyRestore writes some keys of a backup to a running EtcdCluster, after a preview and
          a confirmation.


          Deleting it stops the restore. Keys that were already written remain.'
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: EtcdKeyRestore.
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of the key restore.
            properties:
              clusterRef:
                description: EtcdCluster to write to, or an UnmanagedEtcd with spec.allowUndelete. It keeps running.
                  Immutable.
                properties:
                  kind:
                    default: EtcdCluster
                    description: Kind of the object.
                    enum:
                    - EtcdCluster
                    - UnmanagedEtcd
                    type: string
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'is immutable: delete this EtcdKeyRestore and create another'
                  rule: self == oldSelf
              confirm:
                description: Set to status.preview.id to write the keys. The ID belongs to this object, so a recreated
                  one does not run.
                maxLength: 64
                type: string
              decryption:
                description: Private keys, which an encrypted backup requires.
                properties:
                  identityRef:
                    description: 'Secret with the private key of one of the backup''s recipients.


                      Each value in the Secret can be a file from age-keygen. The Secret can have up to 32 private
                      keys.'
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                    x-kubernetes-validations:
                    - message: name must be the name of a Secret, but is a private key. Store the key in a Secret
                      rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                required:
                - identityRef
                type: object
              expiresAfter:
                description: 'Time from the creation of this object within which the writing must start. Immutable.


                  The default is 30 minutes, plus 2 minutes for each 240 MiB of the selected backup.'
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: must be a duration between 1m and 24h, such as 1h
                  rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                    ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                    + 1)) : duration(self)) >= duration(''1m'') && (self.contains(''d'') ? timestamp(86400 * int(self.split(''d'')[0]))
                    - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'') + 1)) : duration(self))
                    <= duration(''24h'')'
                - message: 'is immutable: delete this EtcdKeyRestore and create another'
                  rule: self == oldSelf
              from:
                description: 'Data to read. It must be from this cluster, or from one that the cluster was restored
                  from. Immutable.


                  Without a point, it is the moment before the last deletion of keys.objects, if a continuous backup
                  has it.'
                properties:
                  backupRef:
                    description: An EtcdBackup in the same namespace. The restore waits until it exists and is Completed.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  name:
                    description: 'Name of a stored backup, which is that of the EtcdBackup that created it.


                      With time or revision, this is the base backup onto which the later writes are replayed.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                    type: string
                  revision:
                    description: Restore all writes up to and including this etcd revision.
                    maximum: 9007199254740992
                    minimum: 1
                    type: integer
                  scheduleRef:
                    description: An EtcdBackupSchedule in the same namespace, whose store has the data.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  snapshot:
                    description: A snapshot file in store to import, instead of a backup that this operator created.
                    properties:
                      allowMissingChecksum:
                        default: false
                        description: 'Whether to accept a copy of a member''s file member/snap/db, which lacks the
                          checksum that ends a snapshot.


                          Such a copy can lack the member''s latest writes, and damage to its keys and values cannot
                          be detected.'
                        type: boolean
                      path:
                        description: 'Path of the file, relative to the store''s prefix or directory.


                          The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its content
                          determines the format.'
                        maxLength: 253
                        pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*)*$
                        type: string
                      sha256:
                        description: Expected SHA-256 digest of the file as it is stored, which sha256sum prints.
                          Any other file is rejected.
                        maxLength: 64
                        pattern: ^[0-9A-Fa-f]{64}$
                        type: string
                    required:
                    - path
                    type: object
                  store:
                    description: Storage that has the data, for example that of another Kubernetes cluster.
                    properties:
                      azure:
                        description: Azure Blob Storage.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            pattern: ^[a-z0-9]+$
                            type: string
                          caRef:
                            description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                              needed for a publicly trusted CA.
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          container:
                            description: Name of the container, which must exist.
                            maxLength: 63
                            minLength: 3
                            pattern: ^[a-z0-9][a-z0-9-]*$
                            type: string
                          credentialsRef:
                            description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET
                              and AZURE_TENANT_ID.


                              If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                            maxLength: 512
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                            type: string
                          prefix:
                            default: ''
                            description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                              is a different prefix.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                            type: string
                          proxyURL:
                            description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                              If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                              to credentialsRef.'
                            maxLength: 300
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                            type: string
                          serviceAccountName:
                            description: ServiceAccount that provides the cloud identity for accessing the store.
                              It needs no RBAC permissions.
                            maxLength: 253
                            minLength: 1
                            type: string
                          storageClass:
                            description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                              or Cool.


                              Defaults to that of the store. The class must allow reads at any time.'
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9_-]+$
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .caRef
                          message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                            endpoint, or omit caRef
                          rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                        - fieldPath: .storageClass
                          message: must not be an archive class, whose objects can be neither verified nor restored
                            without a retrieval request
                          rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                      gcs:
                        description: Google Cloud Storage.
                        properties:
                          bucket:
                            description: Name of the bucket, which must exist.
                            maxLength: 222
                            minLength: 1
                            pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                            type: string
                          caRef:
                            description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                              needed for a publicly trusted CA.
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsRef:
                            description: 'Secret with a Google service account key in credentials.json.


                              If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          prefix:
                            default: ''
                            description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                              is a different prefix.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                            type: string
                          proxyURL:
                            description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                              If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                              to credentialsRef.'
                            maxLength: 300
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                            type: string
                          serviceAccountName:
                            description: ServiceAccount that provides the cloud identity for accessing the store.
                              It needs no RBAC permissions.
                            maxLength: 253
                            minLength: 1
                            type: string
                          storageClass:
                            description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                              or Cool.


                              Defaults to that of the store. The class must allow reads at any time.'
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9_-]+$
                            type: string
                        required:
                        - bucket
                        type: object
                      s3:
                        description: Amazon S3 or an S3-compatible service.
                        properties:
                          bucket:
                            description: Name of the bucket, which must exist.
                            maxLength: 222
                            minLength: 1
                            pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                            type: string
                          caRef:
                            description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                              needed for a publicly trusted CA.
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          checksum:
                            description: 'Checksum header of uploads. Object Lock requires it, and some S3-compatible
                              services reject it.


                              If omitted, an upload has the header, and is repeated without it if the store rejects
                              the request.'
                            enum:
                            - SHA256
                            - None
                            type: string
                          credentialsRef:
                            description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for
                              temporary credentials, AWS_SESSION_TOKEN.


                              If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: 'URL of an S3-compatible service, such as https://s3.example:9000, or of
                              a private endpoint of Amazon S3.


                              Omit for the public endpoint of an AWS region, including those in China and in the
                              European Sovereign Cloud.'
                            maxLength: 512
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                            type: string
                          kmsKeyID:
                            description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted, the
                              store chooses the key.
                            maxLength: 512
                            minLength: 1
                            pattern: ^[A-Za-z0-9:/_.-]+$
                            type: string
                          pathStyle:
                            default: true
                            description: 'Whether to put the bucket name in the request path instead of the host
                              name.


                              Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS and
                              Huawei OBS.'
                            type: boolean
                          prefix:
                            default: ''
                            description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                              is a different prefix.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                            type: string
                          proxyURL:
                            description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                              If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                              to credentialsRef.'
                            maxLength: 300
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                            type: string
                          region:
                            default: us-east-1
                            description: The bucket's region.
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9-]+$
                            type: string
                          serverSideEncryption:
                            description: Encryption that uploads request from the store. If omitted, the default
                              of the bucket applies.
                            enum:
                            - AES256
                            - aws:kms
                            - aws:kms:dsse
                            type: string
                          serviceAccountName:
                            description: ServiceAccount that provides the cloud identity for accessing the store.
                              It needs no RBAC permissions.
                            maxLength: 253
                            minLength: 1
                            type: string
                          storageClass:
                            description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                              or Cool.


                              Defaults to that of the store. The class must allow reads at any time.'
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9_-]+$
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .pathStyle
                          message: must be true if endpoint is an IP address
                          rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                        - fieldPath: .kmsKeyID
                          message: requires serverSideEncryption aws:kms or aws:kms:dsse
                          rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                            != ''AES256'''
                        - fieldPath: .caRef
                          message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                            endpoint, or omit caRef
                          rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                        - fieldPath: .storageClass
                          message: must not be an archive class, whose objects can be neither verified nor restored
                            without a retrieval request
                          rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'', ''DEEP_ARCHIVE''])'
                      volume:
                        description: A PersistentVolumeClaim in the same namespace.
                        properties:
                          claimName:
                            description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because
                              a restore mounts it in only one pod.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory on the volume. It is created if it does not exist.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                            type: string
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: must specify exactly one of s3, gcs, azure or volume
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                        isSet)'
                  time:
                    description: Time for a point-in-time recovery, such as 2026-01-31T14:02:00Z. It requires continuous
                      backup.
                    format: date-time
                    maxLength: 64
                    type: string
                type: object
                x-kubernetes-validations:
                - message: must specify exactly one of backupRef, scheduleRef or store
                  rule: '[has(self.backupRef), has(self.scheduleRef), has(self.store)].exists_one(isSet, isSet)'
                - fieldPath: .backupRef
                  message: cannot be combined with name, time or revision. To restore later writes, use scheduleRef
                    or store
                  rule: '!has(self.backupRef) || !has(self.name) && !has(self.time) && !has(self.revision)'
                - fieldPath: .snapshot
                  message: requires store, which says where the file is. Use it instead of backupRef or scheduleRef
                  rule: '!has(self.snapshot) || has(self.store)'
                - fieldPath: .snapshot
                  message: cannot be combined with name, time or revision, because a file is imported as it is.
                    Remove those fields
                  rule: '!has(self.snapshot) || !has(self.name) && !has(self.time) && !has(self.revision)'
                - fieldPath: .revision
                  message: cannot be combined with time. Remove one of them
                  rule: '!has(self.time) || !has(self.revision)'
                - message: 'is immutable: delete this EtcdKeyRestore and create another'
                  rule: self == oldSelf
              keys:
                description: The keys to restore. Keys with a lease, such as Events, are never restored. Immutable.
                properties:
                  namespaces:
                    description: Namespaces of the API server that uses the etcd. Without objects and resources,
                      each means namespace/NAME.
                    items:
                      maxLength: 63
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      type: string
                    maxItems: 32
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                  objects:
                    description: 'Deleted objects as TYPE/NAME, such as namespace/shop, configmap/settings or widgets.example.com/blue.


                      Each returns with what its deletion took along: the contents of a namespace, the objects of
                      a CRD, or dependents.'
                    items:
                      maxLength: 507
                      pattern: ^[a-z0-9][-a-z0-9.]*/[^/]+$
                      type: string
                    maxItems: 64
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                  prefix:
                    description: 'Without the other fields, selects this key and all keys below it. Only whole path
                      segments match, so /app does not select /apple. In the mode Missing, the keys must not be
                      those of an API server.


                      With the other fields, the prefix of the API server. It is then required only if several API
                      servers share the etcd.'
                    maxLength: 256
                    minLength: 1
                    type: string
                  resources:
                    description: Types, such as secrets or widgets.example.com. Without objects, all missing objects
                      of these types return.
                    items:
                      maxLength: 253
                      minLength: 1
                      pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                      type: string
                    maxItems: 32
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: set
                type: object
                x-kubernetes-validations:
                - message: must specify objects, namespaces, resources or prefix
                  rule: has(self.prefix) || has(self.objects) || has(self.namespaces) || has(self.resources)
                - fieldPath: .namespaces
                  message: must have one entry if objects is set. Undo the deletion in each namespace separately
                  rule: '!has(self.objects) || !has(self.namespaces) || size(self.namespaces) == 1'
                - message: 'is immutable: delete this EtcdKeyRestore and create another'
                  rule: self == oldSelf
              mode:
                default: Missing
                description: 'Missing creates the keys that do not exist, and never overwrites or deletes. Immutable.


                  Replace makes keys.prefix equal to the backup, which discards later writes. It takes a safety
                  snapshot first. All clients of the prefix must be stopped from before the preview until the restore
                  has completed.'
                enum:
                - Missing
                - Replace
                type: string
                x-kubernetes-validations:
                - message: 'is immutable: delete this EtcdKeyRestore and create another'
                  rule: self == oldSelf
            required:
            - clusterRef
            - from
            - keys
            type: object
            x-kubernetes-validations:
            - fieldPath: .from.snapshot
              message: 'is not supported: a snapshot file does not show which cluster it is from. Use an EtcdRestore'
              rule: '!has(self.from.snapshot)'
            - fieldPath: .keys
              message: may have only a prefix if mode is Replace
              rule: self.mode != 'Replace' || !has(self.keys.objects) && !has(self.keys.namespaces) && !has(self.keys.resources)
            - fieldPath: .mode
              message: 'must be Missing for an UnmanagedEtcd: the operator never overwrites or deletes its keys'
              rule: self.mode != 'Replace' || self.clusterRef.kind != 'UnmanagedEtcd'
            - fieldPath: .expiresAfter
              message: 'is immutable: delete this EtcdKeyRestore and create another'
              rule: has(self.expiresAfter) == has(oldSelf.expiresAfter)
          status:
            default:
              observedGeneration: -1
            description: Observed state of the key restore.
            properties:
              clusterID:
                description: etcd cluster ID that the EtcdCluster had when the restore was requested. No other data
                  is written to.
                maxLength: 512
                type: string
              conditions:
                description: 'Conditions of the restore. Ready: the keys were written. Degraded: a problem needs
                  attention.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              deletedAt:
                description: When the deletion began, if it was found in a continuous backup. The source is then
                  the revision before it.
                format: date-time
                maxLength: 64
                type: string
              message:
                description: Human-readable details of the phase, including any action to take.
                maxLength: 4096
                type: string
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              phase:
                description: 'Phase of the restore. Keys are written only in the phase Restoring.


                  Pending: the backup is being selected. Previewing: it is being compared with the cluster. AwaitingConfirmation:
                  see status.message. Snapshotting: the current data is being backed up. Restarting: the pods in
                  the binding''s spec.controllerSelector are being replaced. Completed, Failed: the restore has
                  ended.'
                enum:
                - Pending
                - Previewing
                - AwaitingConfirmation
                - Snapshotting
                - Restarting
                - Restoring
                - Completed
                - Failed
                type: string
              preview:
                description: What a confirmation allows. The restore fails if the keys to write no longer match
                  it.
                properties:
                  apiServerPrefix:
                    description: Key prefix of the API server, if the keys are Kubernetes objects.
                    maxLength: 512
                    type: string
                  conflicts:
                    description: Objects that do not return as they were in the backup, each with the reason.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  controllers:
                    description: 'How its kube-controller-manager runs.


                      Elected: with a Lease, through which the restore restarts it. Unelected: without a usable
                      Lease, or not at all. Embedded: with a Lease, but in the API server''s process, which an undelete
                      must not stop.'
                    enum:
                    - Elected
                    - Unelected
                    - Embedded
                    type: string
                  id:
                    description: Value for spec.confirm.
                    maxLength: 512
                    type: string
                  objects:
                    description: The first objects or keys to write, starting with credentials and permissions.
                      The pod's log has all of them.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  resources:
                    description: The changes by resource.
                    items:
                      description: The planned changes to the keys of one resource.
                      properties:
                        create:
                          description: Number of keys to create.
                          type: integer
                        delete:
                          description: Number of keys to delete.
                          type: integer
                        name:
                          description: Name of the Kubernetes resource. Keys that no API server uses count as "(other)".
                          maxLength: 512
                          type: string
                        overwrite:
                          description: Number of keys to overwrite.
                          type: integer
                        skip:
                          description: Number of selected keys that exist, have a lease, or conflict with the current
                            data.
                          type: integer
                      required:
                      - name
                      type: object
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  revision:
                    description: Revision of the cluster with which the backup was compared.
                    type: integer
                  warnings:
                    description: Effects that the preview cannot rule out.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - id
                - revision
                type: object
              restartedAt:
                description: When the phase Restarting began. The controllers' pods from before that time are replaced.
                format: date-time
                maxLength: 64
                type: string
              result:
                description: What was written. Present once the pod has finished writing.
                properties:
                  deleted:
                    description: Objects that were deleted again, for example because their owner does not exist.
                      The restore then fails.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  keys:
                    description: Number of keys that were created, overwritten or deleted.
                    type: integer
                  objects:
                    description: The first objects or keys that were created in the mode Missing. The pod's log
                      has all keys.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                  skipped:
                    description: Objects that were not written, because they conflict with one that was created
                      after the preview.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 64
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - keys
                type: object
              safetySnapshot:
                description: Name of the EtcdBackup of the data from before a Replace. It is retained until you
                  delete it.
                maxLength: 512
                type: string
              source:
                description: The selected backup. Newer backups do not change the selection.
                properties:
                  etcdVersion:
                    description: etcd version that produced the snapshot, if known.
                    maxLength: 512
                    type: string
                  keys:
                    description: Number of keys in the backup, if known.
                    type: integer
                  location:
                    description: Location of the backup.
                    properties:
                      name:
                        description: 'Name of the EtcdBackup that created the backup.


                          The stored objects are NAME.json and NAME.ID.db.zst, or NAME.ID.db.zst.age if the backup
                          is encrypted.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                        type: string
                      revision:
                        description: The etcd revision to recover. The named backup is advanced with recorded revisions,
                          or rewound.
                        maximum: 9007199254740992
                        minimum: 1
                        type: integer
                      snapshot:
                        description: A snapshot file to import, instead of a backup that this operator created.
                        properties:
                          allowMissingChecksum:
                            description: 'Whether to accept a copy of a member''s file member/snap/db, which lacks
                              the checksum that ends a snapshot.


                              Such a copy can lack the member''s latest writes, and damage to its keys and values
                              cannot be detected.'
                            type: boolean
                          path:
                            description: 'Path of the file, relative to the store''s prefix or directory.


                              The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its
                              content determines the format.'
                            maxLength: 253
                            pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*)*$
                            type: string
                          sha256:
                            description: Expected SHA-256 digest of the file as it is stored, which sha256sum prints.
                              Any other file is rejected.
                            maxLength: 64
                            pattern: ^[0-9A-Fa-f]{64}$
                            type: string
                        required:
                        - path
                        type: object
                      store:
                        description: Storage that contains the backup.
                        properties:
                          azure:
                            description: Azure Blob Storage.
                            properties:
                              account:
                                description: Name of the storage account.
                                maxLength: 24
                                minLength: 3
                                pattern: ^[a-z0-9]+$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              container:
                                description: Name of the container, which must exist.
                                maxLength: 63
                                minLength: 3
                                pattern: ^[a-z0-9][a-z0-9-]*$
                                type: string
                              credentialsRef:
                                description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET
                                  and AZURE_TENANT_ID.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              endpoint:
                                description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                                maxLength: 512
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                type: string
                              prefix:
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - account
                            - container
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .caRef
                              message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                                endpoint, or omit caRef
                              rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                            - fieldPath: .storageClass
                              message: must not be an archive class, whose objects can be neither verified nor restored
                                without a retrieval request
                              rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                          gcs:
                            description: Google Cloud Storage.
                            properties:
                              bucket:
                                description: Name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              credentialsRef:
                                description: 'Secret with a Google service account key in credentials.json.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              prefix:
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - bucket
                            type: object
                          s3:
                            description: Amazon S3 or an S3-compatible service.
                            properties:
                              bucket:
                                description: Name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              checksum:
                                description: 'Checksum header of uploads. Object Lock requires it, and some S3-compatible
                                  services reject it.


                                  If omitted, an upload has the header, and is repeated without it if the store
                                  rejects the request.'
                                enum:
                                - SHA256
                                - None
                                type: string
                              credentialsRef:
                                description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and,
                                  for temporary credentials, AWS_SESSION_TOKEN.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              endpoint:
                                description: 'URL of an S3-compatible service, such as https://s3.example:9000,
                                  or of a private endpoint of Amazon S3.


                                  Omit for the public endpoint of an AWS region, including those in China and in
                                  the European Sovereign Cloud.'
                                maxLength: 512
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                type: string
                              kmsKeyID:
                                description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted,
                                  the store chooses the key.
                                maxLength: 512
                                minLength: 1
                                pattern: ^[A-Za-z0-9:/_.-]+$
                                type: string
                              pathStyle:
                                description: 'Whether to put the bucket name in the request path instead of the
                                  host name.


                                  Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS
                                  and Huawei OBS.'
                                type: boolean
                              prefix:
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              region:
                                description: The bucket's region.
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9-]+$
                                type: string
                              serverSideEncryption:
                                description: Encryption that uploads request from the store. If omitted, the default
                                  of the bucket applies.
                                enum:
                                - AES256
                                - aws:kms
                                - aws:kms:dsse
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - bucket
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .pathStyle
                              message: must be true if endpoint is an IP address
                              rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                            - fieldPath: .kmsKeyID
                              message: requires serverSideEncryption aws:kms or aws:kms:dsse
                              rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                                != ''AES256'''
                            - fieldPath: .caRef
                              message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                                endpoint, or omit caRef
                              rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                            - fieldPath: .storageClass
                              message: must not be an archive class, whose objects can be neither verified nor restored
                                without a retrieval request
                              rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'',
                                ''DEEP_ARCHIVE''])'
                          volume:
                            description: A PersistentVolumeClaim in the same namespace.
                            properties:
                              claimName:
                                description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because
                                  a restore mounts it in only one pod.
                                maxLength: 253
                                minLength: 1
                                type: string
                              path:
                                description: Directory on the volume. It is created if it does not exist.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                                type: string
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: must specify exactly one of s3, gcs, azure or volume
                          rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                            isSet)'
                    required:
                    - store
                    type: object
                    x-kubernetes-validations:
                    - message: must specify exactly one of name or snapshot
                      rule: '[has(self.name), has(self.snapshot)].exists_one(isSet, isSet)'
                  recipients:
                    description: Public keys that the backup is encrypted for, if it is known to be encrypted.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  revision:
                    description: etcd revision of the backup, if known.
                    type: integer
                  sha256:
                    description: SHA-256 digest of the snapshot, if known.
                    maxLength: 512
                    type: string
                  snapshotBytes:
                    description: Uncompressed size of the snapshot in bytes, if known.
                    type: integer
                  time:
                    description: Time when the backup was taken, if known.
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - location
                type: object
              warning:
                description: The controllers of a Kubernetes control plane that you must restart yourself.
                maxLength: 4096
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must have at most 42 characters: the safety snapshot is named after it'
          rule: size(self.metadata.name) <= 42
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: etcdmigrations.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: EtcdMigration
    listKind: EtcdMigrationList
    plural: etcdmigrations
    shortNames:
    - etcdmigration
    singular: etcdmigration
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Target EtcdCluster
      jsonPath: .spec.clusterRef.name
      name: Cluster
      type: string
    - description: Size of the source's database
      jsonPath: .status.source.size
      name: Size
      type: string
    - description: Estimated downtime
      jsonPath: .status.estimatedDowntime
      name: Estimate
      type: string
    - description: Whether the source rejected writes when it was last checked
      jsonPath: .status.conditions[?(@.type=='SourceFenced')].status
      name: Fenced
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'EtcdMigration moves the data of a running etcd cluster into an empty EtcdCluster.


          It only checks the source until you set spec.confirm. Deleting it during a cutover cancels the cutover,
          unless the phase is Switching. Deleting a completed migration changes neither the source nor the target.'
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: EtcdMigration.
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of the migration.
            properties:
              clusterRef:
                description: 'The target: an empty EtcdCluster in the same namespace. Helper pods use its spec.helpers.
                  Immutable.'
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'is immutable: delete this EtcdMigration and create another'
                  rule: self == oldSelf
              confirm:
                description: 'Set to status.cutoverID to start the cutover, which stops all writes to the source,
                  copies its data, and lets the target accept writes. Remove it to cancel, which is possible until
                  the phase is Switching.


                  An ID works once, so a reapplied manifest cannot cause an outage. If the cutover has not started
                  within 5 minutes, it is canceled.'
                maxLength: 64
                type: string
              fenceTimeout:
                default: 10m
                description: Maximum time from the phase Copying, which blocks writes to the source, to the phase
                  Switching. When it expires, the operator cancels the cutover and the source accepts writes again.
                  You can extend it during a cutover.
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: must be a duration between 30s and 24h, such as 10m
                  rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                    ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                    + 1)) : duration(self)) >= duration(''30s'') && (self.contains(''d'') ? timestamp(86400 * int(self.split(''d'')[0]))
                    - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'') + 1)) : duration(self))
                    <= duration(''24h'')'
              kubeadm:
                description: A kubeadm control plane whose API servers switch from the source to the target. The
                  operator creates an ApiServerBinding with the name of this EtcdMigration. Immutable during and
                  after a cutover.
                properties:
                  endpoints:
                    default: Proxy
                    description: Addresses to set in --etcd-servers. Proxy uses the stable client address of the
                      EtcdCluster. Members lists every member.
                    enum:
                    - Proxy
                    - Members
                    type: string
                  helpers:
                    description: Customizations for the pod that edits the manifest on each control plane node.
                    properties:
                      podTemplate:
                        description: Customizations for the pods. A container named helper is merged into each of
                          the operator's containers.
                        properties:
                          metadata:
                            description: Labels and annotations for the pods.
                            properties:
                              annotations:
                                additionalProperties:
                                  maxLength: 16384
                                  type: string
                                description: Additional pod annotations. They cannot override annotations that the
                                  operator sets.
                                maxProperties: 64
                                type: object
                              labels:
                                additionalProperties:
                                  maxLength: 63
                                  type: string
                                description: Additional pod labels. They cannot override labels that the operator
                                  sets.
                                maxProperties: 64
                                type: object
                            type: object
                          spec:
                            description: "Partial pod spec that is merged into the generated one, as with kubectl\
                              \ patch. Objects are merged. Lists such as containers and volumes are merged by name,\
                              \ and other lists are replaced. A null value removes a field.\n\n    spec:\n     \
                              \ nodeSelector: {disk: nvme}\n      tolerations: [{key: dedicated, value: etcd, effect:\
                              \ NoSchedule}]\n      priorityClassName: system-cluster-critical\n      containers:\n\
                              \      - name: log-shipper\n        image: registry.example.com/shipper:1.4\n\nYou\
                              \ cannot override the command, image, ports or probes of the operator's containers,\
                              \ or the pod's host name, node name, restart policy or network settings. A null value\
                              \ cannot remove the containers or volumes.\n\nThe whole template can have at most\
                              \ 32 KiB as JSON, 2000 values and 24 levels of nesting."
                            type: object
                            x-kubernetes-preserve-unknown-fields: true
                          userIDs:
                            description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets
                              them. Operator uses fixed non-root IDs. Platform leaves them unset for an admission
                              controller, such as OpenShift''s security context constraints.


                              If omitted, the value is inherited from the members, whose default is Operator.'
                            enum:
                            - Operator
                            - Platform
                            type: string
                        type: object
                      resources:
                        description: 'Compute resources of each container. They replace the defaults: small requests,
                          and CPU and memory limits.


                          Restores, test restores and quorum recovery run etcd in a helper pod. They can need as
                          much memory as a member.'
                        properties:
                          limits:
                            additionalProperties:
                              anyOf:
                              - type: integer
                              - type: string
                              maxLength: 32
                              pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            description: Maximum resources that the container can use. For etcd, allow memory of
                              at least three times the database size, and avoid a CPU limit, because throttling
                              can cause leader elections.
                            maxProperties: 8
                            type: object
                          requests:
                            additionalProperties:
                              anyOf:
                              - type: integer
                              - type: string
                              maxLength: 32
                              pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                              x-kubernetes-int-or-string: true
                            description: Resources that the scheduler reserves for the container. If only limits
                              are set, requests default to them.
                            maxProperties: 8
                            type: object
                        type: object
                    type: object
                  kubeconfigRef:
                    description: Secret in the binding's namespace with an administrator kubeconfig for the kubeadm
                      cluster. Credentials must be embedded. Credential plugins and file references are not allowed.
                    properties:
                      key:
                        default: kubeconfig
                        description: Key in the Secret that contains the kubeconfig.
                        maxLength: 253
                        minLength: 1
                        pattern: ^[-._a-zA-Z0-9]+$
                        type: string
                      name:
                        description: Name of the Secret.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  nodeSelector:
                    additionalProperties:
                      maxLength: 63
                      type: string
                    description: Labels that select the nodes that run kube-apiserver.
                    maxProperties: 8
                    type: object
                  prefix:
                    default: /registry
                    description: Key prefix that the API servers use (--etcd-prefix).
                    maxLength: 256
                    minLength: 2
                    pattern: ^(/[A-Za-z0-9_-][A-Za-z0-9._-]*)+$
                    type: string
                  readyTimeout:
                    default: 3m
                    description: Timeout for an API server to become ready. If it expires, the node's previous manifest
                      is restored.
                    maxLength: 32
                    type: string
                    x-kubernetes-validations:
                    - message: must be a duration between 30s and 1h, such as 3m
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''30s'') && (self.contains(''d'') ? timestamp(86400
                        * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) <= duration(''1h'')'
                required:
                - kubeconfigRef
                type: object
              snapshotStorageClassName:
                description: StorageClass of the temporary volume for the snapshot. Defaults to that of the target's
                  members. Set it if that class has no spare volume, as with static local volumes. A change applies
                  to the next cutover.
                maxLength: 253
                minLength: 1
                type: string
              source:
                description: The etcd cluster to copy. Its data is never changed or deleted. Immutable during and
                  after a cutover.
                properties:
                  endpoints:
                    description: 'Client URLs of the members, such as https://192.0.2.1:2379.


                      Address the members directly. A Service or a load balancer stops routing to members during
                      the cutover.'
                    items:
                      maxLength: 300
                      type: string
                      x-kubernetes-validations:
                      - message: must be the client URL of one member, with scheme and port, such as https://192.0.2.1:2379
                        rule: self.matches(r'^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}/?$')
                    maxItems: 9
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  passwordRef:
                    description: Secret with the keys username and password. The user needs the root role.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  tlsRef:
                    description: Secret with etcd's CA in ca.crt and, optionally, a client certificate in tls.crt
                      and tls.key.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  unmanagedEtcdRef:
                    description: An UnmanagedEtcd in this namespace whose endpoints, tlsRef and passwordRef to use.
                      Editing or deleting it does not affect a cutover that has started.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                type: object
                x-kubernetes-validations:
                - message: must specify exactly one of endpoints or unmanagedEtcdRef
                  rule: '[has(self.endpoints), has(self.unmanagedEtcdRef)].exists_one(isSet, isSet)'
                - fieldPath: .unmanagedEtcdRef
                  message: cannot be combined with tlsRef or passwordRef. The UnmanagedEtcd names the credentials
                  rule: '!has(self.unmanagedEtcdRef) || !has(self.tlsRef) && !has(self.passwordRef)'
                - fieldPath: .endpoints
                  message: must all have the same scheme
                  rule: '!has(self.endpoints) || self.endpoints.all(url, url.startsWith(''https:'')) || self.endpoints.all(url,
                    url.startsWith(''http:''))'
                - fieldPath: .tlsRef
                  message: has no effect on http:// endpoints, which are not encrypted. Use https:// endpoints,
                    or omit tlsRef
                  rule: '!has(self.endpoints) || !has(self.tlsRef) || !self.endpoints.exists(url, url.startsWith(''http:''))'
            required:
            - source
            - clusterRef
            type: object
          status:
            default:
              observedGeneration: -1
            description: Observed state of the migration.
            properties:
              attempt:
                description: The record of the current or most recent cutover.
                properties:
                  cancellation:
                    description: Why the cutover was canceled.
                    properties:
                      message:
                        description: Human-readable description, including any action to take.
                        maxLength: 4096
                        type: string
                      reason:
                        description: Machine-readable cause, in CamelCase.
                        maxLength: 512
                        type: string
                    required:
                    - reason
                    - message
                    type: object
                  copyStartedAt:
                    description: Time when the phase Copying began. If omitted, this cutover has not blocked writes
                      to the source.
                    format: date-time
                    maxLength: 64
                    type: string
                  fenceID:
                    description: Member ID, in hexadecimal, of the CORRUPT alarm that blocks writes (the fence).
                      No real member has this ID.
                    maxLength: 512
                    type: string
                  fencedRevision:
                    description: Revision of the source after writes were blocked. The snapshot has the same revision.
                    type: integer
                  id:
                    description: Identifies the cutover in the names of its objects.
                    maxLength: 512
                    type: string
                  liftedAt:
                    description: Time when the operator confirmed that the alarm that blocked writes to the source
                      is disarmed.
                    format: date-time
                    maxLength: 64
                    type: string
                  startedAt:
                    description: Time when the phase Preparing began.
                    format: date-time
                    maxLength: 64
                    type: string
                  targetClusterID:
                    description: etcd cluster ID of the empty target, in hexadecimal. If omitted, this cutover has
                      not blocked writes to it.
                    maxLength: 512
                    type: string
                  targetUID:
                    description: UID of the target EtcdCluster. The cutover does not continue if that object is
                      deleted and recreated.
                    maxLength: 512
                    type: string
                required:
                - id
                - fenceID
                - startedAt
                type: object
              binding:
                description: Name of the ApiServerBinding for spec.kubeadm. It remains after a completed migration
                  is deleted.
                maxLength: 512
                type: string
              blockers:
                description: Problems that prevent a cutover.
                items:
                  description: A result of the preflight checks.
                  properties:
                    message:
                      description: Human-readable description, including any action to take.
                      maxLength: 4096
                      type: string
                    reason:
                      description: Machine-readable cause, in CamelCase.
                      maxLength: 512
                      type: string
                  required:
                  - reason
                  - message
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
              conditions:
                description: 'Conditions of the migration. Ready: the phase is Completed. PreflightPassed: the checks
                  found no blocker. SourceFenced: the source rejected writes when it was last checked. Checks end
                  once the target accepts writes. SourceFenced is Unknown while writes are being blocked or unblocked.
                  Degraded: a problem needs attention.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              connection:
                description: Copy of the endpoints and Secret names of the UnmanagedEtcd in spec.source. It is fixed
                  during a cutover.
                properties:
                  endpoints:
                    description: 'Client URLs of the members, such as https://192.0.2.1:2379.


                      Address the members directly. A Service or a load balancer stops routing to members that have
                      an alarm, as during the cutover of a migration.'
                    items:
                      maxLength: 300
                      type: string
                      x-kubernetes-validations:
                      - message: must be the client URL of one member, with scheme and port, such as https://192.0.2.1:2379
                        rule: self.matches(r'^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}/?$')
                    maxItems: 9
                    minItems: 1
                    type: array
                    x-kubernetes-list-type: atomic
                  passwordRef:
                    description: Secret with the keys username and password. The user needs the root role.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  tlsRef:
                    description: Secret with etcd's CA in ca.crt and, optionally, a client certificate in tls.crt
                      and tls.key.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                required:
                - endpoints
                type: object
                x-kubernetes-validations:
                - fieldPath: .endpoints
                  message: must all have the same scheme
                  rule: self.endpoints.all(url, url.startsWith('https:')) || self.endpoints.all(url, url.startsWith('http:'))
                - fieldPath: .tlsRef
                  message: has no effect on http:// endpoints, which are not encrypted. Use https:// endpoints,
                    or omit tlsRef
                  rule: '!has(self.tlsRef) || !self.endpoints.exists(url, url.startsWith(''http:''))'
              cutoverID:
                description: Value for spec.confirm. It is new after each canceled cutover, after a change of status.connection,
                  and when the warning HistoryCompacted or TargetNotBackedUp appears.
                maxLength: 512
                type: string
              estimatedDowntime:
                description: Rough estimate of the time during which neither the source nor the target accepts writes.
                maxLength: 32
                type: string
              expiresAt:
                description: Time when the operator cancels the cutover, unless the phase is Switching by then.
                format: date-time
                maxLength: 64
                type: string
              fencedAt:
                description: Time when the source stopped accepting writes. It is reported after the snapshot is
                  saved.
                format: date-time
                maxLength: 64
                type: string
              liftFenceCommand:
                description: Command that makes the source accept writes again if the operator is unavailable. It
                  is shown only while running it loses no data. Run it in a directory that has one file for each
                  key of the source's Secrets, such as ca.crt. It disarms every alarm, so check `etcdctl alarm list`
                  first.
                maxLength: 4096
                type: string
              message:
                description: Human-readable details of the phase, including any action to take.
                maxLength: 4096
                type: string
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              openedAt:
                description: Time when the operator saw that the target accepts writes.
                format: date-time
                maxLength: 64
                type: string
              phase:
                description: 'Phase of the migration.


                  Checking, Blocked, ReadyForCutover: the preflight checks run, found blockers, or passed. Nothing
                  has changed yet. Preparing: the cutover has started, and the source still accepts writes. Copying:
                  the operator blocks writes to the source and saves a snapshot. Restoring: the target is loading
                  the snapshot. Verifying: the source and the target are being compared. Switching: the operator
                  is enabling writes on the target, and the cutover can no longer be canceled. Completed: the target
                  accepts writes, and the source still rejects them. Canceling, Canceled: the source and the target
                  are returning or have returned to their previous state.'
                enum:
                - Checking
                - Blocked
                - ReadyForCutover
                - Preparing
                - Copying
                - Restoring
                - Verifying
                - Switching
                - Completed
                - Canceling
                - Canceled
                type: string
              restore:
                description: Name of the EtcdRestore that loads the snapshot into the target.
                maxLength: 512
                type: string
              source:
                description: The source at the time of the last check. Omitted if that check could not read it.
                properties:
                  authenticationEnabled:
                    description: Whether etcd's authentication is enabled.
                    type: boolean
                  checkedAt:
                    description: Time of the check.
                    format: date-time
                    maxLength: 64
                    type: string
                  clusterID:
                    description: etcd's cluster ID in hexadecimal. A cutover acts only on the cluster with this
                      ID.
                    maxLength: 512
                    type: string
                  endpoints:
                    description: Client URLs that a cutover uses.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  keys:
                    description: Number of keys.
                    type: integer
                  leases:
                    description: Number of leases.
                    type: integer
                  members:
                    description: Number of members.
                    type: integer
                  revision:
                    description: etcd revision.
                    type: integer
                  size:
                    anyOf:
                    - type: integer
                    - type: string
                    description: Size of the database file, and therefore of the snapshot.
                    maxLength: 32
                    x-kubernetes-int-or-string: true
                  version:
                    description: etcd version of the source.
                    maxLength: 512
                    type: string
                required:
                - clusterID
                - version
                - members
                - size
                - keys
                - revision
                - leases
                - authenticationEnabled
                - checkedAt
                type: object
              verification:
                description: Result of the comparison of the source and the target.
                properties:
                  clusterID:
                    description: etcd cluster ID of the copy, in hexadecimal.
                    maxLength: 512
                    type: string
                  digest:
                    description: SHA-256 digest of all keys, values, revisions and lease IDs.
                    maxLength: 512
                    type: string
                  keys:
                    description: Number of keys.
                    type: integer
                  leases:
                    description: Number of leases.
                    type: integer
                  revision:
                    description: etcd revision.
                    type: integer
                  verifiedAt:
                    description: Time of the comparison.
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - clusterID
                - revision
                - keys
                - leases
                - digest
                - verifiedAt
                type: object
              warnings:
                description: Risks to review before a cutover. By confirming it, you accept HistoryCompacted and
                  TargetNotBackedUp.
                items:
                  description: A result of the preflight checks.
                  properties:
                    message:
                      description: Human-readable description, including any action to take.
                      maxLength: 4096
                      type: string
                    reason:
                      description: Machine-readable cause, in CamelCase.
                      maxLength: 512
                      type: string
                  required:
                  - reason
                  - message
                  type: object
                maxItems: 32
                type: array
                x-kubernetes-list-type: atomic
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must have at most 32 characters and no dots: other objects are named after it'
          rule: size(self.metadata.name) <= 32 && !self.metadata.name.contains('.')
        - fieldPath: .spec.source
          message: is immutable during and after a cutover. To cancel a cutover, remove spec.confirm
          rule: '!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in [''Preparing'',
            ''Copying'', ''Restoring'', ''Verifying'', ''Switching'', ''Completed'']) || self.spec.source == oldSelf.spec.source'
        - fieldPath: .spec.source.unmanagedEtcdRef
          message: cannot be set while a cutover is being canceled. To correct the source, set spec.source.endpoints
          rule: '!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in [''Canceling''])
            || !has(self.spec.source.unmanagedEtcdRef) || self.spec.source == oldSelf.spec.source'
        - fieldPath: .spec.kubeadm
          message: is immutable during and after a cutover. After a completed migration, edit the ApiServerBinding
          rule: '!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in [''Preparing'',
            ''Copying'', ''Restoring'', ''Verifying'', ''Switching'', ''Completed'', ''Canceling'']) || has(self.spec.kubeadm)
            == has(oldSelf.spec.kubeadm) && (!has(self.spec.kubeadm) || self.spec.kubeadm == oldSelf.spec.kubeadm)'
        - fieldPath: .spec.confirm
          message: 'cannot be withdrawn: the target may already have accepted writes that the source does not have'
          rule: '!has(oldSelf.status) || !has(oldSelf.status.phase) || !(oldSelf.status.phase in [''Switching'',
            ''Completed'']) || !has(oldSelf.spec.confirm) || has(self.spec.confirm) && self.spec.confirm == oldSelf.spec.confirm'
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: etcdrestores.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: EtcdRestore
    listKind: EtcdRestoreList
    plural: etcdrestores
    shortNames:
    - etcdrestore
    singular: etcdrestore
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: EtcdCluster to restore
      jsonPath: .status.cluster
      name: Cluster
      type: string
    - description: Selected backup
      jsonPath: .status.backup
      name: Backup
      type: string
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Whether it has completed
      jsonPath: .status.conditions[?(@.type=='Ready')].status
      name: Ready
      type: string
    - description: When the request fails unless the members have switched
      jsonPath: .status.expiresAt
      name: Expires
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'EtcdRestore restores a backup once, into an EtcdCluster.


          Deleting it before the members switch to the restored data cancels the restore. After that point, the
          restore continues. Recreating it with the same name and source does not repeat the restore. To roll it
          back, create another EtcdRestore with spec.from.beforeRestore.'
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: EtcdRestore.
            type: string
          metadata:
            type: object
          spec:
            description: Desired state of the restore.
            properties:
              clusterRef:
                description: 'EtcdCluster to restore in place. Its current data is retained for rollback. Immutable.


                  Its spec, names, Services, certificates and clients do not change. Writes after the recovery point
                  are lost.'
                properties:
                  kind:
                    default: EtcdCluster
                    description: Kind of the object.
                    enum:
                    - EtcdCluster
                    - UnmanagedEtcd
                    type: string
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
                x-kubernetes-validations:
                - message: 'is immutable: delete this EtcdRestore and create another'
                  rule: self == oldSelf
              decryption:
                description: Private keys, which an encrypted backup requires. A change has no effect after the
                  phase Staging has begun.
                properties:
                  identityRef:
                    description: 'Secret with the private key of one of the backup''s recipients.


                      Each value in the Secret can be a file from age-keygen. The Secret can have up to 32 private
                      keys.'
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                    x-kubernetes-validations:
                    - message: name must be the name of a Secret, but is a private key. Store the key in a Secret
                      rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                required:
                - identityRef
                type: object
              expiresAfter:
                description: 'How long the request is valid, from the creation of this object. Immutable.


                  If the members have not switched to the requested data by then, the request fails and changes
                  no data. The time includes the safety snapshot and the download. The default is 30 minutes, plus
                  2 minutes for each 240 MiB in status.size. It does not apply to the restore of an EtcdMigration.'
                maxLength: 32
                type: string
                x-kubernetes-validations:
                - message: must be a duration between 30s and 24h, such as 1h
                  rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                    ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                    + 1)) : duration(self)) >= duration(''30s'') && (self.contains(''d'') ? timestamp(86400 * int(self.split(''d'')[0]))
                    - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'') + 1)) : duration(self))
                    <= duration(''24h'')'
                - message: 'is immutable: delete this EtcdRestore and create another'
                  rule: self == oldSelf
              from:
                description: Data to restore. Set one of backupRef, scheduleRef, store and beforeRestore. Immutable.
                properties:
                  backupRef:
                    description: An EtcdBackup in the same namespace. The restore waits until it exists and is Completed.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  beforeRestore:
                    description: 'Name of the EtcdRestore to roll back, even if that object was deleted. It must
                      be the cluster''s last restore.


                      The cluster returns to the data that this restore replaced, which is retained on the members''
                      volumes.'
                    maxLength: 253
                    minLength: 1
                    type: string
                  name:
                    description: 'Name of a stored backup, which is that of the EtcdBackup that created it.


                      With time or revision, this is the base backup onto which the later writes are replayed.'
                    maxLength: 253
                    minLength: 1
                    pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                    type: string
                  revision:
                    description: Restore all writes up to and including this etcd revision.
                    maximum: 9007199254740992
                    minimum: 1
                    type: integer
                  scheduleRef:
                    description: An EtcdBackupSchedule in the same namespace, whose store has the data.
                    properties:
                      name:
                        description: Name of the object.
                        maxLength: 253
                        minLength: 1
                        type: string
                    required:
                    - name
                    type: object
                  snapshot:
                    description: A snapshot file in store to import, instead of a backup that this operator created.
                    properties:
                      allowMissingChecksum:
                        default: false
                        description: 'Whether to accept a copy of a member''s file member/snap/db, which lacks the
                          checksum that ends a snapshot.


                          Such a copy can lack the member''s latest writes, and damage to its keys and values cannot
                          be detected.'
                        type: boolean
                      path:
                        description: 'Path of the file, relative to the store''s prefix or directory.


                          The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its content
                          determines the format.'
                        maxLength: 253
                        pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*)*$
                        type: string
                      sha256:
                        description: Expected SHA-256 digest of the file as it is stored, which sha256sum prints.
                          Any other file is rejected.
                        maxLength: 64
                        pattern: ^[0-9A-Fa-f]{64}$
                        type: string
                    required:
                    - path
                    type: object
                  store:
                    description: Storage that has the data, for example that of another Kubernetes cluster.
                    properties:
                      azure:
                        description: Azure Blob Storage.
                        properties:
                          account:
                            description: Name of the storage account.
                            maxLength: 24
                            minLength: 3
                            pattern: ^[a-z0-9]+$
                            type: string
                          caRef:
                            description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                              needed for a publicly trusted CA.
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          container:
                            description: Name of the container, which must exist.
                            maxLength: 63
                            minLength: 3
                            pattern: ^[a-z0-9][a-z0-9-]*$
                            type: string
                          credentialsRef:
                            description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET
                              and AZURE_TENANT_ID.


                              If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                            maxLength: 512
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                            type: string
                          prefix:
                            default: ''
                            description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                              is a different prefix.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                            type: string
                          proxyURL:
                            description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                              If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                              to credentialsRef.'
                            maxLength: 300
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                            type: string
                          serviceAccountName:
                            description: ServiceAccount that provides the cloud identity for accessing the store.
                              It needs no RBAC permissions.
                            maxLength: 253
                            minLength: 1
                            type: string
                          storageClass:
                            description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                              or Cool.


                              Defaults to that of the store. The class must allow reads at any time.'
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9_-]+$
                            type: string
                        required:
                        - account
                        - container
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .caRef
                          message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                            endpoint, or omit caRef
                          rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                        - fieldPath: .storageClass
                          message: must not be an archive class, whose objects can be neither verified nor restored
                            without a retrieval request
                          rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                      gcs:
                        description: Google Cloud Storage.
                        properties:
                          bucket:
                            description: Name of the bucket, which must exist.
                            maxLength: 222
                            minLength: 1
                            pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                            type: string
                          caRef:
                            description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                              needed for a publicly trusted CA.
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          credentialsRef:
                            description: 'Secret with a Google service account key in credentials.json.


                              If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          prefix:
                            default: ''
                            description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                              is a different prefix.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                            type: string
                          proxyURL:
                            description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                              If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                              to credentialsRef.'
                            maxLength: 300
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                            type: string
                          serviceAccountName:
                            description: ServiceAccount that provides the cloud identity for accessing the store.
                              It needs no RBAC permissions.
                            maxLength: 253
                            minLength: 1
                            type: string
                          storageClass:
                            description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                              or Cool.


                              Defaults to that of the store. The class must allow reads at any time.'
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9_-]+$
                            type: string
                        required:
                        - bucket
                        type: object
                      s3:
                        description: Amazon S3 or an S3-compatible service.
                        properties:
                          bucket:
                            description: Name of the bucket, which must exist.
                            maxLength: 222
                            minLength: 1
                            pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                            type: string
                          caRef:
                            description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                              needed for a publicly trusted CA.
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          checksum:
                            description: 'Checksum header of uploads. Object Lock requires it, and some S3-compatible
                              services reject it.


                              If omitted, an upload has the header, and is repeated without it if the store rejects
                              the request.'
                            enum:
                            - SHA256
                            - None
                            type: string
                          credentialsRef:
                            description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for
                              temporary credentials, AWS_SESSION_TOKEN.


                              If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                            properties:
                              name:
                                description: Name of the object.
                                maxLength: 253
                                minLength: 1
                                type: string
                            required:
                            - name
                            type: object
                          endpoint:
                            description: 'URL of an S3-compatible service, such as https://s3.example:9000, or of
                              a private endpoint of Amazon S3.


                              Omit for the public endpoint of an AWS region, including those in China and in the
                              European Sovereign Cloud.'
                            maxLength: 512
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                            type: string
                          kmsKeyID:
                            description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted, the
                              store chooses the key.
                            maxLength: 512
                            minLength: 1
                            pattern: ^[A-Za-z0-9:/_.-]+$
                            type: string
                          pathStyle:
                            default: true
                            description: 'Whether to put the bucket name in the request path instead of the host
                              name.


                              Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS and
                              Huawei OBS.'
                            type: boolean
                          prefix:
                            default: ''
                            description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                              is a different prefix.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                            type: string
                          proxyURL:
                            description: 'URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.


                              If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                              to credentialsRef.'
                            maxLength: 300
                            pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                            type: string
                          region:
                            default: us-east-1
                            description: The bucket's region.
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9-]+$
                            type: string
                          serverSideEncryption:
                            description: Encryption that uploads request from the store. If omitted, the default
                              of the bucket applies.
                            enum:
                            - AES256
                            - aws:kms
                            - aws:kms:dsse
                            type: string
                          serviceAccountName:
                            description: ServiceAccount that provides the cloud identity for accessing the store.
                              It needs no RBAC permissions.
                            maxLength: 253
                            minLength: 1
                            type: string
                          storageClass:
                            description: 'Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE
                              or Cool.


                              Defaults to that of the store. The class must allow reads at any time.'
                            maxLength: 63
                            minLength: 1
                            pattern: ^[A-Za-z0-9_-]+$
                            type: string
                        required:
                        - bucket
                        type: object
                        x-kubernetes-validations:
                        - fieldPath: .pathStyle
                          message: must be true if endpoint is an IP address
                          rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                        - fieldPath: .kmsKeyID
                          message: requires serverSideEncryption aws:kms or aws:kms:dsse
                          rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                            != ''AES256'''
                        - fieldPath: .caRef
                          message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                            endpoint, or omit caRef
                          rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                        - fieldPath: .storageClass
                          message: must not be an archive class, whose objects can be neither verified nor restored
                            without a retrieval request
                          rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'', ''DEEP_ARCHIVE''])'
                      volume:
                        description: A PersistentVolumeClaim in the same namespace.
                        properties:
                          claimName:
                            description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because
                              a restore mounts it in only one pod.
                            maxLength: 253
                            minLength: 1
                            type: string
                          path:
                            default: ''
                            description: Directory on the volume. It is created if it does not exist.
                            maxLength: 256
                            pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                            type: string
                        required:
                        - claimName
                        type: object
                    type: object
                    x-kubernetes-validations:
                    - message: must specify exactly one of s3, gcs, azure or volume
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                        isSet)'
                  time:
                    description: Time for a point-in-time recovery, such as 2026-01-31T14:02:00Z. It requires continuous
                      backup.
                    format: date-time
                    maxLength: 64
                    type: string
                type: object
                x-kubernetes-validations:
                - message: must specify exactly one of backupRef, scheduleRef, store or beforeRestore
                  rule: '[has(self.backupRef), has(self.scheduleRef), has(self.store), has(self.beforeRestore)].exists_one(isSet,
                    isSet)'
                - fieldPath: .beforeRestore
                  message: cannot be combined with name, time or revision. Remove those fields
                  rule: '!has(self.beforeRestore) || !has(self.name) && !has(self.time) && !has(self.revision)'
                - fieldPath: .backupRef
                  message: cannot be combined with name, time or revision. To restore later writes, use scheduleRef
                    or store
                  rule: '!has(self.backupRef) || !has(self.name) && !has(self.time) && !has(self.revision)'
                - fieldPath: .snapshot
                  message: requires store, which says where the file is. Use it instead of backupRef or scheduleRef
                  rule: '!has(self.snapshot) || has(self.store)'
                - fieldPath: .snapshot
                  message: cannot be combined with name, time or revision, because a file is imported as it is.
                    Remove those fields
                  rule: '!has(self.snapshot) || !has(self.name) && !has(self.time) && !has(self.revision)'
                - fieldPath: .revision
                  message: cannot be combined with time. Remove one of them
                  rule: '!has(self.time) || !has(self.revision)'
                - message: 'is immutable: delete this EtcdRestore and create another'
                  rule: self == oldSelf
              safetySnapshot:
                default: true
                description: 'Whether to back up the current data before the restore. If that snapshot cannot be
                  taken, change this field to false to continue. It does not apply to a new, empty cluster, if every
                  member has lost its data, or to the rollback of restored data that has never started.


                  The snapshot goes to the store of the source. That of a rollback goes to the store of a schedule
                  of the cluster that is not suspended, or else to that of its newest EtcdBackup.


                  If an EtcdBackupSchedule of the cluster encrypts its backups, the snapshot is encrypted for the
                  same recipients. Otherwise it is encrypted for the recipients of the source EtcdBackup (for a
                  rollback, of the newest one), or else for the keys in spec.decryption. If none of these exist,
                  it is not encrypted. In an object store that has no unencrypted schedule or EtcdBackup of the
                  cluster, it then waits until you set allowUnencrypted on its EtcdBackup.'
                type: boolean
            required:
            - clusterRef
            - from
            type: object
            x-kubernetes-validations:
            - fieldPath: .expiresAfter
              message: 'is immutable: delete this EtcdRestore and create another'
              rule: has(self.expiresAfter) == has(oldSelf.expiresAfter)
            - fieldPath: .clusterRef.kind
              message: 'must be EtcdCluster: the operator never replaces the data of an UnmanagedEtcd. Write a file
                with kubectl etcd snapshot and restore it with etcdutl, or create an EtcdCluster with spec.bootstrap.from'
              rule: self.clusterRef.kind == 'EtcdCluster'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the restore.
            properties:
              backup:
                description: Name of the backup.
                maxLength: 512
                type: string
              cluster:
                description: Name of the EtcdCluster.
                maxLength: 512
                type: string
              clusterID:
                description: 'etcd cluster ID that the EtcdCluster had when the restore was requested. The restore
                  replaces no other data.


                  If it is omitted, the cluster had no data then, and the restore runs only while the cluster is
                  empty.'
                maxLength: 512
                type: string
              completedAt:
                description: Time when the restore completed. Clients can write to the restored data shortly before
                  that.
                format: date-time
                maxLength: 64
                type: string
              conditions:
                description: 'Conditions of the restore. Restored: this object restored the backup. Degraded: a
                  problem needs attention.


                  Ready: the restore has completed. It is False if Skipped.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              expiresAt:
                description: Time when the restore fails, unless the members have switched to its data. See spec.expiresAfter.
                format: date-time
                maxLength: 64
                type: string
              forMigration:
                description: Whether an EtcdMigration created this restore. The value is recorded with the first
                  status, and never changes.
                type: boolean
              message:
                description: Human-readable details of the phase, including any action to take.
                maxLength: 4096
                type: string
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              phase:
                description: 'Phase of the restore. Completed, Failed and Skipped are final.


                  Pending: nothing has changed yet. Snapshotting: the current data is being backed up. Staging:
                  the backup is being written next to the current data. Stopping, Starting: all members are switching
                  to the restored data. Skipped: this object was recreated after the restore had finished, and the
                  restore did not run again.'
                enum:
                - Pending
                - Snapshotting
                - Staging
                - Stopping
                - Starting
                - Completed
                - Failed
                - Skipped
                type: string
              safetySnapshot:
                description: Name of the EtcdBackup of the pre-restore data. It is retained until you delete it.
                maxLength: 512
                type: string
              size:
                anyOf:
                - type: integer
                - type: string
                description: Uncompressed size of the snapshot.
                maxLength: 32
                x-kubernetes-int-or-string: true
              source:
                description: The selected backup. Newer backups do not change the selection.
                properties:
                  etcdVersion:
                    description: etcd version that produced the snapshot, if known.
                    maxLength: 512
                    type: string
                  keys:
                    description: Number of keys in the backup, if known.
                    type: integer
                  location:
                    description: Location of the backup.
                    properties:
                      name:
                        description: 'Name of the EtcdBackup that created the backup.


                          The stored objects are NAME.json and NAME.ID.db.zst, or NAME.ID.db.zst.age if the backup
                          is encrypted.'
                        maxLength: 253
                        minLength: 1
                        pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                        type: string
                      revision:
                        description: The etcd revision to recover. The named backup is advanced with recorded revisions,
                          or rewound.
                        maximum: 9007199254740992
                        minimum: 1
                        type: integer
                      snapshot:
                        description: A snapshot file to import, instead of a backup that this operator created.
                        properties:
                          allowMissingChecksum:
                            description: 'Whether to accept a copy of a member''s file member/snap/db, which lacks
                              the checksum that ends a snapshot.


                              Such a copy can lack the member''s latest writes, and damage to its keys and values
                              cannot be detected.'
                            type: boolean
                          path:
                            description: 'Path of the file, relative to the store''s prefix or directory.


                              The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its
                              content determines the format.'
                            maxLength: 253
                            pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*)*$
                            type: string
                          sha256:
                            description: Expected SHA-256 digest of the file as it is stored, which sha256sum prints.
                              Any other file is rejected.
                            maxLength: 64
                            pattern: ^[0-9A-Fa-f]{64}$
                            type: string
                        required:
                        - path
                        type: object
                      store:
                        description: Storage that contains the backup.
                        properties:
                          azure:
                            description: Azure Blob Storage.
                            properties:
                              account:
                                description: Name of the storage account.
                                maxLength: 24
                                minLength: 3
                                pattern: ^[a-z0-9]+$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              container:
                                description: Name of the container, which must exist.
                                maxLength: 63
                                minLength: 3
                                pattern: ^[a-z0-9][a-z0-9-]*$
                                type: string
                              credentialsRef:
                                description: 'Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET
                                  and AZURE_TENANT_ID.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              endpoint:
                                description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                                maxLength: 512
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                type: string
                              prefix:
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - account
                            - container
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .caRef
                              message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                                endpoint, or omit caRef
                              rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                            - fieldPath: .storageClass
                              message: must not be an archive class, whose objects can be neither verified nor restored
                                without a retrieval request
                              rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                          gcs:
                            description: Google Cloud Storage.
                            properties:
                              bucket:
                                description: Name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              credentialsRef:
                                description: 'Secret with a Google service account key in credentials.json.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              prefix:
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - bucket
                            type: object
                          s3:
                            description: Amazon S3 or an S3-compatible service.
                            properties:
                              bucket:
                                description: Name of the bucket, which must exist.
                                maxLength: 222
                                minLength: 1
                                pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                type: string
                              caRef:
                                description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                  Not needed for a publicly trusted CA.
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              checksum:
                                description: 'Checksum header of uploads. Object Lock requires it, and some S3-compatible
                                  services reject it.


                                  If omitted, an upload has the header, and is repeated without it if the store
                                  rejects the request.'
                                enum:
                                - SHA256
                                - None
                                type: string
                              credentialsRef:
                                description: 'Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and,
                                  for temporary credentials, AWS_SESSION_TOKEN.


                                  If omitted, pods use the cloud identity of serviceAccountName or of their node.'
                                properties:
                                  name:
                                    description: Name of the object.
                                    maxLength: 253
                                    minLength: 1
                                    type: string
                                required:
                                - name
                                type: object
                              endpoint:
                                description: 'URL of an S3-compatible service, such as https://s3.example:9000,
                                  or of a private endpoint of Amazon S3.


                                  Omit for the public endpoint of an AWS region, including those in China and in
                                  the European Sovereign Cloud.'
                                maxLength: 512
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                type: string
                              kmsKeyID:
                                description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted,
                                  the store chooses the key.
                                maxLength: 512
                                minLength: 1
                                pattern: ^[A-Za-z0-9:/_.-]+$
                                type: string
                              pathStyle:
                                description: 'Whether to put the bucket name in the request path instead of the
                                  host name.


                                  Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS
                                  and Huawei OBS.'
                                type: boolean
                              prefix:
                                description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                  is a different prefix.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                type: string
                              proxyURL:
                                description: 'URL of the HTTP proxy through which pods reach the store, such as
                                  http://proxy.example:3128.


                                  If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD
                                  to credentialsRef.'
                                maxLength: 300
                                pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                type: string
                              region:
                                description: The bucket's region.
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9-]+$
                                type: string
                              serverSideEncryption:
                                description: Encryption that uploads request from the store. If omitted, the default
                                  of the bucket applies.
                                enum:
                                - AES256
                                - aws:kms
                                - aws:kms:dsse
                                type: string
                              serviceAccountName:
                                description: ServiceAccount that provides the cloud identity for accessing the store.
                                  It needs no RBAC permissions.
                                maxLength: 253
                                minLength: 1
                                type: string
                              storageClass:
                                description: 'Storage class or access tier of new objects, such as STANDARD_IA,
                                  NEARLINE or Cool.


                                  Defaults to that of the store. The class must allow reads at any time.'
                                maxLength: 63
                                minLength: 1
                                pattern: ^[A-Za-z0-9_-]+$
                                type: string
                            required:
                            - bucket
                            type: object
                            x-kubernetes-validations:
                            - fieldPath: .pathStyle
                              message: must be true if endpoint is an IP address
                              rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                            - fieldPath: .kmsKeyID
                              message: requires serverSideEncryption aws:kms or aws:kms:dsse
                              rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                                != ''AES256'''
                            - fieldPath: .caRef
                              message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                                endpoint, or omit caRef
                              rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                            - fieldPath: .storageClass
                              message: must not be an archive class, whose objects can be neither verified nor restored
                                without a retrieval request
                              rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'',
                                ''DEEP_ARCHIVE''])'
                          volume:
                            description: A PersistentVolumeClaim in the same namespace.
                            properties:
                              claimName:
                                description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because
                                  a restore mounts it in only one pod.
                                maxLength: 253
                                minLength: 1
                                type: string
                              path:
                                description: Directory on the volume. It is created if it does not exist.
                                maxLength: 256
                                pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                                type: string
                            required:
                            - claimName
                            type: object
                        type: object
                        x-kubernetes-validations:
                        - message: must specify exactly one of s3, gcs, azure or volume
                          rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                            isSet)'
                    required:
                    - store
                    type: object
                    x-kubernetes-validations:
                    - message: must specify exactly one of name or snapshot
                      rule: '[has(self.name), has(self.snapshot)].exists_one(isSet, isSet)'
                  recipients:
                    description: Public keys that the backup is encrypted for, if it is known to be encrypted.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 32
                    type: array
                    x-kubernetes-list-type: atomic
                  revision:
                    description: etcd revision of the backup, if known.
                    type: integer
                  sha256:
                    description: SHA-256 digest of the snapshot, if known.
                    maxLength: 512
                    type: string
                  snapshotBytes:
                    description: Uncompressed size of the snapshot in bytes, if known.
                    type: integer
                  time:
                    description: Time when the backup was taken, if known.
                    format: date-time
                    maxLength: 64
                    type: string
                required:
                - location
                type: object
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must have at most 42 characters: the safety snapshot is named after it'
          rule: size(self.metadata.name) <= 42
        - fieldPath: .spec
          message: is immutable after the restore has finished. You can delete this EtcdRestore, which changes no
            data
          rule: '!(oldSelf.?status.?phase.orValue('''') in [''Completed'', ''Failed'', ''Skipped'']) || self.spec
            == oldSelf.spec'
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  annotations:
    argocd.argoproj.io/sync-options: Prune=false,Delete=false
    helm.sh/resource-policy: keep
  name: unmanagedetcds.externaletcd.io
spec:
  group: externaletcd.io
  names:
    categories:
    - externaletcd
    kind: UnmanagedEtcd
    listKind: UnmanagedEtcdList
    plural: unmanagedetcds
    shortNames: []
    singular: unmanagedetcd
  scope: Namespaced
  versions:
  - additionalPrinterColumns:
    - description: Current phase
      jsonPath: .status.phase
      name: Status
      type: string
    - description: Responding voters out of all voters
      jsonPath: .status.quorum
      name: Quorum
      type: string
    - description: etcd version
      jsonPath: .status.version
      name: Version
      type: string
    - description: Size of the database
      jsonPath: .status.dbSize
      name: Size
      type: string
    - description: Time since creation
      jsonPath: .metadata.creationTimestamp
      name: Age
      type: date
    - description: Details of the phase
      jsonPath: .status.message
      name: Message
      priority: 1
      type: string
    name: v1alpha1
    schema:
      openAPIV3Schema:
        description: 'UnmanagedEtcd describes an etcd cluster that the operator does not run, so that it can be
          backed up.


          The operator never restores it in place, changes its members, compacts or defragments it, or disarms its
          alarms. Deleting this object changes nothing in etcd, and deletes no backup.'
        properties:
          apiVersion:
            description: externaletcd.io/v1alpha1.
            type: string
          kind:
            description: UnmanagedEtcd.
            type: string
          metadata:
            type: object
          spec:
            description: How to reach the etcd cluster.
            properties:
              allowUndelete:
                default: false
                description: 'Whether an EtcdKeyRestore may create missing keys, and hold the Lease of kube-controller-manager
                  meanwhile.


                  Nothing else ever writes to this etcd.'
                type: boolean
              endpoints:
                description: 'Client URLs of the members, such as https://192.0.2.1:2379.


                  Address the members directly. A Service or a load balancer stops routing to members that have
                  an alarm, as during the cutover of a migration.'
                items:
                  maxLength: 300
                  type: string
                  x-kubernetes-validations:
                  - message: must be the client URL of one member, with scheme and port, such as https://192.0.2.1:2379
                    rule: self.matches(r'^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}/?$')
                maxItems: 9
                minItems: 1
                type: array
                x-kubernetes-list-type: atomic
              helpers:
                description: Customizations for the pods that monitor and back up this etcd.
                properties:
                  podTemplate:
                    description: Customizations for the pods. A container named helper is merged into each of the
                      operator's containers.
                    properties:
                      metadata:
                        description: Labels and annotations for the pods.
                        properties:
                          annotations:
                            additionalProperties:
                              maxLength: 16384
                              type: string
                            description: Additional pod annotations. They cannot override annotations that the operator
                              sets.
                            maxProperties: 64
                            type: object
                          labels:
                            additionalProperties:
                              maxLength: 63
                              type: string
                            description: Additional pod labels. They cannot override labels that the operator sets.
                            maxProperties: 64
                            type: object
                        type: object
                      spec:
                        description: "Partial pod spec that is merged into the generated one, as with kubectl patch.\
                          \ Objects are merged. Lists such as containers and volumes are merged by name, and other\
                          \ lists are replaced. A null value removes a field.\n\n    spec:\n      nodeSelector:\
                          \ {disk: nvme}\n      tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]\n\
                          \      priorityClassName: system-cluster-critical\n      containers:\n      - name: log-shipper\n\
                          \        image: registry.example.com/shipper:1.4\n\nYou cannot override the command, image,\
                          \ ports or probes of the operator's containers, or the pod's host name, node name, restart\
                          \ policy or network settings. A null value cannot remove the containers or volumes.\n\n\
                          The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting."
                        type: object
                        x-kubernetes-preserve-unknown-fields: true
                      userIDs:
                        description: 'Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them.
                          Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller,
                          such as OpenShift''s security context constraints.


                          If omitted, the value is inherited from the members, whose default is Operator.'
                        enum:
                        - Operator
                        - Platform
                        type: string
                    type: object
                  resources:
                    description: 'Compute resources of each container. They replace the defaults: small requests,
                      and CPU and memory limits.


                      Restores, test restores and quorum recovery run etcd in a helper pod. They can need as much
                      memory as a member.'
                    properties:
                      limits:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Maximum resources that the container can use. For etcd, allow memory of at
                          least three times the database size, and avoid a CPU limit, because throttling can cause
                          leader elections.
                        maxProperties: 8
                        type: object
                      requests:
                        additionalProperties:
                          anyOf:
                          - type: integer
                          - type: string
                          maxLength: 32
                          pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                          x-kubernetes-int-or-string: true
                        description: Resources that the scheduler reserves for the container. If only limits are
                          set, requests default to them.
                        maxProperties: 8
                        type: object
                    type: object
                type: object
              image:
                default:
                  pullPolicy: IfNotPresent
                  repository: gcr.io/etcd-development/etcd
                description: 'The etcd image for the test restores of spec.verify: Restore. Its default tag is that
                  of status.version.'
                properties:
                  pullPolicy:
                    default: IfNotPresent
                    description: 'Image pull policy: Always, IfNotPresent or Never.'
                    enum:
                    - Always
                    - IfNotPresent
                    - Never
                    type: string
                  pullSecrets:
                    description: Secrets of type kubernetes.io/dockerconfigjson in the same namespace, for a private
                      registry.
                    items:
                      description: A reference to an object in the same namespace.
                      properties:
                        name:
                          description: Name of the object.
                          maxLength: 253
                          minLength: 1
                          type: string
                      required:
                      - name
                      type: object
                    maxItems: 16
                    type: array
                    x-kubernetes-list-map-keys:
                    - name
                    x-kubernetes-list-type: map
                  repository:
                    default: gcr.io/etcd-development/etcd
                    description: 'Image repository, optionally with a tag, a digest or both, such as registry.k8s.io/etcd:3.7.5-0.


                      Without a tag or digest, the tag is spec.version prefixed with "v". Otherwise, change both
                      fields together. The image must contain the etcd release in spec.version, with etcd, etcdctl
                      and etcdutl on its PATH.'
                    maxLength: 512
                    minLength: 1
                    type: string
                    x-kubernetes-validations:
                    - message: 'must be an image reference, such as registry.example/etcd, registry.k8s.io/etcd:3.7.5-0
                        or registry.example/etcd@sha256: followed by 64 hexadecimal digits'
                      rule: self.matches('^([][A-Za-z0-9.:-]+/)?[a-z0-9][a-z0-9._/-]*(:[A-Za-z0-9_][A-Za-z0-9._-]*)?(@[a-z0-9+._-]+:[0-9a-f]{32,})?$')
                type: object
              passwordRef:
                description: Secret with the keys username and password. The user needs the root role.
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
              tlsRef:
                description: Secret with etcd's CA in ca.crt and, optionally, a client certificate in tls.crt and
                  tls.key.
                properties:
                  name:
                    description: Name of the object.
                    maxLength: 253
                    minLength: 1
                    type: string
                required:
                - name
                type: object
            required:
            - endpoints
            type: object
            x-kubernetes-validations:
            - fieldPath: .endpoints
              message: must all have the same scheme
              rule: self.endpoints.all(url, url.startsWith('https:')) || self.endpoints.all(url, url.startsWith('http:'))
            - fieldPath: .tlsRef
              message: has no effect on http:// endpoints, which are not encrypted. Use https:// endpoints, or omit
                tlsRef
              rule: '!has(self.tlsRef) || !self.endpoints.exists(url, url.startsWith(''http:''))'
          status:
            default:
              observedGeneration: -1
            description: Observed state of the etcd cluster.
            properties:
              alarms:
                description: Active alarms, such as NOSPACE. The operator never disarms them.
                items:
                  maxLength: 512
                  type: string
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              certificateExpiresAt:
                description: Time when the client certificate in spec.tlsRef expires.
                format: date-time
                maxLength: 64
                type: string
              clusterID:
                description: etcd's cluster ID in hexadecimal, as etcdctl prints it.
                maxLength: 512
                type: string
              conditions:
                description: 'Conditions of the cluster. Ready: a quorum responds, and can be backed up. Degraded:
                  a problem needs attention, such as an alarm, a member that does not respond, or a client certificate
                  that expires soon.'
                items:
                  description: One aspect of the current state of the object.
                  properties:
                    lastTransitionTime:
                      description: Time when the status of the condition last changed.
                      format: date-time
                      maxLength: 64
                      type: string
                    message:
                      description: Human-readable description of the current state and of any action to take.
                      maxLength: 4096
                      type: string
                    observedGeneration:
                      description: The metadata.generation that this condition is based on.
                      type: integer
                    reason:
                      description: Machine-readable reason for the status, in CamelCase.
                      maxLength: 512
                      type: string
                    status:
                      description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                      enum:
                      - 'True'
                      - 'False'
                      - Unknown
                      type: string
                    type:
                      description: Type of the condition, such as Available.
                      maxLength: 316
                      type: string
                  required:
                  - type
                  - status
                  - reason
                  - message
                  - lastTransitionTime
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-map-keys:
                - type
                x-kubernetes-list-type: map
              dbSize:
                anyOf:
                - type: integer
                - type: string
                description: Size of the largest database file. It is updated when it has changed by a tenth.
                maxLength: 32
                x-kubernetes-int-or-string: true
              helpers:
                description: The image of helper pods. Omitted if the operator cannot determine it.
                properties:
                  image:
                    description: Name of the image.
                    maxLength: 4096
                    type: string
                  pullSecrets:
                    description: Names of the pull secrets that the operator adds to helper pods.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                required:
                - image
                type: object
              internal:
                description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                properties:
                  dataID:
                    description: Digest of the UID of the namespace kube-system in etcd. It changes if Kubernetes
                      is reinstalled.
                    maxLength: 512
                    type: string
                  discoveredEndpoints:
                    description: Client URLs from the member list that have responded, and are not in spec.endpoints.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  discoveredThrough:
                    description: The spec.endpoints that led to those URLs. Other endpoints can belong to another
                      cluster.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                  timelines:
                    description: Start of each timeline as TIMELINE.CLUSTER.TIME/timeline, oldest first.
                    items:
                      maxLength: 512
                      type: string
                    maxItems: 16
                    type: array
                    x-kubernetes-list-type: atomic
                type: object
              members:
                description: The members, according to etcd's member list.
                items:
                  description: An entry of etcd's member list.
                  properties:
                    name:
                      description: Name of the member.
                      maxLength: 512
                      type: string
                    role:
                      description: Role of the member. Omitted if it did not respond.
                      enum:
                      - Leader
                      - Follower
                      - Learner
                      type: string
                    url:
                      description: Client URL at which the member responded. Omitted if it did not respond.
                      maxLength: 512
                      type: string
                    version:
                      description: etcd version of the member.
                      maxLength: 512
                      type: string
                  required:
                  - name
                  type: object
                maxItems: 16
                type: array
                x-kubernetes-list-type: atomic
              message:
                description: Explanation of the phase, including any action to take.
                maxLength: 4096
                type: string
              observedGeneration:
                description: The metadata.generation that this status is based on. It is -1 until the operator has
                  processed the object.
                type: integer
              phase:
                description: 'State in one word. Pending: etcd has not been checked yet. Ready: a quorum responds,
                  and can be backed up. Degraded: the same, but a problem needs attention. Unavailable: etcd is
                  unreachable, has no quorum, or cannot be used. Unknown: the pod that checks etcd does not run
                  or respond.'
                enum:
                - Pending
                - Ready
                - Degraded
                - Unavailable
                - Unknown
                type: string
              quorum:
                description: Number of responding voters out of all voters, such as 3/3.
                maxLength: 512
                type: string
              quota:
                anyOf:
                - type: integer
                - type: string
                description: etcd's storage quota. Omitted before etcd 3.6, which does not report it.
                maxLength: 32
                x-kubernetes-int-or-string: true
              timelineID:
                description: ID of the timeline that new backups belong to. It changes if etcd is reinstalled or
                  restored.
                maxLength: 512
                type: string
              version:
                description: Lowest etcd version that any responding member runs.
                maxLength: 512
                type: string
            type: object
        required:
        - spec
        type: object
        x-kubernetes-validations:
        - message: 'metadata.name must have at most 42 characters: helper pods are named after it'
          rule: size(self.metadata.name) <= 42
    served: true
    storage: true
    subresources:
      status: {}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
rules:
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters
  verbs:
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdbackupschedules
  verbs:
  - get
  - list
  - watch
- apiGroups:
  - externaletcd.io
  resources:
  - unmanagedetcds
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdkeyrestores
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdrestores
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdmigrations
  verbs:
  - get
  - list
  - watch
  - patch
- apiGroups:
  - ''
  resources:
  - namespaces
  verbs:
  - get
- apiGroups:
  - externaletcd.io
  resources:
  - apiserverbindings
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdbackups
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdbackups/status
  verbs:
  - patch
- apiGroups:
  - batch
  resources:
  - jobs
  verbs:
  - get
  - list
  - watch
  - create
  - delete
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters/status
  - etcdbackupschedules/status
  - etcdrestores/status
  - etcdkeyrestores/status
  - apiserverbindings/status
  - etcdmigrations/status
  - unmanagedetcds/status
  verbs:
  - patch
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters/finalizers
  verbs:
  - update
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resources:
  - statefulsets
  - deployments
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - apps
  resources:
  - replicasets
  - controllerrevisions
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - configmaps
  - secrets
  - services
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - persistentvolumeclaims
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - policy
  resources:
  - poddisruptionbudgets
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - networking.k8s.io
  resources:
  - networkpolicies
  verbs:
  - get
  - list
  - watch
  - create
  - patch
  - delete
- apiGroups:
  - cert-manager.io
  resources:
  - certificaterequests
  verbs:
  - list
  - create
  - delete
- apiGroups:
  - ''
  resources:
  - limitranges
  - resourcequotas
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - events
  verbs:
  - list
  - create
- apiGroups:
  - ''
  resources:
  - nodes
  verbs:
  - get
  - list
- apiGroups:
  - discovery.k8s.io
  resources:
  - endpointslices
  verbs:
  - list
- apiGroups:
  - ''
  resources:
  - persistentvolumes
  verbs:
  - get
  - list
  - patch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: external-etcd-operator-view
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
    rbac.authorization.k8s.io/aggregate-to-view: 'true'
rules:
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters
  - etcdclusters/status
  - etcdclusters/scale
  - etcdbackups
  - etcdbackups/status
  - etcdbackupschedules
  - etcdbackupschedules/status
  - etcdrestores
  - etcdrestores/status
  - etcdkeyrestores
  - etcdkeyrestores/status
  - apiserverbindings
  - apiserverbindings/status
  - etcdmigrations
  - etcdmigrations/status
  - unmanagedetcds
  - unmanagedetcds/status
  verbs:
  - get
  - list
  - watch
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: external-etcd-operator-edit
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
    rbac.authorization.k8s.io/aggregate-to-edit: 'true'
rules:
- apiGroups:
  - externaletcd.io
  resources:
  - etcdclusters
  - etcdclusters/scale
  - etcdbackups
  - etcdbackupschedules
  - etcdrestores
  - etcdkeyrestores
  - apiserverbindings
  - etcdmigrations
  - unmanagedetcds
  verbs:
  - create
  - update
  - patch
  - delete
  - deletecollection
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: ClusterRole
  name: external-etcd-operator
subjects:
- kind: ServiceAccount
  name: external-etcd-operator
  namespace: external-etcd-operator
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: external-etcd-operator-runtime
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
rules:
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  verbs:
  - create
- apiGroups:
  - coordination.k8s.io
  resources:
  - leases
  resourceNames:
  - external-etcd-operator
  verbs:
  - get
  - patch
  - update
- apiGroups:
  - ''
  resources:
  - pods
  verbs:
  - get
- apiGroups:
  - ''
  resources:
  - secrets
  verbs:
  - get
  - create
  - patch
  - delete
- apiGroups:
  - ''
  resources:
  - configmaps
  verbs:
  - list
  - create
- apiGroups:
  - ''
  resources:
  - configmaps
  resourceNames:
  - kube-root-ca.crt
  verbs:
  - get
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: external-etcd-operator-runtime
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
roleRef:
  apiGroup: rbac.authorization.k8s.io
  kind: Role
  name: external-etcd-operator-runtime
subjects:
- kind: ServiceAccount
  name: external-etcd-operator
  namespace: external-etcd-operator
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: external-etcd-operator
  namespace: external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  replicas: 2
  selector:
    matchLabels:
      app.kubernetes.io/name: external-etcd-operator
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
  template:
    metadata:
      labels:
        app.kubernetes.io/name: external-etcd-operator
      annotations:
        kubectl.kubernetes.io/default-container: operator
    spec:
      serviceAccountName: external-etcd-operator
      automountServiceAccountToken: true
      enableServiceLinks: false
      terminationGracePeriodSeconds: 30
      securityContext:
        runAsGroup: 65532
        runAsNonRoot: true
        runAsUser: 65532
        seccompProfile:
          type: RuntimeDefault
      containers:
      - name: operator
        image: external-etcd-operator:0.3.0
        imagePullPolicy: IfNotPresent
        env:
        - name: POD_NAME
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: LEASE_NAMESPACE
          valueFrom:
            fieldRef:
              fieldPath: metadata.namespace
        - name: WATCH_NAMESPACES
          value: ''
        - name: ROLLOUT_MODE
          value: Automatic
        - name: ROLLOUT_MAX_CONCURRENT
          value: '1'
        - name: KUBE_API_QPS
          value: '100'
        - name: KUBE_API_BURST
          value: '200'
        - name: LEASE_DURATION_SECONDS
          value: '30'
        - name: LOG_LEVEL
          value: info
        ports:
        - name: http
          containerPort: 8080
        startupProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 1
          failureThreshold: 60
        livenessProbe:
          httpGet:
            path: /healthz
            port: http
          periodSeconds: 10
          timeoutSeconds: 5
          failureThreshold: 6
        readinessProbe:
          httpGet:
            path: /readyz
            port: http
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 512Mi
          requests:
            cpu: 50m
            memory: 128Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        terminationMessagePolicy: FallbackToLogsOnError
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/name: external-etcd-operator
        matchLabelKeys:
        - pod-template-hash
        maxSkew: 1
        topologyKey: kubernetes.io/hostname
        whenUnsatisfiable: ScheduleAnyway
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata:
  name: bindings.external-etcd-operator.external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  failurePolicy: Ignore
  paramKind:
    apiVersion: externaletcd.io/v1alpha1
    kind: ApiServerBinding
  matchConstraints:
    resourceRules:
    - apiGroups:
      - apps
      apiVersions:
      - v1
      operations:
      - CREATE
      - UPDATE
      resources:
      - deployments
      - statefulsets
  matchConditions:
  - name: not-an-operator
    expression: '!request.userInfo.username.endsWith('':external-etcd-operator'')'
  variables:
  - name: target
    expression: 'params.spec.target[?(request.kind.kind == ''Deployment'' ? ''deployment'' : ''statefulSet'')].orValue({})'
  - name: isBound
    expression: variables.target.?name.orValue('') == object.metadata.name && size(params.?status.?arguments.orValue([]))
      > 0 && !has(params.metadata.deletionTimestamp)
  - name: lines
    expression: '[params.status.arguments.join('' '')] + [object, oldObject].map(workload, workload == null ? ''''
      : workload.spec.template.spec.containers.filter(container, container.name == variables.target.container ||
      !workload.spec.template.spec.containers.exists(other, other.name == variables.target.container)) .map(container,
      (container.?command.orValue([]) + container.?args.orValue([])).join('' '')).join('' ''))'
  - name: servers
    expression: variables.lines.map(line, line.findAll('--etcd[-_]servers[= ][^ ]*').map(flag, flag.substring(15))
      .join(',').split(',').filter(server, server != ''))
  - name: prefixes
    expression: variables.lines.map(line, ('--etcd-prefix=/registry ' + line).findAll('--etcd[-_]prefix[= ][^ ]*'))
      .map(flags, flags[size(flags) - 1].substring(14).split('/').filter(part, part != ''))
  - name: overriddenResources
    expression: variables.lines.map(line, line.findAll('--etcd[-_]servers[-_]overrides[= ][^ ]*') .map(flag, flag.substring(25)).join(',').split(',')
      .filter(entry, entry != '').map(entry, entry.split('#')[0]))
  - name: addsOverride
    expression: variables.overriddenResources[1].exists(resource, !(resource in variables.overriddenResources[0]
      + variables.overriddenResources[2])) && !(oldObject == null && params.status.?conditions.orValue([]).exists(item,
      item.reason == 'OverridesSet'))
  - name: isUnchanged
    expression: variables.servers[1] == variables.servers[2] && variables.prefixes[1] == variables.prefixes[2]
  - name: clusterURL
    expression: '''^https?://'' + params.spec.clusterRef.name + ''(-[0-9]+[.]'' + params.spec.clusterRef.name +
      ''-peers)?[.]'' + params.spec.clusterRef.?namespace.orValue(params.metadata.namespace) + ''[.]svc[.:]'''
  - name: usesCluster
    expression: variables.prefixes[1] == variables.prefixes[0] && variables.servers[1].all(server, server in variables.servers[0]
      || server.matches(variables.clusterURL))
  validations:
  - expression: '!variables.isBound || (!variables.addsOverride && (variables.isUnchanged || size(variables.servers[1])
      == 0 || variables.usesCluster))'
    messageExpression: '''This API server stores its data in EtcdCluster '' + params.spec.clusterRef.name + ''.
      With another etcd, prefix '' + ''or override, it would serve old data, and its writes would be stranded. Put
      these flags into the manifest: '' + variables.lines[0] + ''. To move it on purpose, first delete ApiServerBinding
      '' + params.metadata.name + ''.'''
    reason: Forbidden
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata:
  name: bindings.external-etcd-operator.external-etcd-operator
  labels:
    app.kubernetes.io/name: external-etcd-operator
    app.kubernetes.io/part-of: external-etcd-operator
    app.kubernetes.io/instance: external-etcd-operator
    app.kubernetes.io/version: 0.3.0
spec:
  policyName: bindings.external-etcd-operator.external-etcd-operator
  validationActions:
  - Deny
  paramRef:
    selector: {}
    parameterNotFoundAction: Allow
