"""Runs real programs in the network of a node, with the settings of their recipes in the documentation."""

import json
import subprocess
import sys
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

import yaml

from devtools.project import ROOT
from e2e.framework.cluster import Etcd
from etcd_operator.core.kube.names import Manifest
from localcluster.build import programs
from localcluster.cluster import Cluster as LocalCluster
from localcluster.host.addresses import DNS_SERVICE
from localcluster.host.network import NETNS_FOLDER
from localcluster.host.shell import direct_environment
from localcluster.progress import Progress
from support.clients.patroni_leader import hold_leader_key
from support.docs import code_blocks

GUIDE = ROOT / "docs/content/how-to/connect-application.md"
#: Stores a new number through etcd or the program, and returns whether the program serves it.
Check = Callable[[int], bool]

_LOOK_UP = """
import sys, dns.message, dns.query
print(dns.query.udp(dns.message.make_query("www.example.org", "A"), "127.0.0.1", 8, int(sys.argv[1])))
"""


def cluster_network_prefix(local: LocalCluster, folder: Path) -> list[str]:
    """Return a command prefix that reaches Services and resolves names like a pod, from the network of a node."""
    resolv_conf = folder / "resolv.conf"
    resolv_conf.write_text(f"nameserver {DNS_SERVICE}\nsearch cluster.local\noptions ndots:5\n")
    enter = ["nsenter", f"--net={NETNS_FOLDER / local.probe_node.netns}", "unshare", "--mount"]
    return [*enter, "sh", "-c", 'mount --bind "$0" /etc/resolv.conf && exec "$@"', str(resolv_conf)]


def wait_for_cluster_version(etcd: Etcd) -> None:
    """Wait until each member reports a storage version, which etcd derives from the cluster version.

    For a few seconds after its bootstrap, etcd reports cluster version 3.0. Patroni then selects an API path that no
    longer exists, and exits.
    """
    deadline = time.monotonic() + 60
    for member in etcd.pods():
        while not etcd.call_member(member, lambda client, endpoint: client.status(endpoint)).storage_version:
            assert time.monotonic() < deadline, f"{member} reports no storage version"
            time.sleep(0.2)


def restart_with(etcd: Etcd, patch: dict[str, object]) -> None:
    """Patch the EtcdCluster, and wait until every member has restarted and the cluster matches its spec."""
    uids = {name: pod["metadata"]["uid"] for name, pod in etcd.pods().items()}
    etcd.patch(patch)
    for name, uid in uids.items():
        etcd.wait_replaced(name, uid)
    etcd.wait_reconciled()


@dataclass
class Applications:
    """Starts programs as clients of one cluster. They run until `cleanup` closes."""

    etcd: Etcd
    prefix: Sequence[str]
    folder: Path
    cleanup: ExitStack

    def recipe(self, heading: str, client: str = "") -> Manifest:
        """Return the YAML block below a heading of the guide, for this cluster and the mounted Secret of a client."""
        block = next(iter(code_blocks(GUIDE.read_text().partition(f"# {heading}\n")[2], "yaml")))
        block = block.replace("sample", self.etcd.name).replace(".default.", f".{self.etcd.namespace}.")
        return dict(yaml.safe_load(block.replace("/etc/etcd", str(self.mount(client))) if client else block))

    def mount(self, client: str) -> Path:
        """Write or update the files of a client's Secret, as the kubelet does."""
        folder = self.folder / client
        folder.mkdir(exist_ok=True)
        for key, value in self.etcd.secret(f"client-{client}").items():
            (folder / "draft").write_bytes(value)
            (folder / "draft").replace(folder / key)
        return folder

    def start_coredns(self, client: str, port: int) -> Check:
        settings = self.recipe("CoreDNS", client)["servers"][0]["plugins"][-1]["configBlock"]
        file = self.folder / f"{client}.conf"
        file.write_text(f"example.org:{port} {{\nbind 127.0.0.1\nerrors\netcd {{\n{settings}}}\n}}\n")
        self._start(programs.coredns(Progress()), "-conf", file)
        python = ("env", f"PYTHONPATH={programs.patroni(Progress())}", sys.executable)  # Patroni depends on dnspython.

        def check(number: int) -> bool:
            self.etcd.put("/skydns/org/example/www", json.dumps({"host": f"192.0.2.{number}"}))
            return f"A 192.0.2.{number}\n" in self._run(*python, "-c", _LOOK_UP, str(port))

        return check

    def start_traefik(self) -> Check:
        arguments = self.recipe("Traefik", "traefik")["additionalArguments"]
        self.etcd.put("traefik/http/routers/test/service", "ping@internal")
        local = ("--entrypoints.web.address=127.0.0.1:18080", "--ping.manualrouting", "--global.checknewversion=false")
        self._start(programs.traefik(Progress()), *arguments, *local)

        def check(number: int) -> bool:
            self.etcd.put("traefik/http/routers/test/rule", f"Path(`/{number}`)")
            return self._run("curl", "--max-time", "10", f"http://127.0.0.1:18080/{number}") == "OK"

        return check

    def start_vault(self) -> Check:
        config = self.recipe("Vault", "vault")["server"]["ha"]["config"].replace("[::]", "127.0.0.1")
        config = config.replace('service_registration "kubernetes" {}', "")  # It needs a pod.
        file, url = self.folder / "vault.hcl", "http://127.0.0.1:8200"
        file.write_text(f'{config}disable_mlock = true\napi_addr = "{url}"\n')  # The chart sets these too.
        self._start(programs.vault(Progress()), "server", f"-config={file}")

        def request(path: str, body: Manifest | None = None, token: str = "") -> str:
            options = ("--max-time", "20", "--retry", "5", "--retry-connrefused", "-H", f"X-Vault-Token: {token}")
            return self._run("curl", *options, *(("-d", json.dumps(body)) if body else ()), f"{url}/v1/{path}")

        keys = json.loads(request("sys/init", {"secret_shares": 1, "secret_threshold": 1}))
        request("sys/unseal", {"key": keys["keys"][0]})

        def check(number: int) -> bool:
            request("cubbyhole/test", {"number": number}, keys["root_token"])
            return f'{{"number":{number}}}' in request("cubbyhole/test", None, keys["root_token"])

        return check

    def start_patroni(self) -> None:
        """Start Patroni's etcd client. `cleanup` asserts that it has held its leader key without a failed cycle."""
        secret = self.etcd.secret("client-patroni")
        settings = {key: str(value) for key, value in self.recipe("Patroni", "patroni")["etcd3"].items()}
        settings["password"] = secret["password"].decode()
        self.cleanup.enter_context(hold_leader_key(self.folder / "db", secret, settings, prefix=self.prefix))

    def _start(self, *command: str | Path) -> None:
        process = self.cleanup.enter_context(subprocess.Popen([*self.prefix, *command], env=direct_environment()))
        self.cleanup.callback(process.kill)

    def _run(self, *command: str) -> str:
        result = subprocess.run(
            [*self.prefix, *command], env=direct_environment(), capture_output=True, text=True, timeout=180, check=False
        )
        return result.stdout
