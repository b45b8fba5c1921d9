"""Decides the steps of an EtcdBackup. No function here does I/O."""
