"""Reconciles EtcdMigrations, which move the data of a running etcd into an empty EtcdCluster.

Helper pods, an EtcdRestore and an ApiServerBinding do the work. docs/content/reference/glossary.md defines the terms.
"""
