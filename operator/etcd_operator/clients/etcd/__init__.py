"""The etcd client and the queries that are built on it."""
