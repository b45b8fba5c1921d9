"""The program that reads a store for `kubectl etcd get`, `history` and `snapshot`."""
