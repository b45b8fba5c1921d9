"""Tests for validating, copying and rotating to a user-provided CA."""

from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.controllers.cluster.operations.common.steps import Apply, IssueCA, Outcome, Plan
from etcd_operator.controllers.cluster.resources.secrets import peer_leaf
from etcd_operator.controllers.cluster.state.ca import StoredCA
from etcd_operator.controllers.cluster.state.observation import Observation
from etcd_operator.core.kube import names as n
from etcd_operator.core.pki.issuing import KeyPair, generate_ca
from support.builders import (
    NOW,
    annotated,
    leaf,
    live,
    make_applied,
    make_ca,
    make_state,
    observation,
    uninitialized,
    with_object,
    with_spec,
    without,
)
from support.manifests import secret_data
from support.plans import plan_for
from support.status import degraded_condition, progressing_condition
from unit.controllers.cluster.state.builders import CHAINED, LIMITED, PROVIDED, USER_CA, with_provided_ca


def running(**provided: Any) -> Observation:
    return with_provided_ca(with_spec(observation(), tls=PROVIDED), **provided)


def test_new_cluster_uses_provided_ca() -> None:
    observed = with_provided_ca(uninitialized(tls=PROVIDED))
    (record_step,) = plan_for(observed).steps
    assert isinstance(record_step, Apply)
    steps = plan_for(with_object(observed, "config_maps", live(record_step.manifest))).steps
    assert [step.side for step in steps if isinstance(step, IssueCA)] == ["peer"]
    (copied,) = (step for step in steps if isinstance(step, Apply))
    assert copied.manifest["metadata"]["name"] == "a-client-ca"
    assert secret_data(copied.manifest) == {"tls.crt": USER_CA.cert_pem, "tls.key": USER_CA.key_pem}


def test_unusable_provided_ca_blocks_bootstrap() -> None:
    observed = with_provided_ca(uninitialized(tls=PROVIDED), None)
    assert plan_for(observed).rule == "wait_for_valid_spec"
    message = progressing_condition(make_state(observed), Outcome(plan=plan_for(observed))).message
    assert "Secret our-ca (spec.tls.client.secretRef). It does not exist" in message


@pytest.mark.parametrize(
    ("namespace", "common_name", "is_refused"),
    [
        ("ns", "b client CA", True),
        ("other", "a client CA", True),
        ("ns", "a peer CA", True),
        ("ns", "a client CA", False),
    ],
)
def test_copy_of_managed_ca_serves_only_its_own_cluster(namespace: str, common_name: str, is_refused: bool) -> None:
    copy = generate_ca(common_name, NOW, namespace=namespace)
    new = with_provided_ca(uninitialized(tls=PROVIDED), copy)
    assert (plan_for(new).rule == "wait_for_valid_spec") is is_refused
    assert (plan_for(running(of=copy)).rule == "steady_state") is is_refused


def test_secret_of_another_cluster_is_refused_whatever_it_contains() -> None:
    observed = with_provided_ca(uninitialized(tls=PROVIDED))
    observed.provided_ca_secrets["client"].raw["metadata"]["labels"] = {n.CLUSTER_LABEL: "b"}
    assert "It belongs to another EtcdCluster" in plan_for(observed).waiting


def test_different_provided_ca_starts_rotation() -> None:
    (step,) = plan_for(running()).steps
    assert isinstance(step, Apply)
    expected = StoredCA(side="client", signer=make_ca("client")).start_rotation(USER_CA)
    assert secret_data(step.manifest) == expected.data
    assert step.manifest["metadata"]["annotations"][n.PROVIDED_BY] == "our-ca"


def test_identical_provided_ca_changes_nothing() -> None:
    observed = running(of=make_ca("client"))
    assert plan_for(observed).rule == "steady_state"
    assert make_state(observed).pending == ()


def test_removing_provided_ca_rotates_to_managed_ca() -> None:
    observed = annotated(observation(), "secrets", "a-client-ca", provided_by="our-ca")
    (step,) = plan_for(observed).steps
    assert isinstance(step, IssueCA)
    assert step.current_ca == StoredCA(side="client", signer=make_ca("client"))


def test_deleted_copy_is_restored_from_provided_secret() -> None:
    observed = without(running(of=make_ca("client")), "secrets", "a-client-ca")
    (step,) = plan_for(observed).steps
    assert isinstance(step, Apply)
    assert secret_data(step.manifest)["tls.crt"] == make_ca("client").cert_pem
    others = plan_for(without(running(), "secrets", "a-client-ca")).steps
    assert not any(isinstance(step, Apply) for step in others)


def test_expired_ca_is_replaced_by_renewed_provided_ca() -> None:
    later = NOW + timedelta(days=3660)
    renewed = generate_ca("renewed", later - timedelta(days=1))
    steps = plan_for(replace(running(of=renewed), at=later)).steps
    (copied,) = (step for step in steps if isinstance(step, Apply))
    old = make_ca("client").cert_pem
    assert secret_data(copied.manifest) == {"tls.crt": renewed.cert_pem, "tls.key": renewed.key_pem, "dropped.crt": old}
    steps = plan_for(replace(running(), at=later)).steps
    assert not any(isinstance(step, Apply) for step in steps), "that has expired as well"


LEAF = leaf("peer", peer_leaf(make_applied()))
NOT_A_CA = KeyPair(cert_pem=LEAF.cert_pem, key_pem=LEAF.key_pem)
EXPIRED = generate_ca("old", NOW - timedelta(days=9), timedelta(days=1))
EARLY = generate_ca("early", NOW + timedelta(days=9))


@pytest.mark.parametrize(
    ("provided", "expected_text"),
    [
        ({"of": None}, "It does not exist. Create it in namespace ns"),
        ({"tls_crt": None}, "The key tls.crt is missing"),
        ({"tls_key": None}, "The key tls.key is missing"),
        ({"tls_crt": b"x"}, "The value of tls.crt is invalid: the value is not a PEM certificate"),
        ({"tls_key": b"x"}, "The value of tls.key is invalid: the value is not an unencrypted PEM private key"),
        (
            {"tls_key": make_ca("peer").key_pem},
            "The value of tls.key is invalid: the key does not belong to the certificate",
        ),
        ({"of": NOT_A_CA}, "The value of tls.crt is invalid: the certificate is not a CA certificate"),
        ({"of": CHAINED}, "The certificate is signed by another CA. Provide a self-signed CA."),
        ({"of": LIMITED}, "The certificate has name constraints. Provide a CA without them."),
        ({"of": EXPIRED}, "The certificate is only valid until 2026-11-13"),
        ({"of": EARLY}, "The certificate is not valid before 2026-11-30"),
    ],
)
def test_invalid_provided_ca_is_reported_and_current_ca_is_kept(provided: Any, expected_text: str) -> None:
    observed = running(**provided)
    assert plan_for(observed).rule == "steady_state"
    condition = degraded_condition(make_state(observed), Outcome(plan=Plan()))
    assert condition.reason == "InvalidCA"
    assert f"Secret our-ca (spec.tls.client.secretRef). {expected_text}" in condition.message
    assert "The members keep their current CA." in condition.message
