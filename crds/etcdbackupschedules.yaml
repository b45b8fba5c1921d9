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
          description: EtcdCluster to back up
        - name: Schedule
          type: string
          jsonPath: .spec.schedule
          description: Cron expression
        - name: Status
          type: string
          jsonPath: .status.phase
          description: Current phase
        - name: Last Backup
          type: date
          jsonPath: .status.lastBackup.time
          description: Time of last success
        - name: Size
          type: string
          jsonPath: .status.lastBackup.size
          description: Size of the last backup
        - name: Trend
          type: string
          jsonPath: .status.sizeTrend
          description: Change in size
          priority: 1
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
      schema:
        openAPIV3Schema:
          description: |-
            EtcdBackupSchedule backs up an EtcdCluster periodically.

            Each run creates an EtcdBackup named after the schedule and the time in UTC, with a suffix from the schedule's UID. Deleting the schedule does not delete its EtcdBackups. If you delete one of them yourself, its stored data stays until it expires.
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
              description: Desired state of the backup schedule.
              type: object
              required:
                - clusterRef
                - schedule
                - store
              x-kubernetes-validations:
                - fieldPath: .allowUnencrypted
                  message: contradicts spec.encryption. Remove one of them
                  rule: '!has(self.encryption) || !self.?allowUnencrypted.orValue(false)'
                - fieldPath: .encryption.identityRef
                  message: is required if verify is Restore, because the test restore decrypts the backup. Set it,
                    or use Checksum
                  rule: '!has(self.encryption) || self.verify != ''Restore'' || has(self.encryption.identityRef)'
                - fieldPath: .encryption.identityRef
                  message: 'has no effect unless verify is Restore. Remove it: a backup needs only public keys'
                  rule: '!has(self.encryption) || self.verify == ''Restore'' || !has(self.encryption.identityRef)'
                - fieldPath: .encryption
                  message: is required for an object store, because backups contain every Secret. Create a key with
                    `age-keygen -o backup-key.txt`, keep that file outside this Kubernetes cluster, and print its
                    public key with `age-keygen -y backup-key.txt`. Add the public key to spec.encryption.recipients.
                    To store plain text, set spec.allowUnencrypted to true
                  optionalOldSelf: true
                  rule: '!has(self.store.volume) && !has(self.encryption) && !self.?allowUnencrypted.orValue(false)
                    ? oldSelf.hasValue() && !has(oldSelf.value().store.volume) && !has(oldSelf.value().encryption)
                    && !oldSelf.value().?allowUnencrypted.orValue(false) : true'
                - fieldPath: .retention
                  message: cannot be combined with spec.tieredRetention. Move keepLast and maxAge there
                  rule: '!has(self.retention) || !has(self.tieredRetention)'
              properties:
                clusterRef:
                  description: EtcdCluster or UnmanagedEtcd to back up, in the same namespace. Immutable.
                  type: object
                  required:
                    - name
                  x-kubernetes-validations:
                    - message: 'is immutable: retention would delete the backups of the previous cluster. Create
                        another schedule'
                      rule: self == oldSelf
                  properties:
                    name:
                      description: Name of the object.
                      type: string
                      minLength: 1
                      maxLength: 253
                    kind:
                      description: Kind of the object.
                      type: string
                      enum:
                        - EtcdCluster
                        - UnmanagedEtcd
                      default: EtcdCluster
                schedule:
                  description: |-
                    Cron expression (minute, hour, day of month, month, day of week), or @hourly, @daily, @weekly, @monthly, @yearly.

                    To spread the load, each schedule starts at its own offset within the minute. If runs were missed while the operator was down, one backup is taken to catch up.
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
                  description: IANA name of the time zone for the schedule, such as Europe/Berlin.
                  type: string
                  minLength: 1
                  maxLength: 64
                  pattern: ^[A-Za-z0-9_+-]+(/[A-Za-z0-9_+-]+)*$
                  default: UTC
                store:
                  description: Storage for the backups. A new or changed store is tested at once.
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
                          message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                            endpoint, or omit caRef
                          rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                        - fieldPath: .storageClass
                          message: must not be an archive class, whose objects can be neither verified nor restored
                            without a retrieval request
                          rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'', ''DEEP_ARCHIVE''])'
                      properties:
                        prefix:
                          description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                            is a different prefix.
                          type: string
                          maxLength: 256
                          pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                          default: ''
                        caRef:
                          description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                            needed for a publicly trusted CA.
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
                          description: ServiceAccount that provides the cloud identity for accessing the store.
                            It needs no RBAC permissions.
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
                          description: Encryption that uploads request from the store. If omitted, the default of
                            the bucket applies.
                          type: string
                          enum:
                            - AES256
                            - aws:kms
                            - aws:kms:dsse
                        kmsKeyID:
                          description: ID, alias or ARN of the KMS key for serverSideEncryption. If omitted, the
                            store chooses the key.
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
                          description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                            is a different prefix.
                          type: string
                          maxLength: 256
                          pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                          default: ''
                        caRef:
                          description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                            needed for a publicly trusted CA.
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
                          description: ServiceAccount that provides the cloud identity for accessing the store.
                            It needs no RBAC permissions.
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
                          message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                            endpoint, or omit caRef
                          rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                        - fieldPath: .storageClass
                          message: must not be an archive class, whose objects can be neither verified nor restored
                            without a retrieval request
                          rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''ARCHIVE''])'
                      properties:
                        prefix:
                          description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                            is a different prefix.
                          type: string
                          maxLength: 256
                          pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*/)*([A-Za-z0-9_=][A-Za-z0-9._=-]*)?$
                          default: ''
                        caRef:
                          description: Secret with the CA certificate of the server or the proxy in ca.crt. Not
                            needed for a publicly trusted CA.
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
                          description: ServiceAccount that provides the cloud identity for accessing the store.
                            It needs no RBAC permissions.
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
                          description: Name of the PersistentVolumeClaim. ReadWriteOnce is sufficient, because a
                            restore mounts it in only one pod.
                          type: string
                          minLength: 1
                          maxLength: 253
                        path:
                          description: Directory on the volume. It is created if it does not exist.
                          type: string
                          maxLength: 256
                          pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                          default: ''
                continuous:
                  description: Continuous backup, which allows point-in-time recovery (PITR) within status.recoveryWindows.
                  type: object
                  properties:
                    enabled:
                      description: Whether a recorder pod writes every revision to the store. A PVC store must allow
                        ReadWriteMany.
                      type: boolean
                      default: false
                    interval:
                      description: How often new revisions are stored. It determines the recovery point objective
                        (RPO).
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration between 1s and 5m, such as 10s
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''1s'') && (self.contains(''d'') ? timestamp(86400
                            * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) <= duration(''5m'')'
                      default: 10s
                    window:
                      description: |-
                        How far back point-in-time recovery reaches at least, measured like spec.retention.maxAge. All backups of that period are retained. Earlier segments are deleted, even if their backups stay. At least 1h. The unit m is minutes.

                        If omitted, it is the period that keepLast and maxAge cover, and at least 7d with spec.tieredRetention. Without a retention policy, all segments are retained.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: 'must be a duration of at least 1h, such as 7d. The unit m means minutes, not
                            months: write 6 months as 180d'
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''1h'')'
                  default:
                    enabled: false
                    interval: 10s
                encryption:
                  description: |-
                    Encrypts new backups. Existing backups keep their recipients. Manual backups of the same etcd inherit them.

                    An object store requires either this field or allowUnencrypted.
                  type: object
                  required:
                    - recipients
                  x-kubernetes-validations:
                    - message: recipients must be public keys, but one is a private key. Print its public key with
                        age-keygen -y FILE. Replace the private key if others can read this manifest
                      rule: '!self.recipients.exists(key, key.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY''))'
                    - message: each recipient must be one age X25519 public key, which starts with age1 and has
                        62 characters. Print it with age-keygen -y FILE. SSH, plugin and post-quantum keys are not
                        supported
                      rule: self.recipients.all(key, key.matches('^age1[02-9ac-hj-np-z]{58}$|(?i)AGE-SECRET-KEY-|PRIVATE
                        KEY'))
                  properties:
                    recipients:
                      description: |-
                        Public keys from age-keygen, which start with age1. The private key of any one of them decrypts the backup.

                        Keep the private keys outside this Kubernetes cluster. Without them, the backup cannot be restored.
                      type: array
                      minItems: 1
                      maxItems: 32
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 4096
                    identityRef:
                      description: |-
                        Secret with the private key of a recipient, for the test restore. Set it only if verify is Restore.

                        Each value in the Secret can be a file from age-keygen. Restores do not use this field.
                      type: object
                      required:
                        - name
                      x-kubernetes-validations:
                        - message: name must be the name of a Secret, but is a private key. Store the key in a Secret
                          rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                      properties:
                        name:
                          description: Name of the object.
                          type: string
                          minLength: 1
                          maxLength: 253
                allowUnencrypted:
                  description: If true, backups go to an object store in plain text, with all keys, including Kubernetes
                    Secrets.
                  type: boolean
                  default: false
                verify:
                  description: |-
                    How backups are verified. Checksum reads each backup back and compares it. Restore also runs a test restore.

                    With spec.continuous, Restore also replays the revisions since the previous backup, and compares the result.
                  type: string
                  enum:
                    - Checksum
                    - Restore
                  default: Checksum
                concurrencyPolicy:
                  description: |-
                    What to do if the previous backup is still running. Forbid waits for it. Allow runs both. Replace cancels it, unless that backup has itself replaced an earlier one and is making progress. This lets slow backups finish.

                    A backup that has not started, for example because a Secret is missing, is always replaced.
                  type: string
                  enum:
                    - Allow
                    - Forbid
                    - Replace
                  default: Forbid
                startingDeadline:
                  description: Maximum delay after the scheduled time before a run is skipped. If omitted, there
                    is no deadline.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m, s and
                        ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''1m'')'
                suspend:
                  description: If true, no new backups start, and continuous backup stops.
                  type: boolean
                  default: false
                maxBackupAge:
                  description: |-
                    Maximum age of the latest successful backup. If exceeded, condition UpToDate is False and a metric reports it.

                    If omitted, the limit is reached after three consecutive runs without a successful backup.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m, s and
                        ms
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''1m'')'
                retention:
                  description: When to delete the schedule's backups, including those in the store that have no
                    EtcdBackup. A backup is deleted only if no rule keeps it and a newer successful backup exists.
                    Nothing is deleted while status.heldBackups is set. Without this field or tieredRetention, all
                    backups are retained.
                  type: object
                  x-kubernetes-validations:
                    - message: must specify keepLast, maxAge or both. To retain all backups, omit retention
                      rule: has(self.keepLast) || has(self.maxAge)
                  properties:
                    keepLast:
                      description: Number of most recent successful backups to retain. Extra base backups of spec.continuous
                        do not count.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    maxAge:
                      description: How long to retain backups, such as 14d, measured back from the latest successful
                        backup. Periods in which scheduled backups failed or were missed do not count, so nothing
                        expires during an outage.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m,
                            s and ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''1m'')'
                tieredRetention:
                  description: Use this instead of retention to also keep hourly, daily, weekly, monthly or yearly
                    backups.
                  type: object
                  x-kubernetes-validations:
                    - message: must specify at least one of keepHourly, keepDaily, keepWeekly, keepMonthly, keepYearly.
                        Otherwise, use spec.retention
                      rule: has(self.keepHourly) || has(self.keepDaily) || has(self.keepWeekly) || has(self.keepMonthly)
                        || has(self.keepYearly)
                  properties:
                    keepLast:
                      description: Number of most recent successful backups to retain. Extra base backups of spec.continuous
                        do not count.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    maxAge:
                      description: How long to retain backups, such as 14d, measured back from the latest successful
                        backup. Periods in which scheduled backups failed or were missed do not count, so nothing
                        expires during an outage.
                      type: string
                      maxLength: 32
                      x-kubernetes-validations:
                        - message: must be a duration of at least 1m, such as 90m or 14d. The units are d, h, m,
                            s and ms
                          rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                            ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                            + 1)) : duration(self)) >= duration(''1m'')'
                    keepHourly:
                      description: Retains the last backup of each of this many most recent hours that have a successful
                        backup.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    keepDaily:
                      description: Retains the last backup of each of this many most recent days that have one.
                        Days are in spec.timeZone.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    keepWeekly:
                      description: Retains the last backup of each of this many most recent weeks that have one.
                        A week starts on Monday.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    keepMonthly:
                      description: Retains the last backup of each of this many most recent months that have one.
                      type: integer
                      minimum: 1
                      maximum: 10000
                    keepYearly:
                      description: Retains the last backup of each of this many most recent years that have one.
                      type: integer
                      minimum: 1
                      maximum: 10000
                helpers:
                  description: |-
                    Customizations for the pods of new backups, the recorder, and the pods that test the store.

                    They take precedence over spec.helpers of the EtcdCluster.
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
            status:
              description: Observed state of the backup schedule.
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status is based on. It is -1 until the operator
                    has processed the object.
                  type: integer
                phase:
                  description: 'Phase of the schedule. Active: no problem is known. Degraded: the latest run has
                    a problem, a backup is overdue, retention is paused, or encryption or a private key is missing.
                    Suspended: spec.suspend is true, or the cluster is hibernated. Invalid: a field of the spec
                    must be corrected.'
                  type: string
                  enum:
                    - Active
                    - Degraded
                    - Suspended
                    - Invalid
                message:
                  description: Human-readable details of the phase, including any action to take.
                  type: string
                  maxLength: 4096
                lastScheduleTime:
                  description: Scheduled time of the most recent backup.
                  type: string
                  format: date-time
                  maxLength: 64
                nextScheduleTime:
                  description: Scheduled time of the next backup.
                  type: string
                  format: date-time
                  maxLength: 64
                lastBackup:
                  description: Most recent backup of the schedule that completed, passed verification, and is not
                    known to be missing.
                  type: object
                  required:
                    - name
                    - time
                  properties:
                    name:
                      description: Name of the backup. For a timeline that has no usable backup, the name of the
                        folder of segments.
                      type: string
                      maxLength: 512
                    time:
                      description: Time when the backup was taken.
                      type: string
                      format: date-time
                      maxLength: 64
                    size:
                      description: Uncompressed size of the snapshot.
                      maxLength: 32
                      x-kubernetes-int-or-string: true
                      anyOf:
                        - type: integer
                        - type: string
                    keys:
                      description: Number of keys in the snapshot.
                      type: integer
                    clusterID:
                      description: Timeline ID of the backup.
                      type: string
                      maxLength: 512
                heldBackups:
                  description: Backups whose data the cluster may lack, because most keys were deleted, or because
                    they belong to another timeline in the store. They need not have an EtcdBackup. While this is
                    set, no backup expires.
                  type: array
                  maxItems: 8
                  x-kubernetes-list-type: atomic
                  items:
                    description: A backup of the schedule's EtcdCluster.
                    type: object
                    required:
                      - name
                      - time
                    properties:
                      name:
                        description: Name of the backup. For a timeline that has no usable backup, the name of the
                          folder of segments.
                        type: string
                        maxLength: 512
                      time:
                        description: Time when the backup was taken.
                        type: string
                        format: date-time
                        maxLength: 64
                      size:
                        description: Uncompressed size of the snapshot.
                        maxLength: 32
                        x-kubernetes-int-or-string: true
                        anyOf:
                          - type: integer
                          - type: string
                      keys:
                        description: Number of keys in the snapshot.
                        type: integer
                      clusterID:
                        description: Timeline ID of the backup.
                        type: string
                        maxLength: 512
                recoveryWindows:
                  description: The recovery windows of continuous backup, oldest first. Only the latest 32 are listed.
                  type: array
                  maxItems: 32
                  x-kubernetes-list-type: atomic
                  items:
                    description: 'A recovery window: a period in which point-in-time recovery can reach any time.'
                    type: object
                    required:
                      - clusterID
                      - start
                    properties:
                      clusterID:
                        description: Timeline ID. It is etcd's cluster ID in hexadecimal, unless the cluster runs
                          on a copy of its volumes.
                        type: string
                        maxLength: 512
                      start:
                        description: Earliest time that can be restored.
                        type: string
                        format: date-time
                        maxLength: 64
                      end:
                        description: Latest time that can be restored. It is omitted while the window grows.
                        type: string
                        format: date-time
                        maxLength: 64
                      afterHibernation:
                        description: Whether the cluster was hibernated before this window, so that the gap is expected.
                        type: boolean
                lastReplayTest:
                  description: Result of the latest replay test of continuous backup. See spec.verify.
                  type: object
                  required:
                    - backup
                  properties:
                    backup:
                      description: Name of the later backup, with which the result was compared.
                      type: string
                      maxLength: 512
                    error:
                      description: Why the segments are invalid. It is omitted if the test passed. The backup itself
                        is not affected.
                      type: string
                      maxLength: 4096
                sizeTrend:
                  description: Recent change in snapshot size, such as +12% in 7d.
                  type: string
                  maxLength: 512
                internal:
                  description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                  type: object
                  properties:
                    checkedStore:
                      description: Digest of the store settings that have passed a test of writing, reading and
                        deleting.
                      type: string
                      maxLength: 512
                    catalog:
                      description: What that test found in the store. Omitted once a later backup has listed the
                        store.
                      type: object
                      required:
                        - time
                      properties:
                        time:
                          description: Time when the operator received the summary.
                          type: string
                          format: date-time
                          maxLength: 64
                        histories:
                          description: The timelines that have data and that no restore or acceptance has ended.
                            Normally there is one.
                          type: array
                          maxItems: 8
                          x-kubernetes-list-type: atomic
                          items:
                            description: The last point that can be restored from a timeline or a backup.
                            type: object
                            required:
                              - clusterID
                              - lastTime
                              - time
                            properties:
                              clusterID:
                                description: ID of the timeline.
                                type: string
                                maxLength: 512
                              lastTime:
                                description: Last time at which the timeline is known to have existed.
                                type: string
                                format: date-time
                                maxLength: 64
                              time:
                                description: Time of the point.
                                type: string
                                format: date-time
                                maxLength: 64
                              backup:
                                description: Name of the base backup. Omitted if the timeline has no usable backup.
                                type: string
                                maxLength: 512
                              revision:
                                description: Revision of the point.
                                type: integer
                              keys:
                                description: Number of keys in the backup.
                                type: integer
                              needsReplay:
                                description: Whether the point includes writes that were recorded after the backup.
                                type: boolean
                              inherited:
                                description: Whether the timeline has stored nothing, so that the point is the one
                                  that it started with.
                                type: boolean
                              mayBeDrill:
                                description: Whether its data was recently copied from one Kubernetes cluster to
                                  another, as in a drill or a failover.
                                type: boolean
                        omittedHistories:
                          description: Number of further timelines that are not listed.
                          type: integer
                        heldBackups:
                          description: Backups whose data the latest point of the only timeline may lack.
                          type: array
                          maxItems: 8
                          x-kubernetes-list-type: atomic
                          items:
                            description: The last point that can be restored from a timeline or a backup.
                            type: object
                            required:
                              - clusterID
                              - lastTime
                              - time
                            properties:
                              clusterID:
                                description: ID of the timeline.
                                type: string
                                maxLength: 512
                              lastTime:
                                description: Last time at which the timeline is known to have existed.
                                type: string
                                format: date-time
                                maxLength: 64
                              time:
                                description: Time of the point.
                                type: string
                                format: date-time
                                maxLength: 64
                              backup:
                                description: Name of the base backup. Omitted if the timeline has no usable backup.
                                type: string
                                maxLength: 512
                              revision:
                                description: Revision of the point.
                                type: integer
                              keys:
                                description: Number of keys in the backup.
                                type: integer
                              needsReplay:
                                description: Whether the point includes writes that were recorded after the backup.
                                type: boolean
                              inherited:
                                description: Whether the timeline has stored nothing, so that the point is the one
                                  that it started with.
                                type: boolean
                              mayBeDrill:
                                description: Whether its data was recently copied from one Kubernetes cluster to
                                  another, as in a drill or a failover.
                                type: boolean
                        otherCluster:
                          description: NAMESPACE/NAME of an EtcdCluster whose schedule has the same name and prefix,
                            and that is no copy of this one.
                          type: string
                          maxLength: 512
                    expiredAfter:
                      description: Identifies the last backup after which expired segments and backups without an
                        EtcdBackup were deleted.
                      type: string
                      maxLength: 512
                    outdatedBase:
                      description: Name of the latest base backup, if it lacks a change of users or roles that the
                        operator does not manage.
                      type: string
                      maxLength: 512
                conditions:
                  description: 'Conditions of the schedule. UpToDate: the latest successful backup is within spec.maxBackupAge.
                    Degraded: a problem needs attention. Ready: the phase is Suspended, or it is Active and the
                    store has passed its test. With spec.continuous, the latest writes must also be restorable.
                    Missing encryption or keys do not affect Ready.'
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
          required:
            - spec
          x-kubernetes-validations:
            - message: 'metadata.name must have at most 42 characters: backups and their Jobs are named after it'
              rule: size(self.metadata.name) <= 42
