"""Follows the two guides for an UnmanagedEtcd. Their shell blocks run as printed, apart from the example values."""

import json
import os
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from devtools import kube
from devtools.kube import Cluster, Manifest, condition_of
from devtools.migration.pod_logs import PodLogs
from devtools.plugin import Plugin
from devtools.project import ROOT
from devtools.s3_server import BUCKET, S3Server
from e2e.framework.diagnostics import OperatorLogs
from localcluster.build import programs
from localcluster.progress import Progress
from support.docs import code_blocks

BACKUP_GUIDE = ROOT / "docs/content/how-to/back-up-unmanaged.md"
RESTORE_GUIDE = ROOT / "docs/content/how-to/restore-unmanaged.md"
#: The guides' name for the UnmanagedEtcd and its schedule, and their namespace.
NAME, NAMESPACE = "host", "etcd-backup"
#: The flags that read the store without Kubernetes.
LOCAL = "--local --store store.yaml --identity-file backup-key.txt"
#: Time for the monitor's next check, a new recorder, and a base backup.
WINDOW_TIMEOUT_SECONDS = 240.0
#: The longest wait in the guides is ten minutes.
SCRIPT_TIMEOUT_SECONDS = 660.0
HELPER_LOG_LINES = 12
_EXAMPLE_RECIPIENT = "age1exampleexampleexampleexampleexampleexampleexampleexampleex"


def commands(guide: Path, keyword: str, values: Mapping[str, str] | None = None) -> str:
    """Return the guide's only shell block that has the keyword. `values` has a replacement for each example value."""
    blocks = [block for block in code_blocks(guide.read_text(), "sh") if keyword in block]
    assert len(blocks) == 1, f"{len(blocks)} blocks of {guide.name} have {keyword!r}."
    script = blocks[0]
    for example, value in (values or {}).items():
        assert example in script, f"This block of {guide.name} lacks {example!r}:\n{script}"
        script = script.replace(example, value)
    return script


def poll(condition: Callable[[], object], what: str, timeout: float) -> None:
    """Wait for something that cannot be watched. Raises kube.Timeout."""
    deadline = time.monotonic() + timeout
    while not condition():
        if time.monotonic() > deadline:
            raise kube.Timeout(f"Timed out after {timeout:.0f} s waiting for {what}.")
        time.sleep(2)


def open_window(schedule: Manifest) -> Manifest:
    """Return the recovery window that still grows, or {}."""
    return next((window for window in schedule.get("status", {}).get("recoveryWindows", ()) if "end" not in window), {})


