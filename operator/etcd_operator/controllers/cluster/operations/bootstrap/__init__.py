"""Creates the etcd cluster, once."""
