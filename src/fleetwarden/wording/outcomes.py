"""The outcome of a failed release in a few short lines, for the incident's page, the CLI and the download."""

from fleetwarden.domain.releases.outcome import People, ReleaseOutcome
from fleetwarden.domain.sentences import listed, prose
from fleetwarden.wording.outputs import in_full


def outcome_lines(outcome: ReleaseOutcome) -> dict[str, str]:
    """Return the lines by their terms. The cause is the incident's."""
    lines = {
        "release": f"{outcome.service} {outcome.version} {outcome.release.ending}",
        "runs now": ", ".join(_member_version(outcome, name) for name in sorted(outcome.runs)),
        "people": who_did_what(outcome.people),
        "result": prose(*map(in_full, outcome.notes)),
    }
    return {term: text for term, text in lines.items() if text}


def _member_version(outcome: ReleaseOutcome, name: str) -> str:
    if name in outcome.rolling_out:
        return f"{name} is changing from {outcome.runs[name]} to {outcome.rolling_out[name]}"
    return f"{name} {outcome.runs[name]}"


def who_did_what(people: People) -> str:
    """Return "deployed by bob, rolled back by alice", or "" if the plane has done it all by itself."""
    approvers = [name for name in people.approved_by if name != people.rolled_back_by]
    parts = {
        "deployed": people.deployed_by,
        "rolled back": people.rolled_back_by,
        "rollback approved": listed(approvers),
    }
    return ", ".join(f"{what} by {name}" for what, name in parts.items() if name)
