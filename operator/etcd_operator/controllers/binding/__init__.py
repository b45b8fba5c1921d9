"""Reconciles ApiServerBindings, which configure kube-apiservers to use an EtcdCluster."""
