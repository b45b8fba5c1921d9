"""Lists the recovery points in a backup store, and resolves a restore source to one of them.

The store is the source of truth, because Kubernetes objects are lost in the same disaster as the data. `listing`
defines the catalog of a store. `timelines` groups it by timeline, and `selection` chooses the recovery point. The
operator cannot read a store, so it runs `selection` in the pod that `selection_pod` describes. The pods of a schedule
report a `summary` of the catalog, which `summary_status` parses.
"""
