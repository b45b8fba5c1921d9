"""Reads and writes etcd snapshots in files that the caller has opened. All content is untrusted."""
