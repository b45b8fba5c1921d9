"""Tests each guard of the certificate rules on its own."""

import base64
from dataclasses import replace
from datetime import timedelta
from typing import Any

import pytest

from etcd_operator.api.cluster.tls import CAReservation, IssuerReference
from etcd_operator.controllers.cluster.operations.common.steps import Apply, IssueCA
from etcd_operator.controllers.cluster.operations.order import RuleFunction
from etcd_operator.controllers.cluster.operations.tls.ca_reservations import ca_reservations, probe_requests
from etcd_operator.controllers.cluster.operations.tls.ca_rotation import (
    client_rotation_status,
    next_phase_blocker,
    rotate_cas,
)
from etcd_operator.controllers.cluster.operations.tls.issuer import ca_request
from etcd_operator.controllers.cluster.operations.tls.reload import (
    issue_certificates,
    renew_client_certificate,
    restart_all_after_ca_loss,
    restart_member_with_stale_client_ca,
)
from etcd_operator.controllers.cluster.operations.tls.requests import members_await_issuer, sync_certificate_requests
from etcd_operator.controllers.cluster.resources.applied import owned_metadata
from etcd_operator.controllers.cluster.resources.certificate_requests import certificate_request
from etcd_operator.controllers.cluster.resources.secrets import operator_leaf, secret
from etcd_operator.controllers.cluster.state.ca import IssuerCA, Phase, StoredCA
from etcd_operator.controllers.cluster.state.cluster import ClusterState
from etcd_operator.controllers.cluster.state.observation import (
    Observation,
    ObservedClientSecrets,
    ObservedRequests,
    RivalReservation,
    RotationPartner,
)
from etcd_operator.controllers.cluster.state.trust import signing_ca, trusted_bundle
from etcd_operator.core.kube.names import Manifest
from etcd_operator.core.kube.views import KubeObject
from etcd_operator.core.pki.inspection import public_key_digest
from etcd_operator.core.pki.issuing import KeyPair, generate_ca, issue
from support import given
from support.builders import EARLIER, NAMES, NOW, leaf, live, make_applied, make_ca, with_object
from support.guards import Change, assert_causes, assert_prevents, cases, steps_of
from support.merge_patch import merged
from support.plans import plan
from unit.controllers.cluster.operations.builders import with_old_client_ca
from unit.controllers.cluster.operations.tls.builders import (
    LONG_AFTER,
    NEW_CA,
    after_trust_phase,
    in_phase,
    with_ca,
    with_cached_cas,
    with_corrupt_field,
    with_handshakes,
)
from unit.controllers.cluster.state.builders import CHAINED, LIMITED, PROVIDED, USER_CA, with_provided_ca

ISSUER = IssuerReference(name="corp", kind="ClusterIssuer")
RESERVATION = CAReservation(side="client", public_key=public_key_digest(USER_CA.cert_pem), state="Requested")


def reserved(**fields: Any) -> Change:
    return given.status(observed_generation=1, internal={"caReservations": [RESERVATION.model_copy(update=fields)]})


def rival(*, age_days: int = -1, has_agreed: bool = False, **fields: Any) -> Change:
    other = RivalReservation(
        reservation=RESERVATION.model_copy(update=fields),
        namespace="rival",
        created_at=NOW - timedelta(days=age_days),
        has_agreed=has_agreed,
    )
    return given.observed(rival_reservations=(other,))


def signed_by_issuer(*, root: KeyPair = USER_CA, name: str = "", age_days: int = 0) -> Change:
    name = name or operator_leaf(make_applied(), "client").common_name
    operator = issue(
        root,
        common_name=name,
        now=NOW - timedelta(days=age_days),
        lifetime=timedelta(days=90),
        server=False,
        client=True,
    )
    return given.edit(
        with_ca, StoredCA(side="client", signer=IssuerCA(cert_pem=root.cert_pem, issuer=ISSUER, operator=operator))
    )


def is_accepted(state: ClusterState) -> bool:
    return ca_reservations(state)[0].state == "Accepted"


PROVIDING = given.spec(tls=PROVIDED) + given.edit(with_provided_ca) + reserved() + given.observed(rival_reservations=())
SHARING = given.spec(tls={**PROVIDED, "sharedWithNamespaces": ["rival"]})
USING_ISSUER = given.spec(tls={"client": {"mode": "Issuer", "issuerRef": ISSUER.model_dump()}})
ACCEPTED_ISSUER = USING_ISSUER + reserved(issuer=ISSUER.id, state="Accepted")


