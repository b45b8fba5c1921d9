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
          description: Members wanted
        - name: Ready
          type: integer
          jsonPath: .status.readyMembers
          description: Members that answer and take part
        - name: Tolerates
          type: integer
          jsonPath: .status.toleratedFailures
          description: Members that may still fail now
        - name: Leader
          type: string
          jsonPath: .status.leader
          description: The leader
        - name: Version
          type: string
          jsonPath: .status.version
          description: The etcd version that runs
        - name: Status
          type: string
          jsonPath: .status.summary
          description: The state in a few words
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
          description: Time since creation
      subresources:
        status: {}
        scale:
          specReplicasPath: .spec.members
          statusReplicasPath: .status.readyMembers
          labelSelectorPath: .status.selector
      schema:
        openAPIV3Schema:
          description: |-
            An etcd that the operator founds, secures with TLS and keeps healthy.

            The smallest useful one says only how many members:

                apiVersion: externaletcd.io/v1alpha1
                kind: EtcdCluster
                metadata: {name: tenant-a}
                spec: {members: 3}

            Clients reach it at the Service of the same name, with the certificates of the Secret <name>-client.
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
              description: The etcd that is wanted.
              type: object
              properties:
                members:
                  description: |-
                    How many members: 1, 3, 5 or 7. With 3 one may fail, with 5 two, with 7 three; 1 is for experiments.

                    An even number is refused: it tolerates no more failures than one fewer. Also: kubectl scale.
                  type: integer
                  x-kubernetes-validations:
                    - message: 'must be 1, 3, 5 or 7: an even number of members tolerates no more failures than
                        one fewer, and splits evenly'
                      rule: self < 1 || self > 7 || self % 2 == 1
                    - message: 'must be 1, 3, 5 or 7: with more members every write waits for more disks than safety
                        asks for'
                      rule: self <= 7
                    - message: 'must be 1, 3, 5 or 7: to stop an etcd and keep its data, delete the EtcdCluster
                        while spec.storage.deletionPolicy is Retain, and apply it again later'
                      rule: self >= 1
                  default: 3
                version:
                  description: |-
                    The etcd version, without a leading v: any patch of 3.5, 3.6 or 3.7; the newest of each is the best tested.

                    Of an etcd that runs: another patch, or the next minor version; members restart one by one. Going back to the version before is possible while one member still runs it.
                  type: string
                  minLength: 1
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: 'must be a full version of etcd 3.5, 3.6 or 3.7 without a leading v, such as 3.7.3:
                        the operator has not learned the settings and pitfalls of others'
                      rule: self.matches('^3[.][567][.](0|[1-9][0-9]{0,2})$')
                  default: 3.7.3
                image:
                  description: Where the etcd image comes from.
                  type: object
                  properties:
                    repository:
                      description: The image without its tag. A mirror must keep the tags of the original, such
                        as v3.7.3.
                      type: string
                      minLength: 1
                      maxLength: 512
                      x-kubernetes-validations:
                        - message: 'must be a repository without tag or digest: the tag is v and spec.version, so
                            set spec.version instead'
                          rule: '!self.matches(''@|:[^/]*$'')'
                      default: gcr.io/etcd-development/etcd
                    pullPolicy:
                      description: When the kubelet pulls the image.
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
                  description: The volume of each member.
                  type: object
                  properties:
                    size:
                      description: |-
                        Size of each member's volume. Once the etcd was founded, it may grow and never shrink.

                        Where the StorageClass cannot expand volumes, members are replaced one by one, each on a new volume, and the old ones go.

                        Leave room for more than options.quotaBackendBytes: snapshots and the write-ahead log share the volume, and a defragmentation needs the database's size a second time.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                        - message: 'must be a quantity of at least 128Mi, such as 8Gi: etcd sets aside two log files
                            of 64 MB at the start'
                          rule: isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('128Mi'))
                            >= 0
                      default: 8Gi
                      anyOf:
                        - type: integer
                        - type: string
                    storageClassName:
                      description: |-
                        StorageClass of the volumes; absent, the cluster's default class. Immutable once the etcd was founded.

                        etcd waits for every write to reach the disk: local SSDs serve it best, network file systems not at all.
                      type: string
                      minLength: 1
                      maxLength: 253
                    medium:
                      description: |-
                        Disk: a volume for each member. Memory: a tmpfs of that size in each member's pod, for data that may be lost.

                        With Memory the data goes with the pod: a member whose pod goes is replaced by a new one, which needs three members or more, and when more than half of the pods go at once, all data is lost for good. What is stored counts towards the memory of the etcd container: leave room for it below resources.limits.memory. Immutable.
                      type: string
                      enum:
                        - Disk
                        - Memory
                      x-kubernetes-validations:
                        - message: 'is immutable: data does not move between volumes and memory; create a new EtcdCluster
                            instead'
                          rule: self == oldSelf
                      default: Disk
                    deletionPolicy:
                      description: |-
                        What happens to the volumes when the EtcdCluster is deleted and to those of members that are scaled away.

                        With Retain they stay, and an EtcdCluster of the same name adopts them with their data. With Delete they go, but that of a member that is scaled away not before healing.keepOldData is over for older data on it, as of before a restore.
                      type: string
                      enum:
                        - Retain
                        - Delete
                      default: Retain
                  default:
                    size: 8Gi
                    medium: Disk
                    deletionPolicy: Retain
                resources:
                  description: CPU and memory of the etcd container of each member.
                  type: object
                  default:
                    requests:
                      cpu: 100m
                      memory: 256Mi
                  properties:
                    requests:
                      description: What the scheduler sets aside. Where only limits are given, Kubernetes takes
                        those.
                      type: object
                      maxProperties: 8
                      additionalProperties:
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                          - message: must be a quantity such as 500m or 256Mi
                            rule: isQuantity(string(self))
                        anyOf:
                          - type: integer
                          - type: string
                    limits:
                      description: 'What the container may use at most. A CPU limit throttles etcd and can cost
                        it the leadership: better none. Memory for etcd: at least three times the size of the database.'
                      type: object
                      maxProperties: 8
                      additionalProperties:
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        x-kubernetes-validations:
                          - message: must be a quantity such as 500m or 256Mi
                            rule: isQuantity(string(self))
                        anyOf:
                          - type: integer
                          - type: string
                options:
                  description: etcd's own settings.
                  type: object
                  x-kubernetes-validations:
                    - message: 'electionTimeout must be at least five times heartbeatInterval: etcd does not start
                        otherwise, as one late heartbeat would cost the leader its place'
                      rule: '!(self.heartbeatInterval.matches(''^([0-9]{1,5}(h|m|s|ms)){1,4}$'') && self.electionTimeout.matches(''^([0-9]{1,5}(h|m|s|ms)){1,4}$''))
                        || duration(self.electionTimeout) >= duration(self.heartbeatInterval) + duration(self.heartbeatInterval)
                        + duration(self.heartbeatInterval) + duration(self.heartbeatInterval) + duration(self.heartbeatInterval)'
                  properties:
                    quotaBackendBytes:
                      description: |-
                        The size of the database at which etcd stops taking writes until space is freed.

                        Keep it well below storage.size, and below 8Gi: etcd's authors advise against more.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      x-kubernetes-validations:
                        - message: must be a quantity of at least 1Mi, such as 2Gi
                          rule: isQuantity(string(self)) && quantity(string(self)).compareTo(quantity('1Mi')) >=
                            0
                      default: 2Gi
                      anyOf:
                        - type: integer
                        - type: string
                    heartbeatInterval:
                      description: 'How often the leader tells the others that it is there: about the slowest round
                        trip between two members.'
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 10ms in whole numbers, such as 100ms
                          rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('10ms')
                      default: 100ms
                    electionTimeout:
                      description: |-
                        How long the others wait for a heartbeat before they elect a new leader; at least five heartbeatIntervals.

                        Shorter means that a lost leader is replaced sooner, and that a slow disk or network is taken for a lost leader.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration in whole numbers of at most 50s, which is etcd's own limit,
                            such as 1s or 1500ms
                          rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) <= duration('50s')
                      default: 1s
                    snapshotCount:
                      description: After how many writes etcd saves a snapshot and drops the log before it. More
                        of them cost memory.
                      type: integer
                      minimum: 1
                      maximum: 10000000
                      default: 10000
                    autoCompaction:
                      description: etcd's own compaction of its history. Leave it out for a kube-apiserver, which
                        compacts for itself.
                      type: object
                      required:
                        - retention
                      x-kubernetes-validations:
                        - message: retention must be a duration such as 1h where mode is Periodic; to switch compaction
                            off, leave autoCompaction out
                          rule: self.mode != 'Periodic' || (string(self.retention).matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
                            && duration(string(self.retention)) > duration('0s'))
                        - message: retention must be a number of revisions such as 1000 where mode is Revision;
                            to switch compaction off, leave autoCompaction out
                          rule: self.mode != 'Revision' || string(self.retention).matches('^[1-9][0-9]{0,17}$')
                      properties:
                        mode:
                          description: Periodic keeps the history of a span of time, Revision keeps a number of
                            revisions.
                          type: string
                          enum:
                            - Periodic
                            - Revision
                          default: Periodic
                        retention:
                          description: 'How much history to keep: a duration such as 1h with Periodic, a number
                            such as 1000 with Revision.'
                          maxLength: 32
                          x-kubernetes-int-or-string: true
                          anyOf:
                            - type: integer
                            - type: string
                    extra:
                      description: |-
                        Any other setting, by its key in etcd's configuration file for the version in use.

                            extra:
                              max-request-bytes: 3145728
                              log-level: debug

                        A key that is the operator's business is refused with what to use instead. A key that this version of etcd does not know is not applied; the condition Progressing reports it. A value can have at most 2048 characters.
                      type: object
                      maxProperties: 64
                      x-kubernetes-preserve-unknown-fields: true
                      properties:
                        advertise-client-urls:
                          description: 'Not accepted: addresses and ports belong to the operator; status.endpoints
                            tells them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: addresses and ports belong to the operator;
                                status.endpoints tells them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        auto-compaction-mode:
                          description: 'Not accepted: use spec.options.autoCompaction.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: use spec.options.autoCompaction'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        auto-compaction-retention:
                          description: 'Not accepted: use spec.options.autoCompaction.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: use spec.options.autoCompaction'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        client-transport-security:
                          description: 'Not accepted: TLS is set under spec.tls.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: TLS is set under spec.tls'
                              rule: 'false'
                        data-dir:
                          description: 'Not accepted: the operator places the data on the volumes of spec.storage.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: the operator places the data on the volumes
                                of spec.storage'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery:
                          description: 'Not accepted: members find each other through their Service.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members find each other through their Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery-config:
                          description: 'Not accepted: members find each other through their Service.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members find each other through their Service'
                              rule: 'false'
                        discovery-proxy:
                          description: 'Not accepted: members find each other through their Service.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members find each other through their Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery-srv:
                          description: 'Not accepted: members find each other through their Service.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members find each other through their Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        discovery-srv-name:
                          description: 'Not accepted: members find each other through their Service.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members find each other through their Service'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        election-timeout:
                          description: 'Not accepted: use spec.options.electionTimeout.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: use spec.options.electionTimeout'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        enable-log-rotation:
                          description: 'Not accepted: the operator reads etcd''s log to tell why a member fails;
                            log-level may be set.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: the operator reads etcd''s log to tell why
                                a member fails; log-level may be set'
                              rule: 'false'
                        experimental-peer-skip-client-san-verification:
                          description: 'Not accepted: TLS is set under spec.tls.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: TLS is set under spec.tls'
                              rule: 'false'
                        force-new-cluster:
                          description: 'Not accepted: it throws the other members away, at every restart again.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: it throws the other members away, at every
                                restart again'
                              rule: 'false'
                        heartbeat-interval:
                          description: 'Not accepted: use spec.options.heartbeatInterval.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: use spec.options.heartbeatInterval'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-advertise-peer-urls:
                          description: 'Not accepted: addresses and ports belong to the operator; status.endpoints
                            tells them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: addresses and ports belong to the operator;
                                status.endpoints tells them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-cluster:
                          description: 'Not accepted: members are set by spec.members, and the operator alone founds
                            and joins them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members are set by spec.members, and the operator
                                alone founds and joins them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-cluster-state:
                          description: 'Not accepted: members are set by spec.members, and the operator alone founds
                            and joins them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members are set by spec.members, and the operator
                                alone founds and joins them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        initial-cluster-token:
                          description: 'Not accepted: members are set by spec.members, and the operator alone founds
                            and joins them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members are set by spec.members, and the operator
                                alone founds and joins them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-client-http-urls:
                          description: 'Not accepted: addresses and ports belong to the operator; status.endpoints
                            tells them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: addresses and ports belong to the operator;
                                status.endpoints tells them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-client-urls:
                          description: 'Not accepted: addresses and ports belong to the operator; status.endpoints
                            tells them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: addresses and ports belong to the operator;
                                status.endpoints tells them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-metrics-urls:
                          description: 'Not accepted: addresses and ports belong to the operator; status.endpoints
                            tells them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: addresses and ports belong to the operator;
                                status.endpoints tells them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        listen-peer-urls:
                          description: 'Not accepted: addresses and ports belong to the operator; status.endpoints
                            tells them.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: addresses and ports belong to the operator;
                                status.endpoints tells them'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        log-format:
                          description: 'Not accepted: the operator reads etcd''s log to tell why a member fails;
                            log-level may be set.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: the operator reads etcd''s log to tell why
                                a member fails; log-level may be set'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        log-outputs:
                          description: 'Not accepted: the operator reads etcd''s log to tell why a member fails;
                            log-level may be set.'
                          type: array
                          x-kubernetes-list-type: atomic
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: the operator reads etcd''s log to tell why
                                a member fails; log-level may be set'
                              rule: 'false'
                          items:
                            type: string
                        log-rotation-config-json:
                          description: 'Not accepted: the operator reads etcd''s log to tell why a member fails;
                            log-level may be set.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: the operator reads etcd''s log to tell why
                                a member fails; log-level may be set'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        logger:
                          description: 'Not accepted: the operator reads etcd''s log to tell why a member fails;
                            log-level may be set.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: the operator reads etcd''s log to tell why
                                a member fails; log-level may be set'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        max-learners:
                          description: 'Not accepted: every member must hold the same number, or members disagree
                            for good.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: every member must hold the same number, or
                                members disagree for good'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        name:
                          description: 'Not accepted: members are named after the EtcdCluster.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: members are named after the EtcdCluster'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        peer-transport-security:
                          description: 'Not accepted: TLS is set under spec.tls.'
                          type: object
                          x-kubernetes-preserve-unknown-fields: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: TLS is set under spec.tls'
                              rule: 'false'
                        quota-backend-bytes:
                          description: 'Not accepted: use spec.options.quotaBackendBytes.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: use spec.options.quotaBackendBytes'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        self-signed-cert-validity:
                          description: 'Not accepted: TLS is set under spec.tls.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: TLS is set under spec.tls'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        snapshot-count:
                          description: 'Not accepted: use spec.options.snapshotCount.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: use spec.options.snapshotCount'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                        strict-reconfig-check:
                          description: 'Not accepted: without it a membership change could cost the quorum.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: without it a membership change could cost the
                                quorum'
                              rule: 'false'
                        unsafe-no-fsync:
                          description: 'Not accepted: acknowledged writes would be lost with the power.'
                          type: boolean
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: acknowledged writes would be lost with the
                                power'
                              rule: 'false'
                        wal-dir:
                          description: 'Not accepted: the operator places the data on the volumes of spec.storage.'
                          x-kubernetes-int-or-string: true
                          x-kubernetes-validations:
                            - message: 'is the operator''s business: the operator places the data on the volumes
                                of spec.storage'
                              rule: 'false'
                          anyOf:
                            - type: integer
                            - type: string
                  default:
                    quotaBackendBytes: 2Gi
                    heartbeatInterval: 100ms
                    electionTimeout: 1s
                    snapshotCount: 10000
                tls:
                  description: Encryption and authentication, on unless switched off.
                  type: object
                  x-kubernetes-validations:
                    - message: 'renewBefore must be shorter than certificateDuration: certificates would be renewed
                        without end'
                      rule: '!(self.certificateDuration.matches(''^([0-9]{1,5}(h|m|s|ms)){1,4}$'') && self.renewBefore.matches(''^([0-9]{1,5}(h|m|s|ms)){1,4}$''))
                        || duration(self.renewBefore) < duration(self.certificateDuration)'
                    - message: 'authorityRenewBefore must be shorter than authorityDuration: it would be rotated
                        without end'
                      rule: '!(self.authorityDuration.matches(''^([0-9]{1,5}(h|m|s|ms)){1,4}$'') && self.authorityRenewBefore.matches(''^([0-9]{1,5}(h|m|s|ms)){1,4}$''))
                        || duration(self.authorityRenewBefore) < duration(self.authorityDuration)'
                  properties:
                    peer:
                      description: TLS between members.
                      type: object
                      x-kubernetes-validations:
                        - message: secretRef is needed where mode is Provided, and only there
                          rule: (self.mode == 'Provided') == has(self.secretRef)
                      properties:
                        mode:
                          description: |-
                            Managed: the operator issues and renews the certificates, from an authority of this EtcdCluster alone.

                            Provided: from an authority of yours, see secretRef. "Off", in quotes as YAML takes a bare Off for false: no encryption and no authentication between members; for experiments only.
                          type: string
                          enum:
                            - Managed
                            - Provided
                            - 'Off'
                          x-kubernetes-validations:
                            - message: 'is immutable: members with TLS and members without cannot talk to each other;
                                create a new EtcdCluster instead'
                              rule: (self == 'Off') == (oldSelf == 'Off')
                          default: Managed
                        secretRef:
                          description: |-
                            A Secret with your authority: its certificate in tls.crt, self-signed, and its key in tls.key, both PEM.

                            That of a cert-manager Certificate with isCA is one. Another one in its place is taken over by a rotation.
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
                        - message: secretRef is needed where mode is Provided, and only there
                          rule: (self.mode == 'Provided') == has(self.secretRef)
                      properties:
                        mode:
                          description: |-
                            Managed: the operator issues and renews the certificates; clients use those of the Secret <name>-client.

                            Provided: from an authority of yours, see secretRef; whoever has a client certificate of it may do everything. "Off", in quotes as YAML takes a bare Off for false: everybody who reaches the Service may read and write everything; for experiments only.
                          type: string
                          enum:
                            - Managed
                            - Provided
                            - 'Off'
                          x-kubernetes-validations:
                            - message: 'is immutable: clients with and without TLS cannot be told apart, so that
                                a change would cut one of them off; create a new EtcdCluster instead'
                              rule: (self == 'Off') == (oldSelf == 'Off')
                          default: Managed
                        secretRef:
                          description: |-
                            A Secret with your authority: its certificate in tls.crt, self-signed, and its key in tls.key, both PEM.

                            That of a cert-manager Certificate with isCA is one. Another one in its place is taken over by a rotation.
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
                          description: More DNS names and IP addresses for the server certificates, for clients
                            that come by another way than the Service, such as a load balancer.
                          type: array
                          maxItems: 32
                          x-kubernetes-list-type: set
                          items:
                            type: string
                            minLength: 1
                            maxLength: 253
                            x-kubernetes-validations:
                              - message: must be an IP address or a DNS name in lower case, such as etcd.example.com
                                  or *.example.com
                                rule: isIP(self) || self.matches('^([*][.])?[a-z0-9]([-a-z0-9]*[a-z0-9])?([.][a-z0-9]([-a-z0-9]*[a-z0-9])?)*$')
                        rotationGrace:
                          description: |-
                            How long clients are given to take up the Secret <name>-client, twice while their authority is rotated.

                            First when it tells of the new authority beside the old one, then when it has a certificate of the new one. Mounted Secrets lag by up to two minutes; clients that read it only when they start need to be restarted meanwhile.
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - message: must be a duration such as 5m
                              rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$')
                          default: 5m
                      default:
                        mode: Managed
                        rotationGrace: 5m
                    certificateDuration:
                      description: How long server, peer and client certificates are valid.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: 'must be a duration of at least 10m, such as 2160h: a renewed certificate takes
                            minutes to reach the pods'
                          rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('10m')
                      default: 2160h
                    renewBefore:
                      description: How long before its end a certificate is renewed. etcd takes a renewed one up
                        without a restart.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: 'must be a duration of at least 5m, such as 720h: a renewed certificate takes
                            minutes to reach the pods'
                          rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('5m')
                      default: 720h
                    authorityDuration:
                      description: 'How long the authorities are valid that the operator makes: those of new clusters,
                        and of the next rotation.'
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: 'must be a duration of at least 10m, such as 87600h: a rotation restarts every
                            member twice'
                          rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('10m')
                      default: 87600h
                    authorityRenewBefore:
                      description: 'How long before its end an authority is rotated: another one takes its place,
                        in two restarts in order.'
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: 'must be a duration of at least 5m, such as 8760h: a rotation restarts every
                            member twice'
                          rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('5m')
                      default: 8760h
                  default:
                    peer:
                      mode: Managed
                    client:
                      mode: Managed
                      rotationGrace: 5m
                    certificateDuration: 2160h
                    renewBefore: 720h
                    authorityDuration: 87600h
                    authorityRenewBefore: 8760h
                proxy:
                  description: HAProxy in front of the members.
                  type: object
                  x-kubernetes-validations:
                    - fieldPath: .service.type
                      message: 'must be ClusterIP while spec.proxy.enabled is false: only the proxy has an address
                        for clients outside; leave it on, or set spec.access.members to NodePort'
                      rule: self.enabled || self.service.type == 'ClusterIP'
                  properties:
                    enabled:
                      description: Whether the Service of the EtcdCluster's name leads to the proxy; otherwise to
                        the members that are ready, and nobody comes from outside by it.
                      type: boolean
                      default: true
                    replicas:
                      description: How many proxies.
                      type: integer
                      minimum: 1
                      maximum: 9
                      default: 2
                    image:
                      description: An image of HAProxy 2.6 or newer, laid out as the official one.
                      type: string
                      minLength: 1
                      maxLength: 512
                      default: docker.io/library/haproxy:3.0
                    pullPolicy:
                      description: When the kubelet pulls the image. Pull secrets are those of spec.image.
                      type: string
                      enum:
                        - Always
                        - IfNotPresent
                        - Never
                      default: IfNotPresent
                    balance:
                      description: 'Which member a new connection goes to: each in turn, the one with the fewest,
                        or the first that is well.'
                      type: string
                      enum:
                        - RoundRobin
                        - LeastConnections
                        - First
                      default: RoundRobin
                    timeouts:
                      description: How long the proxy waits before it gives a connection up.
                      type: object
                      properties:
                        connect:
                          description: For a member to take a connection.
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - message: must be a duration between 100ms and 596h, such as 4s or 30m
                              rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('100ms')
                                && duration(self) <= duration('596h')
                          default: 4s
                        client:
                          description: 'For a client that says nothing. A watch without events says nothing for
                            long: etcd''s clients take up another.'
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - message: must be a duration between 100ms and 596h, such as 4s or 30m
                              rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('100ms')
                                && duration(self) <= duration('596h')
                          default: 30m
                        server:
                          description: For a member that says nothing, on a connection that stands.
                          type: string
                          maxLength: 32
                          x-kubernetes-validations:
                            - message: must be a duration between 100ms and 596h, such as 4s or 30m
                              rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('100ms')
                                && duration(self) <= duration('596h')
                          default: 30m
                      default:
                        connect: 4s
                        client: 30m
                        server: 30m
                    resources:
                      description: 'CPU and memory of each proxy: a thousand connections take some 40 MiB.'
                      type: object
                      default:
                        requests:
                          cpu: 50m
                          memory: 64Mi
                      properties:
                        requests:
                          description: What the scheduler sets aside. Where only limits are given, Kubernetes takes
                            those.
                          type: object
                          maxProperties: 8
                          additionalProperties:
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                              - message: must be a quantity such as 500m or 256Mi
                                rule: isQuantity(string(self))
                            anyOf:
                              - type: integer
                              - type: string
                        limits:
                          description: 'What the container may use at most. A CPU limit throttles etcd and can cost
                            it the leadership: better none. Memory for etcd: at least three times the size of the
                            database.'
                          type: object
                          maxProperties: 8
                          additionalProperties:
                            maxLength: 32
                            x-kubernetes-int-or-string: true
                            x-kubernetes-validations:
                              - message: must be a quantity such as 500m or 256Mi
                                rule: isQuantity(string(self))
                            anyOf:
                              - type: integer
                              - type: string
                    service:
                      description: The Service that clients reach the proxy at.
                      type: object
                      x-kubernetes-validations:
                        - fieldPath: .nodePort
                          message: 'is only for the types NodePort and LoadBalancer: set type, or leave it out'
                          rule: '!has(self.nodePort) || self.type != ''ClusterIP'''
                        - fieldPath: .loadBalancerSourceRanges
                          message: 'is only for the type LoadBalancer: set type, or leave it out'
                          rule: '!has(self.loadBalancerSourceRanges) || size(self.loadBalancerSourceRanges) == 0
                            || self.type == ''LoadBalancer'''
                      properties:
                        type:
                          description: |-
                            How far the Service reaches: this Kubernetes, a port of every node, or an address from outside.

                            The server certificates name the load balancer's address, and for NodePort those of all nodes. In a Kubernetes of more than 100 nodes they name those nodes that status tells, at least three where so many are ready, and what they named before: name others that your clients use in spec.tls.client.extraSANs. Where the operator may not read nodes, status tells none, and all of them are yours to name.
                          type: string
                          enum:
                            - ClusterIP
                            - NodePort
                            - LoadBalancer
                          default: ClusterIP
                        annotations:
                          description: Annotations of the Service, as load balancers want them.
                          type: object
                          additionalProperties:
                            type: string
                        nodePort:
                          description: The nodes' port for gRPC, where it is to be a certain one; Kubernetes chooses
                            one of its range otherwise.
                          type: integer
                          minimum: 1
                          maximum: 65535
                        loadBalancerSourceRanges:
                          description: From where a load balancer lets clients in; everywhere, where there is none.
                          type: array
                          maxItems: 32
                          x-kubernetes-list-type: set
                          items:
                            type: string
                            minLength: 1
                            maxLength: 64
                            x-kubernetes-validations:
                              - message: must be a range of addresses such as 192.0.2.0/24
                                rule: isCIDR(self)
                      default:
                        type: ClusterIP
                  default:
                    enabled: true
                    replicas: 2
                    image: docker.io/library/haproxy:3.0
                    pullPolicy: IfNotPresent
                    balance: RoundRobin
                    timeouts:
                      connect: 4s
                      client: 30m
                      server: 30m
                    resources:
                      requests:
                        cpu: 50m
                        memory: 64Mi
                    service:
                      type: ClusterIP
                access:
                  description: Who may reach the etcd over the network.
                  type: object
                  properties:
                    networkPolicy:
                      description: '"Off", in quotes as YAML takes a bare Off for false: the operator keeps no NetworkPolicies.'
                      type: string
                      enum:
                        - Managed
                        - 'Off'
                      default: Managed
                    from:
                      description: Who may come as a client, to proxies and members, beside bound API servers; everybody,
                        where nobody is named. Clients from outside, by a node port or a load balancer, may come
                        with the addresses of nodes.
                      type: array
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        description: Pods, or addresses, as in a NetworkPolicy.
                        type: object
                        x-kubernetes-validations:
                          - message: must name either pods (podSelector, namespaceSelector, or both) or addresses
                              (ipBlock)
                            rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                        properties:
                          podSelector:
                            description: 'Pods with these labels: of the EtcdCluster''s namespace, or of those that
                              namespaceSelector selects.'
                            type: object
                            properties:
                              matchLabels:
                                description: Labels, each with its value.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: What else labels must be.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: What one label must be, or must not.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is needed for In and NotIn, and for them alone
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: The label.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: How it is judged.
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: What it is to be, or not to be.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          namespaceSelector:
                            description: Pods of namespaces with these labels; {} for all namespaces.
                            type: object
                            properties:
                              matchLabels:
                                description: Labels, each with its value.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: What else labels must be.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: What one label must be, or must not.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is needed for In and NotIn, and for them alone
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: The label.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: How it is judged.
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: What it is to be, or not to be.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          ipBlock:
                            description: Whoever has such an address, where it is not a pod's.
                            type: object
                            required:
                              - cidr
                            x-kubernetes-validations:
                              - fieldPath: .except
                                message: must lie within cidr
                                rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                                  || cidr(self.cidr).containsCIDR(each))'
                            properties:
                              cidr:
                                description: The range, such as 192.0.2.0/24.
                                type: string
                                minLength: 1
                                maxLength: 64
                                x-kubernetes-validations:
                                  - message: must be a range of addresses such as 192.0.2.0/24
                                    rule: isCIDR(self)
                              except:
                                description: Ranges within it that are not meant.
                                type: array
                                maxItems: 32
                                x-kubernetes-list-type: atomic
                                items:
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                  x-kubernetes-validations:
                                    - message: must be a range of addresses such as 192.0.2.0/24
                                      rule: isCIDR(self)
                    bindings:
                      description: Other namespaces whose ApiServerBindings may use this etcd, and get a copy of
                        its client Secret for that.
                      type: array
                      maxItems: 256
                      x-kubernetes-list-type: set
                      items:
                        type: string
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    members:
                      description: |-
                        How far each member's own address reaches: this Kubernetes, or a port of every node, which status tells.

                        API servers of other clusters need the latter where their ApiServerBinding says endpoints: Members. The server certificates then name the nodes' addresses, see spec.proxy.service.type. With spec.tls.client.mode Off nothing proves whose etcd answers at a node's port, this one or the proxy's: use that in networks alone that you trust.
                      type: string
                      enum:
                        - Internal
                        - NodePort
                      default: Internal
                    metricsFrom:
                      description: 'Who may read the metrics of members and proxies, and the proxies'' statistics
                        page: Prometheus, for one.'
                      type: array
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        description: Pods, or addresses, as in a NetworkPolicy.
                        type: object
                        x-kubernetes-validations:
                          - message: must name either pods (podSelector, namespaceSelector, or both) or addresses
                              (ipBlock)
                            rule: has(self.ipBlock) != (has(self.podSelector) || has(self.namespaceSelector))
                        properties:
                          podSelector:
                            description: 'Pods with these labels: of the EtcdCluster''s namespace, or of those that
                              namespaceSelector selects.'
                            type: object
                            properties:
                              matchLabels:
                                description: Labels, each with its value.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: What else labels must be.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: What one label must be, or must not.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is needed for In and NotIn, and for them alone
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: The label.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: How it is judged.
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: What it is to be, or not to be.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          namespaceSelector:
                            description: Pods of namespaces with these labels; {} for all namespaces.
                            type: object
                            properties:
                              matchLabels:
                                description: Labels, each with its value.
                                type: object
                                maxProperties: 16
                                additionalProperties:
                                  type: string
                                  maxLength: 63
                                  pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                              matchExpressions:
                                description: What else labels must be.
                                type: array
                                maxItems: 16
                                x-kubernetes-list-type: atomic
                                items:
                                  description: What one label must be, or must not.
                                  type: object
                                  required:
                                    - key
                                    - operator
                                  x-kubernetes-validations:
                                    - fieldPath: .values
                                      message: is needed for In and NotIn, and for them alone
                                      rule: (self.operator in ['In', 'NotIn']) == (has(self.values) && size(self.values)
                                        > 0)
                                  properties:
                                    key:
                                      description: The label.
                                      type: string
                                      minLength: 1
                                      maxLength: 316
                                      pattern: ^([a-z0-9]([-a-z0-9.]*[a-z0-9])?/)?[A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?$
                                    operator:
                                      description: How it is judged.
                                      type: string
                                      enum:
                                        - In
                                        - NotIn
                                        - Exists
                                        - DoesNotExist
                                    values:
                                      description: What it is to be, or not to be.
                                      type: array
                                      maxItems: 32
                                      x-kubernetes-list-type: atomic
                                      items:
                                        type: string
                                        maxLength: 63
                                        pattern: ^([A-Za-z0-9]([-A-Za-z0-9_.]*[A-Za-z0-9])?)?$
                          ipBlock:
                            description: Whoever has such an address, where it is not a pod's.
                            type: object
                            required:
                              - cidr
                            x-kubernetes-validations:
                              - fieldPath: .except
                                message: must lie within cidr
                                rule: '!has(self.except) || !isCIDR(self.cidr) || self.except.all(each, !isCIDR(each)
                                  || cidr(self.cidr).containsCIDR(each))'
                            properties:
                              cidr:
                                description: The range, such as 192.0.2.0/24.
                                type: string
                                minLength: 1
                                maxLength: 64
                                x-kubernetes-validations:
                                  - message: must be a range of addresses such as 192.0.2.0/24
                                    rule: isCIDR(self)
                              except:
                                description: Ranges within it that are not meant.
                                type: array
                                maxItems: 32
                                x-kubernetes-list-type: atomic
                                items:
                                  type: string
                                  minLength: 1
                                  maxLength: 64
                                  x-kubernetes-validations:
                                    - message: must be a range of addresses such as 192.0.2.0/24
                                      rule: isCIDR(self)
                  default:
                    networkPolicy: Managed
                    members: Internal
                clients:
                  description: |-
                    Applications with a client certificate each, in Secrets in this namespace and in others that agree.

                    While etcd's own authentication is off, as it is unless somebody turned it on, each of them may read and write all that there is.
                  type: array
                  maxItems: 32
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                  items:
                    description: An application with a certificate of its own, in a Secret that holds all that it
                      needs to reach this etcd.
                    type: object
                    required:
                      - name
                    properties:
                      name:
                        description: |-
                          Name of the client: the common name of its certificate, which is how etcd knows a user.

                          Its Secret is <cluster>-client-<name>, with ca.crt, tls.crt, tls.key and endpoints, and is renewed in time.
                        type: string
                        minLength: 1
                        maxLength: 63
                        x-kubernetes-validations:
                          - message: 'must be lower case letters, digits and hyphens, such as web: Secrets are named
                              after it, and it is the certificate''s common name'
                            rule: self.matches('^[a-z0-9]([-a-z0-9]*[a-z0-9])?$')
                          - message: 'must be none of root, external-etcd-operator, ca: these are the operator''s
                              own; choose another name'
                            rule: '!(self in [''root'', ''external-etcd-operator'', ''ca''])'
                      namespaces:
                        description: |-
                          Other namespaces that get a copy of the Secret, named <namespace of the cluster>.<cluster>-client-<name>.

                          Only where the namespace agrees, by a label that names this EtcdCluster's namespace:

                              kubectl label namespace NAME externaletcd.io/accept-clients-from=NAMESPACE

                          Several are joined by an underscore. A copy goes when the label, the entry here, or the EtcdCluster goes. The EtcdCluster's own namespace has the Secret in any case, and needs no label.
                        type: array
                        maxItems: 32
                        x-kubernetes-list-type: set
                        items:
                          type: string
                          minLength: 1
                          maxLength: 63
                          pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                podTemplate:
                  description: 'What the members'' pods should have beyond what the operator gives them: labels,
                    a node selector, tolerations, more containers.'
                  type: object
                  properties:
                    metadata:
                      description: Labels and annotations of the pods.
                      type: object
                      properties:
                        labels:
                          description: Labels beyond the operator's own, which cannot be changed.
                          type: object
                          additionalProperties:
                            type: string
                        annotations:
                          description: Annotations beyond the operator's own, which cannot be changed.
                          type: object
                          additionalProperties:
                            type: string
                    spec:
                      description: |-
                        A pod spec, laid over the operator's own as kubectl patch does it: objects are merged, containers, volumes and the like by name, other lists replaced; null takes a field out.

                            spec:
                              nodeSelector: {disk: nvme}
                              tolerations: [{key: dedicated, value: etcd, effect: NoSchedule}]
                              priorityClassName: system-cluster-critical
                              containers:
                              - name: log-shipper
                                image: registry.example.com/shipper:1.4

                        The operator prefers to keep members on different nodes, then in different zones; topology spread constraints or an affinity given here can insist on it. Of the container named etcd, the command, image, ports and probes are the operator's, as are the pod's host name, restart policy and network.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                healing:
                  description: When a member is replaced by a new one.
                  type: object
                  properties:
                    replaceAfter:
                      description: |-
                        How long a member may be unreachable or unwell, without a break, before it is replaced; or Never.

                        Only time counts in which a quorum of the others answered and Kubernetes found the member not ready. Members that a new one in their place would not cure wait for a person: an image that cannot be pulled, no node with room, a volume that is full, settings that etcd refuses. Choose more than a node takes to restart.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: 'must be a duration of at least 10s, such as 5m, or Never: less is no sign that
                            a member stays away'
                          rule: self == 'Never' || (self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self)
                            >= duration('10s'))
                      default: 5m
                    keepOldData:
                      description: |-
                        How long the data of a member that was replaced is kept on the volume of the one in its place; or Never.

                        Counted from when the new member serves, and only while all members are well is anything deleted. `0s` deletes what is kept now. Volumes that a member left behind (deletionPolicy Retain, a node that went away) are not meant.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration such as 168h, 0s to delete it at once, or Never to keep it
                            for good
                          rule: self == 'Never' || (self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self)
                            >= duration('0s'))
                      default: 168h
                  default:
                    replaceAfter: 5m
                    keepOldData: 168h
                recovery:
                  description: How to go on after the quorum was lost for good.
                  type: object
                  properties:
                    forceFrom:
                      description: |-
                        The member from whose data the etcd is rebuilt, once, for the loss that status.quorumLost names.

                        Writes that were acknowledged and that no member that is left has got are lost for good; the condition Available tells the revision beforehand. All members are stopped, this one becomes the only one, or another one that is left and whose log goes further, and the others rejoin with empty directories; what was in their old ones stays beside. It counts when it is set after the loss was named: to use it again for another loss, take it out and set it again.
                      type: string
                      maxLength: 63
                      x-kubernetes-validations:
                        - message: must be the name of a member, such as tenant-a-2
                          rule: self.matches('^[a-z]([-a-z0-9]*[a-z0-9])?-[0-6]$')
                    acceptDataLoss:
                      description: Rebuild from just that member, also where one that cannot be asked may have newer
                        writes, or another has them.
                      type: boolean
                      default: false
                    revisionBump:
                      description: |-
                        How far above the highest known revision the data starts after a restore, a rollback or forceFrom.

                        If omitted, the starting revision is derived from the time. It is then below 1e14, and above the revisions of earlier copies that used the default. A custom value must exceed the number of writes that clients may have seen beyond the known revision, including the writes made while a restore is prepared.
                      type: integer
                      minimum: 1
                      maximum: 9007199254740992
                    skipRevisionBump:
                      description: |-
                        Finish forceFrom without the revision bump, which needs free space for two copies of the database.

                        Revisions can then go backwards. Restart all kube-apiservers and other clients that cache or watch keys.
                      type: boolean
                      default: false
                  default:
                    acceptDataLoss: false
                    skipRevisionBump: false
                bootstrap:
                  description: 'How the etcd begins: empty, unless a backup is named.'
                  type: object
                  properties:
                    from:
                      description: |-
                        The backup whose data the etcd begins with; absent, it begins empty.

                        It can be corrected until the etcd was founded, and is immutable from then on. Where volumes of an EtcdCluster of this name were kept, their data goes before it, and status.restore says so.
                      type: object
                      x-kubernetes-validations:
                        - message: must have exactly one of location and backupRef
                          rule: has(self.location) != has(self.backupRef)
                      properties:
                        location:
                          description: The backup as it lies in a store; also one from another Kubernetes cluster.
                          type: object
                          required:
                            - store
                            - name
                          properties:
                            store:
                              description: The store.
                              type: object
                              x-kubernetes-validations:
                                - message: must name exactly one of s3, gcs, azure and volume
                                  rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].filter(each,
                                    each).size() == 1'
                              properties:
                                s3:
                                  description: Amazon S3 and everything that speaks it.
                                  type: object
                                  required:
                                    - bucket
                                  properties:
                                    bucket:
                                      description: Name of the bucket, which must exist.
                                      type: string
                                      minLength: 1
                                      maxLength: 222
                                      pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                    prefix:
                                      description: What the names of all objects begin with, such as tenant-a/.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                      default: ''
                                    region:
                                      description: The bucket's region.
                                      type: string
                                      minLength: 1
                                      maxLength: 63
                                      pattern: ^[A-Za-z0-9-]+$
                                      default: us-east-1
                                    endpoint:
                                      description: 'Address of the server, where it is not Amazon''s: https://s3.example:9000.'
                                      type: string
                                      maxLength: 512
                                      pattern: ^https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                    pathStyle:
                                      description: Whether requests name the bucket in their path, which every server
                                        understands, or else in the host name.
                                      type: boolean
                                      default: true
                                    credentialsRef:
                                      description: |-
                                        Secret with AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and, for those that expire, AWS_SESSION_TOKEN.

                                        Without it the identity of the pod counts (serviceAccountName, or that of its node).
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    caRef:
                                      description: Secret whose ca.crt vouches for the server, where no public authority
                                        does.
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    serviceAccountName:
                                      description: ServiceAccount whose identity at the cloud the pods take on;
                                        it needs no rights in Kubernetes.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                gcs:
                                  description: Google Cloud Storage.
                                  type: object
                                  required:
                                    - bucket
                                  properties:
                                    bucket:
                                      description: Name of the bucket, which must exist.
                                      type: string
                                      minLength: 1
                                      maxLength: 222
                                      pattern: ^[A-Za-z0-9][A-Za-z0-9._-]*$
                                    prefix:
                                      description: What the names of all objects begin with, such as tenant-a/.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                      default: ''
                                    credentialsRef:
                                      description: |-
                                        Secret whose credentials.json is the key of a service account of Google's.

                                        Without it the identity of the pod counts (serviceAccountName, or that of its node).
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    serviceAccountName:
                                      description: ServiceAccount whose identity at the cloud the pods take on;
                                        it needs no rights in Kubernetes.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                azure:
                                  description: Azure Blob Storage.
                                  type: object
                                  required:
                                    - account
                                    - container
                                  properties:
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
                                    prefix:
                                      description: What the names of all blobs begin with, such as tenant-a/.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                                      default: ''
                                    endpoint:
                                      description: Address of the account's blob service, where it is not https://ACCOUNT.blob.core.windows.net.
                                      type: string
                                      maxLength: 512
                                      pattern: ^https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                    credentialsRef:
                                      description: |-
                                        Secret with AZURE_STORAGE_ACCOUNT_KEY, or with AZURE_CLIENT_ID, AZURE_CLIENT_SECRET and AZURE_TENANT_ID.

                                        Without it the identity of the pod counts (serviceAccountName, or that of its node).
                                      type: object
                                      required:
                                        - name
                                      properties:
                                        name:
                                          description: Name of the object.
                                          type: string
                                          minLength: 1
                                          maxLength: 253
                                    serviceAccountName:
                                      description: ServiceAccount whose identity at the cloud the pods take on;
                                        it needs no rights in Kubernetes.
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                volume:
                                  description: A PersistentVolumeClaim.
                                  type: object
                                  required:
                                    - claimName
                                  properties:
                                    claimName:
                                      description: 'Name of the PersistentVolumeClaim. ReadWriteOnce will do: a
                                        single pod mounts it for a restore.'
                                      type: string
                                      minLength: 1
                                      maxLength: 253
                                    path:
                                      description: Folder on the volume; it is made where it is missing.
                                      type: string
                                      maxLength: 256
                                      pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                                      default: ''
                            name:
                              description: 'Name of the backup there: that of its EtcdBackup. Its objects are NAME.json
                                and NAME.ID.db.zst.'
                              type: string
                              minLength: 1
                              maxLength: 253
                              pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                        backupRef:
                          description: An EtcdBackup in the same namespace. Until it is there and complete, nothing
                            is founded.
                          type: object
                          required:
                            - name
                          properties:
                            name:
                              description: Name of the object.
                              type: string
                              minLength: 1
                              maxLength: 253
                paused:
                  description: While true the operator observes and reports and changes nothing, for as long as
                    a person works by hand.
                  type: boolean
                  default: false
              default:
                members: 3
                version: 3.7.3
                image:
                  repository: gcr.io/etcd-development/etcd
                  pullPolicy: IfNotPresent
                storage:
                  size: 8Gi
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
                  snapshotCount: 10000
                tls:
                  peer:
                    mode: Managed
                  client:
                    mode: Managed
                    rotationGrace: 5m
                  certificateDuration: 2160h
                  renewBefore: 720h
                  authorityDuration: 87600h
                  authorityRenewBefore: 8760h
                proxy:
                  enabled: true
                  replicas: 2
                  image: docker.io/library/haproxy:3.0
                  pullPolicy: IfNotPresent
                  balance: RoundRobin
                  timeouts:
                    connect: 4s
                    client: 30m
                    server: 30m
                  resources:
                    requests:
                      cpu: 50m
                      memory: 64Mi
                  service:
                    type: ClusterIP
                access:
                  networkPolicy: Managed
                  members: Internal
                healing:
                  replaceAfter: 5m
                  keepOldData: 168h
                recovery:
                  acceptDataLoss: false
                  skipRevisionBump: false
                paused: false
            status:
              description: The etcd that was last observed.
              type: object
              properties:
                observedGeneration:
                  description: The generation of the spec that this status speaks of.
                  type: integer
                readyMembers:
                  description: Members that answer and take part.
                  type: integer
                selector:
                  description: Label selector of the members' pods, for the scale subresource.
                  type: string
                summary:
                  description: The state in a few words; the STATUS column of kubectl get.
                  type: string
                clusterID:
                  description: etcd's cluster ID in hexadecimal, as etcdctl prints it.
                  type: string
                version:
                  description: The etcd version that the members run; the lowest while they differ.
                  type: string
                leader:
                  description: Name of the leader.
                  type: string
                quorum:
                  description: Healthy voters of all voters, such as 3/3.
                  type: string
                toleratedFailures:
                  description: How many members may fail now without loss of service.
                  type: integer
                endpoints:
                  description: Where this etcd is reached.
                  type: object
                  properties:
                    client:
                      description: The one address for clients; members that are not ready are not behind it.
                      type: string
                    members:
                      description: The client address of each member.
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                    external:
                      description: 'What `client` is outside of this Kubernetes, by spec.proxy.service: up to three
                        nodes, or a load balancer.'
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                members:
                  description: The members, those of etcd's own list and those of which only the pod is there.
                  type: array
                  x-kubernetes-list-map-keys:
                    - name
                  x-kubernetes-list-type: map
                  items:
                    description: One member, as etcd and Kubernetes last showed it.
                    type: object
                    required:
                      - name
                    properties:
                      name:
                        description: Name of the member and of its pod.
                        type: string
                      id:
                        description: etcd's member ID in hexadecimal, as etcdctl prints it.
                        type: string
                      role:
                        description: Voter, or Learner for a member that still catches up and does not vote.
                        type: string
                        enum:
                          - Voter
                          - Learner
                      healthy:
                        description: Whether the member answers and takes part; absent while that is unknown.
                        type: boolean
                      leader:
                        description: True for the leader.
                        type: boolean
                      version:
                        description: The etcd version that the member runs.
                        type: string
                      dbSize:
                        description: Size of the database file; it counts towards options.quotaBackendBytes.
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                      dbInUse:
                        description: The part of the database file that holds data; defragmentation would free the
                          difference.
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                      node:
                        description: The node that the member runs on.
                        type: string
                      reason:
                        description: Why the member is not healthy.
                        type: string
                      external:
                        description: Its client address from outside of this Kubernetes, by spec.access.members.
                        type: string
                      unwellSince:
                        description: |-
                          Since when the member has been unwell without a break: what spec.healing.replaceAfter counts from.

                          Absent for members that a replacement would not cure. Times in which the operator saw no quorum do not count.
                        type: string
                        format: date-time
                      unwellUntil:
                        description: Up to when that is written down; it moves in steps of a tenth of replaceAfter.
                        type: string
                        format: date-time
                pending:
                  description: Edits of the spec that are not applied yet, each with the reason.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    type: string
                bootstrap:
                  description: Proof that this etcd was founded; it is never founded a second time.
                  type: object
                  required:
                    - clusterID
                    - incarnation
                  properties:
                    clusterID:
                      description: etcd's cluster ID in hexadecimal.
                      type: string
                    incarnation:
                      description: Name of the data directory on the volumes that the founding wrote.
                      type: string
                    recordedAt:
                      description: When a quorum had answered and the founding was recorded.
                      type: string
                      format: date-time
                quorumLost:
                  description: The loss of the quorum that stands now; absent while there is a quorum.
                  type: object
                  required:
                    - since
                  properties:
                    since:
                      description: When it was seen first; this names the loss.
                      type: string
                      format: date-time
                    members:
                      description: The members that were down then.
                      type: array
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                    ignoredForceFrom:
                      description: spec.recovery.forceFrom as it stood already when the loss was named; it does
                        not count for this loss.
                      type: string
                recovery:
                  description: The last rebuild from one member's data; absent where there never was one.
                  type: object
                  required:
                    - forceFrom
                    - loss
                    - state
                  properties:
                    forceFrom:
                      description: The member that it is rebuilt from; of several that are left the one whose log
                        goes furthest.
                      type: string
                    loss:
                      description: The loss that it is for, by its status.quorumLost.since; spec.recovery.forceFrom
                        is used up for it.
                      type: string
                      format: date-time
                    state:
                      description: 'Stopping: the old members stop. Forcing: this member becomes the only one. Bumping:
                        its data is copied with a higher revision. Switched: the copy is recorded on the volumes.
                        Rebuilt: the member starts and the others join.'
                      type: string
                      enum:
                        - Stopping
                        - Forcing
                        - Bumping
                        - Switched
                        - Rebuilt
                    revision:
                      description: 'The revision that the member had; later writes are lost that never reached it.
                        Absent: it was not known.'
                      type: integer
                restore:
                  description: The last restore from a backup; absent where there never was one.
                  type: object
                  required:
                    - id
                    - state
                    - message
                    - since
                  properties:
                    id:
                      description: Which request this is about, or `bootstrap` for the backup that the EtcdCluster
                        began with.
                      type: string
                    state:
                      description: |-
                        Filling: directories with the backup's data are made beside the present ones, while the members serve on.

                        Until they are switched to it, all can be withdrawn. Stopping: all members stop. Starting: the restored etcd starts and is checked. Done: it serves what the backup has. Failed: the message says why, and which data is served. RollingBack, RolledBack: the data of before.
                      type: string
                      enum:
                        - Filling
                        - Stopping
                        - Starting
                        - Done
                        - Failed
                        - RollingBack
                        - RolledBack
                    message:
                      description: What happens now, what keeps it from going on, and what can be done.
                      type: string
                    trouble:
                      description: What keeps the volumes from being filled, if anything does; it is tried again,
                        and may need a person.
                      type: string
                    clusterID:
                      description: etcd's cluster ID of the restored etcd, once the members are switched to it.
                      type: string
                    revision:
                      description: 'The revision that the restored data begins at: above all that clients of this
                        etcd have ever seen.'
                      type: integer
                    since:
                      description: When this state began.
                      type: string
                      format: date-time
                restoreHistory:
                  description: |-
                    Finished restore requests (ID, ID/rollback, ID/abandoned) and former etcd cluster IDs (ID/replaced).

                    The list is also stored on the members' PersistentVolumeClaims. A recreated EtcdRestore that is listed is skipped.
                  type: array
                  x-kubernetes-list-type: atomic
                  items:
                    type: string
                conditions:
                  description: 'Available: clients can read and write. Progressing: a change is under way. Degraded:
                    something needs a person.'
                  type: array
                  x-kubernetes-list-map-keys:
                    - type
                  x-kubernetes-list-type: map
                  items:
                    description: One aspect of the object's state, as the Kubernetes API conventions have it.
                    type: object
                    required:
                      - type
                      - status
                      - reason
                      - message
                      - lastTransitionTime
                    properties:
                      type:
                        description: What the condition is about, such as Available.
                        type: string
                        maxLength: 316
                      status:
                        description: Whether it holds; Unknown when it could not be observed.
                        type: string
                        enum:
                          - 'True'
                          - 'False'
                          - Unknown
                      reason:
                        description: One CamelCase word for programs.
                        type: string
                        maxLength: 1024
                      message:
                        description: 'A sentence for people: what happens now, and what can be done.'
                        type: string
                        maxLength: 32768
                      lastTransitionTime:
                        description: When `status` last changed.
                        type: string
                        format: date-time
                      observedGeneration:
                        description: The generation of the spec that the condition was judged by.
                        type: integer
          x-kubernetes-validations:
            - message: 'metadata.name must be lower case letters, digits and hyphens, begin with a letter and have
                at most 48 characters: Services, pods and their labels are named after it'
              rule: size(self.metadata.name) <= 48 && self.metadata.name.matches('^[a-z]([-a-z0-9]*[a-z0-9])?$')
            - fieldPath: .spec.storage.storageClassName
              message: 'is immutable once the etcd was founded: Kubernetes cannot move a volume to another class;
                create a new EtcdCluster with that class instead'
              rule: '!has(oldSelf.status) || !has(oldSelf.status.bootstrap) || has(self.spec.storage.storageClassName)
                == has(oldSelf.spec.storage.storageClassName) && (!has(self.spec.storage.storageClassName) || self.spec.storage.storageClassName
                == oldSelf.spec.storage.storageClassName)'
            - fieldPath: .spec.storage.size
              message: 'cannot shrink once the etcd was founded: Kubernetes only ever grows a volume; create a smaller
                EtcdCluster instead'
              rule: '!(isQuantity(string(self.spec.storage.size)) && isQuantity(string(oldSelf.spec.storage.size)))
                || !has(oldSelf.status) || !has(oldSelf.status.bootstrap) || self.spec.storage.medium != ''Disk''
                || quantity(string(self.spec.storage.size)).compareTo(quantity(string(oldSelf.spec.storage.size)))
                >= 0'
            - fieldPath: .spec.members
              message: 'must be 3, 5 or 7 while spec.storage.medium is Memory: the data of a single member would
                go with its pod'
              rule: self.spec.storage.medium != 'Memory' || self.spec.members >= 3
            - fieldPath: .spec.version
              message: 'cannot skip a minor version: etcd goes up, or back, one at a time; set a version of 3.6
                first, and go on when all members run it'
              rule: '!has(oldSelf.status) || !has(oldSelf.status.bootstrap) || !(oldSelf.spec.version.startsWith(''3.5.'')
                && self.spec.version.startsWith(''3.7.'') || oldSelf.spec.version.startsWith(''3.7.'') && self.spec.version.startsWith(''3.5.''))
                || has(oldSelf.status.version) && oldSelf.status.version.substring(0, 4) == self.spec.version.substring(0,
                4)'
            - fieldPath: .spec.version
              message: 'cannot follow so old a patch of 3.5: the next minor version needs at least 3.5.32; set 3.5.35
                first, and go on when all members run it'
              rule: '!has(oldSelf.status) || !has(oldSelf.status.version) || self.spec.version == oldSelf.spec.version
                || !self.spec.version.startsWith(''3.6.'') || !oldSelf.status.version.startsWith(''3.5.'') || int(oldSelf.status.version.split(''.'')[2])
                >= 32'
            - fieldPath: .spec.version
              message: 'cannot follow so old a patch of 3.6: the next minor version needs at least 3.6.11; set 3.6.16
                first, and go on when all members run it'
              rule: '!has(oldSelf.status) || !has(oldSelf.status.version) || self.spec.version == oldSelf.spec.version
                || !self.spec.version.startsWith(''3.7.'') || !oldSelf.status.version.startsWith(''3.6.'') || int(oldSelf.status.version.split(''.'')[2])
                >= 11'
            - fieldPath: .spec.clients
              message: 'must be empty while spec.tls.client.mode is Off: without TLS there are no certificates,
                and everybody who reaches the Service may come; create an EtcdCluster with TLS instead'
              rule: '!has(self.spec.clients) || size(self.spec.clients) == 0 || self.spec.tls.client.mode != ''Off'''
            - fieldPath: .spec.recovery.forceFrom
              message: 'must be a member of this EtcdCluster: its name, a hyphen, and a number from 0 to 6'
              rule: '!has(self.spec.recovery) || !has(self.spec.recovery.forceFrom) || self.spec.recovery.forceFrom.startsWith(self.metadata.name
                + ''-'') && size(self.spec.recovery.forceFrom) == size(self.metadata.name) + 2'
            - fieldPath: .spec.bootstrap
              message: 'is immutable once the etcd was founded: it names what the etcd began with; an EtcdRestore
                brings a backup into an etcd that runs'
              rule: '!has(oldSelf.status) || !has(oldSelf.status.bootstrap) || (has(self.spec.bootstrap) && has(self.spec.bootstrap.from))
                == (has(oldSelf.spec.bootstrap) && has(oldSelf.spec.bootstrap.from)) && (!has(self.spec.bootstrap)
                || !has(self.spec.bootstrap.from) || self.spec.bootstrap.from == oldSelf.spec.bootstrap.from)'
