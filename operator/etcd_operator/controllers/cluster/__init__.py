"""Reconciles EtcdClusters."""
