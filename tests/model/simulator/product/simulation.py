"""The entry point of the whole-product simulator."""

import copy

from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from model.simulator.product.faults import Faults
from model.simulator.product.promises import Promises
from model.simulator.product.user import SCHEDULE_MINUTES, User
from model.simulator.product.world import ProductWorld


class Simulation(ProductWorld):
    """A world with a user and faults, in which every step checks the promises."""

    def __init__(self, production: ProductWorld | None = None, site: int = 0) -> None:
        super().__init__(production, site)
        self._sites_opened = 0
        self.user = User(self)
        self.faults = Faults(self)
        self.promises = Promises(self)

    def settle(self) -> None:
        """Run until the operator is idle."""
        assert self.run_until_idle(), f"the operator keeps writing {self.operator.kube.writes}:\n{self.describe()}"

    def wait_for_scheduled_backups(self, runs: int) -> None:
        for _ in range(runs):
            self.step(60 * SCHEDULE_MINUTES)
            self.run(5)

    def recreate_cluster(self, name: str) -> None:
        """Delete a cluster and its volumes by force, and apply it again."""
        self.user.delete("EtcdCluster", name)
        self.user.remove_finalizers("EtcdCluster", name)
        self.run(5)
        self.user.delete_data(name)
        self.run(5)
        self.user.apply_again("EtcdCluster", name)
        self.settle()

    def open_site(self, cluster: str, source: Manifest | None) -> "Simulation":
        """Apply a cluster and its schedule in another Kubernetes cluster. With `source`, that is a restore drill."""
        self._sites_opened += 1
        site = Simulation(self, self._sites_opened)
        self.other_sites.append(site)
        site.issuers = self.issuers
        site.user.specs = copy.deepcopy(self.user.specs)
        site.user.rebuild(cluster, source)
        site.user.apply_again("EtcdBackupSchedule", f"{cluster}-auto")
        site.applications.add(cluster)
        return site

    def phase(self, kind: str, name: str) -> str:
        return str(self.status(kind, name).get("phase", ""))

    def is_ready(self, kind: str, name: str) -> bool:
        return KubeObject(self.store.get(kind, name) or {}).is_ready
