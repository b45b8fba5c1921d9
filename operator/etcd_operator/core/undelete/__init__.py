"""Restores the Kubernetes objects that one deletion removed, without harming live objects.

Objects that are written directly to etcd bypass validation and admission, and controllers act on them immediately.
`deletions` finds the revision before the deletion. `scope` finds the objects that the user named, and the dependents
that were garbage-collected with them. `rules` decides which are safe to restore, using the table in `resources`.
"""
