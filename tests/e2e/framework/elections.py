"""Monitors the leader elections of a control plane's controllers through their Leases."""

import threading
from collections.abc import Callable
from dataclasses import dataclass, field
from datetime import UTC, datetime

import requests

from devtools.hosted import CONTROLLERS
from devtools.timeouts import OVERLOADED_TIMEOUT_FACTOR
from e2e.framework.cluster import Manifest

LEASES = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases"
#: Duration of a controller's Lease.
LEASE_DURATION_SECONDS = 15


@dataclass(kw_only=True, slots=True)
class Elections:
    """Observed Lease renewals and holders, by controller name."""

    #: Longest interval between two renewals, in seconds.
    gaps: dict[str, float] = field(default_factory=dict)
    holders: dict[str, set[str]] = field(default_factory=dict)
    #: Highest timeout factor of the cluster at the time of a late renewal.
    timeout_factor: float = 1.0

    def watch(
        self, leases: Callable[[], list[Manifest]], timeout_factor: Callable[[], float], stop: threading.Event
    ) -> None:
        """Poll the Leases until stopped, and measure the gaps between their `renewTime` values.

        While no API server responds, `leases` may raise RequestException, IndexError or KeyError.
        """
        renewed: dict[str, datetime] = {}
        while not stop.wait(0.5):
            try:
                items = leases()
            except (requests.RequestException, IndexError, KeyError):
                continue
            for item in items:
                name, spec = item["metadata"]["name"], item["spec"]
                if name not in CONTROLLERS or not spec.get("renewTime"):
                    continue
                renew_time = datetime.fromisoformat(spec["renewTime"])
                gap = (renew_time - renewed.get(name, renew_time)).total_seconds()
                renewed[name] = renew_time
                if gap > LEASE_DURATION_SECONDS / 2:
                    self.timeout_factor = max(self.timeout_factor, timeout_factor())
                self.gaps[name] = max(self.gaps.get(name, 0.0), gap)
                self.holders.setdefault(name, set()).add(spec["holderIdentity"])
        for name, renew_time in renewed.items():  # Include holders that stopped renewing.
            self.gaps[name] = max(self.gaps[name], (datetime.now(UTC) - renew_time).total_seconds())

    def check_leaders_unchanged(self) -> None:
        """Assert that every leader kept its Lease.

        A CPU-starved machine delays renewals regardless of etcd, so leadership may change there.
        """
        assert set(self.holders) == set(CONTROLLERS)
        assert max(self.gaps.values()) < LEASE_DURATION_SECONDS * self.timeout_factor, self.gaps
        assert self.timeout_factor >= OVERLOADED_TIMEOUT_FACTOR or max(map(len, self.holders.values())) == 1, (
            self.holders
        )

    def check_timely_failover(self) -> None:
        """Assert that every expired Lease was acquired again within one more Lease duration.

        kubeadm configures controllers to use only the API server on their own node. While that server restarts,
        they can lose leadership to controllers on other nodes.
        """
        assert set(self.holders) == set(CONTROLLERS)
        assert max(self.gaps.values()) < 2 * LEASE_DURATION_SECONDS * self.timeout_factor, self.gaps
