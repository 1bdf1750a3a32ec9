"""Offline verifier for the fleetwarden ledger. It needs only the standard library and shares no code with the writer.

    python ledger_verifier.py export.jsonl [--key ledger.key] [--checkpoints ledger-checkpoints.jsonl] [--json]
    python ledger_verifier.py --sqlite fleetwarden.db [--key ...] [--checkpoints ...]
    python ledger_verifier.py export.jsonl --archive FOLDER

Copy this file to a trusted machine. It recomputes every digest, Merkle root and the seal chain, checks mutable approval
state against the sealed events, and lists unsealed rows. Detecting removal of the latest seals together with their rows
requires checkpoints stored where an attacker cannot write.

Exit codes: 0 verified, 1 verification failed, 2 unreadable input.
"""

from __future__ import annotations

import argparse
import gzip
import hashlib
import hmac
import json
import sqlite3
import sys
import zlib
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from typing import Any
from urllib.parse import quote

__all__ = ["FORMAT", "Report", "Verifier", "archive_name", "main", "of_sqlite"]

FORMAT = 1
FAULTS_MAX = 100  # faults described; all are counted
SIGNED = ("at", "digest", "number")
ENCODER = json.JSONEncoder(sort_keys=True, separators=(",", ":"), ensure_ascii=False)
Item = Mapping[str, Any]

# Digested columns per table, for --sqlite. Exported rows carry their own columns, which the digest covers.
ROWS = {
    "decisions": "seq at kind target source key dry_run request request_digest verdict code reason rule rule_source "
    "policy_digest numbers waives",
    "executions": "seq action_seq decision_seq at kind target source state ok dry_run code detail started_at "
    "finished_at evidence",
    "journal": "seq at topic actor subject severity summary detail",
    "approvals": "seq kind target request digest decision_seq reason waives created_at expires_at needed",
    "votes": "seq approval_seq person decision reason teams at",
    "ledger_events": "seq at topic ref body",
}


def canonical(value: Any) -> bytes:
    """Encode deterministically: sorted keys, no whitespace, UTF-8."""
    return ENCODER.encode(value).encode()


def digest(value: Any) -> str:
    return "sha256:" + hashlib.sha256(canonical(value)).hexdigest()


def root_of(leaves: list[bytes]) -> str:
    """Return the Merkle root. Leaves are prefixed 0x00, nodes 0x01, and an unpaired node is promoted."""
    level = [hashlib.sha256(b"\x00" + leaf).digest() for leaf in leaves]
    while len(level) > 1:
        above = []
        for at in range(0, len(level), 2):
            pair = level[at : at + 2]
            above.append(hashlib.sha256(b"\x01" + pair[0] + pair[1]).digest() if len(pair) == 2 else pair[0])
        level = above
    return "sha256:" + level[0].hex() if level else ""


def archive_name(number: int, seal_digest: str) -> str:
    """The name of the archive file that ends with this seal."""
    return f"ledger-{number:012d}-{seal_digest[-12:]}.jsonl.gz"


def _archive_files(folder: Path, newest: str) -> list[Path]:
    """Return the archive's files up to `newest`, oldest first. Each file names its predecessor."""
    files: dict[Path, None] = {}
    name: str | None = newest
    while name is not None and (file := folder / Path(name).name) not in files:
        files[file] = None
        with _reading(file) as items:
            name = next(items)["follows"]
    return list(reversed(files))


@contextmanager
def _reading(file: Path) -> Iterator[Iterator[Item]]:
    """Yield an archive file's items. Raises ValueError, naming the file, if it or one of them is unreadable."""
    try:
        with gzip.open(file) as lines:
            yield map(json.loads, lines)
    except FileNotFoundError as error:
        raise ValueError(f"{error}; name its folder with --archive") from error
    except (OSError, EOFError, StopIteration, KeyError, TypeError, ValueError, zlib.error) as error:
        raise ValueError(f"{file} is damaged ({str(error) or 'it is empty'}); restore it from a backup") from error


