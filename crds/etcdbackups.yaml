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
          description: The EtcdCluster
        - name: Status
          type: string
          jsonPath: .status.summary
          description: The state in a few words
        - name: Size
          type: string
          jsonPath: .status.size
          description: Size of the snapshot
        - name: Revision
          type: integer
          jsonPath: .status.revision
          description: etcd's revision in it
        - name: Verified
          type: string
          jsonPath: .status.verified
          description: How it was proved
        - name: Took
          type: string
          jsonPath: .status.took
          description: How long it took
        - name: Age
          type: date
          jsonPath: .metadata.creationTimestamp
          description: Time since creation
      subresources:
        status: {}
      schema:
        openAPIV3Schema:
          description: A snapshot of an EtcdCluster in a store.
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
              description: The backup that is wanted.
              type: object
              required:
                - clusterRef
                - store
              properties:
                clusterRef:
                  description: The EtcdCluster, in the same namespace.
                  type: object
                  required:
                    - name
                  x-kubernetes-validations:
                    - message: 'is immutable: a backup is of one moment; create another one'
                      rule: self == oldSelf
                  properties:
                    name:
                      description: Name of the object.
                      type: string
                      minLength: 1
                      maxLength: 253
                store:
                  description: Where the backup is kept. It lies there under the name of this EtcdBackup.
                  type: object
                  x-kubernetes-validations:
                    - message: must name exactly one of s3, gcs, azure and volume
                      rule: '[has(self.s3), has(self.gcs), has(self.azure), has(self.volume)].filter(each, each).size()
                        == 1'
                    - message: 'is immutable: a backup is of one moment; create another one'
                      rule: self == oldSelf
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
                  description: |-
                    Checksum: all of it is read back from the store and compared with what etcd sent. None: only a restore reads it, and refuses it where it differs.

                    Restore: besides, it is restored in an etcd of its own for a moment, and its keys are compared with those that were saved. That takes room for the data twice on the node's disk.
                  type: string
                  enum:
                    - None
                    - Checksum
                    - Restore
                  x-kubernetes-validations:
                    - message: 'is immutable: a backup is of one moment; create another one'
                      rule: self == oldSelf
                  default: Checksum
                deletionPolicy:
                  description: |-
                    What becomes of the stored backup when this EtcdBackup is deleted.

                    A recreated EtcdBackup keeps the stored backup unless annotation externaletcd.io/owns-stored-backup is its UID.
                  type: string
                  enum:
                    - Retain
                    - Delete
                  default: Retain
            status:
              description: The backup as it is.
              type: object
              properties:
                observedGeneration:
                  description: The generation of the spec that this status speaks of.
                  type: integer
                state:
                  description: Only a backup that is Complete can be restored. It becomes Failed where a restore
                    finds damaged what is stored; Failed is final.
                  type: string
                  enum:
                    - Waiting
                    - Running
                    - Complete
                    - Failed
                summary:
                  description: The state in a few words; the STATUS column of kubectl get.
                  type: string
                size:
                  description: Of the snapshot, which is what a restore needs room for; while it runs, how much
                    of it is saved.
                  maxLength: 32
                  x-kubernetes-int-or-string: true
                  anyOf:
                    - type: integer
                    - type: string
                revision:
                  description: 'etcd''s revision when the snapshot began: everything up to it is in the backup.'
                  type: integer
                verified:
                  description: How the backup was proved.
                  type: string
                  enum:
                    - None
                    - Checksum
                    - Restore
                doubt:
                  description: 'What speaks against the backup although it is whole. Corrupt: etcd said that its
                    members'' data differs. WithoutQuorum: the last writes before it may be missing.'
                  type: string
                  enum:
                    - Corrupt
                    - WithoutQuorum
                took:
                  description: How long it took, from the first byte to the proof.
                  type: string
                url:
                  description: Where the backup lies, such as s3://bucket/prefix/name.1a2b3c4d.db.zst.
                  type: string
                clusterID:
                  description: etcd's cluster ID in hexadecimal, as etcdctl prints it.
                  type: string
                etcdVersion:
                  description: The version of the etcd that was saved.
                  type: string
                member:
                  description: The member that the snapshot is from.
                  type: string
                keys:
                  description: How many keys etcd had at that revision.
                  type: integer
                snapshotBytes:
                  description: Size of the snapshot.
                  type: integer
                snapshotSHA256:
                  description: SHA-256 of the snapshot as etcd sent it, and as a restore gets it.
                  type: string
                storedBytes:
                  description: Size of what is stored.
                  type: integer
                storedSHA256:
                  description: SHA-256 of what is stored.
                  type: string
                startedAt:
                  description: When the snapshot was begun.
                  type: string
                  format: date-time
                completedAt:
                  description: When the backup was complete.
                  type: string
                  format: date-time
                conditions:
                  description: 'Complete: it is in the store, and proved. Failed: it will not be; the message says
                    why and what is kept.'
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
