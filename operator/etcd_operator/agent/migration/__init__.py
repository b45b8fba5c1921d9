"""The helper programs of a migration, which copies an existing etcd (the source) into an EtcdCluster (the target).

`core.migration.protocol` defines their tasks and results.
"""
