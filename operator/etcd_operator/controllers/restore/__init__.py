"""Reconciles EtcdRestores. The EtcdCluster controller does the work."""