@cases(
    rivals_unknown=given.observed(rival_reservations=None),
    unpublished=given.status(internal={}),
    other_ca_was_accepted=reserved(public_key="other", state="Accepted"),
    other_side_was_accepted=reserved(side="peer", state="Accepted"),
    refused_earlier=reserved(state="Refused"),
    rival=rival(),
    only_the_rival_agrees=rival(has_agreed=True),
    rival_does_not_agree=rival() + SHARING,
)
def test_reservation_is_not_accepted(change: Change) -> None:
    assert_prevents(change, is_accepted, PROVIDING)


@cases(
    both_agree=rival(has_agreed=True) + SHARING,
    refused=rival(state="Refused"),
    other_ca=rival(public_key="other"),
    already_accepted=reserved(state="Accepted"),
)
def test_rival_does_not_block_the_reservation(change: Change) -> None:
    base = PROVIDING + rival()
    assert_causes(change, is_accepted, base)


@cases(
    accepted_rival=rival(state="Accepted"),
    older_rival=rival(age_days=1),
    refused_earlier=reserved(state="Refused"),
    rival_is_gone=reserved(state="Refused") + given.observed(rival_reservations=()),
)
def test_reservation_is_refused(change: Change) -> None:
    base = PROVIDING + rival()
    assert_causes(change, lambda state: ca_reservations(state)[0].state == "Refused", base)


@cases(
    other_name=signed_by_issuer(name="web"),
    expired=signed_by_issuer(age_days=91),
    other_key=given.patch(
        "secrets", NAMES.client_ca, data={"tls.operator.key": base64.b64encode(NEW_CA.key_pem).decode()}
    ),
    other_signer=signed_by_issuer(root=NEW_CA)
    + given.patch("secrets", NAMES.client_ca, data={"tls.crt": base64.b64encode(USER_CA.cert_pem).decode()}),
)
def test_certificate_does_not_prove_earlier_use_of_a_ca(change: Change) -> None:
    base = PROVIDING + rival() + signed_by_issuer()
    assert_prevents(change, is_accepted, base)


@cases(
    unknown_ca=reserved(issuer=ISSUER.id, public_key=None),
    other_issuer_was_accepted=reserved(issuer="other", state="Accepted"),
)
def test_issuer_is_not_accepted(change: Change) -> None:
    base = USING_ISSUER + reserved(issuer=ISSUER.id) + given.observed(rival_reservations=())
    assert_prevents(change, is_accepted, base)


@cases(
    rivals_unknown=given.observed(rival_reservations=None),
    rival=rival(issuer=ISSUER.id),
    refused=reserved(issuer=ISSUER.id, public_key=None, state="Refused"),
)
def test_issuer_is_not_probed(change: Change) -> None:
    base = USING_ISSUER + reserved(issuer=ISSUER.id, public_key=None) + given.observed(rival_reservations=())
    assert_prevents(change, lambda state: probe_requests(state, "client"), base)


@cases(not_accepted=reserved(), accepted_for_peers=reserved(side="peer", state="Accepted"))
def test_provided_ca_is_not_used(change: Change) -> None:
    base = PROVIDING + reserved(state="Accepted")
    assert_prevents(change, rotate_cas, base)


def test_issuer_is_not_asked_before_it_is_accepted() -> None:
    base = ACCEPTED_ISSUER + signed_by_issuer(root=make_ca("client"))
    assert_prevents(reserved(issuer=ISSUER.id), sync_certificate_requests, base)


def test_certificate_request_of_another_owner_is_kept() -> None:
    base = given.observed(
        certificate_requests=ObservedRequests(
            by_name={
                "old": KubeObject(
                    live({"kind": "CertificateRequest", "metadata": owned_metadata(make_applied(), "old")})
                )
            }
        )
    )
    assert_prevents(given.metadata(uid="other"), sync_certificate_requests, base)


def answered(
    *, root: KeyPair = USER_CA, ca: KeyPair | None = None, patch: Manifest | None = None, **certificate: Any
) -> Change:
    """Answer the request for the operator's certificate. `root` signs it, and `ca` is reported as its CA."""

    def change(observed: Observation) -> Observation:
        applied = make_applied()
        request = ca_request(observed, applied, "client")
        assert request is not None
        defaults: dict[str, Any] = {
            "common_name": request.leaf.common_name,
            "dns_names": request.leaf.dns_names,
            "now": NOW,
            "client": True,
        }
        pair = issue(root, lifetime=timedelta(days=90), server=True, **(defaults | certificate))
        manifest = certificate_request(applied, request, name=request.name(pair.key_pem), csr_pem=b"")
        manifest["status"] = {
            "conditions": [{"type": "Ready", "status": "True"}],
            "certificate": base64.b64encode(pair.cert_pem).decode(),
            "ca": base64.b64encode((ca or root).cert_pem).decode(),
        }
        requests = ObservedRequests(by_name=KubeObject.by_name([live(merged(manifest, patch or {}))]))
        keys = secret(applied, NAMES.request_keys, {request.leaf.secret: pair.key_pem}, issued_at=EARLIER)
        return with_object(replace(observed, certificate_requests=requests), "secrets", live(keys))

    return Change(change)


