"""Prepares etcd for the previous minor version."""
