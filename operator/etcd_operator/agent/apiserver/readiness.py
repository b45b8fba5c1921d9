"""Waits until a kube-apiserver process with the expected flags is ready."""

import http.client
import ssl
import time
from collections.abc import Callable, Collection, Mapping
from dataclasses import dataclass
from pathlib import Path

from etcd_operator.agent.apiserver.processes import ProcessID, has_flags, running
from etcd_operator.core.apiserver.static_pod import Probe

INTERVAL, ANSWER = 0.5, 5.0
#: A kube-apiserver that rejects anonymous requests reveals only that it is serving, which counts as ready.
SERVING = frozenset({200, 401, 403})
_LONGEST = 300


def ask(probe: Probe) -> str:
    """Return "" if the API server is ready, otherwise its response or the connection error.

    Like the kubelet, this does not verify the server certificate (k8s.io/kubernetes, pkg/probe/http).
    """
    connection: http.client.HTTPConnection
    if probe.scheme == "HTTPS":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(probe.host, probe.port, timeout=ANSWER, context=context)
    else:
        connection = http.client.HTTPConnection(probe.host, probe.port, timeout=ANSWER)
    try:
        connection.request("GET", probe.path)
        response = connection.getresponse()
        body = response.read(2**16).decode(errors="replace")
    except (OSError, http.client.HTTPException) as error:
        return f"{probe.path} does not answer: {error or type(error).__name__}"
    finally:
        connection.close()
    if response.status in SERVING:
        return ""
    failed_checks = [line for line in body.splitlines() if line.startswith("[-]")]
    return f"{probe.path} answers {response.status}: {', '.join(failed_checks) or body.strip()}"[:_LONGEST]


@dataclass(frozen=True, kw_only=True, slots=True)
class Watch:
    """Observes the node's API server. `proc` is the host's /proc. `now` and `sleep` use seconds."""

    proc: Path = Path("/proc")
    ask: Callable[[Probe], str] = ask
    now: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep

    def running(self) -> frozenset[ProcessID]:
        """Return all kube-apiserver processes on the node, regardless of their flags."""
        return frozenset(running(self.proc))

    def wait(self, flags: Mapping[str, str], probe: Probe, *, besides: Collection[ProcessID], patience: float) -> str:
        """Wait until a process that has these etcd flags and is not in `exclude` is ready.

        Returns "" on success, or a description of the problem after `timeout` seconds.
        """
        deadline, started, last_problem = self.now() + patience, set[ProcessID](), ""
        while True:
            candidates = self._fresh(flags, besides)
            started |= candidates
            if candidates:
                problem = self.ask(probe)
                # If the process exited during the probe, another process may have responded.
                if not problem and candidates & self._fresh(flags, besides):
                    return ""
                last_problem = problem or "it ended just when it was ready"
            if self.now() >= deadline:
                return _told(len(started), bool(candidates), last_problem)
            self.sleep(INTERVAL)

    def _fresh(self, flags: Mapping[str, str], exclude: Collection[ProcessID]) -> set[ProcessID]:
        return {
            process
            for process, process_flags in running(self.proc).items()
            if has_flags(process_flags, flags) and process not in exclude
        }


def _told(start_count: int, is_running: bool, last_problem: str) -> str:
    if not start_count:
        return "the kubelet has started no kube-apiserver with these arguments"
    times = "once" if start_count == 1 else f"{start_count} times"
    if is_running:
        return f"the kube-apiserver runs, started {times}, but {last_problem}"
    return f"the kube-apiserver was started {times} and has ended; while it ran, {last_problem}"