class Report:
    """Verification results. `tail` lists unsealed rows as (kind, number); `unchecked` counts skipped archived rows."""

    def __init__(self) -> None:
        self.sealed = self.seals = self.texts = self.checkpoints = self.unsigned = self.faults = 0
        self.archived = self.unchecked = 0
        self.told: list[str] = []
        self.damaged: list[str] = []  # archive files in which faults were found
        self.tail: list[tuple[str, int]] = []
        self.newest = ""

    @property
    def sound(self) -> bool:
        return self.faults == 0

    def fault(self, words: str) -> None:
        self.faults += 1
        if len(self.told) < FAULTS_MAX:
            self.told.append(words)

    def plain(self) -> dict[str, Any]:
        """Return the report as JSON data."""
        tail = [{"kind": kind, "number": ref} for kind, ref in self.tail]
        counted = {name: getattr(self, name) for name in ("sealed", "seals", "texts", "checkpoints", "unsigned")}
        if self.archived:
            counted |= {"archived": self.archived, "unchecked": self.unchecked, "damaged": self.damaged}
        return {"sound": self.sound, **counted, "newest": self.newest, "tail": tail, "faults": self.told}

    def words(self) -> list[str]:
        """Return the report as human-readable lines."""
        verdict = "every sealed row is as it was sealed" if self.sound else f"{self.faults} FAULTS"
        lines = [f"{self.sealed} rows under {self.seals} seals: {verdict}"]
        lines += [f"  {fault}" for fault in self.told]
        if self.faults > len(self.told):
            lines.append(f"  and {self.faults - len(self.told)} more")
        if self.damaged:
            lines.append(f"archive files with faults: {', '.join(self.damaged)}")
        if self.archived:
            lines.append(f"{self.archived} rows are archived" + (" and were not checked" if self.unchecked else ""))
        unsigned = f", {self.unsigned} of them without a signature check: no key" if self.unsigned else ""
        lines.append(f"{self.checkpoints} checkpoints compared{unsigned}; {self.texts} texts of configuration")
        lines.append(f"{len(self.tail)} rows are not sealed yet" + (":" if self.tail else ""))
        lines += [f"  {kind} {ref}" for kind, ref in self.tail]
        return lines


