"""Reconciles EtcdBackups. A Job saves each backup to its store (a bucket or a volume), or deletes it from there."""
