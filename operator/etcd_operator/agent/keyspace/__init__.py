"""Programs that read the keys in a snapshot: one measures them, and one writes some of them to a running etcd."""
