"""Content-addressed configuration snapshots, for reading a rule as it was at decision time.

The digest is computed here, not supplied, so it always matches the content. A large text is stored as a delta against
an earlier version of the same name, so that an edit costs about its own size.
"""

from collections.abc import Sequence
from typing import NamedTuple

import sqlalchemy as sa

from fleetwarden.domain.errors import Refused
from fleetwarden.domain.identifiers import Micros, digest
from fleetwarden.ports.ledger import KeptText
from fleetwarden.store import schema
from fleetwarden.store.repositories.audit.text_deltas import applied, delta_of
from fleetwarden.store.sql import columns
from fleetwarden.store.sql.session import Session
from fleetwarden.store.sql.statements import Row, Statement, param, write

TEXT_BYTES_MAX = 64 * 1024 * 1024  # above the size limit of any configuration file
DELTA_MAX = 2000  # characters; a text of this size or less is stored whole
CHAIN_MAX = 500  # stored rows that make up one text

_T = schema.texts
_KEEP = Statement(write(_T).on_conflict_do_nothing().returning(_T.c.digest))
_GET = Statement(sa.select(*_T.c).where(_T.c.digest == param("digest", str)))
_EXISTS = Statement(sa.select(_T.c.digest).where(_T.c.digest == param("digest", str)))
_AFTER = Statement(
    sa.select(*_T.c).where(_T.c.digest > param("after", str)).order_by(_T.c.digest).limit(param("limit"))
)
_LATEST = Statement(
    sa.select(*_T.c).where(_T.c.name == param("name", str)).order_by(_T.c.at.desc()).limit(sa.literal_column("1"))
)


class _Stored(NamedTuple):
    digest: str
    kind: str
    name: str
    body: str
    at: Micros
    base: str | None


class StoredTexts:
    """Implements `ports.ledger.Texts`."""

    def __init__(self, session: Session) -> None:
        self._session = session

    def keep(self, *, kind: str, name: str, body: str) -> str:
        if "\0" in body:
            raise Refused(f"the {kind} {name} contains a NUL character, which cannot be stored", code="unstorable")
        found = digest(body.encode())
        if self._session.row(_EXISTS, digest=found) is not None:
            return found
        stored, base = self._encoded(name, columns.text("text.body", body, TEXT_BYTES_MAX))
        self._session.change(
            _KEEP,
            digest=found,
            kind=columns.text("text.kind", kind),
            name=columns.text("text.name", name),
            body=stored,
            base=base,
            at=self._session.now(),
        )
        return found

    def get(self, digest: str) -> KeptText | None:
        row = self._session.row(_GET, digest=digest)
        return None if row is None else self._text(row)

    def after(self, digest: str, limit: int) -> Sequence[KeptText]:
        return [self._text(row) for row in self._session.rows(_AFTER, after=digest, limit=limit)]

    def _text(self, row: Row) -> KeptText:
        found = _Stored(*row)
        _, body = self._versions(row)[-1]
        return KeptText(digest=found.digest, kind=found.kind, name=found.name, body=body, at=found.at)

    def _encoded(self, name: str, body: str) -> tuple[str, str | None]:
        """Return what to store, and its base. The latest version's base is preferred, which keeps chains short."""
        latest = self._session.row(_LATEST, name=name) if len(body) > DELTA_MAX else None
        chain = [] if latest is None else self._chain(latest)
        if latest is None or len(chain) >= CHAIN_MAX or chain[-1].base is not None:  # a damaged text is no base
            return body, None
        encoded: tuple[str, str | None] = body, None
        for base, base_body in self._versions(latest):
            if len(delta := delta_of(body, base_body)) < len(body) // 2:
                encoded = delta, base
            if len(encoded[0]) <= DELTA_MAX:
                break
        return encoded

    def _versions(self, row: Row) -> Sequence[tuple[str, str]]:
        """Return the digest and the body of a text's base, if it has one, and then of the text itself."""

        @columns.reading("text")
        def decoded(row: Row) -> Sequence[tuple[str, str]]:
            whole, *deltas = reversed(self._chain(row))
            if whole.base is not None:
                raise ValueError(f"its base {whole.base} is missing")
            versions = [(whole.digest, whole.body)]
            for delta in deltas:
                versions = [versions[-1], (delta.digest, applied(delta.body, versions[-1][1]))]
            return versions

        return decoded(row)

    def _chain(self, row: Row) -> list[_Stored]:
        """Return a row and its bases, as far as they exist."""
        chain = [_Stored(*row)]
        while chain[-1].base is not None and len(chain) < CHAIN_MAX:
            if (base := self._session.row(_GET, digest=chain[-1].base)) is None:
                break
            chain.append(_Stored(*base))
        return chain
