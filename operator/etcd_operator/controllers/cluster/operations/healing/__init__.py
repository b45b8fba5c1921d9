"""Replaces unhealthy members and resolves etcd alarms."""
