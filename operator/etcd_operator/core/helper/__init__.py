"""Definitions that the controllers share with their helper pods.

A helper pod is a pod that the operator creates for one task, such as saving a backup. Most helper pods run the agent,
which is the program `etcd_operator.agent` in the operator's image.
"""
