"""Tests for parsing untrusted kubeconfigs."""

from typing import Any

import pytest

from etcd_operator.clients.kube.connection import Connection
from etcd_operator.clients.kube.kubeconfig import KubeconfigError
from unit.clients.kube.kubeconfigs import CERTIFICATE, CLUSTER, LEAF, OTHER, encoded, kubeconfig


@pytest.mark.parametrize(("user", "headers"), [(CERTIFICATE, {}), ({"token": "t"}, {"Authorization": "Bearer t"})])
async def test_server_and_credentials_are_loaded(user: dict[str, Any], headers: dict[str, str]) -> None:
    connection = Connection.from_kubeconfig(kubeconfig(user=user), origin="a test")
    try:
        assert connection.server == "https://192.0.2.1:6443"
        assert await connection.headers() == headers
        assert not await connection.reload()
    finally:
        await connection.close()


@pytest.mark.parametrize(
    ("text", "expected_text"),
    [
        (b"{", "not a valid kubeconfig"),
        (b"[]", "not a valid kubeconfig"),
        (kubeconfig().replace(b"current-context: c", b"current-context: x"), "no context named x"),
        (kubeconfig(users="u"), "no user named u"),
        (kubeconfig(user={"exec": {"command": "sh"}}), "user sets exec"),
        (kubeconfig(user={"tokenFile": "/var/run/secrets/token"}), "user sets tokenFile"),
        (kubeconfig(user={"client-certificate": "/etc/shadow"}), "user sets client-certificate"),
        (kubeconfig(user={**CERTIFICATE, "auth-provider": {"name": "gcp"}}), "user sets auth-provider"),
        (kubeconfig(user={"token": 12}), "token must be a string"),
        (kubeconfig(user={"token": ["t"]}), "token must be a string"),
        (kubeconfig(user={"token": True}), "token must be a string"),
        (kubeconfig(cluster={**CLUSTER, "server": 1}), "server must be a string"),
        (kubeconfig(cluster={**CLUSTER, "tls-server-name": {"a": "b"}}), "tls-server-name must be a string"),
        (kubeconfig(user={**CERTIFICATE, "client-key-data": 1}), "client-key-data must be a string"),
        (kubeconfig(user={**CERTIFICATE, "client-key-data": "\u00e4"}), "client-key-data is not valid base64"),
        (kubeconfig(user={**CERTIFICATE, "client-key-data": encoded(b"BEGIN ENCRYPTED PRIVATE")}), "is encrypted"),
        (kubeconfig(more="x" * 65536), "larger than 64 KiB"),
        (kubeconfig() + b"a: &a b\n", "anchors and aliases"),
        (kubeconfig() + b"a: *a\n", "anchors and aliases"),
        (kubeconfig() + b"a: !!binary aGk=\n", "not a valid kubeconfig"),
        (kubeconfig() + b"a: !!python/name:os.system\n", "not a valid kubeconfig"),
        (kubeconfig(user={}), "needs either a token"),
        (kubeconfig(cluster={**CLUSTER, "insecure-skip-tls-verify": True}), "cluster sets insecure-skip-tls-verify"),
        (kubeconfig(cluster={**CLUSTER, "certificate-authority": "/ca"}), "cluster sets certificate-authority"),
        (kubeconfig(cluster={**CLUSTER, "server": "http://192.0.2.1"}), "must be an https:// URL"),
        (kubeconfig(cluster={"server": "https://192.0.2.1"}), "no certificate-authority-data"),
        (kubeconfig(user={**CERTIFICATE, "client-key-data": "?"}), "client-key-data is not valid base64"),
        (kubeconfig(user={**CERTIFICATE, "client-key-data": encoded(OTHER.key_pem)}), "cannot be read"),
        (kubeconfig(cluster={**CLUSTER, "certificate-authority-data": encoded(b"x")}), "cannot be read"),
    ],
)
async def test_invalid_kubeconfig_is_rejected_without_leaking_key(text: bytes, expected_text: str) -> None:
    with pytest.raises(KubeconfigError, match=expected_text) as raised:
        Connection.from_kubeconfig(text, origin="a test")
    assert encoded(LEAF.key_pem) not in str(raised.value)


def repeat_to_60_kib(piece: bytes, before: bytes = b"", after: bytes = b"") -> bytes:
    return before + piece * ((60 * 1024 - len(before) - len(after)) // len(piece)) + after


HOSTILE = {
    "aliases": b"a0: &a0 [x]\n" + b"".join(b"a%d: &a%d [%s]\n" % (i, i, b"*a%d," % (i - 1) * 9) for i in range(1, 900)),
    "deep lists": repeat_to_60_kib(b"["),
    "deep maps": repeat_to_60_kib(b"{a: "),
    "deep blocks": repeat_to_60_kib(b"- "),
    "deep keys": repeat_to_60_kib(b"? "),
    "many lists": repeat_to_60_kib(b"[],", b"[", b"]"),
    "many maps": repeat_to_60_kib(b"- {}\n"),
    "many keys": b"".join(b"%x:\n" % i for i in range(9000)),
    "many documents": repeat_to_60_kib(b"--- a\n"),
    "a long number": repeat_to_60_kib(b"9"),
    "a long hexadecimal number": repeat_to_60_kib(b"f", b"0x"),
    "a long sexagesimal number": repeat_to_60_kib(b":1", b"1"),
    "many numbers": repeat_to_60_kib(b"1.5e3,", b"[", b"]"),
    "many dates": repeat_to_60_kib(b"2020-99-99,", b"[", b"]"),
    "many merges": repeat_to_60_kib(b"<<: {a: b},", b"{", b"}"),
    "tags": repeat_to_60_kib(b"!!set {},", b"[", b"]"),
    "long keys": repeat_to_60_kib(b"a", b'{"', b'": b}'),
    "escapes": repeat_to_60_kib(b"\\x41", b'"', b'"'),
    "spaces": repeat_to_60_kib(b" "),
    "lines": repeat_to_60_kib(b"\n", b"a: |", b"b"),
    "no UTF-8": repeat_to_60_kib(b"\xff"),
    "commas": repeat_to_60_kib(b"a,", b"{", b"}"),
    "quotes": repeat_to_60_kib(b"'"),
}


@pytest.mark.parametrize("text", HOSTILE.values(), ids=HOSTILE)
def test_malicious_yaml_is_rejected_before_expansion(text: bytes) -> None:
    with pytest.raises(KubeconfigError):
        Connection.from_kubeconfig(text, origin="a test")


async def test_unrelated_fields_are_ignored() -> None:
    extra: dict[str, Any] = {
        "preferences": {"colors": True},
        "extensions": [{"name": "e", "extension": {"size": 1, "at": 2.5}}],
    }
    text = kubeconfig(cluster={**CLUSTER, "insecure-skip-tls-verify": False}, **extra)
    await Connection.from_kubeconfig(text, origin="a test").close()
