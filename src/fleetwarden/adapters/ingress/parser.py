"""Parse a webhook body into events.

The sender is detected from the content, and from the source name only if that is ambiguous.  A malformed alert is
skipped and reported, so that it does not lose its batch.  Errors never quote the body.
"""

import re
from collections.abc import Callable, Mapping
from typing import Any, Final

import msgspec
from python_multipart.multipart import File, create_form_parser

from fleetwarden.adapters.ingress import alertmanager, generic, grafana, portainer, uptime_kuma
from fleetwarden.adapters.ingress.limits import Shape, require_within, shape_of
from fleetwarden.adapters.ingress.sanitize import DEPTH_MAX
from fleetwarden.domain.errors import FleetError, Misconfigured, Refused
from fleetwarden.domain.events.classification import source_of
from fleetwarden.domain.events.model import FORMAT_LABEL, FleetEvent

EVENTS_MAX: Final = 10_000
EVENT_BYTES_MAX: Final = 64 * 1024
FORM_FIELDS_MAX: Final = 32
KINDS: Final = (alertmanager.SOURCE, uptime_kuma.SOURCE, grafana.SOURCE, portainer.SOURCE, generic.SOURCE)
_NAME = re.compile(r"[a-z0-9](?:[a-z0-9._-]{0,61}[a-z0-9])?")
_ESCAPE = re.compile(rb"(?i)\\(?:\\|ud[89ab]..\\ud[c-f]..|(ud[89a-f][0-9a-f]{2}))")  # group 1: a lone surrogate
_STATUS_TWICE = re.compile(
    rb'"(?<!\\")status"\s*:(?>(?:[^{}"]++|"(?!status"\s*:)(?>(?:[^"\\]++|\\.)*)"|\{[^{}]*+\})*)"status"\s*:'
)
_DECODE = msgspec.json.Decoder().decode
_ENCODE = msgspec.json.Encoder().encode


class UnreadableEvents(Misconfigured):
    """The body cannot be parsed into events."""

    code = "malformed"


def read_events(
    body: bytes,
    *,
    content_type: str = "application/json",
    source: str | None = None,
    mapping: Mapping[str, str] | None = None,
    on_skip: Callable[[str], object] = lambda _: None,
) -> list[FleetEvent]:
    """Parse a body.  `mapping` is that of a generic source; `on_skip` gets the reason for each skipped alert.

    Raises UnreadableEvents, or Refused (`too_large`), for the body as a whole or if none of its alerts can be kept.
    """
    if content_type.partition(";")[0].strip().lower() == "multipart/form-data":
        body = _form_field(body, content_type)
    document, shape = _decode_json_object(body)
    entries = document["alerts"] if mapping is None and alertmanager.is_envelope(document) else [document]
    if len(entries) > EVENTS_MAX:
        raise Refused(
            f"the body has {len(entries):,} alerts, at most {EVENTS_MAX:,} are accepted per request",
            code="too_large",
            hint="let the sender group them into smaller notifications",
        )
    require_within(shape, len(entries))
    events = _parse_by_format(document, _validated_source_name(source), mapping)
    if any(event.resolved for event in events) and _STATUS_TWICE.search(body):
        raise UnreadableEvents("an object in the body has two status fields", hint="correct the sender's template")
    parsed, kept, problems = iter(events), list[FleetEvent](), list[FleetError]()
    for number, entry in enumerate(entries, 1):
        if not isinstance(entry, dict):
            problems.append(UnreadableEvents(f"alert {number} of the notification is not a JSON object"))
            continue
        event = next(parsed)
        if len(body) > EVENT_BYTES_MAX and len(_ENCODE(event)) > EVENT_BYTES_MAX:
            reason = f"alert {number} of the body is too large to store (limit {EVENT_BYTES_MAX:,} bytes)"
            problems.append(Refused(reason, code="too_large", hint="shorten its labels and annotations"))
        else:
            kept.append(event)
    if problems and not kept:
        raise problems[0]
    for problem in problems:
        on_skip(problem.message)
    return kept


def _validated_source_name(source: str | None) -> str:
    """Return the sender name that the caller gave, normalised and validated, or "" if it gave no name."""
    name = source_of(source or "")
    if not name:
        return ""
    if not _NAME.fullmatch(name):
        raise UnreadableEvents(
            "invalid source name",
            hint="1 to 63 letters, digits, '.', '_' or '-', such as alertmanager",
        )
    return name


