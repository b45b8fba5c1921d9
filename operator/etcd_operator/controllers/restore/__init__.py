"""Reconciles EtcdRestores. This controller requests each restore, and the EtcdCluster controller performs it."""
