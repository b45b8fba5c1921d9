# Generated from operator/etcd_operator/api by hack/generate; edit the models instead.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: etcdrestores.externaletcd.io
spec:
  group: externaletcd.io
  scope: Namespaced
  names:
    kind: EtcdRestore
    listKind: EtcdRestoreList
    plural: etcdrestores
    singular: etcdrestore
    shortNames:
      - etcdrestore
    categories:
      - externaletcd
  versions:
    - name: v1alpha1
      served: true
      storage: true
      additionalPrinterColumns:
        - name: Cluster
          type: string
          jsonPath: .status.cluster
          description: EtcdCluster to restore
        - name: Backup
          type: string
          jsonPath: .status.backup
          description: Selected backup
        - name: Status
          type: string
          jsonPath: .status.phase
          description: Current phase
        - name: Ready
          type: string
          jsonPath: .status.conditions[?(@.type=='Ready')].status
          description: Whether it has completed
        - name: Expires
          type: string
          jsonPath: .status.expiresAt
          description: When the request fails unless the members have switched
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
            EtcdRestore restores a backup once, into an EtcdCluster.

            Deleting it before the members switch to the restored data cancels the restore. After that point, the restore continues. Recreating it with the same name and source does not repeat the restore. To roll it back, create another EtcdRestore with spec.from.beforeRestore.
          type: object
          properties:
            apiVersion:
              type: string
              description: externaletcd.io/v1alpha1.
            kind:
              type: string
              description: EtcdRestore.
            metadata:
              type: object
            spec:
              description: Desired state of the restore.
              type: object
              required:
                - clusterRef
                - from
              x-kubernetes-validations:
                - fieldPath: .expiresAfter
                  message: 'is immutable: delete this EtcdRestore and create another'
                  rule: has(self.expiresAfter) == has(oldSelf.expiresAfter)
                - fieldPath: .clusterRef.kind
                  message: 'must be EtcdCluster: the operator never replaces the data of an UnmanagedEtcd. Write
                    a file with kubectl etcd snapshot and restore it with etcdutl, or create an EtcdCluster with
                    spec.bootstrap.from'
                  rule: self.clusterRef.kind == 'EtcdCluster'
              properties:
                clusterRef:
                  description: |-
                    EtcdCluster to restore in place. Its current data is retained for rollback. Immutable.

                    Its spec, names, Services, certificates and clients do not change. Writes after the recovery point are lost.
                  type: object
                  required:
                    - name
                  x-kubernetes-validations:
                    - message: 'is immutable: delete this EtcdRestore and create another'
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
                from:
                  description: Data to restore. Set one of backupRef, scheduleRef, store and beforeRestore. Immutable.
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
                      message: cannot be combined with name, time or revision, because a file is imported as it
                        is. Remove those fields
                      rule: '!has(self.snapshot) || !has(self.name) && !has(self.time) && !has(self.revision)'
                    - fieldPath: .revision
                      message: cannot be combined with time. Remove one of them
                      rule: '!has(self.time) || !has(self.revision)'
                    - message: 'is immutable: delete this EtcdRestore and create another'
                      rule: self == oldSelf
                  properties:
                    backupRef:
                      description: An EtcdBackup in the same namespace. The restore waits until it exists and is
                        Completed.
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
                              message: has no effect on an http:// endpoint, which is not encrypted. Use an https://
                                endpoint, or omit caRef
                              rule: '!has(self.caRef) || !has(self.endpoint) || self.endpoint.startsWith(''https://'')'
                            - fieldPath: .storageClass
                              message: must not be an archive class, whose objects can be neither verified nor restored
                                without a retrieval request
                              rule: '!has(self.storageClass) || !(self.storageClass.upperAscii() in [''GLACIER'',
                                ''DEEP_ARCHIVE''])'
                          properties:
                            prefix:
                              description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                is a different prefix.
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
                              description: Prefix for object names, such as tenant-a/. No slash is added, so tenant-a
                                is a different prefix.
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
                      description: A snapshot file in store to import, instead of a backup that this operator created.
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
                          description: Expected SHA-256 digest of the file as it is stored, which sha256sum prints.
                            Any other file is rejected.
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
                    beforeRestore:
                      description: |-
                        Name of the EtcdRestore to roll back, even if that object was deleted. It must be the cluster's last restore.

                        The cluster returns to the data that this restore replaced, which is retained on the members' volumes.
                      type: string
                      minLength: 1
                      maxLength: 253
                decryption:
                  description: Private keys, which an encrypted backup requires. A change has no effect after the
                    phase Staging has begun.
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
                        - message: name must be the name of a Secret, but is a private key. Store the key in a Secret
                          rule: '!self.name.matches(''(?i)AGE-SECRET-KEY-|PRIVATE KEY'')'
                      properties:
                        name:
                          description: Name of the object.
                          type: string
                          minLength: 1
                          maxLength: 253
                safetySnapshot:
                  description: |-
                    Whether to back up the current data before the restore. If that snapshot cannot be taken, change this field to false to continue. It does not apply to a new, empty cluster, if every member has lost its data, or to the rollback of restored data that has never started.

                    The snapshot goes to the store of the source. That of a rollback goes to the store of a schedule of the cluster that is not suspended, or else to that of its newest EtcdBackup.

                    If an EtcdBackupSchedule of the cluster encrypts its backups, the snapshot is encrypted for the same recipients. Otherwise it is encrypted for the recipients of the source EtcdBackup (for a rollback, of the newest one), or else for the keys in spec.decryption. If none of these exist, it is not encrypted. In an object store that has no unencrypted schedule or EtcdBackup of the cluster, it then waits until you set allowUnencrypted on its EtcdBackup.
                  type: boolean
                  default: true
                expiresAfter:
                  description: |-
                    How long the request is valid, from the creation of this object. Immutable.

                    If the members have not switched to the requested data by then, the request fails and changes no data. The time includes the safety snapshot and the download. The default is 30 minutes, plus 2 minutes for each 240 MiB in status.size. It does not apply to the restore of an EtcdMigration.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: must be a duration between 30s and 24h, such as 1h
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''30s'') && (self.contains(''d'') ? timestamp(86400
                        * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) <= duration(''24h'')'
                    - message: 'is immutable: delete this EtcdRestore and create another'
                      rule: self == oldSelf
            status:
              description: Observed state of the restore.
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status is based on. It is -1 until the operator
                    has processed the object.
                  type: integer
                phase:
                  description: |-
                    Phase of the restore. Completed, Failed and Skipped are final.

                    Pending: nothing has changed yet. Snapshotting: the current data is being backed up. Staging: the backup is being written next to the current data. Stopping, Starting: all members are switching to the restored data. Skipped: this object was recreated after the restore had finished, and the restore did not run again.
                  type: string
                  enum:
                    - Pending
                    - Snapshotting
                    - Staging
                    - Stopping
                    - Starting
                    - Completed
                    - Failed
                    - Skipped
                message:
                  description: Human-readable details of the phase, including any action to take.
                  type: string
                  maxLength: 4096
                cluster:
                  description: Name of the EtcdCluster.
                  type: string
                  maxLength: 512
                clusterID:
                  description: |-
                    etcd cluster ID that the EtcdCluster had when the restore was requested. The restore replaces no other data.

                    If it is omitted, the cluster had no data then, and the restore runs only while the cluster is empty.
                  type: string
                  maxLength: 512
                forMigration:
                  description: Whether an EtcdMigration created this restore. The value is recorded with the first
                    status, and never changes.
                  type: boolean
                expiresAt:
                  description: Time when the restore fails, unless the members have switched to its data. See spec.expiresAfter.
                  type: string
                  format: date-time
                  maxLength: 64
                backup:
                  description: Name of the backup.
                  type: string
                  maxLength: 512
                source:
                  description: The selected backup. Newer backups do not change the selection.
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
                safetySnapshot:
                  description: Name of the EtcdBackup of the pre-restore data. It is retained until you delete it.
                  type: string
                  maxLength: 512
                size:
                  description: Uncompressed size of the snapshot.
                  maxLength: 32
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                completedAt:
                  description: Time when the restore completed. Clients can write to the restored data shortly before
                    that.
                  type: string
                  format: date-time
                  maxLength: 64
                conditions:
                  description: |-
                    Conditions of the restore. Restored: this object restored the backup. Degraded: a problem needs attention.

                    Ready: the restore has completed. It is False if Skipped.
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
            - message: 'metadata.name must have at most 42 characters: the safety snapshot is named after it'
              rule: size(self.metadata.name) <= 42
            - fieldPath: .spec
              message: is immutable after the restore has finished. You can delete this EtcdRestore, which changes
                no data
              rule: '!(oldSelf.?status.?phase.orValue('''') in [''Completed'', ''Failed'', ''Skipped'']) || self.spec
                == oldSelf.spec'
