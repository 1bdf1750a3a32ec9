"""Parser for the keys of a signal that say what to count in a broker, a database or a JSON document."""

import re
from collections.abc import Mapping
from typing import Final

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import quoted, text
from fleetwarden.domain.signals.model import Lookup
from fleetwarden.domain.signals.query import credential_problem
from fleetwarden.domain.signals.sources import SourceType

QUERY_BYTES_MAX: Final = 4096
NAMES_MAX: Final = 16
_FORMS: Final = {  # by source type: the keys of which exactly one is needed
    SourceType.REDIS: ("list", "stream", "celery", "rq", "sidekiq", "bullmq"),
    SourceType.RABBITMQ: ("queue",),
    SourceType.SQL: ("query",),
    SourceType.JSON: ("value",),
}
_WITHIN: Final = {"stream": "group", "value": "path"}
LOOKUP_KEYS: Final = (*(form for forms in _FORMS.values() for form in forms if form != "query"), *_WITHIN.values())
_PROMETHEUS_KEYS: Final = ("query", "by", "age_of", "series_vary", "aggregated")


def read_lookup(found: Findings, path: str, node: Node, keys: Mapping[str, Node], kind: SourceType) -> Lookup | None:
    """Parse the lookup, or record at least one problem and return None."""
    forms = [form for form in _FORMS[kind] if form in keys]
    if len(forms) != 1:
        needed = _FORMS[kind][0] if len(_FORMS[kind]) == 1 else f"exactly one of {', '.join(_FORMS[kind])}"
        found.problem(node, f"{path}: a signal of a {kind} source needs {needed}")
        return None
    form, before = forms[0], len(found.problems)
    for key in (*LOOKUP_KEYS, *_PROMETHEUS_KEYS):
        if key in keys and key not in (form, _WITHIN.get(form)):
            found.problem(keys[key], f"{path}.{key}: not for a {kind} signal with {form}; remove it")
    within = ""
    if (key := _WITHIN.get(form, "")) in keys:
        within = text(found, f"{path}.{key}", keys[key], longest=1024) or ""
    if key == "path" and within and not re.fullmatch(r"[/?][!-\"$-~]*", within):
        found.problem(keys[key], f"{path}.path: {quoted(keys[key])} is invalid; expected a path such as /stats?queue=a")
    lookup = Lookup(
        form=form, names=_read_names_or_query(found, f"{path}.{form}", keys[form], sql=form == "query"), within=within
    )
    if credential_problem(lookup.text):
        found.problem(node, f"{path}: it appears to contain a credential, and is stored with decisions: remove that")
    return lookup if len(found.problems) == before else None


def _read_names_or_query(found: Findings, path: str, node: Node, *, sql: bool) -> tuple[str, ...]:
    if sql:
        query = text(found, path, node, longest=QUERY_BYTES_MAX, lines=True) or ""
        if len(query.encode()) > QUERY_BYTES_MAX:
            found.problem(node, f"{path}: {len(query.encode())} bytes, the limit is {QUERY_BYTES_MAX}")
        return (query,)
    items = node.items() if node.is_list else (node,)
    if not 1 <= len(items) <= NAMES_MAX:
        found.problem(node, f"{path}: expected a name, or a list of 1 to {NAMES_MAX}")
    return tuple(dict.fromkeys(text(found, path, item, longest=255) or "" for item in items))
