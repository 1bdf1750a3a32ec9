"""The record of how an update protects each place that its application can write to."""

from collections.abc import Collection, Iterable, Mapping
from enum import StrEnum, auto
from typing import NamedTuple

from msgspec.structs import replace

from fleetwarden.domain.records import Record

COMPANION_PREFIX = "/@"  # in a snapshot, the path /data of the Compose service db is /@db/data


class Treatment(StrEnum):
    """What an update does for a place before the new version starts."""

    COPIED = auto()
    LISTED = auto()  # it has no copy, and the outcome names it unless it is known to be unchanged
    NONE = auto()


class Cause(StrEnum):
    """Why a place is not simply copied and restored. The values are stored, and the copier reports some of them."""

    # Copied, with a limit on its restore
    SHARED_FOLDER = auto()
    SHARED_PART = auto()
    WRITTEN_BY_OTHER = auto()
    PUBLIC_PORT = auto()
    # Listed, and compared after a failure
    TOO_LARGE = auto()
    DISK_SHORT = auto()
    UNFAITHFUL = auto()
    # Listed by name only
    HOST_TREE = auto()
    UNDECLARED = auto()
    IN_MEMORY = auto()
    REACHABLE = auto()
    # Files without a copy
    IN_USE = auto()
    UNWRITABLE = auto()
    UNREADABLE = auto()
    # Servers without a copy
    OTHER_USER = auto()
    SEVERAL_DATABASES = auto()
    ELSEWHERE = auto()
    NO_VOLUME = auto()
    UNSTOPPABLE = auto()
    OFF_LIMITS = auto()
    UNEXAMINED = auto()
    ONLY_PATHS = auto()
    # Any place of a service that takes no snapshot
    NO_STOP = auto()
    IS_JOB = auto()
    SWARM = auto()
    SWITCHED_OFF = auto()
    REVERSIBLE = auto()
    # Known only once a job has run, or a snapshot is restored
    JOB = auto()
    NOT_IN_SNAPSHOT = auto()


class _Rule(NamedTuple):
    """The treatment of a place, with templates for its explanation and remedy.

    In the templates, `{detail}` stands for the place's detail and `{path}` for its path.
    """

    treatment: Treatment
    why: str
    remedy: str = ""


_C, _T = Cause, Treatment
_DUMP = "set a backup command in rollout.before"
_RULES: Mapping[Cause, _Rule] = {
    _C.SHARED_FOLDER: _Rule(_T.COPIED, "{detail} can write to it too, so a restore puts back only its databases"),
    _C.SHARED_PART: _Rule(_T.COPIED, "{detail} can write to it too, so a restore leaves it alone"),
    _C.WRITTEN_BY_OTHER: _Rule(_T.COPIED, "another program writes to it, so a restore leaves it alone"),
    _C.PUBLIC_PORT: _Rule(_T.COPIED, "other hosts can reach it, so its restore requires approval"),
    _C.TOO_LARGE: _Rule(_T.LISTED, "it is above rollout.snapshot.max_mb, so only its databases are copied"),
    _C.DISK_SHORT: _Rule(_T.LISTED, "the disk is short of space, so only its databases are copied"),
    _C.UNFAITHFUL: _Rule(_T.LISTED, "a restore could not write to it"),
    _C.HOST_TREE: _Rule(_T.LISTED, "it is the host's whole {detail}"),
    _C.UNDECLARED: _Rule(_T.LISTED, "rollout.snapshot does not name all of it"),
    _C.IN_MEMORY: _Rule(_T.LISTED, "it is kept only in memory"),
    _C.REACHABLE: _Rule(_T.LISTED, "it is only on a common network", "name it in depends_on if the service uses it"),
    _C.IN_USE: _Rule(_T.NONE, "another program has it open", "mount its folder read-only in the other container"),
    _C.UNWRITABLE: _Rule(_T.NONE, "it has a database, and a restore could not write to it", "move that to a volume"),
    _C.UNREADABLE: _Rule(_T.NONE, "the copier cannot read it", "let root read it, or mount it read-only"),
    _C.OTHER_USER: _Rule(_T.NONE, "{detail} uses it too", _DUMP),
    _C.SEVERAL_DATABASES: _Rule(_T.NONE, "it has several databases", _DUMP),
    _C.ELSEWHERE: _Rule(_T.NONE, "it is outside the application's Compose project", _DUMP),
    _C.NO_VOLUME: _Rule(_T.NONE, "its data is in no volume", "give it a volume"),
    _C.UNSTOPPABLE: _Rule(_T.NONE, "it cannot be stopped alone", _DUMP),
    _C.OFF_LIMITS: _Rule(_T.NONE, "a rule, a freeze, its mode or its label forbids its stop", _DUMP),
    _C.UNEXAMINED: _Rule(_T.NONE, "its other users cannot be examined: {detail}", _DUMP),
    _C.ONLY_PATHS: _Rule(_T.NONE, "rollout.snapshot names folders, and only those are copied", _DUMP),
    _C.NO_STOP: _Rule(_T.NONE, "its update does not stop all replicas at once", "set rollout.snapshot: {path}"),
    _C.IS_JOB: _Rule(_T.NONE, "the service is a job", "set rollout.snapshot: {path}"),
    _C.SWARM: _Rule(_T.NONE, "Swarm services get no snapshots", "set rollout.reversible: true if it needs none"),
    _C.SWITCHED_OFF: _Rule(_T.NONE, "rollout.snapshot is off"),
    _C.REVERSIBLE: _Rule(_T.NONE, "rollout.reversible is true"),
    _C.JOB: _Rule(_T.NONE, "only a job of the release reaches it"),
    _C.NOT_IN_SNAPSHOT: _Rule(_T.NONE, "the snapshot lacks it"),
}
_ANSWERED = frozenset({_C.SWITCHED_OFF, _C.REVERSIBLE, _C.JOB})  # by a setting, or by the consent to run the job
_NEVER_COMPARED = frozenset({_C.HOST_TREE, _C.UNDECLARED, _C.IN_MEMORY, _C.REACHABLE})
_NAMED_MAX = 5


