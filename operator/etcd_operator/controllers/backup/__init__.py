"""Reconciles EtcdBackups. Jobs do the work."""
