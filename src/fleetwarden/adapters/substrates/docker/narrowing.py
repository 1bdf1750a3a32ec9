"""Apply a selector's `heal_label` and its limits on updates, by expressing them as labels of each workload."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from fleetwarden.adapters.substrates.docker.label_requests import WATCHTOWER
from fleetwarden.adapters.substrates.docker.labels import replica_name
from fleetwarden.adapters.substrates.docker.spec import DockerSpec
from fleetwarden.adapters.substrates.docker.workloads.inventory import Listed
from fleetwarden.domain.parsing.spellings import as_boolean
from fleetwarden.domain.registry.labels import name_patterns
from fleetwarden.domain.registry.selectors import NARROWING

Candidate = tuple[DockerSpec, Mapping[str, str], str]  # with its labels, and the reason to skip it or ""
_FOLLOW = ("fleetwarden.follow", "fleetwarden/follow")


def narrowed(
    candidates: list[Candidate], listed: Sequence[Listed], options: Mapping[str, str]
) -> tuple[list[Candidate], set[str]]:
    """Return the candidates with the selector's options expressed as labels, and notes for the user.

    A workload matches by the names of its containers and of its service.
    """
    if options.keys().isdisjoint(NARROWING):
        return candidates, set()
    names = {spec: {spec.name} for spec, _, _ in candidates}
    for entry in listed:
        names.get(entry.spec, set()).add(replica_name(entry.name))
    result: list[Candidate] = []
    notes = set(_unmatched_name_notes(set[str]().union(*names.values()), options))
    for spec, found, reason in candidates:
        own = dict(found)
        if (label := options.get("heal_label", "")) in own:
            own.setdefault("autoheal", own[label])
        scope = (own.pop(f"{WATCHTOWER}scope", "") or "none") if "update_scope" in options else None
        if scope != options.get("update_scope") or not _is_chosen(names[spec], options):
            own[f"{WATCHTOWER}enable"] = "false"
            overruled = [own.pop(name) for name in found if name.startswith(_FOLLOW)]
            if any(as_boolean(value) is not False for value in overruled):
                notes.add(f"{spec.name} is excluded from updates by name or scope, despite its label {_FOLLOW[0]}.")
        result.append((spec, own, reason))
    return result, notes


def _is_chosen(names: Collection[str], options: Mapping[str, str]) -> bool:
    def is_in(patterns: str) -> bool:
        return any(pattern.fullmatch(name) for pattern in name_patterns(patterns) for name in names)

    return is_in(options.get("update_only", ".*")) and not is_in(options.get("update_except", ""))


def _unmatched_name_notes(names: Collection[str], options: Mapping[str, str]) -> Iterator[str]:
    for key, purpose in (("update_only", "to update"), ("update_except", "to exclude from updates")):
        if unknown := [
            each.pattern for each in name_patterns(options.get(key, "")) if not any(map(each.fullmatch, names))
        ]:
            yield f"These names {purpose} match nothing: {', '.join(unknown)}."