class Place(Record, omit_defaults=True):
    """Somewhere that an application can write: a mount or a part of one, by its path in the container, or a server.

    `paths` are the folders of a snapshot that have it. `found` marks what only an update's examination has shown.
    """

    name: str
    treatment: Treatment
    why: Cause | None = None
    detail: str = ""
    paths: tuple[str, ...] = ()
    found: bool = False

    @property
    def is_server(self) -> bool:
        return not self.name.startswith("/")

    @property
    def is_gap(self) -> bool:
        """Whether a failed release may damage it for good, without any list that would show the damage."""
        return self.treatment is Treatment.NONE and self.why is not Cause.REVERSIBLE

    @property
    def cause(self) -> str:
        """Say why it gets its treatment, or return "" if it is simply copied."""
        return "" if self.why is None else _RULES[self.why].why.format(detail=self.detail)

    @property
    def remedy(self) -> str:
        """Name the setting or step that would protect it, or return ""."""
        if self.why is None:
            return ""
        if self.is_server and self.why in (Cause.NO_STOP, Cause.IS_JOB):
            return _DUMP
        return _RULES[self.why].remedy.format(path=self.name.partition(" of ")[0])


def place(name: str, why: Cause | None = None, detail: str = "", paths: tuple[str, ...] = ()) -> Place:
    """Return a place with the treatment that follows from its cause."""
    treatment = Treatment.COPIED if why is None else _RULES[why].treatment
    kept = paths if treatment is Treatment.COPIED else ()
    return Place(name=name, treatment=treatment, why=why, detail=detail, paths=kept)


def server_name(service: str) -> str:
    """Return the name of the place that a Compose service or a host is."""
    return f"the server {service}"


class Companion(Record, omit_defaults=True):
    """A service of the application's Compose project that is stopped for the copy, but not replaced.

    It is a server whose data the snapshot has, or else another user of the copied data.
    """

    service: str
    name: str  # that it would have in the registry
    selectors: tuple[str, ...]
    is_server: bool = False
    image: str = ""
    image_id: str = ""


