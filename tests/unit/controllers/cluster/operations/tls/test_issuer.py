"""An issuer can change any part of a request. A member that loads an unusable certificate loses its peers."""

import base64
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.tls import IssuerReference
from etcd_operator.controllers.cluster.operations.tls.issuance import read_leaf_answer
from etcd_operator.controllers.cluster.operations.tls.issuer import leaf_request
from etcd_operator.controllers.cluster.resources.certificate_requests import certificate_request
from etcd_operator.controllers.cluster.resources.secrets import peer_leaf, secret
from etcd_operator.controllers.cluster.state.ca import IssuerCA, StoredCA
from etcd_operator.controllers.cluster.state.observation import ObservedRequests
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.issuing import KeyPair, generate_ca, generate_key, issue
from etcd_operator.core.problem import Problem
from support.builders import EARLIER, NAMES, NOW, live, make_applied, observation, with_object

DAY = timedelta(days=1)
ROOT = generate_ca("root", NOW - 9 * DAY)


def sign(root: KeyPair, **changes: Any) -> KeyPair:
    leaf = peer_leaf(make_applied())
    requested: dict[str, Any] = {"now": NOW, "server": True, "dns_names": leaf.dns_names}
    return issue(root, common_name=leaf.common_name, lifetime=90 * DAY, client=True, **(requested | changes))


def read_answer(*, root: KeyPair = ROOT, key_pem: bytes = b"", **changes: Any) -> KeyPair | Problem:
    """Answer the request for the peer certificate of a cluster that trusts `ROOT`."""
    applied = make_applied()
    signer = IssuerCA(cert_pem=ROOT.cert_pem, issuer=IssuerReference(name="corp"), operator=sign(ROOT))
    request = leaf_request(applied, peer_leaf(applied), signer)
    answer = sign(root, **changes)
    key_pem = key_pem or answer.key_pem
    manifest = certificate_request(applied, request, name=request.name(key_pem), csr_pem=b"")
    manifest["status"] = {
        "conditions": [{"type": "Ready", "status": "True"}],
        "certificate": base64.b64encode(answer.cert_pem).decode(),
        "ca": base64.b64encode(root.cert_pem).decode(),
    }
    requests = ObservedRequests(by_name=KubeObject.by_name([live(manifest)]))
    keys = secret(applied, NAMES.request_keys, {request.leaf.secret: key_pem}, issued_at=EARLIER)
    observed = with_object(replace(observation(), certificate_requests=requests), "secrets", live(keys))
    return read_leaf_answer(observed, applied, request.leaf, StoredCA(side="peer", signer=signer), signer)


def test_requested_certificate_is_accepted() -> None:
    assert isinstance(read_answer(), KeyPair)


@pytest.mark.parametrize(
    ("changes", "cause"),
    [
        ({"root": generate_ca("other", NOW)}, "signs with a new CA"),
        ({"root": generate_ca("old", NOW - 9 * DAY, DAY), "now": NOW - 9 * DAY}, "The issuer's CA expired"),
        ({"key_pem": generate_key()}, "It is invalid"),
        ({"server": False}, "must allow server auth"),
        ({"dns_names": ("other.example",)}, "Check the issuer's CA and policy"),
        ({"now": NOW + DAY}, "If this lasts, check the clock"),
        ({"now": NOW - DAY}, "is already outdated"),
    ],
)
def test_unusable_certificate_is_refused(changes: dict[str, Any], cause: str) -> None:
    answer = read_answer(**changes)
    assert isinstance(answer, Problem)
    assert cause in answer.message
