"""An action runs only on votes that are valid under the approvers in force."""

import pytest

from fleetwarden.app.auth.identity import Caller, local_admin
from fleetwarden.domain.errors import Conflict, Refused
from fleetwarden.ledger_verifier import main
from fleetwarden.ports.stores import Page
from tests.app.site import Site


def require(site, approvers):
    rule = f"{{kind: restart_service, target: web, tier: approval_required, approvers: {approvers}}}"
    site.write("policy.yml", f"version: 1\ndefaults: {{tier: auto}}\nrules: [{rule}]")


def voter(site, person, *, token="", teams=(), role="approver"):
    caller = Caller(person=person, token=token or person, roles=(role,), teams=teams)
    site.plane.administration.create_token(local_admin(), name=caller.token, roles=[role], person=person, for_s=None)
    return caller


def grant(site, caller, approval="A-1"):
    return site.plane.approving.answer(caller, approval, decision="approved", reason=None)["outcome"]


def revoke(site, token):
    site.plane.administration.revoke_token(local_admin(), token)


def journal(site, topic):
    return [entry.summary for entry in site.plane.store.read(lambda tx: tx.journal.list(Page(kind=topic, limit=99)))]


@pytest.fixture
def site(tmp_path):
    made = Site(tmp_path)
    made.substrate.boot("web", 2)
    require(made, "{count: 2}")
    made.restart()
    made.propose("restart")
    yield made
    made.stop()


def test_a_revoked_tokens_vote_is_withdrawn_and_its_person_can_vote_again(site):
    grant(site, voter(site, "ann"))
    revoke(site, "ann")
    assert grant(site, voter(site, "bob")) == "noted"
    site.run()
    assert site.calls() == []
    assert "the vote of ann on A-1 is withdrawn: its token was revoked" in journal(site, "approval")
    assert grant(site, voter(site, "ann", token="ann-new")) == "granted"
    site.run()
    assert site.calls() == ["restart"]
    site.plane.tick("ledger_sealer")
    assert main(["--sqlite", str(site.folder / "fleetwarden.db")]) == 0


def test_revoking_another_token_of_the_voter_keeps_the_vote(site):
    voter(site, "ann", token="ann-laptop")
    grant(site, voter(site, "ann"))
    revoke(site, "ann-laptop")
    assert grant(site, voter(site, "bob")) == "granted"


def test_a_token_that_was_revoked_after_it_was_authenticated_cannot_vote(site):
    ann = voter(site, "ann")
    revoke(site, "ann")
    with pytest.raises(Refused, match="revoked"):
        grant(site, ann)


@pytest.mark.parametrize("passes", [(), ("fleet_reconciler", "worker")], ids=["granted", "authorised"])
@pytest.mark.parametrize("change", ["revocation", "approvers"])
def test_a_grant_that_has_lost_its_authority_is_requested_again(site, passes, change):
    for person in ("ann", "bob"):
        grant(site, voter(site, person))
    site.run(2, passes=passes)
    assert bool(site.plane.store.read(lambda tx: tx.outbox.open_of("web"))) == bool(passes)
    if change == "revocation":
        revoke(site, "ann")
    else:
        require(site, "{count: 2, teams: [dba]}")
    site.run(20)
    [again] = site.pending()
    assert (site.calls(), again.needed.teams) == ([], () if change == "revocation" else ("dba",))
    for person in ("cat", "dan"):
        grant(site, voter(site, person, teams=("dba",)), again.id)
    site.run()
    assert site.calls() == ["restart"]


def test_a_pending_request_follows_its_rules_approvers(site):
    grant(site, voter(site, "ann"))
    require(site, "{count: 2, teams: [dba]}")
    site.run()
    [pending] = site.pending()
    assert (pending.id, pending.needed.teams, pending.votes) == ("A-1", ("dba",), ())
    with pytest.raises(Refused, match="team dba"):
        grant(site, voter(site, "bob"))
    assert [grant(site, voter(site, person, teams=("dba",))) for person in ("cat", "dan")] == ["noted", "granted"]


def test_a_request_goes_ahead_once_its_votes_satisfy_a_lowered_quorum(site):
    ann = voter(site, "ann")
    grant(site, ann)
    with pytest.raises(Conflict, match="already voted"):
        grant(site, ann)
    require(site, "{count: 1}")
    site.run()
    assert site.calls() == ["restart"]


def test_refused_votes_and_overrides_are_journaled_once(site):
    viewer = voter(site, "eve", role="viewer")
    for _ in range(2):
        with pytest.raises(Refused):
            grant(site, viewer)
        with pytest.raises(Refused):
            grant(site, local_admin())
        with pytest.raises(Refused):
            site.plane.overrides.put_override(viewer, "web", replicas=0, state=None, for_s=None, reason="")
    attempts = [summary.partition(":")[0] for summary in journal(site, "refusal")]
    assert attempts == [
        "eve may not override web",
        f"{local_admin().person} may not vote on A-1",
        "eve may not vote on A-1",
    ]
