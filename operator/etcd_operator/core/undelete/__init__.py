"""Undoes one deletion of Kubernetes objects, and harms nothing that is alive.

Controllers act on each object that is written to etcd, and no validation or admission precedes that. `deletions` finds
the moment before the deletion. `scope` finds the objects that the user named, and what their deletion took along.
`rules` decides which of them return, with the table in `resources`.
"""
