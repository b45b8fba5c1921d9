"""Parses and edits the etcd settings of a kube-apiserver."""
