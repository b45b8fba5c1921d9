"""Waits until a kube-apiserver process with the expected flags is ready."""

import http.client
import os
import signal
import ssl
import time
from collections.abc import Callable, Collection, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from etcd_operator.agent.apiserver.processes import ProcessID, find_processes, has_flags, list_api_server_processes
from etcd_operator.core.apiserver.reasons import Reason
from etcd_operator.core.apiserver.static_pod import Probe
from etcd_operator.core.problem import Problem

POLL_SECONDS, PROBE_TIMEOUT_SECONDS = 0.5, 5.0
#: A kube-apiserver that rejects anonymous requests reveals only that it is serving, which counts as ready.
SERVING_STATUS_CODES = frozenset({200, 401, 403})
_MAX_MESSAGE_CHARS = 300


def probe_readiness(probe: Probe) -> Problem | None:
    """Return None if the API server is ready, otherwise its response or the connection error.

    Like the kubelet, this does not verify the server certificate (k8s.io/kubernetes, pkg/probe/http).
    """
    connection: http.client.HTTPConnection
    if probe.scheme == "HTTPS":
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        connection = http.client.HTTPSConnection(probe.host, probe.port, timeout=PROBE_TIMEOUT_SECONDS, context=context)
    else:
        connection = http.client.HTTPConnection(probe.host, probe.port, timeout=PROBE_TIMEOUT_SECONDS)
    try:
        connection.request("GET", probe.path)
        response = connection.getresponse()
        body = response.read(2**16).decode(errors="replace")
    except (OSError, http.client.HTTPException) as error:
        return _not_ready(f"GET {probe.path} failed ({str(error) or type(error).__name__}).")
    finally:
        connection.close()
    if response.status in SERVING_STATUS_CODES:
        return None
    failed_checks = [line for line in body.splitlines() if line.startswith("[-]")]
    detail = ", ".join(failed_checks) or body.strip()
    return _not_ready(f"GET {probe.path} returned {response.status} ({detail[:_MAX_MESSAGE_CHARS]}).")


def _not_ready(message: str) -> Problem:
    return Problem(reason=Reason.API_SERVER_NOT_READY, message=message)


@dataclass(frozen=True, kw_only=True, slots=True)
class ApiServerMonitor:
    """Observes the node's API server. `proc` is the host's /proc. `now` and `sleep` use seconds."""

    proc: Path = Path("/proc")
    prober: Callable[[Probe], Problem | None] = probe_readiness
    now: Callable[[], float] = time.monotonic
    sleep: Callable[[float], None] = time.sleep
    send_signal: Callable[[int, int], None] = os.kill

    def running(self) -> frozenset[ProcessID]:
        """Return all kube-apiserver processes on the node, regardless of their flags."""
        return frozenset(list_api_server_processes(self.proc))

    def is_running(self, flags: Mapping[str, str]) -> bool:
        """Return whether a kube-apiserver process has these etcd flags."""
        return bool(self._matching_processes(flags, ()))

    def kill(self, commands: Collection[Sequence[str]]) -> bool:
        """Kill the API servers that run one of the commands. Return whether any was found."""
        pids = find_processes(self.proc, commands)
        for pid in pids:
            with suppress(OSError):  # The process has exited, or a security policy leaves it to the kubelet to stop.
                self.send_signal(pid, signal.SIGKILL)
        return bool(pids)

    def wait(
        self, flags: Mapping[str, str], probe: Probe, *, exclude: Collection[ProcessID], timeout: float
    ) -> Problem | None:
        """Wait until a process that has these etcd flags and is not in `exclude` is ready.

        Returns None on success, or the problem after `timeout` seconds.
        """
        deadline, started, last_problem = self.now() + timeout, set[ProcessID](), ""
        while True:
            candidates = self._matching_processes(flags, exclude)
            started |= candidates
            if candidates:
                problem = self.prober(probe)
                # If the process exited during the probe, another process may have responded.
                if not problem and candidates & self._matching_processes(flags, exclude):
                    return None
                last_problem = problem.message if problem else "It exited during the readiness probe."
            if self.now() >= deadline:
                return _not_ready(_timeout_message(len(started), bool(candidates), last_problem))
            self.sleep(POLL_SECONDS)

    def _matching_processes(self, flags: Mapping[str, str], exclude: Collection[ProcessID]) -> set[ProcessID]:
        return {
            process
            for process, process_flags in list_api_server_processes(self.proc).items()
            if has_flags(process_flags, flags) and process not in exclude
        }


def _timeout_message(start_count: int, is_running: bool, last_problem: str) -> str:
    if not start_count:
        return "The kubelet did not start a kube-apiserver with these arguments."
    times = "once" if start_count == 1 else f"{start_count} times"
    state = "is running" if is_running else "has exited"
    return f"The process started {times} and {state}. {last_problem}"