def conditions(*types: str) -> Manifest:
    return {"status": {"conditions": [{"type": name, "status": "True"} for name in types]}}


@cases(
    not_ready=answered(patch=conditions()),
    denied=answered(patch=conditions("Ready", "Denied")),
    invalid=answered(patch=conditions("Ready", "InvalidRequest")),
    other_issuer=answered(patch={"spec": {"issuerRef": {"name": "other"}}}),
    other_key=answered(
        root=make_ca("corp"),
        patch={
            "status": {
                "certificate": base64.b64encode(leaf("corp", operator_leaf(make_applied(), "client")).cert_pem).decode()
            }
        },
    ),
    other_name=answered(common_name="web"),
    no_client_usage=answered(client=False),
    unrelated_root=answered(ca=NEW_CA),
    no_root=answered(ca=CHAINED),
    name_constraints=answered(ca=LIMITED),
    ca_of_another_cluster=answered(root=generate_ca("other", NOW, namespace="rival")),
)
def test_answer_of_the_issuer_is_not_used(change: Change) -> None:
    base = ACCEPTED_ISSUER + answered()
    assert_prevents(change, rotate_cas, base)


def test_issuer_with_another_ca_needs_a_rotation() -> None:
    base = ACCEPTED_ISSUER + answered(root=make_ca("client"))
    assert_prevents(answered(), issue_certificates, base)


def test_lost_ca_is_not_replaced_by_an_untrusted_one() -> None:
    base = ACCEPTED_ISSUER + given.missing("secrets", NAMES.client_ca) + answered(root=make_ca("client"))
    assert_prevents(answered(), issue_certificates, base)


@pytest.mark.parametrize("base", [given.missing("secrets"), given.observed(at=LONG_AFTER)], ids=["missing", "expired"])
@cases(provided=given.spec(tls=PROVIDED), issuer=USING_ISSUER)
def test_no_ca_is_generated_in_place_of_the_users(change: Change, base: Change) -> None:
    assert_prevents(
        change, lambda state: any(step.side == "client" for step in steps_of(issue_certificates(state), IssueCA)), base
    )


def test_expired_ca_does_not_sign() -> None:
    assert_prevents(given.observed(at=LONG_AFTER), lambda state: signing_ca(state.observed, state.applied, "client"))


def test_expired_ca_is_not_restored_from_memory() -> None:
    base = given.edit(with_cached_cas) + given.missing("secrets", NAMES.client_ca)
    assert_prevents(given.observed(at=LONG_AFTER), lambda state: steps_of(issue_certificates(state), Apply), base)


@cases(
    other_ca=given.patch(
        "secrets", NAMES.peer_certificate, data={"ca.crt": base64.b64encode(NEW_CA.cert_pem).decode()}
    ),
    other_key=given.patch(
        "secrets", NAMES.peer_certificate, data={"tls.key": base64.b64encode(NEW_CA.key_pem).decode()}
    ),
)
def test_damaged_secret_does_not_show_what_members_trust(change: Change) -> None:
    assert_prevents(change, lambda state: trusted_bundle(state.observed, state.applied, "peer"))


def test_no_pod_is_created_before_the_issuer_has_signed() -> None:
    base = USING_ISSUER + given.missing("stateful_sets")
    assert_prevents(
        given.missing("secrets", NAMES.client_ca, NAMES.server_certificate),
        lambda state: plan(state).rule == "sync_workload",
        base,
    )


def partner(ca: StoredCA | None, completed_phase: str | None = "Trust") -> Change:
    return given.observed(rotation_partners=(RotationPartner(name="events", ca=ca, completed_phase=completed_phase),))


TRUSTING = in_phase("client", Phase.TRUST)
OLD_CA = StoredCA(side="client", signer=make_ca("client"))


