"""Decides the steps of an EtcdRestore. No function here does I/O."""
