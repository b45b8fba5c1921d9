"""Records the behavior of the controllers in each simulator test, to show that a refactoring does not change it.

`MODEL_RECORDING` names a directory. Each test writes one compressed file there, with one line for each write, event,
status and requested delay. tests/README.md explains how to compare two recordings.
"""

import gzip
import inspect
import json
import random
import re
import secrets
import tempfile
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from hashlib import sha256
from pathlib import Path
from typing import IO, Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives.asymmetric import ec
from hypothesis.internal.conjecture import providers
from hypothesis.internal.constants_ast import Constants

from model.simulator.etcd_client import ModelClient
from model.simulator.operator import Operator, StoreKube

KUBERNETES_WRITES = ("create", "apply", "apply_status", "patch", "delete")
ETCD_WRITES = (
    "member_add",
    "member_remove",
    "member_promote",
    "move_leader",
    "raise_alarm",
    "disarm",
    "defragment",
    "enable_downgrade",
    "cancel_downgrade",
    "commit",
    "change_auth",
)


@contextmanager
def record(directory: Path, test_id: str) -> Iterator[None]:
    """Record one test in `directory`."""
    directory.mkdir(parents=True, exist_ok=True)
    name = re.sub(r"[^\w.-]+", "_", test_id.removeprefix("tests/model/"))[:200]
    path = directory / f"{name}.{sha256(test_id.encode()).hexdigest()[:6]}.gz"
    # The copies of a sweep write to the same file, so it has no buffer and is compressed afterward.
    with tempfile.TemporaryFile(buffering=0) as output, pytest.MonkeyPatch.context() as patch:
        _remove_randomness(patch)
        for method in KUBERNETES_WRITES:
            patch.setattr(StoreKube, method, _recorded(output, getattr(StoreKube, method)))
        for method in ETCD_WRITES:
            patch.setattr(ModelClient, method, _recorded(output, getattr(ModelClient, method)))
        patch.setattr(Operator, "_emit", _recorded(output, Operator._emit))
        patch.setattr(Operator, "run", _with_recorded_result(output, Operator.run))
        yield
        output.seek(0)
        # Without a timestamp, equal recordings are equal files.
        path.write_bytes(gzip.compress(output.read(), compresslevel=1, mtime=0))


def _recorded(output: IO[bytes], method: Callable[..., Any]) -> Callable[..., Any]:
    signature = inspect.signature(method)

    def call(*arguments: object, **options: object) -> object:
        values = signature.bind(*arguments, **options).arguments
        shown = {name: value for name, value in values.items() if name not in ("self", "involved", "_")}
        output.write(f"{method.__name__} {json.dumps(shown, sort_keys=True, default=_describe)}\n".encode())
        return method(*arguments, **options)

    return call


def _with_recorded_result(output: IO[bytes], run: Callable[..., list[str]]) -> Callable[..., list[str]]:
    def call(operator: Operator, *arguments: object, **options: object) -> list[str]:
        writes = run(operator, *arguments, **options)
        result = "failed" if operator.has_failed else operator.result
        output.write(f"reconciled {operator.key.kind} {operator.key.name}: {result}\n".encode())
        return writes

    return call


def _describe(value: object) -> str:
    """Show a resource by its kind, and an etcd endpoint by its address."""
    return str(getattr(value, "kind", None) or getattr(value, "address", None) or value)


def _remove_randomness(patch: pytest.MonkeyPatch) -> None:
    """Make keys, signatures, passwords, jitter and generated histories the same in every run of a test."""
    source = random.Random(0)
    patch.setattr(ec, "generate_private_key", lambda curve: ec.derive_private_key(source.getrandbits(200), curve))
    patch.setattr(x509, "random_serial_number", lambda: source.getrandbits(150))
    for builder in (x509.CertificateBuilder, x509.CertificateSigningRequestBuilder):
        patch.setattr(builder, "sign", _deterministic(builder.sign))
    # Passwords are constant, because the operator generates one for each observation and uses few of them.
    patch.setattr(secrets, "token_bytes", lambda size: bytes(size))
    patch.setattr(random, "uniform", lambda _, high: high)
    # Hypothesis draws constants from the imported source files, which a refactoring changes.
    patch.setattr(providers, "_get_local_constants", Constants)


def _deterministic(sign: Callable[..., object]) -> Callable[..., object]:
    def call(builder: object, key: object, algorithm: object) -> object:
        is_ecdsa = isinstance(key, ec.EllipticCurvePrivateKey)
        return sign(builder, key, algorithm, ecdsa_deterministic=True if is_ecdsa else None)

    return call
