"""Numbers in JSON over HTTP: any endpoint, and RabbitMQ's management API."""

import re
from pathlib import Path
from typing import Final
from urllib.parse import quote

import msgspec

from fleetwarden.adapters.signal_sources.batches import QUERY_S
from fleetwarden.adapters.signal_sources.http_client import HttpClient
from fleetwarden.domain.errors import NotFound, Retryable
from fleetwarden.domain.identifiers import JsonValue
from fleetwarden.domain.parsing.dotted_paths import value_at
from fleetwarden.domain.signals.model import Lookup
from fleetwarden.domain.signals.sources import SourceSpec

BYTES_MAX: Final = 4 * 1024 * 1024
_LIVE_TOTALS: Final = "disable_stats=true&enable_queue_totals=true&page=1&use_regex=true"


class JsonDocuments:
    """Sums the numbers at a lookup's paths in one document."""

    def __init__(self, spec: SourceSpec, folder: Path) -> None:
        self._spec = spec
        self._http = HttpClient(spec, folder)

    def measure(self, lookup: Lookup) -> float:
        document = self._get_json(lookup.within)
        return _sum_unless_negative([self._number_at(document, name) for name in lookup.names])

    def close(self) -> None:
        self._http.close()

    def _get_json(self, path: str) -> JsonValue:
        status, body = self._http.fetch(path, within_s=QUERY_S, bytes_max=BYTES_MAX)
        if status == 404:
            raise NotFound(f"{self._spec.name} has nothing at {path.partition('?')[0] or 'its URL'} (HTTP 404)")
        if status != 200:
            hint = ": check its credentials" if status in (401, 403) else ""
            raise Retryable(f"{self._spec.name} responded with HTTP {status}{hint}")
        try:
            return msgspec.json.decode(body.decode("utf-8-sig"))
        except (msgspec.MsgspecError, UnicodeError, RecursionError) as error:
            raise Retryable(f"{self._spec.name} did not respond with JSON: {error}"[:300]) from error

    def _number_at(self, document: JsonValue, path: str) -> float:
        try:
            value = value_at(document, path)
        except KeyError as error:
            raise NotFound(f"the response of {self._spec.name} has no {path}: {error.args[0]} is missing") from None
        try:
            return float(str(value))
        except ValueError:
            raise NotFound(f"{path} in the response of {self._spec.name} is not a number") from None


class RabbitMqManagement(JsonDocuments):
    """Counts the ready and the unacknowledged messages of queues.

    Only the list of queues has current totals. A single queue's statistics are up to 5 s old.
    """

    def __init__(self, spec: SourceSpec, folder: Path) -> None:
        super().__init__(spec, folder)
        self._queues = f"/api/queues/{quote(spec.vhost, safe='')}"

    def measure(self, lookup: Lookup) -> float:
        pattern = quote(f"^({'|'.join(map(re.escape, lookup.names))})$", safe="")
        page = self._get_json(f"{self._queues}?{_LIVE_TOTALS}&name={pattern}")
        items = page.get("items") if isinstance(page, dict) else None
        if not isinstance(items, list):
            raise Retryable(f"{self._spec.name} did not respond with a list of queues: is it the management API?")
        queues = {item.get("name"): item for item in items if isinstance(item, dict)}
        if missing := [name for name in lookup.names if name not in queues]:
            raise NotFound(f"{self._spec.name} has no queue {missing[0]} in the virtual host {self._spec.vhost}")
        counts = ("messages_ready", "messages_unacknowledged")
        return _sum_unless_negative([self._number_at(queues[name], count) for name in lookup.names for count in counts])


def _sum_unless_negative(numbers: list[float]) -> float:
    """Return the sum, or the lowest number if any is negative, so that -1 for unknown is not hidden."""
    return min(numbers) if min(numbers) < 0 else sum(numbers)