@dataclass(kw_only=True, slots=True)
class Unmanaged:
    """An UnmanagedEtcd with its schedule, and the user's computer, whose working directory is `folder`."""

    cluster: Cluster
    namespace: str
    s3: S3Server
    folder: Path
    operator_logs: OperatorLogs
    helper_logs: PodLogs

    # --- The user's computer

    def try_run(self, script: str) -> subprocess.CompletedProcess[str]:
        environment = Plugin(self.cluster.kubeconfig, self.namespace).environment | self.s3.keys
        environment["PATH"] += f"{os.pathsep}{programs.age_and_zstd(Progress())}"
        environment["SSL_CERT_FILE"] = str(self.folder / "ca.crt")
        return subprocess.run(
            ["sh", "-ec", re.sub(rf"{NAMESPACE}\b", self.namespace, script)],
            cwd=self.folder,
            env=environment,
            input="",
            capture_output=True,
            text=True,
            timeout=SCRIPT_TIMEOUT_SECONDS,
            check=False,
        )

    def run(self, script: str) -> str:
        """Run a shell script, and return its output. Raises AssertionError if it fails."""
        started_at = time.monotonic()
        result = self.try_run(script)
        transcript = f"$ {script.strip()}\n{result.stdout}{result.stderr}"
        assert result.returncode == 0, transcript
        print(f"{transcript}({time.monotonic() - started_at:.0f} s, until {time.strftime('%H:%M:%S')})\n", flush=True)
        return result.stdout

    # --- The guides

    def prepare_namespace(self) -> None:
        """A second installation keeps the key of the first."""
        values = {"age-keygen -o backup-key.txt": ""} if (self.folder / "backup-key.txt").exists() else {}
        self.run(commands(BACKUP_GUIDE, "create namespace", values))
        (self.folder / "ca.crt").write_bytes(self.s3.ca.cert_pem)
        self.run(f"kubectl -n {NAMESPACE} create secret generic s3-ca --from-file=ca.crt")

    def schedule_backups(self, *, until: str = "Ready") -> None:
        """Apply the schedule, and wait for the condition `until`. No run is due during a test."""
        values = {
            "condition=Ready": f"condition={until}",
            "@daily": "@yearly",
            _EXAMPLE_RECIPIENT: self.run("age-keygen -y backup-key.txt").strip(),
            "bucket: etcd-backups": f"bucket: {BUCKET}",
            "prefix: host/": f"prefix: {self.namespace}/",
            "region: eu-central-1": f"endpoint: {self.s3.url}\n      caRef: {{name: s3-ca}}",
        }
        self.run(commands(BACKUP_GUIDE, "kind: EtcdBackupSchedule", values))

    def check_backups(self) -> None:
        """Save store.yaml, and assert that the plugin shows an open recovery window."""
        assert re.search(r"Restorable .* now ", self.run(commands(BACKUP_GUIDE, "> store.yaml")))

    def find_deletions(self) -> str:
        return self.run(commands(BACKUP_GUIDE, "kubectl etcd history"))

    def undelete(self, selection: str) -> None:
        self.run(commands(BACKUP_GUIDE, "kubectl etcd undelete", {"namespace/shop": f"{selection} --yes"}))

    def build_snapshot(self, point: str = "--latest") -> dict[str, list[str]]:
        """Write snapshot.db without access to Kubernetes, and return the printed etcdutl command of each member."""
        script = commands(RESTORE_GUIDE, "kubectl etcd snapshot", {"--latest": point})
        output = self.run(f"KUBECONFIG=/dev/null {script}")
        printed = (shlex.split(line) for line in output.splitlines() if line.strip().startswith("etcdutl "))
        return {words[words.index("--name") + 1]: words for words in printed if "--name" in words}

    def accept(self) -> None:
        self.run(commands(RESTORE_GUIDE, "kubectl etcd accept", {f"accept {NAME}": f"accept {NAME} --yes"}))

    # --- The store

    def stored_files(self) -> set[str]:
        """Return the files of the backups and the segments."""
        folder = self.s3.data / BUCKET / self.namespace
        paths = (path for path in folder.rglob("*") if path.is_file() and not path.name.startswith("store-check-"))
        return {str(path.relative_to(folder)) for path in paths}

    def wait_until_stored(self, selection: str, name: str) -> None:
        """Wait until the store's latest point has the named key or object."""
        script = f"kubectl etcd get {selection} {LOCAL} --latest"
        with suppress(kube.Timeout):
            poll(lambda: name in self.try_run(script).stdout, name, 60 * self.cluster.timeout_factor())
            return
        assert name in self.run(script), f"The latest point lacks {name}."

    def offered_points(self) -> dict[str, str]:
        """Assert that the store has no single latest point. Return the flags of each choice, by timeline ID."""
        result = self.try_run(f"kubectl etcd snapshot {LOCAL} --latest ambiguous.db")
        assert result.returncode != 0, f"The plugin has chosen between two histories: {result.stdout}"
        points = dict(re.findall(r"Timeline (\w+)[^`]*`[^`]* (--from \S+ --at \d+)`", result.stderr))
        assert len(points) > 1, result.stderr
        return points

    # --- The objects

    def status(self) -> Manifest:
        etcd = self.cluster.get("unmanagedetcds", self.namespace, NAME)
        assert etcd is not None, "The first test must create the UnmanagedEtcd."
        status: Manifest = etcd["status"]
        return status

    def wait(self, condition: Callable[[Manifest], bool], what: str) -> Manifest:
        return self.cluster.wait_for_one(condition, "unmanagedetcds", self.namespace, NAME, timeout=120, what=what)

    def patch_schedule(self, **spec: object) -> None:
        patch = json.dumps({"spec": spec})
        self.cluster.kubectl("-n", self.namespace, "patch", "etcdbackupschedule", NAME, "--type=merge", "-p", patch)

    def wait_for_schedule(self, condition: Callable[[Manifest], bool], what: str) -> Manifest:
        assert (self.folder / "store.yaml").exists(), "The first test must start the continuous backup."
        return self.cluster.wait_for_one(
            condition, "etcdbackupschedules", self.namespace, NAME, timeout=WINDOW_TIMEOUT_SECONDS, what=what
        )

    def wait_for_window(self, *, other_than: str = "") -> Manifest:
        """Return the open recovery window, once it belongs to another timeline than `other_than`."""
        schedule = self.wait_for_schedule(
            lambda schedule: open_window(schedule).get("clusterID", other_than) != other_than,
            f"an open recovery window on another timeline than {other_than}" if other_than else "an open window",
        )
        return open_window(schedule)

    def wait_until_retention_is_paused(self) -> None:
        self.wait_for_schedule(
            lambda schedule: condition_of(schedule, "Degraded").get("reason") == "RetentionPaused",
            "the schedule to report RetentionPaused",
        )

    def report(self) -> str:
        """Describe the objects, the logs and the store."""
        parts = []
        kinds = "unmanagedetcds,etcdbackupschedules,etcdbackups,etcdkeyrestores"
        output = "jsonpath={range .items[*]}{.kind} {.metadata.name}: {.status}{'\\n'}{end}"
        with suppress(subprocess.TimeoutExpired):
            statuses = self.cluster.try_kubectl("-n", self.namespace, "get", kinds, "-o", output, timeout=15)
            parts.append(statuses.stdout + statuses.stderr)
        files = sorted(self.stored_files())
        parts += [self.operator_logs.report(self.namespace), self.helper_logs.report(lines=HELPER_LOG_LINES)]
        return "\n\n".join([*parts, "\n".join(["--- The store has", *files])])
