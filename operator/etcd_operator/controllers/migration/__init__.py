"""Reconciles EtcdMigrations, which move the data of a running etcd into an empty EtcdCluster.

Helper pods, an EtcdRestore and an ApiServerBinding do the work. The modules of this package use these terms:

- Source: the etcd that has the data. Target: the EtcdCluster that receives it.
- Fence: an etcd alarm that blocks all writes (`core.etcd.fence`).
- Cutover: fencing both clusters, copying the data, verifying it, and then letting the target accept writes.
- Attempt: one try at a cutover, with its own ID and fence. The user can request another attempt after an abort.
- Copy: the source's data after it was restored into the target. The snapshot includes the fence, so the copy is fenced.
- Open the target: disarm the target's fence, so that it accepts writes.
- Lift the fence: disarm the source's fence, which happens only when a cutover is aborted.
- Fence record: a Secret in the operator's namespace with the credentials and the command to lift the fence.
- Proof: the result of a verify pod which found that the copy equals the source.
- Node agent: a pod on a kubeadm control plane node that points the node's API server to the target.
"""
