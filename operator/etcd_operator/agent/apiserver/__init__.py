"""Changes the etcd settings of the kube-apiserver on a kubeadm node."""