def _decode_json_object(body: bytes) -> tuple[Mapping[str, Any], Shape]:
    try:
        body = body.decode("utf-8-sig").encode()  # some senders add a BOM
    except UnicodeDecodeError as error:
        raise UnreadableEvents("the body's encoding is not UTF-8", hint="send JSON in UTF-8") from error
    if not body.strip():
        raise UnreadableEvents("the body is empty", hint="send one JSON object")
    shape = shape_of(body)
    if shape.depth > DEPTH_MAX:
        raise UnreadableEvents(f"the body is nested deeper than {DEPTH_MAX} levels")
    require_within(shape, EVENTS_MAX)
    try:
        value = _DECODE(_ESCAPE.sub(lambda escape: rb"\ufffd" if escape[1] else escape[0], body))
    except (msgspec.MsgspecError, RecursionError) as error:
        cause = f": {str(error).removeprefix('JSON is malformed: ')}" if type(error) is msgspec.DecodeError else ""
        raise UnreadableEvents(f"the body is not JSON{cause}", hint="send one JSON object") from error
    if isinstance(value, str) and value.startswith("{"):  # a template that encodes its JSON twice
        return _decode_json_object(value.encode())
    if not isinstance(value, dict):
        raise UnreadableEvents(f"the body is {_described(value)}, expected a JSON object")
    return value, shape


def _described(value: Any) -> str:
    if isinstance(value, list):
        return "a list"
    return "a text" if isinstance(value, str) else "nothing" if value is None else "a single value"


def _form_field(body: bytes, content_type: str) -> bytes:
    """Extract the `data` field, which holds the JSON in Uptime Kuma's form-data mode."""
    fields: list[tuple[bytes | None, bytes]] = []

    def keep(name: bytes | None, value: bytes) -> None:
        if len(fields) == FORM_FIELDS_MAX:
            raise Refused(f"the form has over {FORM_FIELDS_MAX} fields", code="too_large", hint="send only data")
        fields.append((name, value))

    def keep_file(file: File) -> None:
        file.file_object.seek(0)
        keep(file.field_name, file.file_object.read())

    try:
        create_form_parser(
            {"Content-Type": content_type.encode("latin-1")},
            on_field=lambda field: keep(field.field_name, field.value or b""),
            on_file=keep_file,
            config={"MAX_MEMORY_FILE_SIZE": len(body)},  # so that no upload is written to disk
        ).write(body)
    except ValueError as error:
        raise UnreadableEvents("the form cannot be read") from error
    for name, value in fields:
        if name == b"data":
            return value
    raise UnreadableEvents("the form has no field data", hint="send JSON, or a form whose field data is JSON")


def _parse_by_format(body: Mapping[str, Any], name: str, mapping: Mapping[str, str] | None) -> list[FleetEvent]:
    if mapping is not None:
        return generic.read(body, source=name or generic.SOURCE, mapping=mapping)
    if alertmanager.is_envelope(body):
        return _alerts(body, name)
    if "alerts" in body and ("version" in body or "groupKey" in body):
        raise UnreadableEvents("alerts of the notification is not a list")
    if grafana.is_legacy(body):
        return grafana.read_legacy(body)
    if uptime_kuma.is_heartbeat(body):
        return uptime_kuma.read(body)
    if uptime_kuma.is_notice(body):
        return generic.read(body, source=uptime_kuma.SOURCE)
    if name == uptime_kuma.SOURCE and (heartbeat := uptime_kuma.from_template(body)):
        return uptime_kuma.read(heartbeat)
    [event] = generic.read(body, source=name if name and name not in KINDS[:3] else generic.SOURCE)
    own = source_of(body["source"]) if isinstance(body.get("source"), str) else ""
    if event.source == generic.SOURCE and own not in KINDS and _NAME.fullmatch(own):
        event = msgspec.structs.replace(event, source=own, labels={**event.labels, FORMAT_LABEL: generic.SOURCE})
    return [event]


def _alerts(body: Mapping[str, Any], name: str) -> list[FleetEvent]:
    if grafana.is_unified(body):
        return grafana.read_unified(body)
    named = name == portainer.SOURCE  # same format as Alertmanager, so go by the source name
    return portainer.read(body) if named or portainer.is_portainer(body) else alertmanager.read(body)
