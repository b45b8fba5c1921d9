"""The observed and desired etcd configuration of the API servers."""