class Verifier:
    """Streaming verifier: pass export items to `take` in order, then call `end` for the report.

    It keeps in memory only the current range's leaves, approval votes and outcomes, and seal digests. If part of the
    ledger is archived, it is read from the folder `archive`; a missing file is a fault unless `without_archive` is set.
    """

    def __init__(self, key: bytes | None = None, *, archive: Path | None = None, without_archive: bool = False) -> None:
        self._archive = archive
        self._without_archive = without_archive
        self._retained: dict[int, bytes] = {}  # by position: the leaves of archived rows that are still in the store
        self._unchecked_seals = 0
        self._key = key
        self._report = Report()
        self._leaves: list[bytes] = []
        self._position = 0  # the last one that was seen
        self._sealed_to = 0
        self._seal: Item | None = None
        self._digests: dict[int, str] = {}
        self._ends: dict[int, Any] = {}  # event number -> recorded approval state
        self._votes: dict[int, list[tuple[int, Item]]] = {}
        self._events_to = self._votes_to = 0
        self._items = 0
        self._header: Item | None = None
        self._ended = self._tailing = False

    def take(self, item: Any) -> None:
        """Verify one item. A malformed item counts as a fault."""
        self._items += 1
        try:
            take = getattr(self, f"_take_{item['type']}")
            if self._ended or (self._header is None) != (item["type"] == "header"):
                self._report.fault(f"item {self._items} ({item['type']}) is out of order")
            take(item)
        except (AttributeError, KeyError, TypeError, ValueError) as error:
            self._report.fault(f"item {self._items} cannot be read: {type(error).__name__}: {error}")

    def end(self) -> Report:
        """Finish verification and return the report."""
        if not self._ended:
            self._report.fault("the export ends too early: its last line is missing")
        if self._leaves:
            self._report.fault(f"positions {self._sealed_to + 1} to {self._position} are sealed, and no seal is there")
        for position in self._retained:
            self._report.fault(f"the row at position {position} differs from the archive")
        self._report.newest = str(self._seal["digest"]) if self._seal else ""
        return self._report

    def _take_header(self, item: Item) -> None:
        self._header = item
        if item["format"] != FORMAT:
            raise ValueError(f"format {item['format']} is unknown to this verifier")

    def _take_retained(self, item: Item) -> None:
        self._retained[item["position"]] = canonical([item[key] for key in ("position", "kind", "ref", "digest")])
        self._content(item, f"{item['kind']} {item['ref']} (position {item['position']})")

    def _take_archive(self, item: Item) -> None:
        """Verify the archive files, which end at this seal, and continue from it."""
        if self._position:
            raise ValueError("an archive cannot follow sealed rows")
        self._report.archived = item["last"]
        problem = "" if self._without_archive else self._read_archive(item)
        if problem:
            self._report.fault(
                f"the archive of positions 1 to {item['last']} {problem}, or skip it with --without-archive"
            )
        if problem or self._without_archive:
            self._report.unchecked, self._unchecked_seals = item["last"], item["number"] - 1
            self._retained.clear()
        self._seal, self._leaves = item, []
        self._position = self._sealed_to = item["last"]
        self._digests[item["number"]] = item["digest"]

    def _read_archive(self, last: Item) -> str:
        """Verify the archived entries and seals. Return why that was impossible, if it was."""
        if self._archive is None:
            return "was not given; name its folder with --archive"
        try:
            for file in _archive_files(self._archive, archive_name(last["number"], last["digest"])):
                faults = self._report.faults
                with _reading(file) as items:
                    next(items)
                    for item in items:
                        self._take_archived_item(item)
                if self._report.faults > faults:
                    self._report.damaged.append(file.name)
        except (TypeError, ValueError) as error:
            return f"cannot be read: {error}"
        if self._leaves or self._seal != {**last, "type": "seal"}:
            self._report.fault(f"the archive does not end with seal {last['number']} of the store")
        return ""

    def _take_archived_item(self, item: Item) -> None:
        if item["type"] == "seal":
            self._take_seal(item)
            return
        self._take_entry(item, remember=False)
        if self._retained.get(item["position"]) == self._leaves[-1]:
            del self._retained[item["position"]]

    def _take_entry(self, item: Item, *, remember: bool = True) -> None:
        position, kind, ref, recorded_digest = item["position"], item["kind"], item["ref"], item["digest"]
        name = f"{kind} {ref} (position {position})"
        if self._tailing or position != self._position + 1:
            self._report.fault(f"{name} is out of order: expected position {self._position + 1}")
        self._position = position
        self._leaves.append(canonical([position, kind, ref, recorded_digest]))
        self._report.sealed += 1
        self._content(item, name, remember=remember)

    def _take_tail(self, item: Item) -> None:
        self._tailing = True
        name = f"{item['kind']} {item['ref']}"
        if item["position"] is not None:
            self._report.fault(f"{name} has position {item['position']}, which no seal covers")
        if self._content(item, f"{name} (not sealed)"):
            self._report.tail.append((item["kind"], item["ref"]))

    def _content(self, item: Item, name: str, *, remember: bool = True) -> bool:
        """Check a row against its entry, and keep the data needed for approval state checks."""
        row, kind, ref = item["row"], item["kind"], item["ref"]
        if kind not in ROWS:
            self._report.fault(f"{name}: there is no such table")
        elif row is None:
            self._report.fault(f"{name} is gone")
        elif row["seq"] != ref or set(row) != set(ROWS[kind].split()):
            self._report.fault(f"{name}: its entry refers to another row")
        elif digest({"row": row, "table": kind}) != item["digest"]:
            self._report.fault(f"{name} was changed")
        else:
            if remember:
                self._remember_event_or_vote(kind, row)
            return True
        return False

    def _remember_event_or_vote(self, kind: str, row: Item) -> None:
        if kind == "ledger_events":
            self._events_to = max(self._events_to, row["seq"])
            if row["topic"] == "approval":
                self._ends[row["seq"]] = [row["ref"], json.loads(row["body"])]
        elif kind == "votes":
            self._votes_to = max(self._votes_to, row["seq"])
            vote = {"by": row["person"], "teams": json.loads(row["teams"])}
            vote.update({key: row[key] for key in ("decision", "reason", "at")})
            self._votes.setdefault(row["approval_seq"], []).append((row["seq"], vote))

    def _take_seal(self, item: Item) -> None:
        number, before = item["number"], self._seal
        name = f"seal {number}"
        body = {key: item[key] for key in ("number", "first", "last", "count", "root", "previous", "at")}
        if digest({"format": FORMAT, **body}) != item["digest"]:
            self._report.fault(f"{name} was changed")
        if number != (1 if before is None else before["number"] + 1):
            self._report.fault(f"{name} is out of order: expected seal {1 if before is None else before['number'] + 1}")
        if item["previous"] != ("" if before is None else before["digest"]):
            self._report.fault(f"{name} does not follow the seal before it")
        if before is not None and item["at"] < before["at"]:
            self._report.fault(f"{name} is dated before the seal that it follows")
        if item["first"] != self._sealed_to + 1 or item["last"] != self._position:
            self._report.fault(f"{name} covers {item['first']} to {item['last']}, the rows are others")
        if item["count"] != len(self._leaves) or item["count"] != item["last"] - item["first"] + 1:
            self._report.fault(f"{name} covers {item['count']} rows, there are {len(self._leaves)}")
        if item["root"] != root_of(self._leaves):
            self._report.fault(f"{name} does not fit the rows from {item['first']} to {item['last']}")
        self._seal, self._sealed_to, self._leaves = item, item["last"], []
        self._digests[number] = item["digest"]
        self._report.seals += 1

    def _take_unchained(self, item: Item) -> None:
        self._report.fault(f"{item['kind']} {item['ref']} was never entered into the ledger")

    def _take_state(self, item: Item) -> None:
        """Check an approval's state against its events. Skip it if it changed during the export."""
        seq, event, vote = item["approval"], item["event"], item["vote"]
        if event is None or event <= self._events_to:
            shown = {key: item[key] for key in ("status", "note", "ended_at", "superseded_by")}
            fresh = {"status": "pending", "note": "", "ended_at": None, "superseded_by": None}
            if (self._ends.get(event) if event is not None else [seq, fresh]) != [seq, shown]:
                self._report.fault(f"approval {seq} says {item['status']}, its sealed events say otherwise")
        if vote is None or vote <= self._votes_to:
            cast = [ballot for _, ballot in sorted(self._votes.get(seq, []), key=lambda pair: pair[0])]
            if canonical(cast).decode() != item["votes"]:
                self._report.fault(f"the votes shown on approval {seq} are not those that were cast")

    def _take_text(self, item: Item) -> None:
        self._report.texts += 1
        if item["body"] is None:  # an export leaves out registries, which may hold secrets
            return
        if "sha256:" + hashlib.sha256(item["body"].encode()).hexdigest() != item["digest"]:
            self._report.fault(f"the text {item['digest']} ({item['kind']} {item['name']}) was changed")

    def _take_checkpoint(self, item: Item) -> None:
        self._report.checkpoints += 1
        name = f"the checkpoint of seal {item['number']}"
        if self._key is None:
            self._report.unsigned += 1
        else:
            signed = canonical({key: item[key] for key in SIGNED})
            wanted = "hmac-sha256:" + hmac.new(self._key, signed, hashlib.sha256).hexdigest()
            if not hmac.compare_digest(wanted, item["signature"]):
                self._report.fault(f"{name} is not signed with this key")
        seal_digest = self._digests.get(item["number"])
        if seal_digest is None and item["number"] <= self._unchecked_seals:
            self._report.checkpoints -= 1
        elif seal_digest is None:
            self._report.fault(f"{name} exists, but the seal is missing")
        elif seal_digest != item["digest"]:
            self._report.fault(f"{name} does not match the stored seal")

    def _take_end(self, item: Item) -> None:
        self._ended = True
        if item["items"] != self._items:
            self._report.fault(f"the export has {self._items} items, it says {item['items']}")


