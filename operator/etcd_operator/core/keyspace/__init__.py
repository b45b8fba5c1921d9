"""Understands the keys in an etcd: which Kubernetes objects they hold, their size, and how to restore some."""
