"""Maintains client access to etcd: the proxy, the client Secrets, and the users and roles in etcd."""
