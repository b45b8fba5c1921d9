"""Inspects, prepares and deletes etcd data directories."""
