- apiGroups: [externaletcd.io]
  resources: [etcdclusters]
  verbs: [get, list, watch]
# patch: set the finalizers and the restore request annotation.
- apiGroups: [externaletcd.io]
  resources: [etcdclusters]
  verbs: [patch]
- apiGroups: [externaletcd.io]
  resources: [etcdbackupschedules]
  verbs: [get, list, watch]
# patch: set the annotation with which a schedule reports that etcd has other data than its continuous backup.
- apiGroups: [externaletcd.io]
  resources: [unmanagedetcds]
  verbs: [get, list, watch, patch]
# patch: set the finalizer that stops the writes when a key restore is deleted.
- apiGroups: [externaletcd.io]
  resources: [etcdkeyrestores]
  verbs: [get, list, watch, patch]
# patch: set the finalizer that cancels a restore when it is deleted.
# create, delete: load the snapshot of an EtcdMigration.
- apiGroups: [externaletcd.io]
  resources: [etcdrestores]
  verbs: [get, list, watch, create, patch, delete]
# patch: set the finalizer that lifts the source's fence when a migration is deleted.
- apiGroups: [externaletcd.io]
  resources: [etcdmigrations]
  verbs: [get, list, watch, patch]
# Read the label with which a namespace accepts client Secret copies, and whether a migration's namespace is terminating.
- apiGroups: [""]
  resources: [namespaces]
  verbs: [get]
# patch: set the finalizer that reverts the API server's arguments (spec.deletionPolicy: Revert).
# create, delete: used only for an EtcdMigration with spec.kubeadm.
- apiGroups: [externaletcd.io]
  resources: [apiserverbindings]
  verbs: [get, list, watch, create, patch, delete]
# create, delete: manage scheduled backups and the safety snapshot before a restore.
# patch: set the finalizer that deletes the stored backup (spec.deletionPolicy: Delete).
- apiGroups: [externaletcd.io]
  resources: [etcdbackups]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [externaletcd.io]
  resources: [etcdbackups/status]
  verbs: [patch]
# Jobs save and delete backups.
- apiGroups: [batch]
  resources: [jobs]
  verbs: [get, list, watch, create, delete]
- apiGroups: [externaletcd.io]
  resources:
  - etcdclusters/status
  - etcdbackupschedules/status
  - etcdrestores/status
  - etcdkeyrestores/status
  - apiserverbindings/status
  - etcdmigrations/status
  - unmanagedetcds/status
  verbs: [patch]
# Required to set blockOwnerDeletion if the OwnerReferencesPermissionEnforcement admission plugin is enabled.
- apiGroups: [externaletcd.io]
  resources: [etcdclusters/finalizers]
  verbs: [update]
# create: run helper pods for quorum recovery, restores, migrations and cleanup, and validate member pods in a dry run.
# delete: also used to restart the pods in an ApiServerBinding's spec.controllerSelector.
- apiGroups: [""]
  resources: [pods]
  verbs: [get, list, watch, create, patch, delete]
# patch: also used to set the API server's arguments for an ApiServerBinding.
- apiGroups: [apps]
  resources: [statefulsets, deployments]
  verbs: [get, list, watch, create, patch, delete]
# Check whether an earlier pod template of a bound API server named another etcd.
- apiGroups: [apps]
  resources: [replicasets, controllerrevisions]
  verbs: [list]
# delete: remove the proxy's objects when spec.proxy.enabled is false.
- apiGroups: [""]
  resources: [configmaps, secrets, services]
  verbs: [get, list, watch, create, patch, delete]
# create: used only for the snapshot of an EtcdMigration. The StatefulSet controller creates the members' claims.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [get, list, watch, create, patch, delete]
- apiGroups: [networking.k8s.io]
  resources: [networkpolicies]
  verbs: [get, list, watch, create, patch, delete]
# Request certificates for spec.tls.*.issuerRef. The operator cannot approve requests or read issuers.
- apiGroups: [cert-manager.io]
  resources: [certificaterequests]
  verbs: [list, create, delete]
# Check that a replacement pod or volume fits within the quota, and fit helper pods into a LimitRange.
- apiGroups: [""]
  resources: [limitranges, resourcequotas]
  verbs: [list]
# Record events, and read events that explain why a pod or volume is not ready.
- apiGroups: [""]
  resources: [events]
  verbs: [list, create]
