"""Clients for the Kubernetes and etcd APIs."""
