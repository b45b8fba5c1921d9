"""Continuous backup and point-in-time recovery (PITR).

A schedule's *recorder* watches all keys, and writes their revisions to *segments* in the store. A *base backup* is an
ordinary backup of the same schedule. A *replay* merges segments into a base backup to produce the snapshot of a later
revision. Each pod that needs the data runs the replay during its download. A *timeline* is one sequence of revisions. A
*recovery window* is a period in which any point in time can be restored. A *branch* is a timeline that a replay can
enter from its parent.

The file names in the store describe all recovery points, so no separate index is needed.
"""