def of_sqlite(file: Path) -> Iterator[Item]:
    """Yield the items of an export directly from a SQLite file, in one snapshot."""
    connection = sqlite3.connect(f"file:{quote(str(file))}?mode=ro", uri=True, isolation_level=None)
    connection.row_factory = sqlite3.Row
    count = 0
    try:
        connection.execute("BEGIN")
        for count, item in enumerate(_items(connection), 1):  # noqa: B007 -- the last one is used below
            yield item
        yield {"type": "end", "items": count + 1}
    finally:
        connection.close()


def _items(connection: sqlite3.Connection) -> Iterator[Item]:
    yield {"type": "header", "format": FORMAT}
    seals = [dict(row) for row in connection.execute("SELECT * FROM seals ORDER BY last, number")]
    covered = max((seal_row["last"] for seal_row in seals), default=0)
    fact = connection.execute("SELECT value FROM facts WHERE name = 'store.archived_to'").fetchone()
    between = "SELECT * FROM ledger WHERE position BETWEEN ? AND ? ORDER BY position, seq"
    at, first = 0, -(2**63)
    if fact is not None and seals and str(seals[0]["last"]) == fact["value"]:
        for entry in connection.execute(between, [first, seals[0]["last"]]):
            yield {"type": "retained", **_entry_with_row(connection, entry)}
        yield {"type": "archive", **seals[0]}
        at, first = 1, seals[0]["last"] + 1
    sealed = connection.execute(between, [first, covered])
    for entry in sealed:
        while at < len(seals) and seals[at]["last"] < entry["position"]:
            yield {"type": "seal", **seals[at]}
            at += 1
        yield {"type": "entry", **_entry_with_row(connection, entry)}
    for seal in seals[at:]:
        yield {"type": "seal", **seal}
    tail = "SELECT * FROM ledger WHERE position IS NULL OR position > ? ORDER BY seq"
    for entry in connection.execute(tail, [covered]):
        yield {"type": "tail", **_entry_with_row(connection, entry)}
    for kind in ROWS:
        unchained = f"SELECT seq FROM {kind} WHERE seq NOT IN (SELECT ref FROM ledger WHERE kind = ?)"  # noqa: S608 -- ours
        for row in connection.execute(unchained, [kind]):
            yield {"type": "stray", "kind": kind, "ref": row["seq"]}
    states = """SELECT seq AS approval, status, note, ended_at, superseded_by, votes,
        (SELECT max(e.seq) FROM ledger_events e WHERE e.topic = 'approval' AND e.ref = a.seq) AS event,
        (SELECT max(v.seq) FROM votes v WHERE v.approval_seq = a.seq) AS vote FROM approvals a ORDER BY seq"""
    for row in connection.execute(states):
        yield {"type": "state", **dict(row)}
    for row in connection.execute("SELECT * FROM texts ORDER BY digest"):
        yield {"type": "text", **_whole_text(connection, dict(row))}


