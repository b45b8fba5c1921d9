"""Reconciles ApiServerBindings, which configure kube-apiservers to use an EtcdCluster.

The modules of this package use these terms:

- Target: the API servers in `spec.target`. For kubeadm, the target cluster is the Kubernetes cluster that they serve.
- Host cluster: the Kubernetes cluster in which the operator runs.
- Workload: a Deployment or StatefulSet that runs the API servers.
- Agent: a pod that edits the kube-apiserver manifest on one kubeadm control plane node.
- Reservation: a binding reserves its etcd key prefix by publishing `status.arguments`.
"""
