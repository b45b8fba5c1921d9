"""Reconciles EtcdBackupSchedules."""
