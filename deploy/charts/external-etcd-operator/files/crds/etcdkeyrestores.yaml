# Generated from operator/etcd_operator/api by hack/generate; edit the models instead.
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata:
  name: etcdkeyrestores.externaletcd.io
spec:
  group: externaletcd.io
  scope: Namespaced
  names:
    kind: EtcdKeyRestore
    listKind: EtcdKeyRestoreList
    plural: etcdkeyrestores
    singular: etcdkeyrestore
    shortNames:
      - etcdkeys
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
          description: Target EtcdCluster
        - name: Backup
          type: string
          jsonPath: .status.source.location.name
          description: Selected backup
        - name: Mode
          type: string
          jsonPath: .spec.mode
          description: Missing or Replace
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
      schema:
        openAPIV3Schema:
          description: |-
            EtcdKeyRestore writes some keys of a backup to a running EtcdCluster, after a preview and a confirmation.

            Deleting it stops the restore. Keys that were already written remain.
          type: object
          properties:
            apiVersion:
              type: string
              description: externaletcd.io/v1alpha1.
            kind:
              type: string
              description: EtcdKeyRestore.
            metadata:
              type: object
            spec:
              description: Desired state of the key restore.
              type: object
              required:
                - clusterRef
                - from
                - keys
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
              properties:
                clusterRef:
                  description: EtcdCluster to write to, or an UnmanagedEtcd with spec.allowUndelete. It keeps running.
                    Immutable.
                  type: object
                  required:
                    - name
                  x-kubernetes-validations:
                    - message: 'is immutable: delete this EtcdKeyRestore and create another'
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
                  description: |-
                    Data to read. It must be from this cluster, or from one that the cluster was restored from. Immutable.

                    Without a point, it is the moment before the last deletion of keys.objects, if a continuous backup has it.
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
                    - message: 'is immutable: delete this EtcdKeyRestore and create another'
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
                decryption:
                  description: Private keys, which an encrypted backup requires.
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
                keys:
                  description: The keys to restore. Keys with a lease, such as Events, are never restored. Immutable.
                  type: object
                  x-kubernetes-validations:
                    - message: must specify objects, namespaces, resources or prefix
                      rule: has(self.prefix) || has(self.objects) || has(self.namespaces) || has(self.resources)
                    - fieldPath: .namespaces
                      message: must have one entry if objects is set. Undo the deletion in each namespace separately
                      rule: '!has(self.objects) || !has(self.namespaces) || size(self.namespaces) == 1'
                    - message: 'is immutable: delete this EtcdKeyRestore and create another'
                      rule: self == oldSelf
                  properties:
                    prefix:
                      description: |-
                        Without the other fields, selects this key and all keys below it. Only whole path segments match, so /app does not select /apple. In the mode Missing, the keys must not be those of an API server.

                        With the other fields, the prefix of the API server. It is then required only if several API servers share the etcd.
                      type: string
                      minLength: 1
                      maxLength: 256
                    objects:
                      description: |-
                        Deleted objects as TYPE/NAME, such as namespace/shop, configmap/settings or widgets.example.com/blue.

                        Each returns with what its deletion took along: the contents of a namespace, the objects of a CRD, or dependents.
                      type: array
                      minItems: 1
                      maxItems: 64
                      x-kubernetes-list-type: set
                      items:
                        type: string
                        maxLength: 507
                        pattern: ^[a-z0-9][-a-z0-9.]*/[^/]+$
                    namespaces:
                      description: Namespaces of the API server that uses the etcd. Without objects and resources,
                        each means namespace/NAME.
                      type: array
                      minItems: 1
                      maxItems: 32
                      x-kubernetes-list-type: set
                      items:
                        type: string
                        minLength: 1
                        maxLength: 63
                        pattern: ^[a-z0-9]([-a-z0-9]*[a-z0-9])?$
                    resources:
                      description: Types, such as secrets or widgets.example.com. Without objects, all missing objects
                        of these types return.
                      type: array
                      minItems: 1
                      maxItems: 32
                      x-kubernetes-list-type: set
                      items:
                        type: string
                        minLength: 1
                        maxLength: 253
                        pattern: ^[a-z0-9]([-a-z0-9.]*[a-z0-9])?$
                mode:
                  description: |-
                    Missing creates the keys that do not exist, and never overwrites or deletes. Immutable.

                    Replace makes keys.prefix equal to the backup, which discards later writes. It takes a safety snapshot first. All clients of the prefix must be stopped from before the preview until the restore has completed.
                  type: string
                  enum:
                    - Missing
                    - Replace
                  x-kubernetes-validations:
                    - message: 'is immutable: delete this EtcdKeyRestore and create another'
                      rule: self == oldSelf
                  default: Missing
                confirm:
                  description: Set to status.preview.id to write the keys. The ID belongs to this object, so a recreated
                    one does not run.
                  type: string
                  maxLength: 64
                expiresAfter:
                  description: |-
                    Time from the creation of this object within which the writing must start. Immutable.

                    The default is 30 minutes, plus 2 minutes for each 240 MiB of the selected backup.
                  type: string
                  maxLength: 32
                  x-kubernetes-validations:
                    - message: must be a duration between 1m and 24h, such as 1h
                      rule: 'self.matches(''^[0-9]{1,5}(d|h|m|s|ms)([0-9]{1,5}(h|m|s|ms)){0,3}$'') && (self.contains(''d'')
                        ? timestamp(86400 * int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) >= duration(''1m'') && (self.contains(''d'') ? timestamp(86400 *
                        int(self.split(''d'')[0])) - timestamp(0) + duration(''0s'' + self.substring(self.indexOf(''d'')
                        + 1)) : duration(self)) <= duration(''24h'')'
                    - message: 'is immutable: delete this EtcdKeyRestore and create another'
                      rule: self == oldSelf
            status:
              description: Observed state of the key restore.
              type: object
              properties:
                observedGeneration:
                  description: The metadata.generation that this status is based on. It is -1 until the operator
                    has processed the object.
                  type: integer
                phase:
                  description: |-
                    Phase of the restore. Keys are written only in the phase Restoring.

                    Pending: the backup is being selected. Previewing: it is being compared with the cluster. AwaitingConfirmation: see status.message. Snapshotting: the current data is being backed up. Restarting: the pods in the binding's spec.controllerSelector are being replaced. Completed, Failed: the restore has ended.
                  type: string
                  enum:
                    - Pending
                    - Previewing
                    - AwaitingConfirmation
                    - Snapshotting
                    - Restarting
                    - Restoring
                    - Completed
                    - Failed
                message:
                  description: Human-readable details of the phase, including any action to take.
                  type: string
                  maxLength: 4096
                warning:
                  description: The controllers of a Kubernetes control plane that you must restart yourself.
                  type: string
                  maxLength: 4096
                clusterID:
                  description: etcd cluster ID that the EtcdCluster had when the restore was requested. No other
                    data is written to.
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
                deletedAt:
                  description: When the deletion began, if it was found in a continuous backup. The source is then
                    the revision before it.
                  type: string
                  format: date-time
                  maxLength: 64
                preview:
                  description: What a confirmation allows. The restore fails if the keys to write no longer match
                    it.
                  type: object
                  required:
                    - id
                    - revision
                  properties:
                    id:
                      description: Value for spec.confirm.
                      type: string
                      maxLength: 512
                    revision:
                      description: Revision of the cluster with which the backup was compared.
                      type: integer
                    apiServerPrefix:
                      description: Key prefix of the API server, if the keys are Kubernetes objects.
                      type: string
                      maxLength: 512
                    controllers:
                      description: |-
                        How its kube-controller-manager runs.

                        Elected: with a Lease, through which the restore restarts it. Unelected: without a usable Lease, or not at all. Embedded: with a Lease, but in the API server's process, which an undelete must not stop.
                      type: string
                      enum:
                        - Elected
                        - Unelected
                        - Embedded
                    resources:
                      description: The changes by resource.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        description: The planned changes to the keys of one resource.
                        type: object
                        required:
                          - name
                        properties:
                          name:
                            description: Name of the Kubernetes resource. Keys that no API server uses count as
                              "(other)".
                            type: string
                            maxLength: 512
                          create:
                            description: Number of keys to create.
                            type: integer
                          overwrite:
                            description: Number of keys to overwrite.
                            type: integer
                          delete:
                            description: Number of keys to delete.
                            type: integer
                          skip:
                            description: Number of selected keys that exist, have a lease, or conflict with the
                              current data.
                            type: integer
                    objects:
                      description: The first objects or keys to write, starting with credentials and permissions.
                        The pod's log has all of them.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    conflicts:
                      description: Objects that do not return as they were in the backup, each with the reason.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    warnings:
                      description: Effects that the preview cannot rule out.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                safetySnapshot:
                  description: Name of the EtcdBackup of the data from before a Replace. It is retained until you
                    delete it.
                  type: string
                  maxLength: 512
                restartedAt:
                  description: When the phase Restarting began. The controllers' pods from before that time are
                    replaced.
                  type: string
                  format: date-time
                  maxLength: 64
                result:
                  description: What was written. Present once the pod has finished writing.
                  type: object
                  required:
                    - keys
                  properties:
                    keys:
                      description: Number of keys that were created, overwritten or deleted.
                      type: integer
                    objects:
                      description: The first objects or keys that were created in the mode Missing. The pod's log
                        has all keys.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    skipped:
                      description: Objects that were not written, because they conflict with one that was created
                        after the preview.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                    deleted:
                      description: Objects that were deleted again, for example because their owner does not exist.
                        The restore then fails.
                      type: array
                      maxItems: 64
                      x-kubernetes-list-type: atomic
                      items:
                        type: string
                        maxLength: 512
                conditions:
                  description: 'Conditions of the restore. Ready: the keys were written. Degraded: a problem needs
                    attention.'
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
