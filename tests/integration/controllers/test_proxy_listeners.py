"""The real HAProxy listens on every address of its pod, also on a kernel without IPv6."""

import ctypes
import errno
import os
import socket
import struct
import subprocess
import sys
from pathlib import Path

import pytest

from etcd_operator.controllers.cluster.resources import haproxy
from etcd_operator.core.kube.names import CLIENT_PORT, HTTP_PORT
from integration.haproxy_process import NAMES, copy_image
from localcluster.build.haproxy import PROGRAM

pytestmark = [pytest.mark.slow, pytest.mark.skipif(os.geteuid() != 0, reason="Network namespaces require root.")]

IPV4, IPV6 = "192.0.2.1", "2001:db8::1"
CONNECT = "import socket, sys; socket.create_connection((sys.argv[1], sys.argv[2]), timeout=5)"


def disable_ipv6() -> None:
    """Make `socket(AF_INET6, ...)` fail in this x86-64 process as it does with `ipv6.disable=1`. See seccomp(2)."""
    load_word, jump_if_equal, return_value = 0x20, 0x15, 0x06
    system_call_offset, first_argument_offset, socket_call = 0, 16, 41
    fail_with, allow = 0x00050000, 0x7FFF0000
    instructions = [
        (load_word, 0, 0, system_call_offset),
        (jump_if_equal, 0, 3, socket_call),
        (load_word, 0, 0, first_argument_offset),
        (jump_if_equal, 0, 1, socket.AF_INET6),
        (return_value, 0, 0, fail_with | errno.EAFNOSUPPORT),
        (return_value, 0, 0, allow),
    ]
    code = ctypes.create_string_buffer(b"".join(struct.pack("HBBI", *instruction) for instruction in instructions))
    program = struct.pack("HP", len(instructions), ctypes.addressof(code))
    set_seccomp, filter_mode = 22, 2
    assert ctypes.CDLL(None).prctl(set_seccomp, filter_mode, program, 0, 0) == 0


@pytest.fixture
def root(tmp_path: Path) -> Path:
    """The file system of the HAProxy image, with the generated configuration."""
    folder = copy_image(tmp_path)
    (folder / "haproxy.cfg").write_text(haproxy.haproxy_config(NAMES))
    (folder / "etc" / "resolv.conf").write_text("nameserver 127.0.0.1\n")
    (folder / "dev").mkdir(exist_ok=True)
    (folder / "dev" / "null").touch()  # The daemon redirects its output there.
    return folder


@pytest.mark.parametrize("addresses", [(IPV4,), (IPV6,), (IPV4, IPV6), (IPV6, IPV4)], ids=",".join)
def test_proxy_listens_on_all_pod_addresses(root: Path, addresses: tuple[str, ...]) -> None:
    environment = {
        "PATH": os.environ["PATH"],
        haproxy.POD_IP: addresses[0],
        haproxy.POD_IPS: ",".join(addresses),
        haproxy.STATS_USER: "user",
        haproxy.STATS_PASSWORD: "password",
    }
    commands = [
        "ip link set lo up",
        *(f"ip address add {address} dev lo" for address in addresses),
        f"chroot {root} {PROGRAM} -D -f /haproxy.cfg",  # It returns once it listens.
        *(
            f"{sys.executable} -S -c '{CONNECT}' {address} {port}"
            for address in (*addresses, "127.0.0.1")
            for port in (CLIENT_PORT, HTTP_PORT, haproxy.STATS_PORT)
        ),
    ]
    # HAProxy ends with the PID namespace.
    result = subprocess.run(
        ["unshare", "--net", "--pid", "--fork", "--kill-child", "sh", "-exc", "\n".join(commands)],
        env=environment,
        preexec_fn=None if IPV6 in addresses else disable_ipv6,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert result.returncode == 0, result.stderr
