"""Reads etcd snapshots from files that the caller has opened. All content is untrusted."""
