"""Continuous backup and point-in-time recovery.

A schedule's *recorder* watches all keys, and stores their revisions in *segments*. A *base* is an ordinary backup of
the same schedule. A *replay* merges segments into a base, and gives the snapshot of a later revision. Each pod that
needs the data does that as part of its download. A *timeline* is one sequence of revisions. A *window* is a
period in which every moment can be restored. A *branch* is a timeline that a replay can enter from its parent.

The names of the files in the store describe all that can be restored, so no other record is needed.
"""
