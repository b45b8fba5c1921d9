"""The EtcdKeyRestore controller, which writes some keys of a backup to a running etcd."""
