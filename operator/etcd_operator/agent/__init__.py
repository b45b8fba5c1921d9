"""Programs that run in helper pods from the operator's image, next to etcd or on control plane nodes.

They do not use the Kubernetes API. Their input comes from arguments, environment variables and files.
"""
