"""What a store can restore, and which point a source means.

The store is the source of truth, because Kubernetes objects are lost in the same disaster as the data. `listing` has
the catalog of a store. `timelines` groups it into histories, and `selection` chooses the point to restore. The operator
cannot read a store, so it runs `selection` in the pod that `selection_pod` describes. The pods of a schedule report a
`summary` of the catalog, which `summary_status` reads.
"""
