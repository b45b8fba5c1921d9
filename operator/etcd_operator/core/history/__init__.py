"""Reads past values of keys from backups and segments, for `kubectl etcd get`, `history` and `snapshot`."""
