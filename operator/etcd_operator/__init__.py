"""external-etcd-operator: runs external etcd clusters on Kubernetes and configures kube-apiservers to use them."""
