# Generated from operator/etcd_operator/api by hack/generate; edit the models instead.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: etcdbackupschedules.externaletcd.io
spec:
  group: externaletcd.io
  scope: Namespaced
  names:
    kind: EtcdBackupSchedule
    listKind: EtcdBackupScheduleList
    plural: etcdbackupschedules
    singular: etcdbackupschedule
    shortNames:
      - etcdsched
    categories:
      - externaletcd
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - name: Cluster
          type: string
          jsonPath: .spec.clusterRef.name
          description: The EtcdCluster
        - name: Schedule
          type: string
          jsonPath: .spec.schedule
          description: When it is backed up
        - name: Last
          type: date
          jsonPath: .status.lastBackup.time
          description: Age of the last good backup
        - name: Size
          type: string
          jsonPath: .status.lastBackup.size
          description: Size of its snapshot
        - name: Trend
          type: string
          jsonPath: .status.sizeTrend
          description: How that changed of late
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
      schema:
        openAPIV3Schema:
          description: |-
            Backups of an EtcdCluster at regular times.

            Each run makes an EtcdBackup that is named after the schedule and the time (UTC). They stay when the schedule is deleted, and the data in the store stays when they are.
          type: object
          properties:
            apiVersion:
              type: string
              description: externaletcd.io/v1alpha1.
            kind:
              type: string
              description: EtcdBackupSchedule.
            metadata:
              type: object
            spec:
              description: The backups that are wanted.
              type: object
              required:
                - clusterRef
                - schedule
                - store
              properties:
                clusterRef:
                  description: The EtcdCluster.
                  type: object
                  required:
                    - name
                  x-kubernetes-validations:
                    - message: 'is immutable: backups of one etcd would push out those of another; create a new
                        one'
                      rule: self == oldSelf
                  properties:
                    name:
                      description: Name of the object.
                      type: string
                      minLength: 1
                      maxLength: 253
                schedule:
                  description: |-
                    When, as cron has it: minute, hour, day of month, month, day of week; or @hourly, @daily, @weekly, @monthly.

                    It begins within that minute, each schedule at a second of its own, so that not all of a large installation begin at once. A run that was missed while the operator was away is made up once.
                  type: string
                  minLength: 1
                  maxLength: 128
                  x-kubernetes-validations:
                    - message: must be a cron expression of five fields (minute, hour, day of month, month, day
                        of week), such as */30 * * * * for every half hour, or @hourly, @daily, @weekly, @monthly,
                        @yearly
                      rule: self.matches('^(@(yearly|annually|monthly|weekly|daily|midnight|hourly)|([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?(,([*]|[0-5]?[0-9](-[0-5]?[0-9])?)(/[0-9]{1,2})?)*
                        +([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?(,([*]|([01]?[0-9]|2[0-3])(-([01]?[0-9]|2[0-3]))?)(/[0-9]{1,2})?)*
                        +([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|[12][0-9]|3[01])(-(0?[1-9]|[12][0-9]|3[01]))?)(/[0-9]{1,2})?)*
                        +([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|(0?[1-9]|1[0-2]|[A-Za-z]{3})(-(0?[1-9]|1[0-2]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*
                        +([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?(,([*]|([0-7]|[A-Za-z]{3})(-([0-7]|[A-Za-z]{3}))?)(/[0-9]{1,2})?)*)$')
                timeZone:
                  description: The time zone of the schedule by its IANA name, such as Europe/Berlin.
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$
                  default: UTC
                store:
                  description: Where the backups go.
                  type: object
                  x-kubernetes-validations:
                    - message: must name exactly one of s3, gcs, azure and volume
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].filter(each, each).size()
                        == 1'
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
                          description: Whether requests name the bucket in their path, which every server understands,
                            or else in the host name.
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
                          description: Secret whose ca.crt vouches for the server, where no public authority does.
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
                          description: ServiceAccount whose identity at the cloud the pods take on; it needs no
                            rights in Kubernetes.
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
                          description: ServiceAccount whose identity at the cloud the pods take on; it needs no
                            rights in Kubernetes.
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
                          description: ServiceAccount whose identity at the cloud the pods take on; it needs no
                            rights in Kubernetes.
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
                          description: 'Name of the PersistentVolumeClaim. ReadWriteOnce will do: a single pod mounts
                            it for a restore.'
                          type: string
                          minLength: 1
                          maxLength: 253
                        path:
                          description: Folder on the volume; it is made where it is missing.
                          type: string
                          maxLength: 256
                          pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                          default: ''
                verify:
                  description: 'How each backup is proved: read back and compared, or besides restored in an etcd
                    of its own.'
                  type: string
                  enum:
                    - Checksum
                    - Restore
                  default: Checksum
                concurrencyPolicy:
                  description: |-
                    What happens when a backup of this schedule still runs. Forbid: the next one waits for it. Replace: the next one takes its place, but never twice in a row, as otherwise none might ever end. Allow: both run.

                    One that has not begun, as a Secret is missing, say, does not count: the next one always takes its place.
                  type: string
                  enum:
                    - Allow
                    - Forbid
                    - Replace
                  default: Forbid
                startingDeadline:
                  description: How late a run may begin; later ones are left out. Absent, it begins however late
                    it is.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: must be a duration of at least 1m, such as 90m or 336h
                      rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('1m')
                suspend:
                  description: While true no backup begins.
                  type: boolean
                  default: false
                maxBackupAge:
                  description: |-
                    How old the last good backup may become: beyond it, the condition UpToDate is False and a metric says so.

                    Absent, that is once three runs in a row have brought none.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: must be a duration of at least 1m, such as 90m or 336h
                      rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('1m')
                retention:
                  description: How long the backups stay, in the store as well; absent, for ever.
                  type: object
                  x-kubernetes-validations:
                    - message: must say keepLast, maxAge or both; leave it out to keep all
                      rule: has(self.keepLast) || has(self.maxAge)
                  properties:
                    keepLast:
                      description: So many of the newest good backups stay.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    maxAge:
                      description: 'Backups stay for so long, such as 336h for two weeks, counted back from the
                        newest good one. Time in which none was made does not count: while there are no new ones,
                        none goes.'
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 1m, such as 90m or 336h
                          rule: self.matches('^([0-9]{1,5}(h|m|s|ms)){1,4}$') && duration(self) >= duration('1m')
            status:
              description: What became of them.
              type: object
              properties:
                observedGeneration:
                  description: The generation of the spec that this status speaks of.
                  type: integer
                summary:
                  description: The state in a few words; the STATUS column of kubectl get.
                  type: string
                lastScheduleTime:
                  description: The time that the last backup was made for.
                  type: string
                  format: date-time
                nextScheduleTime:
                  description: When the next one is due.
                  type: string
                  format: date-time
                lastBackup:
                  description: 'The last good backup: whole, and read back.'
                  type: object
                  required:
                    - name
                    - time
                  properties:
                    name:
                      description: Name of its EtcdBackup.
                      type: string
                    time:
                      description: When it was made.
                      type: string
                      format: date-time
                    size:
                      description: Size of the snapshot, unpacked.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                sizeTrend:
                  description: How the size of the snapshots has changed of late, such as +12% in 7d.
                  type: string
                conditions:
                  description: 'UpToDate: the last good backup is not older than it may be. Degraded: something
                    needs a person.'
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
          required:
            - spec
          x-kubernetes-validations:
            - message: 'metadata.name must have at most 42 characters: backups and their Jobs are named after it'
              rule: size(self.metadata.name) <= 42
