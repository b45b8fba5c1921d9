"""Decodes, compares and formats past values for `get` and `history`. Any etcd client can have written them."""
