# Leader election. The create verb needs a separate rule, because RBAC cannot restrict it by resource name.
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  verbs: [create]
- apiGroups: [coordination.k8s.io]
  resources: [leases]
  resourceNames: [external-etcd-operator]
  verbs: [get, patch, update]
# Read the operator's own pod, whose image the helper pods use.
- apiGroups: [""]
  resources: [pods]
  verbs: [get]
# During a migration's cutover, keep the way to lift the source's fence where it outlives the migration's namespace.
- apiGroups: [""]
  resources: [secrets]
  verbs: [get, create, patch, delete]
# Remember which namespaces have used an EtcdCluster, even after that cluster's namespace was deleted.
- apiGroups: [""]
  resources: [configmaps]
  verbs: [list, create]
# Tell this Kubernetes cluster from others that write backups to the same store.
- apiGroups: [""]
  resources: [configmaps]
  resourceNames: [kube-root-ca.crt]
  verbs: [get]
