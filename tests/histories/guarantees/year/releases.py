"""The releases of a year, and what happens around them, from a seed."""

import random
from typing import NamedTuple

LONG_S = 6
ADD, RENAME = "alter table orders add note_{number} text", "alter table orders rename {column} to item_{number}"


class Kind(NamedTuple):
    count: int  # in 50 releases
    sql: str = ""
    crash: str = ""


GOOD = {
    "no_migration": Kind(18),
    "short_migration": Kind(10, ADD),
    "long_migration": Kind(4, f"select pg_sleep({LONG_S}); {ADD}"),
    "locking_migration": Kind(2, f"{ADD}; select pg_sleep({LONG_S})"),
    "incompatible_migration": Kind(4, RENAME),
}
BAD = {
    "failing_migration": Kind(4, f"{ADD}; select 1 / 0"),
    "crash_at_boot": Kind(4, ADD, "at_boot"),
    "crash_after_ready": Kind(3, ADD, "after_ready"),
    "incompatible_and_crash": Kind(1, RENAME, "at_boot"),
}
KINDS = GOOD | BAD
EVENTS = {"prune": 8, "backup": 6, "reboot": 2, "reboot_in_watch": 2, "": 32}  # in 50 releases


class Release(NamedTuple):
    name: str = "0"
    kind: str = "no_migration"
    event: str = ""  # precedes it, except `reboot_in_watch`
    column: str = "item"
    migrations: tuple = ("create table orders (id text primary key, item text, shipped text)",)
    crash: str = ""

    def corrected(self):
        """The same code without its fault. A migration that fails has never been applied, so it is dropped."""
        migrations = self.migrations[: -1 if self.kind == "failing_migration" else None]
        return self._replace(name=f"{self.name}.1", migrations=migrations, crash="")


def releases_of(steps):
    """Each step is a kind, and the event that goes with it."""
    release = Release()
    for number, (name, event) in enumerate(steps, 1):
        base, kind = release.corrected(), KINDS[name]
        added = (kind.sql.format(number=number, column=base.column),) if kind.sql else ()
        column = f"item_{number}" if kind.sql == RENAME else base.column
        release = Release(str(number), name, event, column, base.migrations + added, kind.crash)
        yield release


def generate(seed, count):
    """Every 50 releases have the same mix, in another order. Only a good release has a reboot in its watch."""
    rng, steps = random.Random(seed), []
    while len(steps) < count:
        kinds = rng.sample(list(KINDS), 50, counts=[kind.count for kind in KINDS.values()])
        year = list(zip(kinds, rng.sample(list(EVENTS), 50, counts=EVENTS.values()), strict=True))
        if not any(kind in BAD and event == "reboot_in_watch" for kind, event in year):
            steps += year
    return list(releases_of(steps[:count]))
