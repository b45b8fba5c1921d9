"""The EtcdCluster resource."""