def _whole_text(connection: sqlite3.Connection, row: Item) -> Item:
    """Rebuild a stored text from its chain of deltas.

    A row with a `base` contains a JSON list of new strings and of ranges to copy from that base text.
    """
    chain = {row["digest"]: row}
    link = row
    while link.get("base") and link["base"] not in chain:
        if (found := connection.execute("SELECT * FROM texts WHERE digest = ?", [link["base"]]).fetchone()) is None:
            break
        link = chain[found["digest"]] = dict(found)
    body, *deltas = (each["body"] for each in reversed(chain.values()))
    try:
        for delta in deltas:
            body = "".join(part if isinstance(part, str) else body[slice(*part)] for part in json.loads(delta))
    except (ValueError, TypeError):
        body = row["body"]  # damaged, so it fails the check of its digest
    return {key: row[key] for key in ("digest", "kind", "name", "at")} | {"body": body}


def _entry_with_row(connection: sqlite3.Connection, entry: sqlite3.Row) -> Item:
    kind, row = entry["kind"], None
    if kind in ROWS:
        columns = ", ".join(ROWS[kind].split())
        found = connection.execute(f"SELECT {columns} FROM {kind} WHERE seq = ?", [entry["ref"]]).fetchone()  # noqa: S608
        row = None if found is None else dict(found)
    return {**{key: entry[key] for key in ("position", "kind", "ref", "digest")}, "row": row}


def _with_checkpoints(items: Iterable[Item], file: Path | None) -> Iterator[Item]:
    """Insert the checkpoints from `file` before the end item."""
    added = 0
    for item in items:
        if item.get("type") == "end" and file is not None:
            for line in file.read_text(encoding="utf-8").splitlines():
                added += 1
                yield {"type": "checkpoint", **json.loads(line)}
        yield {**item, "items": item["items"] + added} if item.get("type") == "end" else item


def main(arguments: list[str] | None = None) -> int:
    """Run the command line and return the exit code."""
    parser = argparse.ArgumentParser(description="Verify a ledger of fleetwarden offline.")
    parser.add_argument("export", nargs="?", type=Path, help="what 'fleetwarden ledger export' wrote")
    parser.add_argument("--sqlite", type=Path, metavar="FILE", help="a database file instead")
    parser.add_argument("--key", type=Path, metavar="FILE", help="the key that checkpoints are signed with")
    parser.add_argument("--checkpoints", type=Path, metavar="FILE", help="checkpoints that were kept elsewhere")
    parser.add_argument("--archive", type=Path, metavar="FOLDER", help="the folder of archived ranges")
    parser.add_argument("--without-archive", action="store_true", help="skip archived ranges")
    parser.add_argument("--json", action="store_true", help="the report as JSON")
    given = parser.parse_args(arguments)
    if (given.export is None) == (given.sqlite is None):
        parser.error("name an export, or a database with --sqlite")
    try:
        key = given.key.read_bytes().strip() if given.key else None
        verifier = Verifier(key, archive=given.archive, without_archive=given.without_archive)
        lines = of_sqlite(given.sqlite) if given.sqlite else _lines(given.export)
        for item in _with_checkpoints(lines, given.checkpoints):
            verifier.take(item)
    except (OSError, ValueError, sqlite3.Error) as error:
        sys.stderr.write(f"cannot be read: {error}\n")
        return 2
    report = verifier.end()
    output = json.dumps(report.plain()) if given.json else "\n".join(report.words())
    sys.stdout.write(f"{output}\n")
    return 0 if report.sound else 1


def _lines(file: Path) -> Iterator[Item]:
    with file.open(encoding="utf-8") as opened:
        for line in opened:
            yield json.loads(line)


if __name__ == "__main__":
    sys.exit(main())
