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
          description: The EtcdCluster
        - name: Backup
          type: string
          jsonPath: .status.backup
          description: The backup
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
            One restore of a backup, into an EtcdCluster or as a new one.

            It happens once. Deleted before the members change to the restored data, it is withdrawn and nothing has changed; deleted later, it goes on. Recreating it with the same name and backup does not repeat the restore.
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
              description: The restore that is wanted.
              type: object
              required:
                - from
              x-kubernetes-validations:
                - message: must name either clusterRef or newCluster
                  rule: has(self.clusterRef) != has(self.newCluster)
                - message: 'is immutable: delete this EtcdRestore and create another'
                  rule: has(self.clusterRef) == has(oldSelf.clusterRef)
                - message: 'rollback must be false with newCluster: there is nothing to go back to; delete the EtcdCluster
                    instead'
                  rule: '!has(self.newCluster) || !self.rollback'
              properties:
                clusterRef:
                  description: |-
                    The EtcdCluster that gets the backup's data in place of its own, which is kept beside it for a rollback.

                    Its spec, names, Services, certificates and clients stay as they are. Writes after the backup was made are gone.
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
                newCluster:
                  description: An EtcdCluster that is created with the backup's data. It stays when the EtcdRestore
                    is deleted.
                  type: object
                  required:
                    - name
                  properties:
                    name:
                      description: Its name.
                      type: string
                      minLength: 1
                      maxLength: 48
                      pattern: ^[a-z]([-a-z0-9]*[a-z0-9])?$
                      x-kubernetes-validations:
                        - message: 'is immutable: delete this EtcdRestore and create another'
                          rule: self == oldSelf
                    spec:
                      description: |-
                        Its spec, as in any EtcdCluster; bootstrap.from is set to the backup. What is refused can be corrected here.

                        Its version must be of the minor version that the backup is of, or of the next one.
                      type: object
                      x-kubernetes-preserve-unknown-fields: true
                from:
                  description: The backup.
                  type: object
                  x-kubernetes-validations:
                    - message: must name exactly one of backupRef, scheduleRef and location
                      rule: '[has(self.backupRef), has(self.scheduleRef), has(self.location)].filter(each, each).size()
                        == 1'
                    - message: 'is immutable: delete this EtcdRestore and create another'
                      rule: self == oldSelf
                  properties:
                    backupRef:
                      description: An EtcdBackup in the same namespace.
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
                      description: 'An EtcdBackupSchedule in the same namespace: its last good backup at the time
                        when the restore begins.'
                      type: object
                      required:
                        - name
                      properties:
                        name:
                          description: Name of the object.
                          type: string
                          minLength: 1
                          maxLength: 253
                    location:
                      description: A backup in a store, such as one of another Kubernetes cluster.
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
                                  description: ServiceAccount whose identity at the cloud the pods take on; it needs
                                    no rights in Kubernetes.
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
                                  description: ServiceAccount whose identity at the cloud the pods take on; it needs
                                    no rights in Kubernetes.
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
                                  description: ServiceAccount whose identity at the cloud the pods take on; it needs
                                    no rights in Kubernetes.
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
                                  description: 'Name of the PersistentVolumeClaim. ReadWriteOnce will do: a single
                                    pod mounts it for a restore.'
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
                safetySnapshot:
                  description: Back up what the etcd has now first, to the same store, if it still answers. It can
                    be set to false later, for a snapshot that cannot be made.
                  type: boolean
                  default: true
                rollback:
                  description: Set it to true to have the data back that the etcd had before this restore.
                  type: boolean
                  default: false
            status:
              description: What became of it.
              type: object
              properties:
                observedGeneration:
                  description: The generation of the spec that this status speaks of.
                  type: integer
                state:
                  description: 'Waiting: nothing has changed yet. Snapshotting: what the etcd has now is backed
                    up. Filling, Stopping, Starting: the backup''s data is laid beside that of now, then all members
                    change to it. Done, Failed, RolledBack, Withdrawn: it is over. Skipped: this object was recreated
                    after the restore had finished, and the restore did not run again.'
                  type: string
                  enum:
                    - Waiting
                    - Snapshotting
                    - Filling
                    - Stopping
                    - Starting
                    - Done
                    - Failed
                    - RollingBack
                    - RolledBack
                    - Withdrawn
                    - Skipped
                summary:
                  description: The state in a few words; the STATUS column of kubectl get.
                  type: string
                cluster:
                  description: Name of the EtcdCluster.
                  type: string
                backup:
                  description: Name of the backup.
                  type: string
                source:
                  description: The backup, from the moment that it was chosen.
                  type: object
                  required:
                    - location
                  properties:
                    location:
                      description: Where it is.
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
                                region:
                                  description: The bucket's region.
                                  type: string
                                  minLength: 1
                                  maxLength: 63
                                  pattern: ^[A-Za-z0-9-]+$
                                endpoint:
                                  description: 'Address of the server, where it is not Amazon''s: https://s3.example:9000.'
                                  type: string
                                  maxLength: 512
                                  pattern: ^https?://[A-Za-z0-9.-]+(:[0-9]{1,5})?(/[A-Za-z0-9._~-]+)*/?$
                                pathStyle:
                                  description: Whether requests name the bucket in their path, which every server
                                    understands, or else in the host name.
                                  type: boolean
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
                                  description: ServiceAccount whose identity at the cloud the pods take on; it needs
                                    no rights in Kubernetes.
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
                                  description: ServiceAccount whose identity at the cloud the pods take on; it needs
                                    no rights in Kubernetes.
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
                                  description: ServiceAccount whose identity at the cloud the pods take on; it needs
                                    no rights in Kubernetes.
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
                                  description: 'Name of the PersistentVolumeClaim. ReadWriteOnce will do: a single
                                    pod mounts it for a restore.'
                                  type: string
                                  minLength: 1
                                  maxLength: 253
                                path:
                                  description: Folder on the volume; it is made where it is missing.
                                  type: string
                                  maxLength: 256
                                  pattern: ^([A-Za-z0-9_=][A-Za-z0-9._=-]*(/[A-Za-z0-9_=][A-Za-z0-9._=-]*)*)?$
                        name:
                          description: 'Name of the backup there: that of its EtcdBackup. Its objects are NAME.json
                            and NAME.ID.db.zst.'
                          type: string
                          minLength: 1
                          maxLength: 253
                          pattern: ^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$
                    time:
                      description: When it was made, where that is known.
                      type: string
                      format: date-time
                    revision:
                      description: Its revision, where that is known.
                      type: integer
                    keys:
                      description: How many keys it has, where that is known.
                      type: integer
                    sha256:
                      description: The digest of the snapshot, where it is known.
                      type: string
                    etcdVersion:
                      description: The version of the etcd that it is of, where that is known.
                      type: string
                    snapshotBytes:
                      description: Size of the snapshot, unpacked, where that is known.
                      type: integer
                safetySnapshot:
                  description: Name of the EtcdBackup of what the etcd had before. It stays until you delete it.
                  type: string
                size:
                  description: Size of the backup's snapshot, unpacked.
                  maxLength: 32
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                completedAt:
                  description: When the etcd served the backup's data.
                  type: string
                  format: date-time
                conditions:
                  description: 'Restored: the etcd serves the backup''s data. Degraded: something needs a person.'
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
            - message: 'metadata.name must have at most 42 characters: the safety snapshot is named after it'
              rule: size(self.metadata.name) <= 42