class Protection(Record, omit_defaults=True):
    """How one service's update protects its data."""

    places: tuple[Place, ...] = ()
    companions: tuple[Companion, ...] = ()
    may_stop: tuple[str, ...] = ()  # the names of services that the update's examination may add to the companions
    uncopied: Cause | None = None  # why the update takes no snapshot at all
    backs_up: bool = False  # a command of the user's runs before each deploy

    @property
    def paths(self) -> tuple[str, ...]:
        """The folders to copy."""
        return tuple(dict.fromkeys(path for each in self.places for path in each.paths))

    @property
    def copies(self) -> bool:
        return any(each.treatment is Treatment.COPIED for each in self.places)

    @property
    def own_paths(self) -> tuple[str, ...]:
        """The folders to copy, without those of servers."""
        return tuple(each for each in self.paths if not each.startswith(COMPANION_PREFIX))

    @property
    def gaps(self) -> tuple[Place, ...]:
        return tuple(each for each in self.places if each.is_gap)

    @property
    def unprovable(self) -> tuple[Place, ...]:
        """The places that are neither restored nor compared after a failed release."""
        return tuple(each for each in self.places if each.treatment is Treatment.NONE or each.why in _NEVER_COMPARED)

    @property
    def has_outside_writers(self) -> bool:
        """Whether other hosts may write to the copied data at any time, so that only a person restores it."""
        return any(each.why is Cause.PUBLIC_PORT for each in self.places)

    @property
    def servers(self) -> tuple[str, ...]:
        """The Compose services whose data is copied."""
        return tuple(each.service for each in self.companions if each.is_server)

    @property
    def without_copy(self) -> Mapping[str, str]:
        """Say, by name, why each place that is not copied has no copy."""
        return {each.name: each.cause for each in self.places if each.treatment is not Treatment.COPIED}

    def unanswered(self, accepted: Collection[str] = ()) -> tuple[Place, ...]:
        """Return the places that make an automatic update ask. `accepted` names those that a person has agreed to."""
        asking = () if self.backs_up else self.gaps
        return tuple(each for each in asking if each.why not in _ANSWERED and each.name not in accepted)

    def named(self, cause: Cause) -> tuple[str, ...]:
        return tuple(each.name for each in self.places if each.why is cause)

    def with_places(self, places: Iterable[Place]) -> Protection:
        """Return the record with more places. Each replaces the one of its name, but keeps that one's folders."""
        by_name = {each.name: each for each in self.places}
        for each in places:
            before = by_name.get(each.name)
            by_name[each.name] = each if before is None else replace(each, paths=before.paths)
        return replace(self, places=tuple(by_name.values()))

    def with_findings(self, found: Mapping[str, str]) -> Protection:
        """Return the record with what the copier has found: the value of a `Cause`, by path."""
        causes = ((path, Cause(why)) for path, why in found.items() if why in Cause)
        return self.with_places(replace(place(path, why), found=True) for path, why in causes)

    def after(self, examined: Protection, *, was_cancelled: bool) -> Protection:
        """Return this record of the configuration with what the last update has found out.

        A server that was found too late to stop the application is copied by the next update. If the last update
        `was_cancelled`, all its gaps count, so that the next one asks about whatever has ended it.
        """
        known = {each.name for each in self.places}
        found = []
        for each in (each for each in examined.places if each.found or (was_cancelled and each.is_gap)):
            if each.why is Cause.NO_STOP and each.is_server and self.uncopied is None and each.name not in known:
                found.append(replace(place(each.name), found=True))
            elif each.is_gap or each.treatment is Treatment.LISTED or each.name not in known:
                found.append(each)
        return self if self.uncopied in _ANSWERED else self._without_unfit_servers(found, examined).with_places(found)

    def _without_unfit_servers(self, found: Iterable[Place], examined: Protection) -> Protection:
        """Leave out the servers that an examination has found unfit for a copy, and what would stop only for them."""
        unfit = {each.name for each in found if each.is_server and each.is_gap}
        if unfit.isdisjoint(map(server_name, self.servers)):
            return self
        confirmed = {each.service for each in examined.companions}
        return replace(
            self,
            places=tuple(each for each in self.places if each.name not in unfit),
            companions=tuple(each for each in self.companions if each.service in confirmed),
            may_stop=(*self.may_stop, *(each.name for each in self.companions if each.service not in confirmed)),
        )

    def without_copies(self, why: Cause) -> Protection:
        """Return the record of an update that cannot take its snapshot after all."""
        places = (place(each.name, why) if each.treatment is Treatment.COPIED else each for each in self.places)
        return replace(self, places=tuple(places), companions=(), uncopied=why)


def by_cause(places: Iterable[Place]) -> Mapping[str, list[Place]]:
    """Group places by their cause in words."""
    groups: dict[str, list[Place]] = {}
    for each in places:
        groups.setdefault(each.cause, []).append(each)
    return groups


def question(places: Iterable[Place]) -> str:
    """Say which places get no copy, why, and what would change that. Return "" if there are none."""
    return "; and ".join(_gap(cause, alike) for cause, alike in by_cause(places).items())


def _gap(cause: str, places: list[Place]) -> str:
    text = f"{names_of(places)} {'gets' if len(places) == 1 else 'get'} no copy, since {cause}"
    return f"{text} (to change that, {places[0].remedy})" if places[0].remedy else text


def names_of(places: Iterable[Place | str]) -> str:
    """Name the first of these places, and count the rest."""
    names = [each if isinstance(each, str) else each.name for each in places]
    shown = [*names[:_NAMED_MAX], f"{len(names) - _NAMED_MAX} more places"] if names[_NAMED_MAX + 1 :] else names
    return " and ".join(filter(None, (", ".join(shown[:-1]), *shown[-1:])))