def test_rotation_from_an_issuer_waits_until_each_secret_trusts_the_new_ca() -> None:
    old_ca = make_ca("client")
    rotating = replace(TRUSTING, signer=IssuerCA(cert_pem=old_ca.cert_pem, issuer=ISSUER, operator=old_ca))
    base = given.cluster(after_trust_phase, "client") + given.edit(with_handshakes, "client", "client")
    outdated = given.patch("secrets", NAMES.client_access, data={"ca.crt": base64.b64encode(old_ca.cert_pem).decode()})
    assert_causes(outdated, lambda state: next_phase_blocker(state, rotating), base)


@cases(
    unhealthy_member=given.silent("a-1"),
    new_pod_rejects_it=given.edit(with_handshakes, "client", "client", accepted=False)
    + Change(derived=lambda state: replace(state, activity=dict.fromkeys(state.activity, lambda _: False))),
    damaged_certificate=given.edit(with_corrupt_field, NAMES.client_access, "tls.crt"),
    partner_unknown=partner(None),
    partner_has_old_ca=partner(OLD_CA),
    partner_not_finished=partner(TRUSTING, None),
)
def test_new_ca_does_not_sign_yet(change: Change) -> None:
    base = (
        given.cluster(after_trust_phase, "client") + given.edit(with_handshakes, "client", "client") + partner(TRUSTING)
    )
    assert_prevents(change, rotate_cas, base)


@cases(partner_has_the_new_ca=partner(TRUSTING), still_requested=given.edit(with_provided_ca, NEW_CA))
def test_rotation_is_not_canceled(change: Change) -> None:
    base = (
        given.cluster(after_trust_phase, "client")
        + given.spec(tls=PROVIDED)
        + given.edit(with_provided_ca)
        + partner(OLD_CA)
    )
    assert_prevents(change, rotate_cas, base)


@pytest.mark.parametrize("rule", [restart_all_after_ca_loss, restart_member_with_stale_client_ca])
def test_in_memory_members_are_not_restarted_after_a_ca_loss(rule: RuleFunction) -> None:
    assert_prevents(given.IN_MEMORY, rule, given.cluster(with_old_client_ca, "a-0", "a-1", "a-2"))


@cases(not_bootstrapped=given.NOT_BOOTSTRAPPED, not_published=given.missing("secrets", NAMES.client_access))
def test_renewal_does_not_publish_the_client_secret(change: Change) -> None:
    base = given.edit(with_corrupt_field, NAMES.client_access, "tls.crt")
    assert_prevents(change, renew_client_certificate, base)


def test_rotation_is_not_canceled_after_a_partner_has_switched() -> None:
    base = (
        given.cluster(after_trust_phase, "client")
        + given.spec(tls=PROVIDED)
        + given.edit(with_provided_ca)
        + partner(OLD_CA)
    )
    assert_prevents(
        given.observed(
            rotation_partners=tuple(
                RotationPartner(name="events", ca=ca, completed_phase=None)
                for ca in (OLD_CA, TRUSTING.advance_rotation())
            )
        ),
        rotate_cas,
        base,
    )


def test_unfinished_phase_is_not_reported_to_partners() -> None:
    base = (
        given.cluster(after_trust_phase, "client") + given.edit(with_handshakes, "client", "client") + partner(TRUSTING)
    )
    assert_prevents(
        given.observed(outdated_bindings=("ns/api",)),
        lambda state: (status := client_rotation_status(state)) and status.completed_phase,
        base,
    )


@cases(
    not_bootstrapped=given.NOT_BOOTSTRAPPED,
    name_conflict=given.observed(client_secrets=ObservedClientSecrets(name_conflicts=frozenset({NAMES.client_access}))),
)
def test_no_certificate_is_requested_for_the_client_secret(change: Change) -> None:
    base = ACCEPTED_ISSUER + signed_by_issuer(root=make_ca("client"))
    assert_prevents(
        change, lambda state: NAMES.client_access in steps_of(sync_certificate_requests(state))[0].keys, base
    )


def test_members_wait_for_the_reservation_of_their_ca() -> None:
    assert_causes(given.missing("secrets"), members_await_issuer, PROVIDING)


def test_pinned_root_overrides_the_issuers_root() -> None:
    base = ACCEPTED_ISSUER + answered()
    assert_prevents(
        given.spec(tls={"client": {"mode": "Issuer", "issuerRef": ISSUER.model_dump(), "caRef": {"name": "root"}}}),
        rotate_cas,
        base,
    )


def test_expired_next_ca_does_not_become_the_signer() -> None:
    base = given.observed(at=LONG_AFTER) + given.edit(with_ca, OLD_CA.start_rotation(generate_ca("next", LONG_AFTER)))
    assert_prevents(given.edit(with_ca, TRUSTING), lambda state: steps_of(issue_certificates(state), Apply), base)
