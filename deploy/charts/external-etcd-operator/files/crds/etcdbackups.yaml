# Generated from operator/etcd_operator/api by hack/generate; edit the models instead.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: etcdbackups.externaletcd.io
spec:
  group: externaletcd.io
  scope: Namespaced
  names:
    kind: EtcdBackup
    listKind: EtcdBackupList
    plural: etcdbackups
    singular: etcdbackup
    shortNames:
      - etcdbak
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
        - name: Status
          type: string
          jsonPath: .status.phase
          description: Current phase
        - name: Size
          type: string
          jsonPath: .status.size
          description: Size of the snapshot
        - name: Revision
          type: integer
          jsonPath: .status.revision
          description: etcd revision
        - name: Verified
          type: string
          jsonPath: .status.verified
          description: Verification that passed
        - name: Warning
          type: string
          jsonPath: .status.warning
          description: Why it may be unreliable
        - name: Encrypted
          type: string
          jsonPath: .status.encrypted
          description: Whether a restore needs a private key
          priority: 1
        - name: Duration
          type: string
          jsonPath: .status.duration
          description: Time taken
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
          description: EtcdBackup takes one snapshot of an EtcdCluster and saves it to object storage or a volume.
          type: object
          properties:
            apiVersion:
              type: string
              description: externaletcd.io/v1alpha1.
            kind:
              type: string
              description: EtcdBackup.
            metadata:
              type: object
            spec:
              description: Desired state of the backup.
              type: object
              required:
                - clusterRef
                - store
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
                  message: is required if verify is Restore, because the test restore decrypts the backup. Set it,
                    or use Checksum
                  rule: '!has(self.encryption) || self.verify != ''Restore'' || has(self.encryption.identityRef)'
                - fieldPath: .encryption.identityRef
                  message: 'has no effect unless verify is Restore. Remove it: a backup needs only public keys'
                  rule: '!has(self.encryption) || self.verify == ''Restore'' || !has(self.encryption.identityRef)'
              properties:
                clusterRef:
                  description: EtcdCluster or UnmanagedEtcd to back up, in the same namespace. Immutable.
                  type: object
                  required:
                    - name
                  x-kubernetes-validations:
                    - message: 'is immutable: create another EtcdBackup instead'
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
                store:
                  description: Storage for the backup. The backup is stored under the name of this EtcdBackup. Immutable.
                  type: object
                  x-kubernetes-validations:
                    - message: must specify exactly one of s3, gcs, azure or volume
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].exists_one(isSet,
                        isSet)'
                    - message: 'is immutable: create another EtcdBackup instead'
                      rule: self == oldSelf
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
                encryption:
                  description: |-
                    Encrypts the backup before it leaves its pod. Immutable.

                    If omitted, the backup inherits the recipients of an EtcdBackupSchedule of the same etcd, preferably one with the same store. If no schedule has any, a backup to an object store waits for recipients or for allowUnencrypted, unless a schedule already uses that store.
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
                    - message: 'is immutable: create another EtcdBackup instead'
                      rule: self == oldSelf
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
                  description: |-
                    If true, the backup stores all keys, including Kubernetes Secrets, in plain text, and inherits no recipients.

                    A change has no effect once the backup has started.
                  type: boolean
                  default: false
                verify:
                  description: |-
                    How the backup is verified. Immutable.

                    Checksum reads the whole backup from the store and compares it with the snapshot that etcd sent. Restore also restores it into a temporary etcd and compares the keys, which needs node disk space for two copies of the data. None skips verification, but a later restore still rejects a damaged backup.
                  type: string
                  enum:
                    - None
                    - Checksum
                    - Restore
                  x-kubernetes-validations:
                    - message: 'is immutable: create another EtcdBackup instead'
                      rule: self == oldSelf
                  default: Checksum
                deletionPolicy:
                  description: |-
                    Whether the stored backup is kept (Retain) or deleted (Delete) when this EtcdBackup is deleted.

                    If this object was recreated from an export, the original may still use the stored backup. Delete then applies only if you set the annotation externaletcd.io/owns-stored-backup to the UID of this object.
                  type: string
                  enum:
                    - Retain
                    - Delete
                  default: Retain
                acceptClusterID:
                  description: |-
                    The EtcdCluster's status.clusterID, to accept its data as the cluster's latest in the store. Immutable.

                    A restore of the latest data then uses it, and earlier backups can expire. kubectl etcd accept sets this field.
                  type: string
                  maxLength: 16
                  pattern: ^[0-9a-f]{1,16}$
                  x-kubernetes-validations:
                    - message: 'is immutable: create another EtcdBackup instead'
                      rule: self == oldSelf
                helpers:
                  description: |-
                    Customizations for the pods that save and delete the backup.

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
              description: Observed state of the backup.
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status is based on. It is -1 until the operator
                    has processed the object.
                  type: integer
                phase:
                  description: Phase of the backup. Only a Completed backup can be restored. It changes to Failed
                    if the stored data turns out to be damaged or missing. Failed is final, unless missing files
                    return.
                  type: string
                  enum:
                    - Pending
                    - Running
                    - Completed
                    - Failed
                message:
                  description: Human-readable details of the phase, including any action to take.
                  type: string
                  maxLength: 4096
                size:
                  description: Size of the snapshot, which is the space a restore needs. While Running, the amount
                    saved so far.
                  maxLength: 32
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                revision:
                  description: etcd revision at the start of the snapshot. The backup contains all writes up to
                    this revision.
                  type: integer
                verified:
                  description: Verification that the backup passed. See spec.verify.
                  type: string
                  enum:
                    - None
                    - Checksum
                    - Restore
                encrypted:
                  description: Whether the stored backup is encrypted for the recipients in spec.encryption or those
                    of a schedule.
                  type: boolean
                accepted:
                  description: Whether the store has the acceptance that spec.acceptClusterID requests.
                  type: boolean
                warning:
                  description: 'Reason why a complete backup may be unreliable. Corrupt: etcd reported that the
                    data differs between members. WithoutQuorum: the cluster had no quorum, so the latest writes
                    may be missing. RestoreNotTested: spec.verify is Restore, but the test restore could not run.'
                  type: string
                  enum:
                    - Corrupt
                    - WithoutQuorum
                    - RestoreNotTested
                duration:
                  description: Duration of the backup, from the first byte to the end of verification.
                  type: string
                  maxLength: 512
                url:
                  description: URL of the stored backup, such as s3://bucket/prefix/name.1a2b3c4d.db.zst.
                  type: string
                  maxLength: 4096
                lockedUntil:
                  description: Time until which S3 Object Lock prevents the deletion of the stored backup, as reported
                    when it was saved.
                  type: string
                  format: date-time
                  maxLength: 64
                clusterID:
                  description: etcd's cluster ID in hexadecimal, as etcdctl prints it.
                  type: string
                  maxLength: 512
                timelineID:
                  description: ID of the backup's timeline, if it differs from clusterID. A copy of the volumes
                    starts such a timeline.
                  type: string
                  maxLength: 512
                etcdVersion:
                  description: etcd version that produced the snapshot.
                  type: string
                  maxLength: 512
                member:
                  description: Name of the member that the snapshot was taken from.
                  type: string
                  maxLength: 512
                keys:
                  description: Number of keys at status.revision.
                  type: integer
                snapshotBytes:
                  description: Uncompressed size of the snapshot, in bytes.
                  type: integer
                snapshotSHA256:
                  description: SHA-256 digest of the uncompressed snapshot.
                  type: string
                  maxLength: 512
                storedBytes:
                  description: Size of the stored object, in bytes.
                  type: integer
                storedSHA256:
                  description: SHA-256 digest of the stored object.
                  type: string
                  maxLength: 512
                startedAt:
                  description: Time when the snapshot started.
                  type: string
                  format: date-time
                  maxLength: 64
                completedAt:
                  description: Time when the backup completed.
                  type: string
                  format: date-time
                  maxLength: 64
                internal:
                  description: 'Working state of the operator. Do not use it: its fields can change in any release.'
                  type: object
                  properties:
                    keyAges:
                      description: Ages of the keys, which show whether those of an earlier backup were replaced.
                        Omitted if unknown.
                      type: object
                      properties:
                        keys:
                          description: Number of keys that have no lease, or of those in the sample.
                          type: integer
                        oldestRevisions:
                          description: Revisions that created the oldest of these keys, and the 4th, 16th and 64th
                            oldest.
                          type: array
                          maxItems: 4
                          x-kubernetes-list-type: atomic
                          items:
                            type: integer
                        sampled:
                          description: Whether the other fields describe a sample, because more than 4,096 keys
                            had no lease.
                          type: boolean
                        total:
                          description: For a sample, the number of all keys that have no lease. Omitted if they
                            could not be counted.
                          type: integer
                    authVersion:
                      description: Version of the users and roles. Omitted if it is unknown, or if the operator
                        manages all of them.
                      type: string
                      maxLength: 512
                    raftPosition:
                      description: For an UnmanagedEtcd, the revision with its Raft index, which shows whether etcd
                        is restored later.
                      type: string
                      maxLength: 512
                    catalog:
                      description: For a scheduled backup, what the store had of the EtcdCluster afterward. Omitted
                        if it could not be listed.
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
                    orphanedBackups:
                      description: For a scheduled backup, how many backups of the schedule in the store had no
                        EtcdBackup, and can expire.
                      type: integer
                conditions:
                  description: 'Conditions of the backup. Complete: it is stored and verified. Failed: it cannot
                    complete, and the message gives the cause and says what was retained. Ready: it is Complete,
                    this object took the snapshot, and status.warning is not Corrupt. A recreated EtcdBackup that
                    found its stored backup is Complete and can be restored, but not Ready. DeletionBlocked: present
                    only while the stored backup cannot be deleted.'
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
