"""An EtcdCluster that the tests of one file share, so that each test need not create its own.

A test starts with a cluster that matches its spec, has the key `kept`, and has no events. It must leave the cluster
healthy. A failed test leaves it in an unknown state, so the next test gets a new one. Any test can therefore run alone.
Changes to the spec and the data remain. If the other tests cannot work with them, use the fixture `discard_shared`.
"""

from contextlib import ExitStack

from e2e.framework.cluster import Cluster, Etcd, Manifest, fresh_namespace


class SharedCluster:
    """Creates EtcdCluster `a` on demand. `spec` overrides the defaults of `Etcd.apply`."""

    def __init__(self, cluster: Cluster, spec: Manifest) -> None:
        self._cluster = cluster
        self._spec = spec
        self._etcd: Etcd | None = None
        self._namespace = ExitStack()

    def acquire(self) -> Etcd:
        """Return the cluster. Raises Timeout if it is not healthy."""
        etcd = self._etcd or self._replace()
        etcd.wait_reconciled()
        etcd.delete_events()
        return etcd

    def discard(self) -> None:
        """Give the next test a new cluster. The fixtures of the current test can still use this one."""
        self._etcd = None

    def delete(self) -> None:
        """Delete the cluster with its namespace, without waiting."""
        self._namespace.close()

    def _replace(self) -> Etcd:
        self.delete()
        namespace = self._namespace.enter_context(fresh_namespace(self._cluster))
        etcd = Etcd(cluster=self._cluster, namespace=namespace, name="a")
        etcd.create(**self._spec)
        etcd.put("kept", "yes")
        self._etcd = etcd
        return etcd
