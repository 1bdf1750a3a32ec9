"""The session interface that repositories use to run statements and read the time.

A session lasts for one transaction on one connection. It remembers the first driver error and then refuses to write or
commit, even if the error was swallowed: the database may have ended the transaction, and further statements would
autocommit.
"""

from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Any

from fleetwarden.domain.errors import FleetError, Refused
from fleetwarden.domain.identifiers import Micros
from fleetwarden.store.sql.statements import Insertion, Row, Statement


class Session(ABC):
    """One transaction.  `writable` false: a read transaction, whose writes raise Refused."""

    def __init__(self, *, writable: bool) -> None:
        self.writable = writable
        self.fault: FleetError | None = None
        self.over = False
        self.releases: list[Callable[[], None]] = []
        self._now: Micros | None = None
        self._admission: bool | None = None  # None: not taken; else whether exclusively
        self._later: dict[Statement, list[dict[str, Any]]] = {}

    def rows(self, statement: Statement, **values: Any) -> list[Row]:
        """Run a statement that reads."""
        return self._checked(statement, values)

    def row(self, statement: Statement, **values: Any) -> Row | None:
        """The first row, or None."""
        found = self._checked(statement, values)
        return found[0] if found else None

    def change(self, statement: Statement, **values: Any) -> list[Row]:
        """Run a statement that writes; the rows that it returns."""
        if not self.writable:
            raise Refused("a read transaction cannot write", code="read_only", hint="use transact")
        return self._checked(statement, values)

    def insert(self, statement: Insertion, **values: Any) -> Row | None:
        """Insert a row from the values of all columns but `seq`. Return it, or None on an ignored conflict."""
        written = self.change(statement, **values)
        return statement.row(written[0], values) if written else None

    def _checked(self, statement: Statement, values: dict[str, Any]) -> list[Row]:
        if self.over:  # inlined check: this runs for every statement
            self._refuse_if_over()
        if self.fault is not None:
            raise self.fault
        return self._run(statement, values)

    def change_many(self, statement: Statement, values: Sequence[dict[str, Any]]) -> int:
        """Run a write statement for each parameter set, in order, and return the row count."""
        if not self.writable:
            raise Refused("a read transaction cannot write", code="read_only", hint="use transact")
        self._refuse_if_over()
        if self.fault is not None:
            raise self.fault
        return self._run_many(statement, values) if values else 0

    def take_numbers(self, table: str, count: int) -> Sequence[int]:
        """Allocate `count` ascending sequence numbers. Insert them before any other write to the table."""
        if not self.writable:
            raise Refused("a read transaction cannot write", code="read_only", hint="use transact")
        self._refuse_if_over()
        if self.fault is not None:
            raise self.fault
        return self._take_numbers(table, count) if count else ()

    def later(self, statement: Statement, **values: Any) -> None:
        """Defer a write until commit, so that it can be batched.

        Use it only for rows that nothing else in the transaction references. Readers of the table must flush first.
        """
        if not self.writable:
            raise Refused("a read transaction cannot write", code="read_only", hint="use transact")
        self._refuse_if_over()
        self._later.setdefault(statement, []).append(values)

    def flush(self) -> None:
        """Run the deferred writes. Called by every commit."""
        while self._later:
            statement = next(iter(self._later))
            waiting = self._later.pop(statement)
            self._refuse_if_over()
            if self.fault is not None:
                raise self.fault
            self._run_many(statement, waiting)

    def now(self) -> Micros:
        """The store's time, read at first use."""
        if self.over:
            self._refuse_if_over()
        if self._now is None:
            self._now = self._read_now()
        return self._now

    @property
    def dated(self) -> Micros | None:
        """The time that this transaction has used, if it has used one."""
        return self._now

    def lock_admission(self, *, exclusive: bool) -> None:
        """Take the admission lock; the rules are the same on both databases, so that SQLite finds mistakes too."""
        self._refuse_if_over()
        if not self.writable:
            raise Refused("a read transaction takes no admission lock", code="read_only", hint="use transact")
        if self._admission or (self._admission is not None and not exclusive):
            return
        if self._admission is not None:
            raise Refused("the admission lock is held shared and cannot become exclusive", code="lock_order")
        if self._now is not None:
            raise Refused("take the admission lock before the transaction reads its time", code="lock_order")
        self._lock_admission(exclusive)
        self._admission = exclusive

    def after_commit(self, release: Callable[[], None]) -> None:
        """Register a callback to run after the commit."""
        self._refuse_if_over()
        if not self.writable:
            raise Refused("a read transaction commits nothing", code="read_only", hint="use transact")
        self.releases.append(release)

    def end(self) -> None:
        """Close the session; further calls raise."""
        self.over = True

    def _refuse_if_over(self) -> None:
        if self.over:
            raise Refused("this transaction is over", code="transaction_over", hint="use tx only inside its function")

    @abstractmethod
    def limit_lock_waits(self, timeout_s: float) -> None:
        """Limit each lock wait in the rest of the transaction."""

    @abstractmethod
    def array(self, texts: Sequence[str]) -> Any:
        """Encode a list as the value of an `each_of` parameter."""

    @abstractmethod
    def _run(self, statement: Statement, values: dict[str, Any]) -> list[Row]:
        """Run the statement; wrap the driver's errors and remember the first as `fault`."""

    @abstractmethod
    def _run_many(self, statement: Statement, values: Sequence[dict[str, Any]]) -> int:
        """Run a statement for each parameter set and return the row count. Handle errors as in `_run`."""

    @abstractmethod
    def _take_numbers(self, table: str, count: int) -> Sequence[int]: ...

    @abstractmethod
    def _read_now(self) -> Micros: ...

    @abstractmethod
    def _lock_admission(self, exclusive: bool) -> None: ...
