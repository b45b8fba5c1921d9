# Generated from operator/etcd_operator/api by hack/generate; edit the models instead.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: etcdclusters.externaletcd.io
spec:
  group: externaletcd.io
  scope: Namespaced
  names:
    kind: EtcdCluster
    listKind: EtcdClusterList
    plural: etcdclusters
    singular: etcdcluster
    shortNames:
      - etcd
    categories:
      - externaletcd
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - name: Members
          type: integer
          jsonPath: .spec.members
          description: Desired members
        - name: Ready
          type: integer
          jsonPath: .status.readyMembers
          description: Healthy voters
        - name: Tolerates
          type: integer
          jsonPath: .status.toleratedFailures
          description: Members that can fail without loss of quorum
        - name: Leader
          type: string
          jsonPath: .status.leader
          description: Name of the leader
        - name: Version
          type: string
          jsonPath: .status.version
          description: Lowest running version
        - name: Status
          type: string
          jsonPath: .status.phase
          description: Current phase
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
          description: Time since creation
        - name: Message
          type: string
          jsonPath: .status.message
          description: Details of the phase
          priority: 1
      subresources:
        status: {}
        scale:
          specReplicasPath: .spec.members
          statusReplicasPath: .status.readyMembers
          labelSelectorPath: .status.selector
      schema:
        openAPIV3Schema:
          description: |-
            EtcdCluster is an etcd cluster that the operator creates, secures with TLS and keeps healthy.

            A minimal example:

                apiVersion: externaletcd.io/v1alpha1
                kind: EtcdCluster
                metadata: {name: tenant-a}
                spec: {members: 3}

            Clients connect to the Service with the same name, using the certificates in the Secret <name>-client.
          type: object
          properties:
            apiVersion:
              type: string
              description: externaletcd.io/v1alpha1.
            kind:
              type: string
              description: EtcdCluster.
            metadata:
              type: object
            spec:
              description: Desired state of the etcd cluster.
              type: object
              properties:
                members:
                  description: |-
                    Number of members: 1, 3, 5 or 7, which tolerate 0, 1, 2 or 3 failures. Use 1 only for testing.

                    Even numbers are rejected because they add no fault tolerance. You can also set this field with kubectl scale.
                  type: integer
                  x-kubernetes-validations:
                    - message: 'must be 1, 3, 5 or 7: an even number of members adds no fault tolerance'
                      rule: self < 1 || self > 7 || self % 2 == 1
                    - message: 'must be 1, 3, 5 or 7: more than 7 members slow down writes'
                      rule: self <= 7
                    - message: 'must be 1, 3, 5 or 7: to stop the cluster and keep its data, set spec.hibernation.enabled
                        to true'
                      rule: self >= 1
                  default: 3
                version:
                  description: |-
                    etcd version, without a leading "v". Releases from 3.5.11 to 3.7 are accepted. Prefer the latest patches.

                    A running cluster can change to another patch release or to the next minor version, with a rolling restart. You can return to the previous version while at least one member still runs it. After that, returning to the previous minor version requires spec.allowDowngradeTo.
                  type: string
                  minLength: 1
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: must be a full version of etcd 3.5, 3.6 or 3.7 without a leading v, such as 3.7.5.
                        To choose an image tag, set spec.image.repository
                      rule: self.matches('^3[.][567][.](0|[1-9][0-9]{0,2})$')
                    - message: 'must be at least 3.5.11: older releases lack the health endpoints /livez and /readyz'
                      rule: '!self.matches(''^3[.]5[.]([0-9]|10)$'')'
                  default: 3.7.5
                allowDowngradeTo:
                  description: |-
                    Consent to downgrade to this minor version, such as "3.6". Set it together with spec.version, and remove it afterward. To cancel the downgrade, set spec.version back.

                    Backups from the newer minor version cannot be restored into the downgraded cluster. A cluster with in-memory storage cannot be downgraded.
                  type: string
                  enum:
                    - '3.5'
                    - '3.6'
                image:
                  description: Container image for etcd.
                  type: object
                  properties:
                    repository:
                      description: |-
                        Image repository, optionally with a tag, a digest or both, such as registry.k8s.io/etcd:3.7.5-0.

                        Without a tag or digest, the tag is spec.version prefixed with "v". Otherwise, change both fields together. The image must contain the etcd release in spec.version, with etcd, etcdctl and etcdutl on its PATH.
                      type: string
                      minLength: 1
                      maxLength: 512
                      x-kubernetes-validations:
                        - message: 'must be an image reference, such as registry.example/etcd, registry.k8s.io/etcd:3.7.5-0
                            or registry.example/etcd@sha256: followed by 64 hexadecimal digits'
                          rule: self.matches('^([][A-Za-z0-9.:-]+/)?[a-z0-9][a-z0-9._/-]*(:[A-Za-z0-9_][A-Za-z0-9._-]*)?(@[a-z0-9+._-]+:[0-9a-f]{32,})?$')
                      default: gcr.io/etcd-development/etcd
                    pullPolicy:
                      description: 'Image pull policy: Always, IfNotPresent or Never.'
                      type: string
                      enum:
                        - Always
                        - IfNotPresent
                        - Never
                      default: IfNotPresent
                    pullSecrets:
                      description: Secrets of type kubernetes.io/dockerconfigjson in the same namespace, for a private
                        registry.
                      type: array
                      maxItems: 16
                      x-kubernetes-list-map-keys:
                        - name
                      x-kubernetes-list-type: map
                      items:
                        description: A reference to an object in the same namespace.
                        type: object
                        required:
                          - name
                        properties:
                          name:
                            description: Name of the object.
                            type: string
                            minLength: 1
                            maxLength: 253
                  default:
                    repository: gcr.io/etcd-development/etcd
                    pullPolicy: IfNotPresent
                storage:
                  description: Storage for each member.
                  type: object
                  properties:
                    size:
                      description: |-
                        Size of each member's volume. If omitted, a new cluster gets 8Gi, and an existing one keeps its size.

                        A larger size expands the volumes. If the StorageClass cannot do that, or if the size is smaller, the operator replaces the members one at a time with new volumes, which requires at least three members.

                        Allow twice spec.options.quotaBackendBytes, because defragmentation writes a second copy of the database. Add room for the write-ahead log: 384 MB, plus spec.options.snapshotCount times the size of a write. That is at most 3.3Gi with the defaults.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                        - message: 'must be a quantity of at least 128Mi, such as 8Gi: etcd preallocates two 64
                            MB write-ahead log files'
                          rule: '!string(self).matches(''[eE][+-]?[0-9]{3}'') && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity(''128Mi''))
                            >= 0'
                      anyOf:
                        - type: integer
                        - type: string
                    storageClassName:
                      description: |-
                        StorageClass of the volumes. If omitted, the default StorageClass is used.

                        If you set another class, the operator replaces the members one at a time with new volumes. If you remove the field, the existing volumes stay.

                        etcd syncs every write to disk. Local SSDs work best, and network file systems are not suitable.
                      type: string
                      minLength: 1
                      maxLength: 253
                    medium:
                      description: |-
                        Storage medium. Disk gives each member a persistent volume. Memory uses a tmpfs of the given size. Immutable.

                        Use Memory only for data that you can afford to lose. A member whose pod is deleted loses its data and is replaced, which requires at least three members. If more than half of the pods are lost at once, all data is lost permanently. The data counts toward the memory usage of the etcd container, so include it in spec.resources.limits.memory.
                      type: string
                      enum:
                        - Disk
                        - Memory
                      x-kubernetes-validations:
                        - message: 'is immutable: to use another medium, restore a backup into a new EtcdCluster'
                          rule: self == oldSelf
                      default: Disk
                    deletionPolicy:
                      description: |-
                        What happens to member volumes when the EtcdCluster is deleted or scaled down, or when a volume is replaced.

                        Retain keeps them, and a new EtcdCluster with the same name adopts them and their data. Delete deletes them. After a scale-down, a volume with old data, such as pre-restore data, is kept until spec.healing.oldDataRetention expires. When a volume is replaced, or the PVCs or the namespace are deleted, Retain keeps the PersistentVolume without its PVC. With Delete and no spec.bootstrap.from, a new cluster starts empty even if an earlier one has left volumes. The value at the end of a deletion applies. A deletion with --cascade=orphan keeps the volumes, and so does one while an API server that was bound may still run.
                      type: string
                      enum:
                        - Retain
                        - Delete
                      default: Retain
                  default:
                    medium: Disk
                    deletionPolicy: Retain
                resources:
                  description: Compute resources of each member's etcd container.
                  type: object
                  default:
                    requests:
                      cpu: 100m
                      memory: 256Mi
                  properties:
                    requests:
                      description: Resources that the scheduler reserves for the container. If only limits are set,
                        requests default to them.
                      type: object
                      maxProperties: 8
                      additionalProperties:
                        maxLength: 32
                        pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                    limits:
                      description: Maximum resources that the container can use. For etcd, allow memory of at least
                        three times the database size, and avoid a CPU limit, because throttling can cause leader
                        elections.
                      type: object
                      maxProperties: 8
                      additionalProperties:
                        maxLength: 32
                        pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                options:
                  description: etcd configuration.
                  type: object
                  x-kubernetes-validations:
                    - message: electionTimeout must be at least five times heartbeatInterval, or etcd does not start
                      rule: '!(self.heartbeatInterval.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')
                        && self.electionTimeout.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$''))
                        || [(self.heartbeatInterval.contains(''d'') ? timestamp(86400 * int(self.heartbeatInterval.split(''d'')[0]))
                        - timestamp(0) + duration(''0s'' + self.heartbeatInterval.substring(self.heartbeatInterval.indexOf(''d'')
                        + 1)) : duration(self.heartbeatInterval))].all(beat, (self.electionTimeout.contains(''d'')
                        ? timestamp(86400 * int(self.electionTimeout.split(''d'')[0])) - timestamp(0) + duration(''0s''
                        + self.electionTimeout.substring(self.electionTimeout.indexOf(''d'') + 1)) : duration(self.electionTimeout))
                        >= beat + beat + beat + beat + beat)'
                  properties:
                    quotaBackendBytes:
                      description: |-
                        Database size at which etcd rejects writes until space is freed.

                        Keep it well below spec.storage.size, and below 8Gi, the maximum that etcd recommends.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                        - message: must be a quantity of at least 1Mi, such as 2Gi
                          rule: '!string(self).matches(''[eE][+-]?[0-9]{3}'') && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity(''1Mi''))
                            >= 0'
                      default: 2Gi
                      anyOf:
                        - type: integer
                        - type: string
                    heartbeatInterval:
                      description: Interval between leader heartbeats. Set it to about the longest round-trip time
                        between members.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 10ms, such as 100ms. The units are d, h, m, s
                            and ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''10ms'')'
                      default: 100ms
                    electionTimeout:
                      description: |-
                        How long a follower waits for a heartbeat before starting an election. At least five times heartbeatInterval.

                        A shorter timeout replaces a failed leader sooner, but a slow disk or network can then cause needless elections.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at most 50s (etcd's limit), such as 1s or 1500ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) <= duration(''50s'')'
                      default: 1s
                    snapshotCount:
                      description: |-
                        Number of writes after which etcd takes a snapshot and truncates its log.

                        The write-ahead log keeps all writes since the last snapshot, and each can have 1.5Mi. Higher values therefore need a larger volume, and more memory. The default fits the default spec.storage.size.
                      type: integer
                      minimum: 1
                      maximum: 10000000
                      default: 2000
                    autoCompaction:
                      description: Automatic compaction of the key history. The default does not affect a kube-apiserver
                        that compacts by itself.
                      type: object
                      x-kubernetes-validations:
                        - message: retention must be a duration such as 1h if mode is Periodic. To disable compaction,
                            set mode to Disabled
                          rule: self.mode != 'Periodic' || (string(self.retention).matches('^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$')
                            && string(self.retention).matches('[1-9]'))
                        - message: retention must be a number of revisions such as 1000 if mode is Revision. To
                            disable compaction, set mode to Disabled
                          rule: self.mode != 'Revision' || string(self.retention).matches('^[1-9][0-9]{0,17}$')
                      properties:
                        mode:
                          description: |-
                            Compaction mode. Periodic retains history for a period of time. Revision retains a number of revisions.

                            With Disabled, a client must compact the history. Otherwise the database grows until it reaches its quota.
                          type: string
                          enum:
                            - Periodic
                            - Revision
                            - Disabled
                          default: Periodic
                        retention:
                          description: |-
                            How much history to keep at least: a duration such as 1h with Periodic, a number such as 1000 with Revision.

                            Periodic compacts once per retention period, or hourly if that is shorter. The quota must therefore hold the writes of up to two periods. A kube-apiserver needs at least 5m.
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          default: 30m
                          anyOf:
                            - type: integer
                            - type: string
                      default:
                        mode: Periodic
                        retention: 30m
                    httpOnClientPort:
                      description: |-
                        Whether members serve HTTP, including the JSON gateway, on port 2379 in addition to gRPC. Without client TLS, they always do.

                        Port 2382 always serves HTTP. Enable this field for HTTP clients that discover members, such as Patroni, because members advertise port 2379. With TLS, gRPC then goes through etcd's HTTP server, where heavy reads can delay watches. Leave it off for a kube-apiserver.
                      type: boolean
                      default: false
                    extra:
                      description: |-
                        Additional settings, using the keys of the etcd configuration file for spec.version.

                            extra:
                              max-request-bytes: 3145728
                              log-level: debug

                        Keys that the operator manages are rejected, and the error explains what to use instead. Keys unknown to the etcd version are not applied, and the Progressing condition reports them. A value can have at most 2048 characters, and all settings together at most 16 KiB as JSON.
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                      properties:
                        advertise-client-urls:
                          description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                            see status.endpoints.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        auto-compaction-mode:
                          description: 'Managed by the operator and cannot be set: use spec.options.autoCompaction.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.options.autoCompaction'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        auto-compaction-retention:
                          description: 'Managed by the operator and cannot be set: use spec.options.autoCompaction.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.options.autoCompaction'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        client-transport-security:
                          description: 'Managed by the operator and cannot be set: use spec.tls.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.tls'
                              rule: 'false'
                        data-dir:
                          description: 'Managed by the operator and cannot be set: use spec.storage.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.storage'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery:
                          description: 'Managed by the operator and cannot be set: members discover each other through
                            a headless Service.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: members discover each other through a headless
                                Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery-config:
                          description: 'Managed by the operator and cannot be set: members discover each other through
                            a headless Service.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: members discover each other through a headless
                                Service'
                              rule: 'false'
                        discovery-proxy:
                          description: 'Managed by the operator and cannot be set: members discover each other through
                            a headless Service.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: members discover each other through a headless
                                Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery-srv:
                          description: 'Managed by the operator and cannot be set: members discover each other through
                            a headless Service.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: members discover each other through a headless
                                Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery-srv-name:
                          description: 'Managed by the operator and cannot be set: members discover each other through
                            a headless Service.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: members discover each other through a headless
                                Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        election-timeout:
                          description: 'Managed by the operator and cannot be set: use spec.options.electionTimeout.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.options.electionTimeout'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        enable-log-rotation:
                          description: 'Managed by the operator and cannot be set: failure diagnosis depends on
                            the log format, so only log-level can be changed.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: failure diagnosis depends on the log format,
                                so only log-level can be changed'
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
                          description: 'Managed by the operator and cannot be set: use spec.options.heartbeatInterval.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.options.heartbeatInterval'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-advertise-peer-urls:
                          description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                            see status.endpoints.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-cluster:
                          description: 'Managed by the operator and cannot be set: use spec.members.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.members'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-cluster-state:
                          description: 'Managed by the operator and cannot be set: use spec.members.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.members'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-cluster-token:
                          description: 'Managed by the operator and cannot be set: use spec.members.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.members'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-client-http-urls:
                          description: 'Managed by the operator and cannot be set: use spec.options.httpOnClientPort.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.options.httpOnClientPort'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-client-urls:
                          description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                            see status.endpoints.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-metrics-urls:
                          description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                            see status.endpoints.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-peer-urls:
                          description: 'Managed by the operator and cannot be set: addresses and ports are fixed,
                            see status.endpoints.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: addresses and ports are fixed, see status.endpoints'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        log-format:
                          description: 'Managed by the operator and cannot be set: failure diagnosis depends on
                            the log format, so only log-level can be changed.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: failure diagnosis depends on the log format,
                                so only log-level can be changed'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        log-outputs:
                          description: 'Managed by the operator and cannot be set: failure diagnosis depends on
                            the log format, so only log-level can be changed.'
                          type: array
                          maxItems: 8
                          x-kubernetes-list-type: atomic
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: failure diagnosis depends on the log format,
                                so only log-level can be changed'
                              rule: 'false'
                          items:
                            maxLength: 2048
                            x-kubernetes-int-or-string: true
                            anyOf:
                              - type: integer
                              - type: string
                        log-rotation-config-json:
                          description: 'Managed by the operator and cannot be set: failure diagnosis depends on
                            the log format, so only log-level can be changed.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: failure diagnosis depends on the log format,
                                so only log-level can be changed'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        logger:
                          description: 'Managed by the operator and cannot be set: failure diagnosis depends on
                            the log format, so only log-level can be changed.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: failure diagnosis depends on the log format,
                                so only log-level can be changed'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        max-learners:
                          description: 'Managed by the operator and cannot be set: different values would make the
                            members diverge permanently.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: different values would make the members diverge
                                permanently'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        name:
                          description: 'Managed by the operator and cannot be set: members are named after the EtcdCluster.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: members are named after the EtcdCluster'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        peer-transport-security:
                          description: 'Managed by the operator and cannot be set: use spec.tls.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.tls'
                              rule: 'false'
                        quota-backend-bytes:
                          description: 'Managed by the operator and cannot be set: use spec.options.quotaBackendBytes.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.options.quotaBackendBytes'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        self-signed-cert-validity:
                          description: 'Managed by the operator and cannot be set: use spec.tls.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.tls'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        snapshot-count:
                          description: 'Managed by the operator and cannot be set: use spec.options.snapshotCount.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.options.snapshotCount'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        strict-reconfig-check:
                          description: 'Managed by the operator and cannot be set: without this check, a membership
                            change could cause a loss of quorum.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: without this check, a membership change could
                                cause a loss of quorum'
                              rule: 'false'
                        unsafe-no-fsync:
                          description: 'Managed by the operator and cannot be set: acknowledged writes would be
                            lost in a power failure.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: acknowledged writes would be lost in a power
                                failure'
                              rule: 'false'
                        wal-dir:
                          description: 'Managed by the operator and cannot be set: use spec.storage.'
                          maxLength: 2048
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is managed by the operator: use spec.storage'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                  default:
                    quotaBackendBytes: 2Gi
                    heartbeatInterval: 100ms
                    electionTimeout: 1s
                    snapshotCount: 2000
                    autoCompaction:
                      mode: Periodic
                      retention: 30m
                    httpOnClientPort: false
                tls:
                  description: TLS encryption and authentication. Enabled by default.
                  type: object
                  x-kubernetes-validations:
                    - message: renewBefore must be shorter than certificateDuration
                      rule: '!(self.certificateDuration.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')
                        && self.renewBefore.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')) ||
                        (self.renewBefore.contains(''d'') ? timestamp(86400 * int(self.renewBefore.split(''d'')[0]))
                        - timestamp(0) + duration(''0s'' + self.renewBefore.substring(self.renewBefore.indexOf(''d'')
                        + 1)) : duration(self.renewBefore)) < (self.certificateDuration.contains(''d'') ? timestamp(86400
                        * int(self.certificateDuration.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.certificateDuration.substring(self.certificateDuration.indexOf(''d'')
                        + 1)) : duration(self.certificateDuration))'
                    - message: caRenewBefore must be shorter than caDuration
                      rule: '!(self.caDuration.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')
                        && self.caRenewBefore.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$''))
                        || (self.caRenewBefore.contains(''d'') ? timestamp(86400 * int(self.caRenewBefore.split(''d'')[0]))
                        - timestamp(0) + duration(''0s'' + self.caRenewBefore.substring(self.caRenewBefore.indexOf(''d'')
                        + 1)) : duration(self.caRenewBefore)) < (self.caDuration.contains(''d'') ? timestamp(86400
                        * int(self.caDuration.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.caDuration.substring(self.caDuration.indexOf(''d'')
                        + 1)) : duration(self.caDuration))'
                  properties:
                    peer:
                      description: TLS between members.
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
                      properties:
                        mode:
                          description: |-
                            Source of peer certificates. Cannot be changed to or from Disabled.

                            Managed: the operator issues and renews them with a CA dedicated to this EtcdCluster. Provided: it uses the CA in secretRef. Issuer: it requests them from the cert-manager issuer in issuerRef. Disabled: peer traffic is neither encrypted nor authenticated; use only for testing.

                            Provided and Issuer require etcd 3.5.15 or later, which accepts only the members' own common name on the peer port.
                          type: string
                          enum:
                            - Managed
                            - Provided
                            - Issuer
                            - Disabled
                          x-kubernetes-validations:
                            - message: 'cannot be changed to or from Disabled: members would lose contact. Create
                                a new EtcdCluster instead'
                              rule: (self == 'Disabled') == (oldSelf == 'Disabled')
                          default: Managed
                        secretRef:
                          description: |-
                            Secret with a self-signed CA certificate in tls.crt and its key in tls.key, both PEM. Required for mode Provided.

                            You can use the Secret of a cert-manager Certificate with isCA set. Replacing the CA starts a CA rotation.
                          type: object
                          required:
                            - name
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                        issuerRef:
                          description: |-
                            The cert-manager issuer that signs the certificates. Required for mode Issuer.

                            Changing the issuer or its root CA starts a CA rotation.
                          type: object
                          required:
                            - name
                          x-kubernetes-validations:
                            - message: kind must be Issuer or ClusterIssuer. For an external issuer, also set group
                              rule: self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']
                          properties:
                            name:
                              description: Name of the issuer. A namespaced issuer must be in the namespace of the
                                EtcdCluster.
                              type: string
                              minLength: 1
                              maxLength: 253
                            kind:
                              description: 'Kind of the issuer: Issuer, ClusterIssuer, or the kind of an external
                                issuer.'
                              type: string
                              minLength: 1
                              maxLength: 63
                              default: Issuer
                            group:
                              description: API group of the issuer.
                              type: string
                              minLength: 1
                              maxLength: 253
                              default: cert-manager.io
                        allowClusterIssuer:
                          description: Consent to use an issuer whose kind contains Cluster, such as a ClusterIssuer.
                            Unless an approval policy prevents it, anyone who may create a Certificate in any namespace
                            can then act as root or as a member, and use all keys.
                          type: boolean
                        caRef:
                          description: |-
                            Secret with the issuer's root CA certificate in ca.crt, as PEM. Set it if the issuer does not return its root CA.

                            If it is set, certificates from other CAs are rejected.
                          type: object
                          required:
                            - name
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                      default:
                        mode: Managed
                    client:
                      description: TLS between clients and members.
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
                      properties:
                        mode:
                          description: |-
                            Source of server and client certificates. Cannot be changed to or from Disabled.

                            Managed: the operator issues and renews them, and clients use the Secret <name>-client. Provided: the operator uses the CA in secretRef. Issuer: it requests them from the cert-manager issuer in issuerRef. With Provided and Issuer, every client certificate from the same root CA is accepted, so clients of clusters that share a CA can access all of those clusters; see sharedWithNamespaces. Disabled: anyone who can reach the Service can read and write all keys; use only for testing.
                          type: string
                          enum:
                            - Managed
                            - Provided
                            - Issuer
                            - Disabled
                          x-kubernetes-validations:
                            - message: 'cannot be changed to or from Disabled: clients would lose access. Create
                                a new EtcdCluster instead'
                              rule: (self == 'Disabled') == (oldSelf == 'Disabled')
                          default: Managed
                        secretRef:
                          description: |-
                            Secret with a self-signed CA certificate in tls.crt and its key in tls.key, both PEM. Required for mode Provided.

                            You can use the Secret of a cert-manager Certificate with isCA set. Replacing the CA starts a CA rotation.
                          type: object
                          required:
                            - name
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                        issuerRef:
                          description: |-
                            The cert-manager issuer that signs the certificates. Required for mode Issuer.

                            Changing the issuer or its root CA starts a CA rotation.
                          type: object
                          required:
                            - name
                          x-kubernetes-validations:
                            - message: kind must be Issuer or ClusterIssuer. For an external issuer, also set group
                              rule: self.group != 'cert-manager.io' || self.kind in ['Issuer', 'ClusterIssuer']
                          properties:
                            name:
                              description: Name of the issuer. A namespaced issuer must be in the namespace of the
                                EtcdCluster.
                              type: string
                              minLength: 1
                              maxLength: 253
                            kind:
                              description: 'Kind of the issuer: Issuer, ClusterIssuer, or the kind of an external
                                issuer.'
                              type: string
                              minLength: 1
                              maxLength: 63
                              default: Issuer
                            group:
                              description: API group of the issuer.
                              type: string
                              minLength: 1
                              maxLength: 253
                              default: cert-manager.io
                        allowClusterIssuer:
                          description: Consent to use an issuer whose kind contains Cluster, such as a ClusterIssuer.
                            Unless an approval policy prevents it, anyone who may create a Certificate in any namespace
                            can then act as root or as a member, and use all keys.
                          type: boolean
                        caRef:
                          description: |-
                            Secret with the issuer's root CA certificate in ca.crt, as PEM. Set it if the issuer does not return its root CA.

                            If it is set, certificates from other CAs are rejected.
                          type: object
                          required:
                            - name
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                        extraSANs:
                          description: Additional DNS names and IP addresses for the server certificates, such as
                            those of your own load balancer.
                          type: array
                          maxItems: 32
                          x-kubernetes-list-type: set
                          items:
                            type: string
                            minLength: 1
                            maxLength: 253
                            x-kubernetes-validations:
                              - message: must be an IP address or a DNS name in lowercase, such as etcd.example.com
                                  or *.example.com
                                rule: isIP(self) || self.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        rotationGracePeriod:
                          description: |-
                            How long a client CA rotation waits for clients to reload the Secret <name>-client.

                            The rotation waits twice: after adding the new CA to the Secret, and after issuing a certificate from it. Mounted Secrets take up to two minutes to update. During each wait, restart clients that read the Secret only at startup.
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - message: must be a duration such as 5m
                              rule: self.matches('^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$')
                          default: 5m
                        bindingTimeout:
                          description: |-
                            How long bound API servers may take to load a new CA or certificate during a client CA rotation.

                            After this time, the cluster is Degraded, and the message lists the outdated ApiServerBindings. The rotation keeps waiting for them unless you force it; see status.clientCARotation.
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - message: must be a duration of at least 1s, such as 10m. The units are d, h, m, s
                                and ms
                              rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                                ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s''
                                + self.substring(self.indexOf(''d'') + 1)) : duration(self)) >= duration(''1s'')'
                          default: 10m
                      default:
                        mode: Managed
                        rotationGracePeriod: 5m
                        bindingTimeout: 10m
                    sharedWithNamespaces:
                      description: |-
                        Other namespaces whose EtcdClusters may use the same issuer or provided CA, and so get full access to this one.

                        Both clusters must list each other's namespace. Otherwise, the later one gets no certificate from that CA, unless both use it only for peers. Removing a namespace does not affect a cluster that already uses the CA.
                      type: array
                      maxItems: 256
                      x-kubernetes-list-type: set
                      items:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    certificateDuration:
                      description: Validity period of server, peer and client certificates.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 10m, such as 2160h. The units are d, h, m, s and
                            ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''10m'')'
                      default: 2160h
                    renewBefore:
                      description: How long before expiry a certificate is renewed. etcd reloads certificates without
                        a restart.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 5m, such as 720h. The units are d, h, m, s and
                            ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''5m'')'
                      default: 720h
                    caDuration:
                      description: Validity period of CAs that the operator creates. A change takes effect at the
                        next CA rotation.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 10m, such as 87600h. The units are d, h, m, s
                            and ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''10m'')'
                      default: 87600h
                    caRenewBefore:
                      description: How long before expiry a CA is rotated. A rotation requires two rolling restarts.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 5m, such as 8760h. The units are d, h, m, s and
                            ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''5m'')'
                      default: 8760h
                  default:
                    peer:
                      mode: Managed
                    client:
                      mode: Managed
                      rotationGracePeriod: 5m
                      bindingTimeout: 10m
                    certificateDuration: 2160h
                    renewBefore: 720h
                    caDuration: 87600h
                    caRenewBefore: 8760h
                proxy:
                  description: HAProxy load balancer in front of the members.
                  type: object
                  x-kubernetes-validations:
                    - fieldPath: .service.type
                      message: must be ClusterIP while spec.proxy.enabled is false. For external access, enable
                        the proxy or set spec.network.memberExposure to NodePort
                      rule: self.enabled || self.service.type == 'ClusterIP'
                  properties:
                    enabled:
                      description: Whether the Service named after the EtcdCluster routes to the proxy. If false,
                        it routes directly to the ready members and cannot be exposed outside the Kubernetes cluster.
                      type: boolean
                      default: true
                    replicas:
                      description: Number of proxy pods.
                      type: integer
                      minimum: 1
                      maximum: 9
                      default: 2
                    image:
                      description: |-
                        Container image of HAProxy 2.6 or later. It must have the same layout as the official image.

                        The proxy uses the pull secrets in spec.image.pullSecrets. To change its pull policy, use podTemplate.
                      type: string
                      minLength: 1
                      maxLength: 512
                      x-kubernetes-validations:
                        - message: must be an image reference, such as registry.example/haproxy:3.0
                          rule: self.matches('^([][A-Za-z0-9.:-]+/)?[a-z0-9][a-z0-9._/-]*(:[A-Za-z0-9_][A-Za-z0-9._-]*)?(@[a-z0-9+._-]+:[0-9a-f]{32,})?$')
                      default: docker.io/library/haproxy:3.0
                    resources:
                      description: Compute resources of each proxy. 1,000 connections use about 40 MiB of memory.
                      type: object
                      default:
                        requests:
                          cpu: 50m
                          memory: 64Mi
                      properties:
                        requests:
                          description: Resources that the scheduler reserves for the container. If only limits are
                            set, requests default to them.
                          type: object
                          maxProperties: 8
                          additionalProperties:
                            maxLength: 32
                            pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                            anyOf:
                              - type: integer
                              - type: string
                        limits:
                          description: Maximum resources that the container can use. For etcd, allow memory of at
                            least three times the database size, and avoid a CPU limit, because throttling can cause
                            leader elections.
                          type: object
                          maxProperties: 8
                          additionalProperties:
                            maxLength: 32
                            pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                            anyOf:
                              - type: integer
                              - type: string
                    podTemplate:
                      description: Customizations for proxy pods, whose container is named haproxy. They take precedence
                        over what the proxies inherit from spec.podTemplate.
                      type: object
                      properties:
                        metadata:
                          description: Labels and annotations for the pods.
                          type: object
                          properties:
                            labels:
                              description: Additional pod labels. They cannot override labels that the operator
                                sets.
                              type: object
                              maxProperties: 64
                              additionalProperties:
                                type: string
                                maxLength: 63
                            annotations:
                              description: Additional pod annotations. They cannot override annotations that the
                                operator sets.
                              type: object
                              maxProperties: 64
                              additionalProperties:
                                type: string
                                maxLength: 16384
                        userIDs:
                          description: |-
                            Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them. Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller, such as OpenShift's security context constraints.

                            If omitted, the value is inherited from the members, whose default is Operator.
                          type: string
                          enum:
                            - Operator
                            - Platform
                        spec:
                          description: |-
                            Partial pod spec that is merged into the generated one, as with kubectl patch. Objects are merged. Lists such as containers and volumes are merged by name, and other lists are replaced. A null value removes a field.

                                spec:
                                  nodeSelector: {disk: nvme}
                                  tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]
                                  priorityClassName: system-cluster-critical
                                  containers:
                                  - name: log-shipper
                                    image: registry.example.com/shipper:1.4

                            You cannot override the command, image, ports or probes of the operator's containers, or the pod's host name, node name, restart policy or network settings. A null value cannot remove the containers or volumes.

                            The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                    service:
                      description: Service that exposes the proxy to clients.
                      type: object
                      x-kubernetes-validations:
                        - fieldPath: .nodePort
                          message: may be set only if type is NodePort or LoadBalancer
                          rule: '!has(self.nodePort) || self.type != ''ClusterIP'''
                        - fieldPath: .loadBalancerSourceRanges
                          message: may be set only if type is LoadBalancer
                          rule: '!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0
                            || self.type == ''LoadBalancer'''
                        - fieldPath: .loadBalancerClass
                          message: may be set only if type is LoadBalancer
                          rule: '!has(self.loadBalancerClass) || self.type == ''LoadBalancer'''
                        - fieldPath: .loadBalancerClass
                          message: cannot change while type is LoadBalancer. First set type to ClusterIP, which
                            deletes the load balancer
                          rule: self.type != 'LoadBalancer' || oldSelf.type != 'LoadBalancer' || has(self.loadBalancerClass)
                            == has(oldSelf.loadBalancerClass) && (!has(self.loadBalancerClass) || self.loadBalancerClass
                            == oldSelf.loadBalancerClass)
                      properties:
                        type:
                          description: |-
                            Type of the Service: ClusterIP, NodePort or LoadBalancer.

                            The server certificates include the load balancer address or, for NodePort, the addresses of all nodes. With more than 100 nodes, the certificates keep the addresses that they already have, and gain only those that the status lists (at least three nodes, if that many are ready). Add other addresses that clients use to spec.tls.client.extraSANs. If the operator has no permission to read nodes, you must add all node addresses there.
                          type: string
                          enum:
                            - ClusterIP
                            - NodePort
                            - LoadBalancer
                          default: ClusterIP
                        ipFamilyPolicy:
                          description: Whether the Service has an address of every IP family of the Kubernetes cluster
                            (PreferDualStack), or only of the primary family (SingleStack). Use SingleStack if your
                            load balancer does not support dual-stack Services.
                          type: string
                          enum:
                            - PreferDualStack
                            - SingleStack
                          default: PreferDualStack
                        annotations:
                          description: Annotations to add to the Service, for example to configure a load balancer.
                          type: object
                          maxProperties: 64
                          additionalProperties:
                            type: string
                            maxLength: 4096
                        nodePort:
                          description: Node port for gRPC. If omitted, Kubernetes allocates one.
                          type: integer
                          minimum: 1
                          maximum: 65535
                        loadBalancerClass:
                          description: |-
                            Implementation of the load balancer, such as service.k8s.aws/nlb. If omitted, the default one is used.

                            As in a Service, it can be set, changed or removed only together with a change of type.
                          type: string
                          maxLength: 253
                          pattern: ^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$
                        loadBalancerSourceRanges:
                          description: Client IP ranges that the load balancer allows. If empty, all sources are
                            allowed.
                          type: array
                          maxItems: 32
                          x-kubernetes-list-type: set
                          items:
                            type: string
                            minLength: 1
                            maxLength: 64
                            x-kubernetes-validations:
                              - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                rule: isCIDR(self)
                        trafficDistribution:
                          description: |-
                            Prefers endpoints in the client's zone or on its node, as in a Service. Kubernetes before 1.34 accepts only PreferClose, which is the older name of PreferSameZone.

                            The endpoints are the proxies, which forward to members in all zones. If spec.proxy.enabled is false, they are the members.
                          type: string
                          enum:
                            - PreferSameZone
                            - PreferSameNode
                            - PreferClose
                      default:
                        type: ClusterIP
                        ipFamilyPolicy: PreferDualStack
                  default:
                    enabled: true
                    replicas: 2
                    image: docker.io/library/haproxy:3.0
                    resources:
                      requests:
                        cpu: 50m
                        memory: 64Mi
                    service:
                      type: ClusterIP
                      ipFamilyPolicy: PreferDualStack
                network:
                  description: Network access to the cluster.
                  type: object
                  properties:
                    policy:
                      description: The NetworkPolicies that enforce from, metricsFrom and backupsTo.
                      type: object
                      properties:
                        enabled:
                          description: |-
                            Whether the operator creates NetworkPolicies.

                            The policies restrict both ingress and egress. A sidecar that opens its own connections needs an additional policy.
                          type: boolean
                          default: true
                      default:
                        enabled: true
                    from:
                      description: Clients that may connect to the proxies and members, in addition to bound API
                        servers. If empty, all sources are allowed. Traffic through a node port or load balancer
                        may have a node's IP address as its source.
                      type: array
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        description: A source or destination of traffic, as in a NetworkPolicy.
                        type: object
                        x-kubernetes-validations:
                          - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                            rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                        properties:
                          podSelector:
                            description: Selects pods in the EtcdCluster's namespace, or in the namespaces that
                              namespaceSelector selects.
                            type: object
                            properties:
                              matchLabels:
                                description: Label keys and values that must all match.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: Label selector requirements that must all match.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: A label selector requirement.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: Label key that the requirement applies to.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: 'Relationship between the key and the values: In, NotIn, Exists
                                        or DoesNotExist.'
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: Label values. Required for In and NotIn. Must be empty for Exists
                                        and DoesNotExist.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          namespaceSelector:
                            description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                            type: object
                            properties:
                              matchLabels:
                                description: Label keys and values that must all match.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: Label selector requirements that must all match.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: A label selector requirement.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: Label key that the requirement applies to.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: 'Relationship between the key and the values: In, NotIn, Exists
                                        or DoesNotExist.'
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: Label values. Required for In and NotIn. Must be empty for Exists
                                        and DoesNotExist.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          ipBlock:
                            description: Selects addresses that do not belong to pods.
                            type: object
                            required:
                              - cidr
                            x-kubernetes-validations:
                              - fieldPath: .except
                                message: must be within cidr
                                rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                                  || cidr(self.cidr).containsCIDR(each))'
                            properties:
                              cidr:
                                description: IP address range in CIDR notation, such as 192.0.2.0/24.
                                type: string
                                minLength: 1
                                maxLength: 64
                                x-kubernetes-validations:
                                  - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                    rule: isCIDR(self)
                              except:
                                description: Ranges to exclude. They must be within cidr.
                                type: array
                                maxItems: 32
                                x-kubernetes-list-type: atomic
                                items:
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                  x-kubernetes-validations:
                                    - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                      rule: isCIDR(self)
                    memberExposure:
                      description: |-
                        How individual members are exposed: inside the Kubernetes cluster only (Internal), or on a port of every node (NodePort). External addresses appear in status.members.

                        An API server in another cluster needs NodePort if its ApiServerBinding sets endpoints to Members. The server certificates then include node addresses; see spec.proxy.service.type. If spec.tls.client.mode is Disabled, clients cannot verify which etcd answers on a member or proxy node port, so use node ports only on trusted networks.
                      type: string
                      enum:
                        - Internal
                        - NodePort
                      default: Internal
                    metricsFrom:
                      description: |-
                        Sources, such as Prometheus, that may read member and proxy metrics and the HAProxy statistics page.

                        The operator and the namespaces in its METRICS_NAMESPACES setting are always allowed.
                      type: array
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        description: A source or destination of traffic, as in a NetworkPolicy.
                        type: object
                        x-kubernetes-validations:
                          - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                            rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                        properties:
                          podSelector:
                            description: Selects pods in the EtcdCluster's namespace, or in the namespaces that
                              namespaceSelector selects.
                            type: object
                            properties:
                              matchLabels:
                                description: Label keys and values that must all match.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: Label selector requirements that must all match.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: A label selector requirement.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: Label key that the requirement applies to.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: 'Relationship between the key and the values: In, NotIn, Exists
                                        or DoesNotExist.'
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: Label values. Required for In and NotIn. Must be empty for Exists
                                        and DoesNotExist.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          namespaceSelector:
                            description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                            type: object
                            properties:
                              matchLabels:
                                description: Label keys and values that must all match.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: Label selector requirements that must all match.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: A label selector requirement.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: Label key that the requirement applies to.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: 'Relationship between the key and the values: In, NotIn, Exists
                                        or DoesNotExist.'
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: Label values. Required for In and NotIn. Must be empty for Exists
                                        and DoesNotExist.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          ipBlock:
                            description: Selects addresses that do not belong to pods.
                            type: object
                            required:
                              - cidr
                            x-kubernetes-validations:
                              - fieldPath: .except
                                message: must be within cidr
                                rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                                  || cidr(self.cidr).containsCIDR(each))'
                            properties:
                              cidr:
                                description: IP address range in CIDR notation, such as 192.0.2.0/24.
                                type: string
                                minLength: 1
                                maxLength: 64
                                x-kubernetes-validations:
                                  - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                    rule: isCIDR(self)
                              except:
                                description: Ranges to exclude. They must be within cidr.
                                type: array
                                maxItems: 32
                                x-kubernetes-list-type: atomic
                                items:
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                  x-kubernetes-validations:
                                    - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                      rule: isCIDR(self)
                    backupsTo:
                      description: 'Destinations that backup and restore pods may connect to: the object store,
                        and the service that issues its credentials. For an EtcdMigration, also list its source
                        etcd. If empty, all destinations are allowed.'
                      type: array
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        description: A source or destination of traffic, as in a NetworkPolicy.
                        type: object
                        x-kubernetes-validations:
                          - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                            rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                        properties:
                          podSelector:
                            description: Selects pods in the EtcdCluster's namespace, or in the namespaces that
                              namespaceSelector selects.
                            type: object
                            properties:
                              matchLabels:
                                description: Label keys and values that must all match.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: Label selector requirements that must all match.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: A label selector requirement.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: Label key that the requirement applies to.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: 'Relationship between the key and the values: In, NotIn, Exists
                                        or DoesNotExist.'
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: Label values. Required for In and NotIn. Must be empty for Exists
                                        and DoesNotExist.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          namespaceSelector:
                            description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                            type: object
                            properties:
                              matchLabels:
                                description: Label keys and values that must all match.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: Label selector requirements that must all match.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: A label selector requirement.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is required for In and NotIn, and must be empty for Exists and DoesNotExist
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: Label key that the requirement applies to.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: 'Relationship between the key and the values: In, NotIn, Exists
                                        or DoesNotExist.'
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: Label values. Required for In and NotIn. Must be empty for Exists
                                        and DoesNotExist.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          ipBlock:
                            description: Selects addresses that do not belong to pods.
                            type: object
                            required:
                              - cidr
                            x-kubernetes-validations:
                              - fieldPath: .except
                                message: must be within cidr
                                rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                                  || cidr(self.cidr).containsCIDR(each))'
                            properties:
                              cidr:
                                description: IP address range in CIDR notation, such as 192.0.2.0/24.
                                type: string
                                minLength: 1
                                maxLength: 64
                                x-kubernetes-validations:
                                  - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                    rule: isCIDR(self)
                              except:
                                description: Ranges to exclude. They must be within cidr.
                                type: array
                                maxItems: 32
                                x-kubernetes-list-type: atomic
                                items:
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                  x-kubernetes-validations:
                                    - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                      rule: isCIDR(self)
                  default:
                    policy:
                      enabled: true
                    memberExposure: Internal
                bindingNamespaces:
                  description: |-
                    Other namespaces whose ApiServerBindings may use this cluster.

                    This requires spec.accessControl.enabled, which limits each binding to its prefix, or spec.accessControl.allowRootForBindings.
                  type: array
                  maxItems: 256
                  x-kubernetes-list-type: set
                  items:
                    type: string
                    minLength: 1
                    maxLength: 63
                    pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                clients:
                  description: |-
                    Applications that each receive a certificate or a password in a Secret, also in other namespaces that opt in.

                    Every client can read and write all keys unless spec.accessControl.enabled is true.
                  type: array
                  maxItems: 32
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                  items:
                    description: An application that receives its own certificate or password, and the connection
                      details, in a Secret.
                    type: object
                    required:
                      - name
                    x-kubernetes-validations:
                      - fieldPath: .permissions
                        message: must list at least one prefix for a client with a password
                        rule: '!has(self.password) || has(self.permissions) && size(self.permissions) > 0'
                      - fieldPath: .certificateDuration
                        message: 'cannot be set together with password: such a client gets no certificate'
                        rule: '!has(self.password) || !has(self.certificateDuration)'
                    properties:
                      name:
                        description: |-
                          Name of the client and of its etcd user. It is the common name of the certificate.

                          The Secret <cluster>-client-<name> contains ca.crt, tls.crt, tls.key, endpoints (gRPC) and http-endpoints (JSON gateway). It is renewed automatically.
                        type: string
                        minLength: 1
                        maxLength: 63
                        x-kubernetes-validations:
                          - message: must consist of lowercase letters, digits and hyphens, such as web
                            rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          - message: must not be a reserved name (root, external-etcd-operator, ca)
                            rule: '!(self in [''root'', ''external-etcd-operator'', ''ca''])'
                      certificateDuration:
                        description: |-
                          Validity period of this client's certificate. Defaults to spec.tls.certificateDuration. Choose a long period for a program that reads its certificate only at startup. No certificate outlives its CA.

                          A new value replaces the certificate at once. With a cert-manager issuer, it applies at the next renewal, or when you delete the client's Secret.
                        type: string
                        maxLength: 32
                        x-kubernetes-validations:
                          - message: must be a duration of at least 10m, such as 43800h. The units are d, h, m,
                              s and ms
                            rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                              ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' +
                              self.substring(self.indexOf(''d'') + 1)) : duration(self)) >= duration(''10m'')'
                      password:
                        description: |-
                          If set, the client logs in with a password at the endpoint of spec.accessControl.passwordLogin. Its Secret has username and password instead of tls.crt and tls.key. With {}, the operator generates the password.

                          Changing or removing a password causes a rolling restart, which ends the watches that were opened with it.
                        type: object
                        properties:
                          secretRef:
                            description: |-
                              Your own Secret with the password. Change it to rotate the password. While it is missing or invalid, the client keeps its current password.

                              If omitted, the operator generates a password unless the Secret <cluster>-client-<name> has one. To rotate that password, delete that Secret.
                            type: object
                            required:
                              - name
                            properties:
                              name:
                                description: Name of the object.
                                type: string
                                minLength: 1
                                maxLength: 253
                              key:
                                description: Key whose value is the password. It must have 1 to 72 bytes of UTF-8.
                                type: string
                                minLength: 1
                                maxLength: 253
                                default: password
                      namespaces:
                        description: |-
                          Other namespaces that receive a copy of the Secret, named <cluster namespace>.<cluster>-client-<name>.

                          This requires spec.accessControl.enabled and permissions that do not include all of /registry/, or spec.accessControl.allowRootForBindings.

                          Each namespace must opt in with a label whose value is the namespace of the EtcdCluster:

                              kubectl label namespace NAME externaletcd.io/accept-clients-from=NAMESPACE

                          Separate multiple namespaces in the value with underscores. A copy is deleted when you remove the label, this entry or the EtcdCluster. The namespace of the EtcdCluster always has the Secret and needs no label.
                        type: array
                        maxItems: 32
                        x-kubernetes-list-type: set
                        items:
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                      permissions:
                        description: |-
                          Keys that the client may use. A nonempty list requires spec.accessControl.enabled, which in turn requires this field.

                          The certificate is issued after the operator has created the etcd user. With an empty list, the operator creates no user, and you can manage one with this name yourself. Removing read access causes a rolling restart, which ends the client's open watches.
                        type: array
                        maxItems: 16
                        x-kubernetes-list-map-keys:
                          - prefix
                        x-kubernetes-list-type: map
                        items:
                          description: Access to all keys that start with a prefix.
                          type: object
                          required:
                            - prefix
                            - access
                          properties:
                            prefix:
                              description: Start of the keys, such as /web/. Include the final slash, because /web
                                also matches /webhooks. The empty prefix matches all keys. There are no wildcards.
                              type: string
                              maxLength: 256
                            access:
                              description: Read allows reading and watching the keys. ReadWrite also allows writing
                                and deleting them.
                              type: string
                              enum:
                                - Read
                                - ReadWrite
                accessControl:
                  description: etcd users and roles for spec.clients and for ApiServerBindings.
                  type: object
                  x-kubernetes-validations:
                    - fieldPath: .passwordLogin.enabled
                      message: 'must be false while spec.accessControl.enabled is false: etcd would not ask for
                        a password'
                      rule: self.enabled || !self.passwordLogin.enabled
                  properties:
                    enabled:
                      description: |-
                        If true, the operator enables etcd's authentication. Each entry of spec.clients is limited to its permissions, and each ApiServerBinding to its prefix. The Secret <cluster>-client keeps full access.

                        It requires client TLS and etcd 3.5.37, 3.6.18, 3.7.5 or a later patch. Enabling it on a running cluster restarts the members and bound API servers, and rotates a managed client CA. Users that the operator did not create are not changed. Setting it back to false disables authentication, unless that was already enabled before.
                      type: boolean
                      default: false
                    allowRootForBindings:
                      description: Consent to give other namespaces access to all keys. While enabled is false,
                        spec.bindingNamespaces and the namespaces of spec.clients require it. So do the namespaces
                        of a client whose permissions include all of /registry/.
                      type: boolean
                    passwordLogin:
                      description: An endpoint at the proxy for clients that have a password and no certificate.
                      type: object
                      properties:
                        enabled:
                          description: |-
                            If true, the Service <cluster>-login serves gRPC and the JSON gateway on port 2379. Every etcd user that has a password can log in there. The endpoint accepts connections only while etcd confirms that authentication is enabled.

                            A change restarts the proxies, and the members one at a time. While it is true, the members issue JSON Web Tokens, which stay valid across restarts. They expire after 10 minutes, or after auth-token-ttl in spec.options.extra.
                          type: boolean
                          default: false
                        transport:
                          description: TLS presents a server certificate from the client CA. PlainText exposes passwords
                            and keys to the network between a client and the proxy. The proxy always reaches the
                            members with mutual TLS.
                          type: string
                          enum:
                            - TLS
                            - PlainText
                          default: TLS
                        from:
                          description: Sources that the NetworkPolicy admits to this endpoint. It always admits
                            the pods of this namespace that have the label externaletcd.io/client-of=<cluster>.
                            spec.network.from does not apply.
                          type: array
                          maxItems: 32
                          x-kubernetes-list-type: atomic
                          items:
                            description: A source or destination of traffic, as in a NetworkPolicy.
                            type: object
                            x-kubernetes-validations:
                              - message: must specify either ipBlock, or at least one of podSelector and namespaceSelector
                                rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                            properties:
                              podSelector:
                                description: Selects pods in the EtcdCluster's namespace, or in the namespaces that
                                  namespaceSelector selects.
                                type: object
                                properties:
                                  matchLabels:
                                    description: Label keys and values that must all match.
                                    type: object
                                    maxProperties: 16
                                    additionalProperties:
                                      type: string
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                  matchExpressions:
                                    description: Label selector requirements that must all match.
                                    type: array
                                    maxItems: 16
                                    x-kubernetes-list-type: atomic
                                    items:
                                      description: A label selector requirement.
                                      type: object
                                      required:
                                        - key
                                        - operator
                                      x-kubernetes-validations:
                                        - fieldPath: .values
                                          message: is required for In and NotIn, and must be empty for Exists and
                                            DoesNotExist
                                          rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                            > 0)
                                      properties:
                                        key:
                                          description: Label key that the requirement applies to.
                                          type: string
                                          minLength: 1
                                          maxLength: 316
                                          pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                        operator:
                                          description: 'Relationship between the key and the values: In, NotIn,
                                            Exists or DoesNotExist.'
                                          type: string
                                          enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                        values:
                                          description: Label values. Required for In and NotIn. Must be empty for
                                            Exists and DoesNotExist.
                                          type: array
                                          maxItems: 32
                                          x-kubernetes-list-type: atomic
                                          items:
                                            type: string
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              namespaceSelector:
                                description: Selects namespaces by label. An empty selector ({}) selects all namespaces.
                                type: object
                                properties:
                                  matchLabels:
                                    description: Label keys and values that must all match.
                                    type: object
                                    maxProperties: 16
                                    additionalProperties:
                                      type: string
                                      maxLength: 63
                                      pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                                  matchExpressions:
                                    description: Label selector requirements that must all match.
                                    type: array
                                    maxItems: 16
                                    x-kubernetes-list-type: atomic
                                    items:
                                      description: A label selector requirement.
                                      type: object
                                      required:
                                        - key
                                        - operator
                                      x-kubernetes-validations:
                                        - fieldPath: .values
                                          message: is required for In and NotIn, and must be empty for Exists and
                                            DoesNotExist
                                          rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                            > 0)
                                      properties:
                                        key:
                                          description: Label key that the requirement applies to.
                                          type: string
                                          minLength: 1
                                          maxLength: 316
                                          pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                        operator:
                                          description: 'Relationship between the key and the values: In, NotIn,
                                            Exists or DoesNotExist.'
                                          type: string
                                          enum:
                                            - In
                                            - NotIn
                                            - Exists
                                            - DoesNotExist
                                        values:
                                          description: Label values. Required for In and NotIn. Must be empty for
                                            Exists and DoesNotExist.
                                          type: array
                                          maxItems: 32
                                          x-kubernetes-list-type: atomic
                                          items:
                                            type: string
                                            maxLength: 63
                                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              ipBlock:
                                description: Selects addresses that do not belong to pods.
                                type: object
                                required:
                                  - cidr
                                x-kubernetes-validations:
                                  - fieldPath: .except
                                    message: must be within cidr
                                    rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                                      || cidr(self.cidr).containsCIDR(each))'
                                properties:
                                  cidr:
                                    description: IP address range in CIDR notation, such as 192.0.2.0/24.
                                    type: string
                                    minLength: 1
                                    maxLength: 64
                                    x-kubernetes-validations:
                                      - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                        rule: isCIDR(self)
                                  except:
                                    description: Ranges to exclude. They must be within cidr.
                                    type: array
                                    maxItems: 32
                                    x-kubernetes-list-type: atomic
                                    items:
                                      type: string
                                      minLength: 1
                                      maxLength: 64
                                      x-kubernetes-validations:
                                        - message: must be an IP address range in CIDR notation, such as 192.0.2.0/24
                                          rule: isCIDR(self)
                      default:
                        enabled: false
                        transport: TLS
                  default:
                    enabled: false
                    passwordLogin:
                      enabled: false
                      transport: TLS
                podTemplate:
                  description: |-
                    Customizations for member pods, such as labels, a node selector, tolerations or additional containers.

                    Proxies and helper pods inherit the labels, annotations, node placement, pull secrets and security settings. By default, members prefer different nodes, then different zones. To require this, set topologySpreadConstraints or affinity.
                  type: object
                  properties:
                    metadata:
                      description: Labels and annotations for the pods.
                      type: object
                      properties:
                        labels:
                          description: Additional pod labels. They cannot override labels that the operator sets.
                          type: object
                          maxProperties: 64
                          additionalProperties:
                            type: string
                            maxLength: 63
                        annotations:
                          description: Additional pod annotations. They cannot override annotations that the operator
                            sets.
                          type: object
                          maxProperties: 64
                          additionalProperties:
                            type: string
                            maxLength: 16384
                    userIDs:
                      description: |-
                        Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them. Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller, such as OpenShift's security context constraints.

                        If omitted, the value is inherited from the members, whose default is Operator.
                      type: string
                      enum:
                        - Operator
                        - Platform
                    spec:
                      description: |-
                        Partial pod spec that is merged into the generated one, as with kubectl patch. Objects are merged. Lists such as containers and volumes are merged by name, and other lists are replaced. A null value removes a field.

                            spec:
                              nodeSelector: {disk: nvme}
                              tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]
                              priorityClassName: system-cluster-critical
                              containers:
                              - name: log-shipper
                                image: registry.example.com/shipper:1.4

                        You cannot override the command, image, ports or probes of the operator's containers, or the pod's host name, node name, restart policy or network settings. A null value cannot remove the containers or volumes.

                        The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                helpers:
                  description: |-
                    Customizations for the pods that run backups, restores, quorum recovery and cleanup. They take precedence over what these pods inherit from spec.podTemplate. A change restarts no member.

                    A pod that mounts a member's volume always has that member's node placement and security context.
                  type: object
                  properties:
                    resources:
                      description: |-
                        Compute resources of each container. They replace the defaults: small requests, and CPU and memory limits.

                        Restores, test restores and quorum recovery run etcd in a helper pod. They can need as much memory as a member.
                      type: object
                      properties:
                        requests:
                          description: Resources that the scheduler reserves for the container. If only limits are
                            set, requests default to them.
                          type: object
                          maxProperties: 8
                          additionalProperties:
                            maxLength: 32
                            pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                            anyOf:
                              - type: integer
                              - type: string
                        limits:
                          description: Maximum resources that the container can use. For etcd, allow memory of at
                            least three times the database size, and avoid a CPU limit, because throttling can cause
                            leader elections.
                          type: object
                          maxProperties: 8
                          additionalProperties:
                            maxLength: 32
                            pattern: ^[+-]?([0-9]+([.][0-9]*)?|[.][0-9]+)([KMGTPE]i|[numkMGTPE]|[eE][+-]?[0-9]{1,2})?$
                            x-kubernetes-int-or-string: true
                            anyOf:
                              - type: integer
                              - type: string
                    podTemplate:
                      description: Customizations for the pods. A container named helper is merged into each of
                        the operator's containers.
                      type: object
                      properties:
                        metadata:
                          description: Labels and annotations for the pods.
                          type: object
                          properties:
                            labels:
                              description: Additional pod labels. They cannot override labels that the operator
                                sets.
                              type: object
                              maxProperties: 64
                              additionalProperties:
                                type: string
                                maxLength: 63
                            annotations:
                              description: Additional pod annotations. They cannot override annotations that the
                                operator sets.
                              type: object
                              maxProperties: 64
                              additionalProperties:
                                type: string
                                maxLength: 16384
                        userIDs:
                          description: |-
                            Who chooses runAsUser, runAsGroup and fsGroup, unless the template sets them. Operator uses fixed non-root IDs. Platform leaves them unset for an admission controller, such as OpenShift's security context constraints.

                            If omitted, the value is inherited from the members, whose default is Operator.
                          type: string
                          enum:
                            - Operator
                            - Platform
                        spec:
                          description: |-
                            Partial pod spec that is merged into the generated one, as with kubectl patch. Objects are merged. Lists such as containers and volumes are merged by name, and other lists are replaced. A null value removes a field.

                                spec:
                                  nodeSelector: {disk: nvme}
                                  tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]
                                  priorityClassName: system-cluster-critical
                                  containers:
                                  - name: log-shipper
                                    image: registry.example.com/shipper:1.4

                            You cannot override the command, image, ports or probes of the operator's containers, or the pod's host name, node name, restart policy or network settings. A null value cannot remove the containers or volumes.

                            The whole template can have at most 32 KiB as JSON, 2000 values and 24 levels of nesting.
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                objectMetadata:
                  description: Labels and annotations for generated objects, such as PersistentVolumeClaims, Services
                    and Secrets.
                  type: object
                  properties:
                    common:
                      description: Labels and annotations for all generated objects except pods, which use spec.podTemplate.
                      type: object
                      properties:
                        labels:
                          description: Additional labels.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                            - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by,
                                which the operator manages
                              rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by''
                                in self)'
                            - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                                Argo CD can prune objects with these labels, including the volumes'
                              rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                                in self)'
                          additionalProperties:
                            type: string
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                        annotations:
                          description: Additional annotations.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                          additionalProperties:
                            type: string
                            maxLength: 2048
                    persistentVolumeClaims:
                      description: Labels and annotations for the members' PersistentVolumeClaims.
                      type: object
                      properties:
                        labels:
                          description: Additional labels.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                            - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by,
                                which the operator manages
                              rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by''
                                in self)'
                            - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                                Argo CD can prune objects with these labels, including the volumes'
                              rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                                in self)'
                          additionalProperties:
                            type: string
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                        annotations:
                          description: Additional annotations.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                          additionalProperties:
                            type: string
                            maxLength: 2048
                    services:
                      description: Labels and annotations for all Services. To configure a load balancer, use spec.proxy.service.annotations.
                      type: object
                      properties:
                        labels:
                          description: Additional labels.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                            - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by,
                                which the operator manages
                              rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by''
                                in self)'
                            - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                                Argo CD can prune objects with these labels, including the volumes'
                              rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                                in self)'
                          additionalProperties:
                            type: string
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                        annotations:
                          description: Additional annotations.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                          additionalProperties:
                            type: string
                            maxLength: 2048
                    secrets:
                      description: Labels and annotations for all Secrets, including those with the CA keys and
                        the copies in other namespaces.
                      type: object
                      properties:
                        labels:
                          description: Additional labels.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                            - message: must not contain app.kubernetes.io/name or app.kubernetes.io/managed-by,
                                which the operator manages
                              rule: '!(''app.kubernetes.io/name'' in self) && !(''app.kubernetes.io/managed-by''
                                in self)'
                            - message: 'must not contain app.kubernetes.io/instance or argocd.argoproj.io/instance:
                                Argo CD can prune objects with these labels, including the volumes'
                              rule: '!(''app.kubernetes.io/instance'' in self) && !(''argocd.argoproj.io/instance''
                                in self)'
                          additionalProperties:
                            type: string
                            maxLength: 63
                            pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?)?$
                        annotations:
                          description: Additional annotations.
                          type: object
                          maxProperties: 32
                          x-kubernetes-validations:
                            - message: must have keys of the form NAME or DOMAIN/NAME, with a name of at most 63
                                characters
                              rule: self.all(key, key.matches('^([a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*/)?[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?$'))
                            - message: must not have keys with the prefix externaletcd.io/, which the operator manages
                              rule: self.all(key, !key.startsWith('externaletcd.io/'))
                          additionalProperties:
                            type: string
                            maxLength: 2048
                healing:
                  description: Automatic replacement of failed members.
                  type: object
                  properties:
                    replaceAfter:
                      description: |-
                        How long a member can be continuously unreachable or unhealthy before it is replaced, or Never.

                        A member that hangs is first restarted, after half of this time. Choose a value longer than a node restart. Time counts only while the pod is not ready and a quorum of the other members responds. A member is not replaced if that would not help: its image cannot be pulled, no node has capacity, its volume is full, or etcd rejects its configuration.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 10s, such as 5m, or Never
                          rule: 'self == ''Never'' || (self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'')
                            && (self.contains(''d'') ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0)
                            + duration(''0s'' + self.substring(self.indexOf(''d'') + 1)) : duration(self)) >= duration(''10s''))'
                      default: 5m
                    oldDataRetention:
                      description: |-
                        How long a replaced member's data is retained on the volume. Forever retains it indefinitely.

                        The period starts when the new member serves requests. Data is deleted only while all members are healthy. Set 0s to delete retained data now. This does not apply to volumes left behind by deletionPolicy Retain or a lost node.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration such as 7d, 0s to delete the data immediately, or Forever
                          rule: self == 'Forever' || self.matches('^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$')
                      default: 168h
                  default:
                    replaceAfter: 5m
                    oldDataRetention: 168h
                defragmentation:
                  description: Automatic defragmentation of the database files. A change restarts no member.
                  type: object
                  properties:
                    enabled:
                      description: Whether the operator defragments by itself. If omitted, it does so unless the
                        cluster has only one member.
                      type: boolean
                    minUnusedPercent:
                      description: |-
                        Percentage of a database file that must be unused before an automatic defragmentation.

                        Both this minimum and minUnusedSize must be met for ten minutes. Neither applies to a file above 80% of the quota, which is defragmented as soon as that would free 10% of the quota.
                      type: integer
                      minimum: 10
                      maximum: 99
                      default: 45
                    minUnusedSize:
                      description: Amount of space in a database file that must be unused before an automatic defragmentation.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                        - message: must be a quantity of at least 1Mi, such as 100Mi
                          rule: '!string(self).matches(''[eE][+-]?[0-9]{3}'') && isQuantity(string(self)) && quantity(string(self)).compareTo(quantity(''1Mi''))
                            >= 0'
                      default: 100Mi
                      anyOf:
                        - type: integer
                        - type: string
                    window:
                      description: When automatic defragmentation may run. If omitted, at any time. A file above
                        90% of the quota does not wait.
                      type: object
                      required:
                        - schedule
                      properties:
                        schedule:
                          description: When the window opens, as a cron expression such as "0 2 * * 6" for Saturdays
                            at 02:00.
                          type: string
                          minLength: 1
                          maxLength: 128
                          x-kubernetes-validations:
                            - message: must be a cron expression of five fields (minute, hour, day of month, month,
                                day of week), such as */30 * * * * for every half hour, or @hourly, @daily, @weekly,
                                @monthly, @yearly
                              rule: self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?(,([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?)*
                                +([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?(,([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?)*
                                +([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?)*
                                +([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*
                                +([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*)$')
                        duration:
                          description: How long the window stays open. If it closes while a member is being defragmented,
                            that member finishes.
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - message: must be a duration of at least 1m, such as 2h. The units are d, h, m, s and
                                ms
                              rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                                ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s''
                                + self.substring(self.indexOf(''d'') + 1)) : duration(self)) >= duration(''1m'')'
                          default: 1h
                        timeZone:
                          description: IANA name of the time zone for the schedule, such as Europe/Berlin.
                          type: string
                          minLength: 1
                          maxLength: 64
                          pattern: ^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$
                          default: UTC
                  default:
                    minUnusedPercent: 45
                    minUnusedSize: 100Mi
                recovery:
                  description: Recovery from a permanent loss of quorum.
                  type: object
                  properties:
                    forceFrom:
                      description: |-
                        Name of the member to recover the cluster from. The recovery starts when you also set confirm.

                        Acknowledged writes that reached no surviving member are lost permanently. Check the revision in the Available condition first. The operator stops all members and forms a single-member cluster from this member, or from another survivor with a more recent log. The others rejoin with empty data directories, and their old data is retained.
                      type: string
                      maxLength: 63
                      x-kubernetes-validations:
                        - message: must be the name of a member, such as tenant-a-2
                          rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?-[0-6]$')
                    confirm:
                      description: |-
                        Set to status.quorumLost.id to start the recovery. Remove it to cancel, until all members have stopped.

                        An ID works once. If the recovery has not started within 10 minutes, or before the operator restarts, the request ends, and the ID changes. You cannot set it while the cluster is paused.
                      type: string
                      maxLength: 64
                    acceptDataLoss:
                      description: Set to status.quorumLost.id to recover from the forceFrom member even if another
                        member has newer writes, or cannot be checked for them.
                      type: string
                      maxLength: 64
                    allowRevisionDecrease:
                      description: |-
                        If true, a quorum recovery skips the revision bump, which needs free space for two copies of the database.

                        The revision can then decrease, so restart all kube-apiservers and other clients that cache or watch keys. This applies to every quorum recovery until you remove it.
                      type: boolean
                      default: false
                  default:
                    allowRevisionDecrease: false
                bootstrap:
                  description: Initial data for a new cluster. If omitted, the cluster starts empty.
                  type: object
                  x-kubernetes-validations:
                    - fieldPath: .decryption
                      message: has no effect without spec.bootstrap.from, and the cluster would start empty. Name
                        the backup
                      rule: '!has(self.decryption) || has(self.from)'
                    - fieldPath: .startEmptyIfNoBackup
                      message: requires spec.bootstrap.from with store or scheduleRef, and without snapshot. Remove
                        this field
                      rule: '!self.startEmptyIfNoBackup || has(self.from) && !has(self.from.backupRef) && !has(self.from.snapshot)'
                    - fieldPath: .startEmptyIfNoBackup
                      message: 'requires an object store: a volume without backups may only be a new or wrong one.
                        Remove this field'
                      rule: '!self.startEmptyIfNoBackup || !has(self.from) || !has(self.from.store) || !has(self.from.store.volume)'
                  properties:
                    from:
                      description: |-
                        Source of the initial data. If omitted, the cluster starts empty.

                        After bootstrap, it restores nothing. Then remove it, or set only scheduleRef or store for disaster recovery. Data on retained volumes of an EtcdCluster with the same name takes precedence, and status.restore reports this.
                      type: object
                      x-kubernetes-validations:
                        - message: must specify exactly one of backupRef, scheduleRef or store
                          rule: '[has(self.backupRef), has(self.scheduleRef), has(self.store)].exists_one(isSet,
                            isSet)'
                        - fieldPath: .backupRef
                          message: cannot be combined with name, time or revision. To restore later writes, use
                            scheduleRef or store
                          rule: '!has(self.backupRef) || !has(self.name) && !has(self.time) && !has(self.revision)'
                        - fieldPath: .snapshot
                          message: requires store, which says where the file is. Use it instead of backupRef or
                            scheduleRef
                          rule: '!has(self.snapshot) || has(self.store)'
                        - fieldPath: .snapshot
                          message: cannot be combined with name, time or revision, because a file is imported as
                            it is. Remove those fields
                          rule: '!has(self.snapshot) || !has(self.name) && !has(self.time) && !has(self.revision)'
                        - fieldPath: .revision
                          message: cannot be combined with time. Remove one of them
                          rule: '!has(self.time) || !has(self.revision)'
                      properties:
                        backupRef:
                          description: An EtcdBackup in the same namespace. The restore waits until it exists and
                            is Completed.
                          type: object
                          required:
                            - name
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                        scheduleRef:
                          description: An EtcdBackupSchedule in the same namespace, whose store has the data.
                          type: object
                          required:
                            - name
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                        store:
                          description: Storage that has the data, for example that of another Kubernetes cluster.
                          type: object
                          x-kubernetes-validations:
                            - message: must specify exactly one of s3, gcs, azure or volume
                              rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                                isSet)'
                          properties:
                            s3:
                              description: Amazon S3 or an S3-compatible service.
                              type: object
                              required:
                                - bucket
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
                              properties:
                                prefix:
                                  description: Prefix for object names, such as tenant-a/. No slash is added, so
                                    tenant-a is a different prefix.
                                  type: string
                                  maxLength: 256
                                  pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                  default: ''
                                caRef:
                                  description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                    Not needed for a publicly trusted CA.
                                  type: object
                                  required:
                                    - name
                                  properties:
                                    name:
                                      description: Name of the object.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                proxyURL:
                                  description: |-
                                    URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.

                                    If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD to credentialsRef.
                                  type: string
                                  maxLength: 300
                                  pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                storageClass:
                                  description: |-
                                    Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE or Cool.

                                    Defaults to that of the store. The class must allow reads at any time.
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  pattern: ^[A-Za-z0-9_-]+$
                                serviceAccountName:
                                  description: ServiceAccount that provides the cloud identity for accessing the
                                    store. It needs no RBAC permissions.
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                bucket:
                                  description: Name of the bucket, which must exist.
                                  type: string
                                  minLength: 1
                                  maxLength: 222
                                  pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                region:
                                  description: The bucket's region.
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  pattern: ^[A-Za-z0-9-]+$
                                  default: us-east-1
                                endpoint:
                                  description: |-
                                    URL of an S3-compatible service, such as https://s3.example:9000, or of a private endpoint of Amazon S3.

                                    Omit for the public endpoint of an AWS region, including those in China and in the European Sovereign Cloud.
                                  type: string
                                  maxLength: 512
                                  pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                pathStyle:
                                  description: |-
                                    Whether to put the bucket name in the request path instead of the host name.

                                    Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS and Huawei OBS.
                                  type: boolean
                                  default: true
                                credentialsRef:
                                  description: |-
                                    Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for temporary credentials, AWS_SESSION_TOKEN.

                                    If omitted, pods use the cloud identity of serviceAccountName or of their node.
                                  type: object
                                  required:
                                    - name
                                  properties:
                                    name:
                                      description: Name of the object.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                checksum:
                                  description: |-
                                    Checksum header of uploads. Object Lock requires it, and some S3-compatible services reject it.

                                    If omitted, an upload has the header, and is repeated without it if the store rejects the request.
                                  type: string
                                  enum:
                                    - SHA256
                                    - None
                                serverSideEncryption:
                                  description: Encryption that uploads request from the store. If omitted, the default
                                    of the bucket applies.
                                  type: string
                                  enum:
                                    - AES256
                                    - aws:kms
                                    - aws:kms:dsse
                                kmsKeyID:
                                  description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted,
                                    the store chooses the key.
                                  type: string
                                  minLength: 1
                                  maxLength: 512
                                  pattern: ^[A-Za-z0-9:/_.-]+$
                            gcs:
                              description: Google Cloud Storage.
                              type: object
                              required:
                                - bucket
                              properties:
                                prefix:
                                  description: Prefix for object names, such as tenant-a/. No slash is added, so
                                    tenant-a is a different prefix.
                                  type: string
                                  maxLength: 256
                                  pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                  default: ''
                                caRef:
                                  description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                    Not needed for a publicly trusted CA.
                                  type: object
                                  required:
                                    - name
                                  properties:
                                    name:
                                      description: Name of the object.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                proxyURL:
                                  description: |-
                                    URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.

                                    If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD to credentialsRef.
                                  type: string
                                  maxLength: 300
                                  pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                storageClass:
                                  description: |-
                                    Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE or Cool.

                                    Defaults to that of the store. The class must allow reads at any time.
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  pattern: ^[A-Za-z0-9_-]+$
                                serviceAccountName:
                                  description: ServiceAccount that provides the cloud identity for accessing the
                                    store. It needs no RBAC permissions.
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                bucket:
                                  description: Name of the bucket, which must exist.
                                  type: string
                                  minLength: 1
                                  maxLength: 222
                                  pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                credentialsRef:
                                  description: |-
                                    Secret with a Google service account key in credentials.json.

                                    If omitted, pods use the cloud identity of serviceAccountName or of their node.
                                  type: object
                                  required:
                                    - name
                                  properties:
                                    name:
                                      description: Name of the object.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                            azure:
                              description: Azure Blob Storage.
                              type: object
                              required:
                                - account
                                - container
                              x-kubernetes-validations:
                                - fieldPath: .caRef
                                  message: has no effect on an http:// endpoint, which is not encrypted. Use an
                                    https:// endpoint, or omit caRef
                                  rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                                - fieldPath: .storageClass
                                  message: must not be an archive class, whose objects can be neither verified nor
                                    restored without a retrieval request
                                  rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                              properties:
                                prefix:
                                  description: Prefix for object names, such as tenant-a/. No slash is added, so
                                    tenant-a is a different prefix.
                                  type: string
                                  maxLength: 256
                                  pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                  default: ''
                                caRef:
                                  description: Secret with the CA certificate of the server or the proxy in ca.crt.
                                    Not needed for a publicly trusted CA.
                                  type: object
                                  required:
                                    - name
                                  properties:
                                    name:
                                      description: Name of the object.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                proxyURL:
                                  description: |-
                                    URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.

                                    If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD to credentialsRef.
                                  type: string
                                  maxLength: 300
                                  pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                storageClass:
                                  description: |-
                                    Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE or Cool.

                                    Defaults to that of the store. The class must allow reads at any time.
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  pattern: ^[A-Za-z0-9_-]+$
                                serviceAccountName:
                                  description: ServiceAccount that provides the cloud identity for accessing the
                                    store. It needs no RBAC permissions.
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                account:
                                  description: Name of the storage account.
                                  type: string
                                  minLength: 3
                                  maxLength: 24
                                  pattern: ^[a-z0-9]+$
                                container:
                                  description: Name of the container, which must exist.
                                  type: string
                                  minLength: 3
                                  maxLength: 63
                                  pattern: ^[a-z0-9][a-z0-9-]*$
                                endpoint:
                                  description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                                  type: string
                                  maxLength: 512
                                  pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                credentialsRef:
                                  description: |-
                                    Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET and AZURE_TENANT_ID.

                                    If omitted, pods use the cloud identity of serviceAccountName or of their node.
                                  type: object
                                  required:
                                    - name
                                  properties:
                                    name:
                                      description: Name of the object.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                            volume:
                              description: A PersistentVolumeClaim in the same namespace.
                              type: object
                              required:
                                - claimName
                              properties:
                                claimName:
                                  description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because
                                    a restore mounts it in only one pod.
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                path:
                                  description: Directory on the volume. It is created if it does not exist.
                                  type: string
                                  maxLength: 256
                                  pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                                  default: ''
                        name:
                          description: |-
                            Name of a stored backup, which is that of the EtcdBackup that created it.

                            With time or revision, this is the base backup onto which the later writes are replayed.
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                        snapshot:
                          description: A snapshot file in store to import, instead of a backup that this operator
                            created.
                          type: object
                          required:
                            - path
                          properties:
                            path:
                              description: |-
                                Path of the file, relative to the store's prefix or directory.

                                The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its content determines the format.
                              type: string
                              maxLength: 253
                              pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*)*$
                            sha256:
                              description: Expected SHA-256 digest of the file as it is stored, which sha256sum
                                prints. Any other file is rejected.
                              type: string
                              maxLength: 64
                              pattern: ^[0-9A-Fa-f]{64}$
                            allowMissingChecksum:
                              description: |-
                                Whether to accept a copy of a member's file member/snap/db, which lacks the checksum that ends a snapshot.

                                Such a copy can lack the member's latest writes, and damage to its keys and values cannot be detected.
                              type: boolean
                              default: false
                        time:
                          description: Time for a point-in-time recovery, such as 2026-01-31T14:02:00Z. It requires
                            continuous backup.
                          type: string
                          format: date-time
                          maxLength: 64
                        revision:
                          description: Restore all writes up to and including this etcd revision.
                          type: integer
                          minimum: 1
                          maximum: 9007199254740992
                    startEmptyIfNoBackup:
                      description: |-
                        Whether to start empty if the object store is readable and has no trace of a backup or of a restore.

                        One manifest then serves the first installation and disaster recovery. A mistyped prefix looks like a first installation, so status.restore and a Warning event report an empty start. It has no effect after bootstrap, or while spec.bootstrap.from has a name, time or revision.
                      type: boolean
                      default: false
                    decryption:
                      description: |-
                        Private keys, which an encrypted backup requires.

                        While spec.bootstrap.from means the latest backup of this cluster, its schedule is Degraded without a matching key. Otherwise, you can remove this field and the Secret after bootstrap.
                      type: object
                      required:
                        - identityRef
                      properties:
                        identityRef:
                          description: |-
                            Secret with the private key of one of the backup's recipients.

                            Each value in the Secret can be a file from age-keygen. The Secret can have up to 32 private keys.
                          type: object
                          required:
                            - name
                          x-kubernetes-validations:
                            - message: name must be the name of a Secret, but is a private key. Store the key in
                                a Secret
                              rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                  default:
                    startEmptyIfNoBackup: false
                paused:
                  description: |-
                    If true, the operator reports status but makes no changes. Use it during manual maintenance.

                    A paused cluster is not Ready, even if it is healthy. The Available condition reports whether clients can write.
                  type: boolean
                  default: false
                hibernation:
                  description: Stops all pods of a cluster that is not needed for a while, and keeps its data.
                  type: object
                  properties:
                    enabled:
                      description: |-
                        If true, all pods stop. Set it back to false to resume the cluster with the same cluster ID and data.

                        A hibernation is refused while bound API servers use the cluster. It waits for running backups, for unhealthy members, and for an operation in progress, such as a restore or a rolling restart.
                      type: boolean
                      default: false
                    allowDisruption:
                      description: If true, the cluster hibernates despite bound API servers, running backups and
                        unhealthy members. It still waits for an operation in progress. This applies to every hibernation
                        until you remove it.
                      type: boolean
                      default: false
                  default:
                    enabled: false
                    allowDisruption: false
              default:
                members: 3
                version: 3.7.5
                image:
                  repository: gcr.io/etcd-development/etcd
                  pullPolicy: IfNotPresent
                storage:
                  medium: Disk
                  deletionPolicy: Retain
                resources:
                  requests:
                    cpu: 100m
                    memory: 256Mi
                options:
                  quotaBackendBytes: 2Gi
                  heartbeatInterval: 100ms
                  electionTimeout: 1s
                  snapshotCount: 2000
                  autoCompaction:
                    mode: Periodic
                    retention: 30m
                  httpOnClientPort: false
                tls:
                  peer:
                    mode: Managed
                  client:
                    mode: Managed
                    rotationGracePeriod: 5m
                    bindingTimeout: 10m
                  certificateDuration: 2160h
                  renewBefore: 720h
                  caDuration: 87600h
                  caRenewBefore: 8760h
                proxy:
                  enabled: true
                  replicas: 2
                  image: docker.io/library/haproxy:3.0
                  resources:
                    requests:
                      cpu: 50m
                      memory: 64Mi
                  service:
                    type: ClusterIP
                    ipFamilyPolicy: PreferDualStack
                network:
                  policy:
                    enabled: true
                  memberExposure: Internal
                accessControl:
                  enabled: false
                  passwordLogin:
                    enabled: false
                    transport: TLS
                healing:
                  replaceAfter: 5m
                  oldDataRetention: 168h
                defragmentation:
                  minUnusedPercent: 45
                  minUnusedSize: 100Mi
                recovery:
                  allowRevisionDecrease: false
                bootstrap:
                  startEmptyIfNoBackup: false
                paused: false
                hibernation:
                  enabled: false
                  allowDisruption: false
            status:
              description: Observed state of the etcd cluster.
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status is based on. It is -1 until the operator
                    has processed the object.
                  type: integer
                readyMembers:
                  description: Number of members that respond and participate in the cluster.
                  type: integer
                selector:
                  description: Label selector of the members' pods, for the scale subresource.
                  type: string
                  maxLength: 512
                phase:
                  description: |-
                    State of the cluster in one word. The Available condition reports whether clients can write.

                    Creating: the cluster has not been ready yet. Ready: the cluster is healthy and matches its spec. Scaling: members are being added, removed or replaced. Updating: another change is being applied. Restoring: a restore is in progress. Recovering: a quorum recovery is in progress. Degraded: clients can write, but there is a problem. Blocked: the operator cannot apply the spec. Hibernating, Hibernated, Resuming: the pods are stopping, stopped or starting because of spec.hibernation. Paused: spec.paused is true. QuorumLost: too few members are running to accept writes. Fenced: a migration has stopped all writes. Terminating: the cluster is healthy, but its deletion waits. Unavailable: clients cannot write for another reason. Unknown: the operator cannot confirm a quorum.
                  type: string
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
                message:
                  description: Explanation of the phase.
                  type: string
                  maxLength: 4096
                clusterID:
                  description: etcd's cluster ID in hexadecimal, as etcdctl prints it.
                  type: string
                  maxLength: 512
                empty:
                  description: True if a quorum confirms that no key has ever been written. Omitted otherwise.
                  type: boolean
                fences:
                  description: |-
                    IDs of the fences with which a migration has stopped all writes, in hexadecimal.

                    A fence is a CORRUPT alarm for a member ID that no member has. Without a quorum, the last known IDs are kept.
                  type: array
                  maxItems: 16
                  x-kubernetes-list-type: atomic
                  items:
                    type: string
                    maxLength: 512
                version:
                  description: Lowest etcd version that any member runs.
                  type: string
                  maxLength: 512
                leader:
                  description: Name of the leader.
                  type: string
                  maxLength: 512
                quorum:
                  description: Number of healthy voters out of all voters, such as 3/3.
                  type: string
                  maxLength: 512
                toleratedFailures:
                  description: Number of additional members that can fail without loss of quorum.
                  type: integer
                endpoints:
                  description: Client addresses of the cluster.
                  type: object
                  properties:
                    client:
                      description: Stable address for clients. It routes only to ready members.
                      type: string
                      maxLength: 512
                    members:
                      description: The client address of each member.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    external:
                      description: 'Addresses outside the Kubernetes cluster: up to three nodes, or a load balancer.
                        See spec.proxy.service.'
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    passwordLogin:
                      description: Address for clients that log in with a password. Omitted unless a ready proxy
                        serves it.
                      type: string
                      maxLength: 512
                members:
                  description: Status of each member, including pods that are not in etcd's member list.
                  type: array
                  maxItems: 64
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                  items:
                    description: Observed state of one member.
                    type: object
                    required:
                      - name
                    properties:
                      name:
                        description: Name of the member and of its pod.
                        type: string
                        maxLength: 512
                      id:
                        description: etcd's member ID in hexadecimal, as etcdctl prints it.
                        type: string
                        maxLength: 512
                      role:
                        description: 'Role of the member: Voter, or Learner while it catches up and cannot vote.'
                        type: string
                        enum:
                          - Voter
                          - Learner
                      healthy:
                        description: Whether the member responds and participates in the cluster. Omitted if unknown.
                        type: boolean
                      leader:
                        description: Whether the member is the leader.
                        type: boolean
                      version:
                        description: The etcd version that the member runs.
                        type: string
                        maxLength: 512
                      dbSize:
                        description: |-
                          Size of the database file, which counts toward spec.options.quotaBackendBytes.

                          Sizes are updated with other status changes, and when the largest file has changed by 5% of the quota.
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                      dbSizeInUse:
                        description: Space in use in the database file. Defragmentation frees the rest of dbSize.
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                      fsyncLatency:
                        description: |-
                          Mean time that the member's disk takes for an fsync. Omitted unless the disk is slow.

                          The value is updated when it has doubled or halved.
                        type: string
                        maxLength: 32
                      node:
                        description: The node that the member runs on.
                        type: string
                        maxLength: 512
                      reason:
                        description: Why the member is not healthy, is slow or serves no requests, as a CamelCase
                          code.
                        type: string
                        maxLength: 512
                      message:
                        description: What is wrong with the member, and what the operator or you can do about it.
                        type: string
                        maxLength: 4096
                      external:
                        description: Client address of the member outside the Kubernetes cluster. See spec.network.memberExposure.
                        type: string
                        maxLength: 512
                      unhealthySince:
                        description: |-
                          Time since which the member has been continuously unhealthy. spec.healing.replaceAfter is measured from it.

                          Periods without an observed quorum do not count. Omitted if restarting or replacing the member would not help.
                        type: string
                        format: date-time
                        maxLength: 64
                      lastUnhealthyTime:
                        description: Last time the member was recorded as unhealthy. Updated in steps of one tenth
                          of spec.healing.replaceAfter.
                        type: string
                        format: date-time
                        maxLength: 64
                certificates:
                  description: Validity of the CAs and certificates in the cluster's Secrets. Omitted if TLS is
                    disabled.
                  type: array
                  maxItems: 64
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                  items:
                    description: Validity of a CA or a certificate.
                    type: object
                    required:
                      - name
                      - type
                      - notBefore
                      - notAfter
                      - renewalTime
                    properties:
                      name:
                        description: Name of the Secret that contains the certificate.
                        type: string
                        maxLength: 512
                      type:
                        description: CA for the CA that currently signs, or Leaf for a peer, server or client certificate.
                        type: string
                        enum:
                          - CA
                          - Leaf
                      notBefore:
                        description: Time when the certificate becomes valid.
                        type: string
                        format: date-time
                        maxLength: 64
                      notAfter:
                        description: Time when the certificate expires.
                        type: string
                        format: date-time
                        maxLength: 64
                      renewalTime:
                        description: Time when the certificate is due for renewal. The operator does not renew a
                          CA that you provide.
                        type: string
                        format: date-time
                        maxLength: 64
                clientCARotation:
                  description: The client CA rotation that is in progress, if any. The Progressing condition reports
                    what it waits for.
                  type: object
                  required:
                    - id
                  properties:
                    id:
                      description: |-
                        Identifies the rotation.

                        Set the annotation externaletcd.io/force-ca-rotation to this value to stop waiting for bound API servers. Those that have not loaded the new CA lose access to etcd.
                      type: string
                      maxLength: 512
                    outdatedBindings:
                      description: ApiServerBindings whose API servers have not loaded the new CA or certificate,
                        as namespace/name. At most 10 are listed.
                      type: array
                      maxItems: 10
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    forced:
                      description: Whether the rotation continues without those API servers.
                      type: boolean
                    completedPhase:
                      description: The current phase, once this cluster has completed it. EtcdClusters that serve
                        one API server wait for each other before they begin the next phase.
                      type: string
                      enum:
                        - Trust
                        - Reissue
                accessControl:
                  description: State of etcd's users and roles. Omitted unless the operator manages them.
                  type: object
                  required:
                    - phase
                  properties:
                    phase:
                      description: 'Pending: etcd differs from the spec. Revoking: etcd matches the spec, but watches
                        that were opened with earlier permissions, or root certificates from before access control,
                        may still work. Enforced: etcd matches the spec, except for refused users. Disabling: spec.accessControl.enabled
                        was set to false. Unknown: etcd''s users cannot be read.'
                      type: string
                      enum:
                        - Pending
                        - Revoking
                        - Enforced
                        - Disabling
                        - Unknown
                    authenticationEnabled:
                      description: Whether authentication is enabled in etcd. Omitted if unknown.
                      type: boolean
                    users:
                      description: The users that the spec and the ApiServerBindings request, and those that the
                        operator has yet to delete.
                      type: array
                      maxItems: 512
                      x-kubernetes-list-map-keys:
                        - name
                      x-kubernetes-list-type: map
                      items:
                        description: The etcd user of an entry of spec.clients or of an ApiServerBinding.
                        type: object
                        required:
                          - name
                          - state
                        properties:
                          name:
                            description: Name of the etcd user, which is the common name of its certificate.
                            type: string
                            maxLength: 512
                          binding:
                            description: The ApiServerBinding as namespace/name. Omitted for an entry of spec.clients.
                            type: string
                            maxLength: 512
                          secretName:
                            description: Name of the Secret with the certificate or the password, in the namespace
                              of the EtcdCluster.
                            type: string
                            maxLength: 512
                          state:
                            description: 'Pending: the user or its Secret is being written. Applied: both are up
                              to date. Refused: see message. Retained: the binding was deleted, and its API server
                              keeps access until you delete the Secret. Deleting: the user is no longer requested,
                              but still has access. Unknown: etcd''s users cannot be read.'
                            type: string
                            enum:
                              - Pending
                              - Applied
                              - Retained
                              - Deleting
                              - Refused
                              - Unknown
                          message:
                            description: Why the user is refused or lacks its password, or what its deletion waits
                              for.
                            type: string
                            maxLength: 4096
                keyPrefixes:
                  description: Owners of key prefixes, as recorded in etcd. A binding from another namespace cannot
                    take over such a prefix.
                  type: array
                  maxItems: 512
                  x-kubernetes-list-type: atomic
                  items:
                    description: The namespace whose ApiServerBindings may use a key prefix.
                    type: object
                    required:
                      - prefix
                      - namespace
                    properties:
                      prefix:
                        description: Start of the keys.
                        type: string
                        maxLength: 512
                      namespace:
                        description: The namespace that used the prefix first, or to which it was handed over.
                        type: string
                        maxLength: 512
                pendingChanges:
                  description: Spec changes that are not applied yet, each with the reason.
                  type: array
                  maxItems: 64
                  x-kubernetes-list-type: atomic
                  items:
                    type: string
                    maxLength: 4096
                operatorRollout:
                  description: The unfinished rollout after an operator upgrade, if any. The UpToDate condition
                    reports its state.
                  type: object
                  required:
                    - id
                  properties:
                    id:
                      description: |-
                        Identifies the change.

                        Set the annotation externaletcd.io/approve-rollout to this value to start now, or externaletcd.io/skip-rollout to keep the previous templates.
                      type: string
                      maxLength: 512
                    changes:
                      description: 'What changes: paths in the members'' pod template (pod) and etcd configuration
                        (config), and the proxy.'
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    phase:
                      description: |-
                        State of the rollout. The UpToDate condition explains it.

                        Deferred: it is skipped, or waits for the user or the cluster. Queued: it waits for other clusters. Running: the pods are restarting. Failed: no other cluster starts until this rollout completes or is skipped.
                      type: string
                      enum:
                        - Deferred
                        - Queued
                        - Running
                        - Failed
                    startedAt:
                      description: Time when the rollout started. While it is set, the cluster counts toward the
                        limit of concurrent rollouts.
                      type: string
                      format: date-time
                      maxLength: 64
                helpers:
                  description: The image of helper pods. Omitted if the operator cannot determine it.
                  type: object
                  required:
                    - image
                  properties:
                    image:
                      description: Name of the image.
                      type: string
                      maxLength: 4096
                    pullSecrets:
                      description: Names of the pull secrets that the operator adds to helper pods.
                      type: array
                      maxItems: 16
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                bootstrap:
                  description: Record of the completed bootstrap. It prevents the cluster from being bootstrapped
                    again.
                  type: object
                  required:
                    - clusterID
                    - id
                  properties:
                    clusterID:
                      description: etcd's cluster ID in hexadecimal.
                      type: string
                      maxLength: 512
                    id:
                      description: Bootstrap ID, which is the name of the initial data directory on the volumes.
                      type: string
                      maxLength: 512
                    recordedAt:
                      description: Time when the bootstrap was recorded, after a quorum responded.
                      type: string
                      format: date-time
                      maxLength: 64
                defragmentation:
                  description: State of defragmentation. Omitted until one is needed or requested.
                  type: object
                  properties:
                    run:
                      description: The current or most recent defragmentation.
                      type: object
                      required:
                        - phase
                        - trigger
                        - startedAt
                      properties:
                        phase:
                          description: Running, Completed, Failed or Canceled. Remaining members of a failed or
                            canceled run are not defragmented.
                          type: string
                          enum:
                            - Running
                            - Completed
                            - Failed
                            - Canceled
                        trigger:
                          description: 'Why the run started: UnusedSpace, NearQuota, NoSpaceAlarm or Request.'
                          type: string
                          enum:
                            - UnusedSpace
                            - NearQuota
                            - NoSpaceAlarm
                            - Request
                        message:
                          description: Details of the phase, including any action to take.
                          type: string
                          maxLength: 4096
                        startedAt:
                          description: Time when the run started.
                          type: string
                          format: date-time
                          maxLength: 64
                        finishedAt:
                          description: Time when the run ended.
                          type: string
                          format: date-time
                          maxLength: 64
                        remainingMembers:
                          description: The members that have not finished, including the current one.
                          type: array
                          maxItems: 64
                          x-kubernetes-list-type: atomic
                          items:
                            type: string
                            maxLength: 512
                        currentMember:
                          description: The member that is being defragmented, if any.
                          type: object
                          required:
                            - name
                            - startedAt
                            - dbSizeBytes
                          properties:
                            name:
                              description: Name of the member.
                              type: string
                              maxLength: 512
                            startedAt:
                              description: Time when its defragmentation started.
                              type: string
                              format: date-time
                              maxLength: 64
                            processStartedAt:
                              description: Start time of its etcd container. A restart ends the defragmentation.
                              type: string
                              format: date-time
                              maxLength: 64
                            dbSizeBytes:
                              description: Size of its database file before the defragmentation.
                              type: integer
                    waitingFor:
                      description: Why a defragmentation that is needed or requested has not started.
                      type: string
                      maxLength: 4096
                    fragmentedSince:
                      description: Time since which a member has had enough unused space for an automatic defragmentation.
                      type: string
                      format: date-time
                      maxLength: 64
                    acceptedRequest:
                      description: The last value of the annotation externaletcd.io/defragment that started a run.
                      type: string
                      maxLength: 512
                volumeReplacement:
                  description: The requested replacement of a volume. Omitted once that volume's PVC is gone.
                  type: object
                  required:
                    - request
                    - expiresAt
                  properties:
                    request:
                      description: Value of the annotation externaletcd.io/replace-volume.
                      type: string
                      maxLength: 512
                    expiresAt:
                      description: Time after which the operator no longer deletes the PVC.
                      type: string
                      format: date-time
                      maxLength: 64
                resumedAt:
                  description: Time when the most recent hibernation ended. Omitted while the cluster is hibernated.
                  type: string
                  format: date-time
                  maxLength: 64
                quorumLost:
                  description: Details of the ongoing loss of quorum. Omitted while the cluster has a quorum.
                  type: object
                  required:
                    - id
                    - since
                  properties:
                    id:
                      description: Value for spec.recovery.confirm. It changes with each loss, ended request and
                        restart of the operator.
                      type: string
                      maxLength: 512
                    since:
                      description: Time when the loss was first observed.
                      type: string
                      format: date-time
                      maxLength: 64
                    members:
                      description: Members that were down when the loss was first observed.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    expiresAt:
                      description: Time when the request in spec.recovery expires, unless the recovery has started.
                      type: string
                      format: date-time
                      maxLength: 64
                recovery:
                  description: Status of the most recent quorum recovery, if any.
                  type: object
                  required:
                    - forceFrom
                    - quorumLostAt
                    - phase
                  properties:
                    forceFrom:
                      description: Member that the cluster is recovered from. If several survived, the one with
                        the most recent log.
                      type: string
                      maxLength: 512
                    quorumLostAt:
                      description: The status.quorumLost.since value of the loss.
                      type: string
                      format: date-time
                      maxLength: 64
                    phase:
                      description: |-
                        Phase of the recovery.

                        Stopping: all members are stopping. ForcingNewCluster: the source member is forming a single-member cluster. BumpingRevision: its data is being copied with a higher revision. Switching: the operator is switching the member to that copy. Completed: the member starts and the others join.
                      type: string
                      enum:
                        - Stopping
                        - ForcingNewCluster
                        - BumpingRevision
                        - Switching
                        - Completed
                    revision:
                      description: Revision of the source member, if known. Later writes that did not reach it are
                        lost.
                      type: integer
                restore:
                  description: Progress of the most recent restore, if any.
                  type: object
                  required:
                    - id
                    - phase
                    - message
                    - since
                  properties:
                    id:
                      description: ID of the restore request, or "bootstrap" for spec.bootstrap.from.
                      type: string
                      maxLength: 512
                    phase:
                      description: |-
                        Phase of the restore. It can be canceled until the members switch to the restored data.

                        Staging: the backup is being written next to the current data while the members keep serving. Stopping: all members are stopping. Starting: the restored cluster is starting and being checked. Completed: it serves the restored data. Failed: the message gives the cause and says which data is served. Skipped: the cluster started empty (spec.bootstrap.startEmptyIfNoBackup).
                      type: string
                      enum:
                        - Staging
                        - Stopping
                        - Starting
                        - Completed
                        - Failed
                        - Skipped
                    reason:
                      description: |-
                        Machine-readable cause of the Failed phase, such as BackupDamaged or DecryptionKeyMissing.

                        RestoreFailed is used if there is no more specific reason.
                      type: string
                      maxLength: 512
                    backup:
                      description: Name of the stored backup that could not be restored. Set only in the Failed
                        phase.
                      type: string
                      maxLength: 512
                    source:
                      description: The data that spec.bootstrap.from has selected. An EtcdRestore has this in its
                        own status.
                      type: object
                      required:
                        - location
                      properties:
                        location:
                          description: Location of the backup.
                          type: object
                          required:
                            - store
                          x-kubernetes-validations:
                            - message: must specify exactly one of name or snapshot
                              rule: '[has(self.name), has(self.snapshot)].exists_one(isSet, isSet)'
                          properties:
                            store:
                              description: Storage that contains the backup.
                              type: object
                              x-kubernetes-validations:
                                - message: must specify exactly one of s3, gcs, azure or volume
                                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                                    isSet)'
                              properties:
                                s3:
                                  description: Amazon S3 or an S3-compatible service.
                                  type: object
                                  required:
                                    - bucket
                                  x-kubernetes-validations:
                                    - fieldPath: .pathStyle
                                      message: must be true if endpoint is an IP address
                                      rule: self.pathStyle || !has(self.endpoint) || !self.endpoint.matches('://([[]|[0-9.]+(:|/|$))')
                                    - fieldPath: .kmsKeyID
                                      message: requires serverSideEncryption aws:kms or aws:kms:dsse
                                      rule: '!has(self.kmsKeyID) || has(self.serverSideEncryption) && self.serverSideEncryption
                                        != ''AES256'''
                                    - fieldPath: .caRef
                                      message: has no effect on an http:// endpoint, which is not encrypted. Use
                                        an https:// endpoint, or omit caRef
                                      rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                                    - fieldPath: .storageClass
                                      message: must not be an archive class, whose objects can be neither verified
                                        nor restored without a retrieval request
                                      rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'',
                                        ''DEEP_ARCHIVE''])'
                                  properties:
                                    prefix:
                                      description: Prefix for object names, such as tenant-a/. No slash is added,
                                        so tenant-a is a different prefix.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                    caRef:
                                      description: Secret with the CA certificate of the server or the proxy in
                                        ca.crt. Not needed for a publicly trusted CA.
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    proxyURL:
                                      description: |-
                                        URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.

                                        If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD to credentialsRef.
                                      type: string
                                      maxLength: 300
                                      pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                    storageClass:
                                      description: |-
                                        Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE or Cool.

                                        Defaults to that of the store. The class must allow reads at any time.
                                      type: string
                                      minLength: 1
                                      maxLength: 63
                                      pattern: ^[A-Za-z0-9_-]+$
                                    serviceAccountName:
                                      description: ServiceAccount that provides the cloud identity for accessing
                                        the store. It needs no RBAC permissions.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                    bucket:
                                      description: Name of the bucket, which must exist.
                                      type: string
                                      minLength: 1
                                      maxLength: 222
                                      pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                    region:
                                      description: The bucket's region.
                                      type: string
                                      minLength: 1
                                      maxLength: 63
                                      pattern: ^[A-Za-z0-9-]+$
                                    endpoint:
                                      description: |-
                                        URL of an S3-compatible service, such as https://s3.example:9000, or of a private endpoint of Amazon S3.

                                        Omit for the public endpoint of an AWS region, including those in China and in the European Sovereign Cloud.
                                      type: string
                                      maxLength: 512
                                      pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                    pathStyle:
                                      description: |-
                                        Whether to put the bucket name in the request path instead of the host name.

                                        Set it to false for services that refuse this, such as Alibaba OSS, Tencent COS and Huawei OBS.
                                      type: boolean
                                    credentialsRef:
                                      description: |-
                                        Secret with the keys AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for temporary credentials, AWS_SESSION_TOKEN.

                                        If omitted, pods use the cloud identity of serviceAccountName or of their node.
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    checksum:
                                      description: |-
                                        Checksum header of uploads. Object Lock requires it, and some S3-compatible services reject it.

                                        If omitted, an upload has the header, and is repeated without it if the store rejects the request.
                                      type: string
                                      enum:
                                        - SHA256
                                        - None
                                    serverSideEncryption:
                                      description: Encryption that uploads request from the store. If omitted, the
                                        default of the bucket applies.
                                      type: string
                                      enum:
                                        - AES256
                                        - aws:kms
                                        - aws:kms:dsse
                                    kmsKeyID:
                                      description: ID, alias or ARN of the KMS key for serverSideEncryption. If
                                        omitted, the store chooses the key.
                                      type: string
                                      minLength: 1
                                      maxLength: 512
                                      pattern: ^[A-Za-z0-9:/_.-]+$
                                gcs:
                                  description: Google Cloud Storage.
                                  type: object
                                  required:
                                    - bucket
                                  properties:
                                    prefix:
                                      description: Prefix for object names, such as tenant-a/. No slash is added,
                                        so tenant-a is a different prefix.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                    caRef:
                                      description: Secret with the CA certificate of the server or the proxy in
                                        ca.crt. Not needed for a publicly trusted CA.
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    proxyURL:
                                      description: |-
                                        URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.

                                        If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD to credentialsRef.
                                      type: string
                                      maxLength: 300
                                      pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                    storageClass:
                                      description: |-
                                        Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE or Cool.

                                        Defaults to that of the store. The class must allow reads at any time.
                                      type: string
                                      minLength: 1
                                      maxLength: 63
                                      pattern: ^[A-Za-z0-9_-]+$
                                    serviceAccountName:
                                      description: ServiceAccount that provides the cloud identity for accessing
                                        the store. It needs no RBAC permissions.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                    bucket:
                                      description: Name of the bucket, which must exist.
                                      type: string
                                      minLength: 1
                                      maxLength: 222
                                      pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                    credentialsRef:
                                      description: |-
                                        Secret with a Google service account key in credentials.json.

                                        If omitted, pods use the cloud identity of serviceAccountName or of their node.
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                azure:
                                  description: Azure Blob Storage.
                                  type: object
                                  required:
                                    - account
                                    - container
                                  x-kubernetes-validations:
                                    - fieldPath: .caRef
                                      message: has no effect on an http:// endpoint, which is not encrypted. Use
                                        an https:// endpoint, or omit caRef
                                      rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                                    - fieldPath: .storageClass
                                      message: must not be an archive class, whose objects can be neither verified
                                        nor restored without a retrieval request
                                      rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                                  properties:
                                    prefix:
                                      description: Prefix for object names, such as tenant-a/. No slash is added,
                                        so tenant-a is a different prefix.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                    caRef:
                                      description: Secret with the CA certificate of the server or the proxy in
                                        ca.crt. Not needed for a publicly trusted CA.
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    proxyURL:
                                      description: |-
                                        URL of the HTTP proxy through which pods reach the store, such as http://proxy.example:3128.

                                        If the proxy requires a login, add the key PROXY_CREDENTIALS with the value USER:PASSWORD to credentialsRef.
                                      type: string
                                      maxLength: 300
                                      pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?/?$
                                    storageClass:
                                      description: |-
                                        Storage class or access tier of new objects, such as STANDARD_IA, NEARLINE or Cool.

                                        Defaults to that of the store. The class must allow reads at any time.
                                      type: string
                                      minLength: 1
                                      maxLength: 63
                                      pattern: ^[A-Za-z0-9_-]+$
                                    serviceAccountName:
                                      description: ServiceAccount that provides the cloud identity for accessing
                                        the store. It needs no RBAC permissions.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                    account:
                                      description: Name of the storage account.
                                      type: string
                                      minLength: 3
                                      maxLength: 24
                                      pattern: ^[a-z0-9]+$
                                    container:
                                      description: Name of the container, which must exist.
                                      type: string
                                      minLength: 3
                                      maxLength: 63
                                      pattern: ^[a-z0-9][a-z0-9-]*$
                                    endpoint:
                                      description: URL of the Blob service. Defaults to https://ACCOUNT.blob.core.windows.net.
                                      type: string
                                      maxLength: 512
                                      pattern: ^https?://([A-Za-z0-9.-]+|\[[0-9A-Fa-f:.]+\])(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                    credentialsRef:
                                      description: |-
                                        Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET and AZURE_TENANT_ID.

                                        If omitted, pods use the cloud identity of serviceAccountName or of their node.
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                volume:
                                  description: A PersistentVolumeClaim in the same namespace.
                                  type: object
                                  required:
                                    - claimName
                                  properties:
                                    claimName:
                                      description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient,
                                        because a restore mounts it in only one pod.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                    path:
                                      description: Directory on the volume. It is created if it does not exist.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                            name:
                              description: |-
                                Name of the EtcdBackup that created the backup.

                                The stored objects are NAME.json and NAME.ID.db.zst, or NAME.ID.db.zst.age if the backup is encrypted.
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                            snapshot:
                              description: A snapshot file to import, instead of a backup that this operator created.
                              type: object
                              required:
                                - path
                              properties:
                                path:
                                  description: |-
                                    Path of the file, relative to the store's prefix or directory.

                                    The file can be uncompressed, or compressed with gzip, zlib, LZW, zstd or zip. Its content determines the format.
                                  type: string
                                  maxLength: 253
                                  pattern: ^[A-Za-z0-9_=][A-Za-z0-9._=:+@, ()-]*(/[A-Za-z0-9_=][A-Za-z0-9._=:+@,
                                    ()-]*)*$
                                sha256:
                                  description: Expected SHA-256 digest of the file as it is stored, which sha256sum
                                    prints. Any other file is rejected.
                                  type: string
                                  maxLength: 64
                                  pattern: ^[0-9A-Fa-f]{64}$
                                allowMissingChecksum:
                                  description: |-
                                    Whether to accept a copy of a member's file member/snap/db, which lacks the checksum that ends a snapshot.

                                    Such a copy can lack the member's latest writes, and damage to its keys and values cannot be detected.
                                  type: boolean
                            revision:
                              description: The etcd revision to recover. The named backup is advanced with recorded
                                revisions, or rewound.
                              type: integer
                              minimum: 1
                              maximum: 9007199254740992
                        time:
                          description: Time when the backup was taken, if known.
                          type: string
                          format: date-time
                          maxLength: 64
                        revision:
                          description: etcd revision of the backup, if known.
                          type: integer
                        keys:
                          description: Number of keys in the backup, if known.
                          type: integer
                        sha256:
                          description: SHA-256 digest of the snapshot, if known.
                          type: string
                          maxLength: 512
                        etcdVersion:
                          description: etcd version that produced the snapshot, if known.
                          type: string
                          maxLength: 512
                        snapshotBytes:
                          description: Uncompressed size of the snapshot in bytes, if known.
                          type: integer
                        recipients:
                          description: Public keys that the backup is encrypted for, if it is known to be encrypted.
                          type: array
                          maxItems: 32
                          items:
                            type: string
                            maxLength: 512
                          x-kubernetes-list-type: atomic
                    message:
                      description: Human-readable description of the current step, anything that blocks it, and
                        any action to take.
                      type: string
                      maxLength: 4096
                    error:
                      description: Problem that prevents staging of the backup, if any. The operator retries unless
                        the phase is Failed.
                      type: string
                      maxLength: 4096
                    warning:
                      description: The controllers of Kubernetes control planes that you must restart yourself,
                        and the commands for that.
                      type: string
                      maxLength: 4096
                    clusterID:
                      description: etcd cluster ID of the restored cluster. Set after the members switch to the
                        restored data.
                      type: string
                      maxLength: 512
                    rollback:
                      description: Whether the restored data is that from before an earlier restore. Set after the
                        members switch to it.
                      type: boolean
                    revision:
                      description: |-
                        Starting revision of the restored data. It is higher than any revision that clients of this cluster have seen.

                        A restore for a migration keeps the revision of the backup instead.
                      type: integer
                    since:
                      description: Time when the restore entered the current state.
                      type: string
                      format: date-time
                      maxLength: 64
                restoreHistory:
                  description: |-
                    Finished restore requests and former etcd cluster IDs. A recreated EtcdRestore that is listed here is skipped.

                    ID: the members switched to the data of this request. ID/abandoned: the request failed before it changed any data. ID/replaced: the cluster had this etcd cluster ID before. ID.REVISION/source: a backup of that cluster was restored. TIMELINE.ID.TIME/timeline: a copy of the volumes started a new timeline. The list is also stored on the members' PersistentVolumeClaims.
                  type: array
                  maxItems: 4096
                  x-kubernetes-list-type: atomic
                  items:
                    type: string
                    maxLength: 512
                internal:
                  description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                  type: object
                  properties:
                    caReservations:
                      description: The issuers and provided CAs that the cluster uses or requests. Omitted if it
                        has only managed CAs.
                      type: array
                      maxItems: 16
                      x-kubernetes-list-type: atomic
                      items:
                        description: A cluster's use of an issuer or a provided CA.
                        type: object
                        required:
                          - side
                          - state
                        properties:
                          side:
                            description: Whether the CA signs peer or client certificates.
                            type: string
                            enum:
                              - peer
                              - client
                          issuer:
                            description: The issuer as KIND.GROUP/NAME. Omitted for a provided CA.
                            type: string
                            maxLength: 4096
                          publicKey:
                            description: SHA-256 digest of the root CA's public key. Omitted until the issuer has
                              answered.
                            type: string
                            maxLength: 512
                          state:
                            description: 'Requested: the operator is checking whether the CA is in use. Accepted:
                              the cluster may use the CA. Refused: the CA was in use by a cluster in another namespace;
                              see spec.tls.sharedWithNamespaces.'
                            type: string
                            enum:
                              - Requested
                              - Accepted
                              - Refused
                    restartStartedAt:
                      description: Time when the current rolling restart began. Omitted while a member's pod or
                        volume has a known problem.
                      type: string
                      format: date-time
                      maxLength: 64
                    backupRequestedAt:
                      description: Time after which the cluster's schedules must take a backup. Omitted unless an
                        upgrade has yet to begin.
                      type: string
                      format: date-time
                      maxLength: 64
                    activeSince:
                      description: Time after which the cluster has certainly not been paused or hibernated. Omitted
                        while it is.
                      type: string
                      format: date-time
                      maxLength: 64
                    controlPlanes:
                      description: During a restore or a quorum recovery, the Kubernetes control planes that store
                        their data in the cluster.
                      type: array
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        description: The leader election of the kube-controller-manager of one API server.
                        type: object
                        required:
                          - prefix
                          - election
                          - leaseSeconds
                        properties:
                          prefix:
                            description: Key prefix of the API server.
                            type: string
                            maxLength: 512
                          election:
                            description: 'Active: the Lease is being renewed. Inactive: it is not, or is unusable.
                              Absent: no controller has ever run.'
                            type: string
                            enum:
                              - Inactive
                              - Active
                              - Absent
                          leaseSeconds:
                            description: How long etcd must stay stopped for the leader to exit.
                            type: integer
                conditions:
                  description: |-
                    Conditions of the cluster.

                    Ready: the cluster is healthy, the spec is applied, and the client Secret and Service can be used. Ready is Unknown while Available is Unknown. A paused cluster is not Ready, even if it is healthy. Available: clients can read and write. Progressing: a change is in progress. Degraded: a problem needs attention. UpToDate: the members and proxies use the templates of the running operator version. It does not affect Ready. SpecWarning: a setting has no effect or does not fit another one. It is omitted if there is no warning. DeletionBlocked: the cluster was deleted, and keeps running because a binding uses it. It is omitted otherwise.
                  type: array
                  maxItems: 16
                  x-kubernetes-list-map-keys:
                    - type
                  x-kubernetes-list-type: map
                  items:
                    description: One aspect of the current state of the object.
                    type: object
                    required:
                      - type
                      - status
                      - reason
                      - message
                      - lastTransitionTime
                    properties:
                      type:
                        description: Type of the condition, such as Available.
                        type: string
                        maxLength: 316
                      status:
                        description: 'Status of the condition: True, False, or Unknown if it could not be observed.'
                        type: string
                        enum:
                          - 'True'
                          - 'False'
                          - Unknown
                      reason:
                        description: Machine-readable reason for the status, in CamelCase.
                        type: string
                        maxLength: 512
                      message:
                        description: Human-readable description of the current state and of any action to take.
                        type: string
                        maxLength: 4096
                      lastTransitionTime:
                        description: Time when the status of the condition last changed.
                        type: string
                        format: date-time
                        maxLength: 64
                      observedGeneration:
                        description: The metadata.generation that this condition is based on.
                        type: integer
              default:
                observedGeneration: -1
          x-kubernetes-validations:
            - message: metadata.name must consist of lowercase letters, digits and hyphens, start with a letter,
                and have at most 48 characters
              rule: size(self.metadata.name) <= 48 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
            - fieldPath: .spec.members
              message: 'must be 3, 5 or 7 while spec.storage.medium is Memory: a single member would lose all data
                when its pod is deleted'
              rule: self.spec.storage.medium != 'Memory' || self.spec.members >= 3
            - fieldPath: .spec.bootstrap.from
              message: 'cannot be set while spec.storage.medium is Memory: a backup is restored to volumes. Use
                the medium Disk'
              rule: self.spec.storage.medium != 'Memory' || !has(self.spec.bootstrap) || !has(self.spec.bootstrap.from)
            - fieldPath: .spec.hibernation.enabled
              message: 'must be false while spec.storage.medium is Memory: all data would be lost when the pods
                stop'
              rule: self.spec.storage.medium != 'Memory' || !self.spec.hibernation.enabled
            - fieldPath: .spec.version
              message: cannot skip a minor version. Set a 3.6 version first, and wait until all members run it
              rule: '!has(oldSelf.status) || !has(oldSelf.status.bootstrap) || !(oldSelf.spec.version.startsWith(''3.5.'')
                && self.spec.version.startsWith(''3.7.'') || oldSelf.spec.version.startsWith(''3.7.'') && self.spec.version.startsWith(''3.5.''))
                || has(oldSelf.status.version) && oldSelf.status.version.substring(0, 4) == self.spec.version.substring(0,
                4)'
            - fieldPath: .spec.version
              message: an upgrade to 3.6 requires at least 3.5.32. Set 3.5.37 first, and wait until all members
                run it
              rule: '!has(oldSelf.status) || !has(oldSelf.status.version) || self.spec.version == oldSelf.spec.version
                || !self.spec.version.startsWith(''3.6.'') || !oldSelf.status.version.startsWith(''3.5.'') || int(oldSelf.status.version.split(''.'')[2])
                >= 32'
            - fieldPath: .spec.version
              message: an upgrade to 3.7 requires at least 3.6.11. Set 3.6.18 first, and wait until all members
                run it
              rule: '!has(oldSelf.status) || !has(oldSelf.status.version) || self.spec.version == oldSelf.spec.version
                || !self.spec.version.startsWith(''3.7.'') || !oldSelf.status.version.startsWith(''3.6.'') || int(oldSelf.status.version.split(''.'')[2])
                >= 11'
            - fieldPath: .spec.accessControl.enabled
              message: 'must be false while spec.tls.client.mode is Disabled: client certificates identify the users'
              rule: '!self.spec.accessControl.enabled || self.spec.tls.client.mode != ''Disabled'''
            - fieldPath: .spec.clients
              message: must each have permissions while spec.accessControl.enabled is true. For a client whose etcd
                user you manage yourself, set permissions to []
              rule: '!self.spec.accessControl.enabled || !has(self.spec.clients) || self.spec.clients.all(client,
                has(client.permissions))'
            - fieldPath: .spec.proxy.enabled
              message: 'must be true while spec.accessControl.passwordLogin.enabled is true: the proxy serves that
                endpoint'
              rule: '!self.spec.accessControl.passwordLogin.enabled || self.spec.proxy.enabled'
            - fieldPath: .spec.version
              message: 'must be at least 3.5.37 while spec.accessControl.enabled is true: clients can bypass permissions
                in older 3.5 releases'
              optionalOldSelf: true
              rule: '!self.spec.accessControl.enabled || !self.spec.version.matches(''^3[.]5[.][0-9]{1,3}$'') ||
                int(self.spec.version.substring(4)) >= 37 || oldSelf.hasValue() && oldSelf.value().spec.accessControl.enabled
                && (self.spec.version == oldSelf.value().spec.version || self.spec.version == oldSelf.value().?status.?version.orValue(''''))'
            - fieldPath: .spec.version
              message: 'must be at least 3.6.18 while spec.accessControl.enabled is true: clients can bypass permissions
                in older 3.6 releases'
              optionalOldSelf: true
              rule: '!self.spec.accessControl.enabled || !self.spec.version.matches(''^3[.]6[.][0-9]{1,3}$'') ||
                int(self.spec.version.substring(4)) >= 18 || oldSelf.hasValue() && oldSelf.value().spec.accessControl.enabled
                && (self.spec.version == oldSelf.value().spec.version || self.spec.version == oldSelf.value().?status.?version.orValue(''''))'
            - fieldPath: .spec.version
              message: 'must be at least 3.7.5 while spec.accessControl.enabled is true: clients can bypass permissions
                in older 3.7 releases'
              optionalOldSelf: true
              rule: '!self.spec.accessControl.enabled || !self.spec.version.matches(''^3[.]7[.][0-9]{1,3}$'') ||
                int(self.spec.version.substring(4)) >= 5 || oldSelf.hasValue() && oldSelf.value().spec.accessControl.enabled
                && (self.spec.version == oldSelf.value().spec.version || self.spec.version == oldSelf.value().?status.?version.orValue(''''))'
            - fieldPath: .spec.accessControl.enabled
              message: 'must be true while an entry of spec.clients has permissions: that client could otherwise
                use all keys'
              rule: self.spec.accessControl.enabled || !has(self.spec.clients) || self.spec.clients.all(client,
                !(has(client.permissions) && size(client.permissions) > 0) || !oldSelf.spec.accessControl.enabled
                && has(oldSelf.spec.clients) && oldSelf.spec.clients.exists(old, old.name == client.name && has(old.permissions)
                && size(old.permissions) > 0))
            - fieldPath: .spec.accessControl.enabled
              message: 'must be true while an entry of spec.clients has permissions: that client could otherwise
                use all keys'
              optionalOldSelf: true
              rule: self.spec.accessControl.enabled || !has(self.spec.clients) || self.spec.clients.all(client,
                !(has(client.permissions) && size(client.permissions) > 0) || oldSelf.hasValue())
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
              rule: '!self.spec.version.matches(''^3[.]5[.]1[1-4]$'') || self.spec.tls.peer.mode in [''Managed'',
                ''Disabled'']'
            - fieldPath: .spec.clients
              message: 'must be empty while spec.tls.client.mode is Disabled: client certificates require TLS'
              rule: '!has(self.spec.clients) || size(self.spec.clients) == 0 || self.spec.tls.client.mode != ''Disabled'''
            - fieldPath: .spec.recovery.forceFrom
              message: 'must be a member of this EtcdCluster: the cluster name, a hyphen, and an ordinal from 0
                to 6'
              rule: '!has(self.spec.recovery) || !has(self.spec.recovery.forceFrom) || self.spec.recovery.forceFrom.startsWith(self.metadata.name
                + ''-'') && size(self.spec.recovery.forceFrom) == size(self.metadata.name) + 2'
            - fieldPath: .spec.recovery.confirm
              message: cannot be set while spec.paused is true. Resume the cluster first
              rule: '!self.spec.paused || !has(self.spec.recovery) || !has(self.spec.recovery.confirm) || !has(oldSelf.status)
                || !has(oldSelf.status.quorumLost) || self.spec.recovery.confirm != oldSelf.status.quorumLost.id
                || has(oldSelf.spec.recovery) && has(oldSelf.spec.recovery.confirm) && self.spec.recovery.confirm
                == oldSelf.spec.recovery.confirm'
            - fieldPath: .spec.bootstrap
              message: cannot name another backup or point after bootstrap. To restore into this cluster, create
                an EtcdRestore
              rule: '!has(oldSelf.status) || !has(oldSelf.status.bootstrap) || !has(self.spec.bootstrap) || !has(self.spec.bootstrap.from)
                || !has(self.spec.bootstrap.from.backupRef) && !has(self.spec.bootstrap.from.name) && !has(self.spec.bootstrap.from.snapshot)
                && !has(self.spec.bootstrap.from.time) && !has(self.spec.bootstrap.from.revision) || has(oldSelf.spec.bootstrap)
                && has(oldSelf.spec.bootstrap.from) && self.spec.bootstrap.from == oldSelf.spec.bootstrap.from'
