"""Prepares an EtcdCluster for its deletion."""
