"""Facts that the engine forgets: why a container exited, which revisions have served and which checks have passed.

There is one file per endpoint, and it is a cache: the store has what a rollout needs to finish. Without the file, an
exit without a known cause is left alone, and a rollback without a recorded image is refused.
"""

from collections.abc import Callable, Collection, Mapping, Sequence
from pathlib import Path
from threading import RLock
from typing import Any, NamedTuple

import msgspec
import structlog

from fleetwarden._fsync import atomic_write
from fleetwarden.adapters.substrates.docker import labels
from fleetwarden.adapters.substrates.docker.workloads.container import Container, ExitCause
from fleetwarden.adapters.substrates.docker.workloads.image_defaults import Defaults
from fleetwarden.domain.actions import Revision
from fleetwarden.domain.availability.crash_loops import RUNS_JUDGED, SHORT_RUN, EndedRun
from fleetwarden.domain.fleet import Listening
from fleetwarden.domain.identifiers import SECOND, Micros, digest
from fleetwarden.domain.images import digest_in, image_in, same_tag

log = structlog.get_logger(__name__)
IMAGES_MAX = 50  # per workload
REVISIONS_MAX = 10
STEADY: Micros = 300 * SECOND  # a run this long is no part of a crash loop
TAG_TIMES_MAX = 2_000
VANISHED_MAX = 200
STOP_SLACK_S = 30
RACE: Micros = 5 * SECOND


class PortWait(NamedTuple):
    """A new container without a health check counts as starting until it listens."""

    ports: tuple[int, ...]  # on one of these, or on any if there are none
    limit_s: float


class History(msgspec.Struct, frozen=True, omit_defaults=True):
    """The latest events of a container, by the engine's clock, and the plane's own request to end a run."""

    signalled_at: Micros = -1  # by its stop signal or SIGKILL
    by_shutdown: bool = False  # the engine sent that signal, and served no request afterwards
    died_at: Micros = -1
    own_run: Micros = -1  # the start time of that run
    own_cause: ExitCause = ExitCause.UNKNOWN
    own_key: str = ""
    own_at: Micros = 0
    healthy_run: Micros = -1  # a time within the last run that was healthy
    recovering_since: Micros = -1  # within a run that has been healthy
    hooked_key: str = ""  # of the rollout that has run its post_start hook
    restart_policy: tuple[str, int] | None = None  # with its retries, while a replacement has set another
    started_at: Micros = -1
    unpaused_at: Micros = -1
    runs: tuple[Micros, ...] = ()  # the lengths of the last ones that have ended, the latest first
    starts: tuple[Micros, ...] = ()  # of those runs, and of the one before them
    exit_code: int = 0  # of the latest of them; the engine clears it with the next start
    crashes: int = 0  # since its last requested stop, without the runs that were recycled
    auto_removed_run: Micros = -1  # the start time of a run at whose end the engine removes it
    auto_removed_as: tuple[str, str] = ("", "")  # its selector and name, for then
    missing_source: tuple[Micros, str] = (-1, "")  # the start time of a run, and a bind source that vanished in it
    held_deploy: tuple[str, Micros, str, str] = ("", -1, "", "")  # its key, the run, a bind source, and the reason
    listened: bool = False  # a probe has seen it listen on a port, so it may have served
    port_wait: PortWait | None = None
    resumed_run: Micros = -1  # the start time of a run that the plane has begun after a copy of its data
    committed: bool = False  # it has taken the place of an old container, even if that could not be removed
    replaced_image: str = ""  # the id of the one that its rollback has left

    @property
    def stop_was_requested(self) -> bool:
        """Whether someone requested the stop of the run at whose end the engine removes the container."""
        run = self.auto_removed_run
        return self.own_run == run or (self.signalled_at >= run and not self.by_shutdown)

    def restarts(self, container: Container) -> int:
        """Return how often in a row the restart policy has restarted the container.

        A restart of the engine resets the engine's count, so the recorded starts that nobody requested count too.
        """
        recent = self.starts and container.started_at - self.starts[0] - self.runs[0] < SHORT_RUN
        if not (recent and container.state == "running" and container.restart_policy in ("always", "unless-stopped")):
            return container.restart_count
        requested_at = max(self.own_at, -1 if self.by_shutdown else self.signalled_at)
        return max(container.restart_count, sum(requested_at < start for start in self.starts))

    def ended_runs(self, *, checked: bool) -> list[EndedRun]:
        """Return the container's ended runs, the latest first. Only the latest run's exit code is known.

        `checked` says that the container has a health check.
        """
        was_ready = not checked or self.healthy_run > self.died_at - sum(self.runs[:1]) - SECOND
        clean = was_ready and not self.exit_code
        return [EndedRun(length=length, clean=clean and not index) for index, length in enumerate(self.runs)]


class Vanished(msgspec.Struct, frozen=True):
    """A container that ended unasked, and that the engine removes because of `--rm`, or may remove in a prune."""

    name: str
    at: Micros
    exit_code: int | None = None  # unknown if no event showed its end, as in a reboot
    by_shutdown: bool = False  # the engine stopped it, so a clean exit is not the end of a job
    container: str = ""  # its id, if its data was copied after that end


class KnownFolder(msgspec.Struct, frozen=True, omit_defaults=True):
    """A writable bind mount, as it was read in a workload's latest run."""

    source: str = ""
    run: Micros = -1  # its start time
    identity: tuple[int, int] = (0, 0)  # its inode and birth time, each 0 if unknown
    files: tuple[str, ...] = ()  # a sample
    lasting: Mapping[str, int] = {}  # the sizes of those that have outlasted a start or were sampled twice
    has_database: bool = False
    is_unreadable: bool = False  # neither the container nor the plane can list it
    suspect_run: Micros = 0  # an action on that run went ahead although the host's folder lacked these files
    is_new: bool = False  # this run started without the files of the one before
    swap: tuple[tuple[int, int], tuple[int, int]] = ((0, 0), (0, 0))  # the last lost identity, and its substitute


class CopyFacts(msgspec.Struct, frozen=True, omit_defaults=True):
    """The facts about a snapshot that are learnt after its volume, and so its labels, were created.

    The defaults are what is assumed of a snapshot without a record.
    """

    complete: bool = True
    size_kb: int | None = None
    unreturned: tuple[str, ...] = ()  # the first of its files from outside the volumes that the next container lacked
    left_out: Mapping[str, str] = {}  # see `Snapshot`, also for the next
    failure: str = ""
    image: str = ""  # the short id of the image that wrote the data, if a restore has set that aside
    places: Mapping[str, str] = {}  # see `Places`
    room_until: Micros = 0  # until then, it holds the disk space for its restore
    crash: Vanished | None = None  # the one after which it was taken, until the service runs again


class Image(NamedTuple):
    version: str
    id: str

    @classmethod
    def of(cls, container: Container) -> Image:
        return cls(container.version, container.image_id)


class _Served(msgspec.Struct, frozen=True):
    revision: Revision
    settings: Mapping[str, str]  # their digests
    steady: bool = False  # without a health check, even a broken revision seems to serve for a moment
    recycles: bool = False


class SwarmNames(msgspec.Struct, frozen=True):
    """The names of a Swarm service's revisions, which must outlast a `stack deploy` that replaces no task."""

    versions: Mapping[str, str] = {}  # by image: the reference that the plane deployed it as
    definitions: Mapping[str, str] = {}  # by the digest of what its tasks run: that of the first such template


class _Content(msgspec.Struct):
    containers: dict[str, History] = {}
    images: dict[str, dict[str, str]] = {}  # by selector and version
    revisions: dict[str, list[_Served]] = {}  # by selector, the latest first
    checks: dict[str, str] = {}  # by selector: the digest of the declared health check that has passed
    sources: dict[str, str] = {}  # by short image id: its digest reference in a registry, or ""
    pulled: dict[str, str] = {}  # by image id: the reference of an update that the plane has pulled
    tagged: dict[str, str] = {}  # by selector: the id of the last image that got the tag of its version
    vanished: dict[str, Vanished] = {}  # by selector
    defaults: dict[str, Defaults] = {}  # by the id of an image that a container has
    kept_tags: dict[str, list[str]] = {}  # by selector: the plane's tags of rollback images
    own_tag_times: dict[str, str] = {}  # by image id: its LastTagTime, if only the plane has tagged it
    swarm_names: dict[str, SwarmNames] = {}  # by selector
    folders: dict[str, dict[str, KnownFolder]] = {}  # by selector and mount point
    job_images: dict[str, dict[str, dict[str, Image]]] = {}  # by Compose project
    copies: dict[str, dict[str, CopyFacts]] = {}  # by selector and the id of a snapshot
    listening: dict[str, list[Listening]] = {}  # by selector, the latest first


_EMPTY = History()


def state_file(folder: Path, endpoint: str, tls: str) -> Path:
    return folder / f"{digest((endpoint, tls))[-16:]}.json"


class EndpointState:
    """The facts about one endpoint that the engine forgets, saved to `path` or else kept in memory."""

    def __init__(self, path: Path | None) -> None:
        self._path = path
        self._lock = RLock()
        self._content = _Content()
        self._dirty = False
        self.doubtful: set[str] = set()  # containers marked `by_shutdown` while the event stream is still open
        try:
            if path is not None and path.exists():
                self._content = msgspec.json.decode(path.read_bytes(), type=_Content)
        except (OSError, ValueError, msgspec.DecodeError) as error:
            log.warning("ignoring unreadable Docker state", path=str(path), error=str(error))

    def history(self, container_id: str) -> History:
        return self._content.containers.get(container_id, _EMPTY)

    def update(self, container_id: str, **fields: Any) -> None:
        with self._lock:
            self._content.containers[container_id] = msgspec.structs.replace(self.history(container_id), **fields)
            self._dirty = True
            self.save()

    def advance(self, container_id: str, field: str, at: Micros) -> None:
        """Move a timestamp in a container's history forward. The next observation saves the change."""
        with self._lock:
            if getattr(history := self.history(container_id), field) < at:
                self._content.containers[container_id] = msgspec.structs.replace(history, **{field: at})
                self._dirty = True

    def record_exit(self, container_id: str, at: Micros, exit_code: int) -> None:
        with self._lock:
            history = self.history(container_id)
            if 0 <= history.auto_removed_run < at:
                selector, name = history.auto_removed_as
                vanished = Vanished(name, at, exit_code, history.by_shutdown)
                self.record_vanished(selector, None if history.stop_was_requested else vanished)
            if history.by_shutdown and history.started_at <= history.signalled_at:  # says nothing of its program
                self.update(container_id, died_at=at, crashes=0)
                return
            runs = (at - history.started_at, *history.runs) if history.died_at < history.started_at <= at else ()
            starts = (history.started_at, *history.starts)[: RUNS_JUDGED + 1] if runs else ()
            ended = EndedRun(length=runs[0] if runs else STEADY, clean=not exit_code)
            requested = 0 <= history.started_at <= max(history.signalled_at, history.own_at)
            crashes = 0 if requested else history.crashes + (not ended.recycled)
            self.update(
                container_id,
                died_at=at,
                runs=runs[:RUNS_JUDGED],
                starts=starts,
                exit_code=exit_code,
                crashes=crashes,
            )

    def expect_removal(self, container: Container, selector: str) -> None:
        """Remember a running container that the engine will remove when it ends."""
        if self.history(container.id).auto_removed_run < container.started_at:
            self.update(container.id, auto_removed_run=container.started_at, auto_removed_as=(selector, container.name))

    def record_removal(self, container_id: str, now: Micros) -> None:
        """Record that a container is gone without a successor.

        Unless an event has explained the removal, or does so later, the container counts as vanished.
        """
        with self._lock:
            history = self.history(container_id)
            (selector, name), run = history.auto_removed_as, history.auto_removed_run
            if history.died_at < run and not history.stop_was_requested and not self.vanished(selector):
                self.record_vanished(selector, Vanished(name, now))

    def vanished(self, selector: str) -> Vanished | None:
        return self._content.vanished.get(selector)

    def record_vanished(self, selector: str, container: Vanished | None) -> None:
        with self._lock:
            others = [each for each in self._content.vanished.items() if each[0] != selector][-VANISHED_MAX:]
            self._content.vanished = dict(others) | ({} if container is None else {selector: container})
            self._dirty = True

    def exit_cause(self, container: Container, now: Micros) -> ExitCause:
        """Why the container's latest run ended, or is about to."""
        history = self.history(container.id)
        timeout = (container.stop_timeout_s + STOP_SLACK_S) * SECOND
        # In a crash loop, the restart policy may begin another run just before our stop arrives.
        raced = container.restart_count and not container.alive and abs(container.started_at - history.own_at) < RACE
        if history.own_run == container.started_at or (raced and history.own_run > 0):
            if not container.alive or now - history.own_at < (container.release_timeout_s + STOP_SLACK_S) * SECOND:
                return history.own_cause
            self.update(container.id, own_run=-1)  # the request never arrived
        if container.state == "exited" and container.start_error:  # it was started since any stop, and that failed
            return ExitCause.EXITED
        ended = now if container.alive else container.finished_at
        if history.signalled_at >= max(container.started_at, ended - timeout):
            if not history.by_shutdown:
                return ExitCause.STOPPED
            return ExitCause.UNKNOWN if container.id in self.doubtful else ExitCause.ENGINE_SHUTDOWN
        if history.died_at >= container.started_at:
            return ExitCause.EXITED
        return ExitCause.UNKNOWN

    def copy_facts(self, selector: str, snapshot: str) -> CopyFacts:
        return self._content.copies.get(selector, {}).get(snapshot, CopyFacts())

    def knows_copy(self, selector: str, snapshot: str) -> bool:
        return snapshot in self._content.copies.get(selector, {})

    def has_copies(self, selector: str) -> bool:
        """Whether the plane has ever taken a snapshot of this workload."""
        return selector in self._content.copies

    def complete_copies(self, selector: str) -> list[str]:
        return [name for name, facts in list(self._content.copies.get(selector, {}).items()) if facts.complete]

    def spent_rooms(self, selector: str, now: Micros) -> list[str]:
        """Return the ids of the workload's copies whose reserved disk space is no longer needed."""
        known = list(self._content.copies.get(selector, {}).items())
        return [name for name, facts in known if 0 < facts.room_until <= now]

    def crash_copies(self, selector: str) -> dict[str, Vanished]:
        """The workload's crashes by the id of the copy that was taken after each, the oldest first."""
        known = list(self._content.copies.get(selector, {}).items())
        return {name: facts.crash for name, facts in known if facts.crash is not None}

    def record_copy(self, selector: str, snapshot: str, **fields: Any) -> None:
        with self._lock:
            known = self._content.copies.setdefault(selector, {})
            known[snapshot] = msgspec.structs.replace(known.get(snapshot, CopyFacts()), **fields)
            self._dirty = True
            self.save()

    def forget_copies(self, selector: str, snapshots: Collection[str]) -> None:
        with self._lock:
            known = self._content.copies.get(selector, {})
            self._content.copies[selector] = {name: facts for name, facts in known.items() if name not in snapshots}
            self._dirty = True

    def images_of_copies(self, selector: str) -> list[str]:
        """The short ids of the images that can read the workload's set-aside copies."""
        return [facts.image for facts in list(self._content.copies.get(selector, {}).values()) if facts.image]

    def container_ids(self) -> set[str]:
        with self._lock:
            return set(self._content.containers)

    def forget(self, container_ids: Collection[str]) -> None:
        with self._lock:
            for container_id in container_ids:
                self._dirty |= self._content.containers.pop(container_id, None) is not None

    def image(self, selector: str, version: str) -> str:
        """The image id or digest reference that last ran healthy as this version, or ""."""
        return self._content.images.get(selector, {}).get(version, "")

    def images(self, selector: str) -> Mapping[str, str]:
        """Return the image that last ran healthy as each version, the oldest first."""
        return self._content.images.get(selector, {})

    def record_image(self, selector: str, version: str, image: str) -> None:
        if self.image(selector, version) != image:
            with self._lock:
                kept = list(self._content.images.get(selector, {}).items())[1 - IMAGES_MAX :]
                self._content.images[selector] = dict([*kept, (version, image)])
                self._dirty = True

    def revisions(self, selector: str) -> Sequence[Revision]:
        """Return the workload's revisions that have served, the latest first."""
        return [served.revision for served in self._content.revisions.get(selector, ())]

    def version_of(self, container: Container) -> str:
        """Return a container's version, with the digest of an equal revision that has served, if any.

        An update thus keeps the digest in its name when another tool creates an equal container from the moved tag.
        """
        own = container.revision
        if labels.ACTION in container.labels or digest_in(own.version):
            return own.version
        specs = labels.specs_of(container.name, container.labels)
        served = (each for spec in specs if self.tagged(spec.selector) for each in self.revisions(spec.selector))
        equal = (each.version for each in served if each.definition == own.definition)
        return next((version for version in equal if same_tag(version, own.version)), own.version)

    def settings(self, selector: str, revision: Revision) -> Mapping[str, str] | None:
        known = self._content.revisions.get(selector, ())
        return next((served.settings for served in known if served.revision == revision), None)

    def record_revision(self, selector: str, revision: Revision, settings: Mapping[str, str]) -> None:
        """Record a revision as the latest one that has served.

        A series of broken revisions does not displace the last two steady ones.
        """
        with self._lock:
            known = self._content.revisions.get(selector, [])
            if not known or known[0].revision != revision:
                latest = next((each for each in known if each.revision == revision), _Served(revision, settings))
                others = [each for each in known if each is not latest]
                steady = [each for each in others if each.steady][:2]
                kept = sorted(others, key=lambda each: each not in steady)[: REVISIONS_MAX - 1]
                self._content.revisions[selector] = [latest, *(each for each in others if each in kept)]
                self._dirty = True

    def record_steady(self, selector: str, revision: Revision) -> None:
        self._mark(selector, revision, "steady")

    def record_recycling(self, selector: str, revision: Revision) -> None:
        self._mark(selector, revision, "recycles")

    def recycling(self, selector: str) -> tuple[Revision, ...]:
        return tuple(each.revision for each in self._content.revisions.get(selector, ()) if each.recycles)

    def record_listening(self, selector: str, found: Listening) -> None:
        with self._lock:
            others = [each for each in self.listened(selector) if each.revision != found.revision]
            self._content.listening[selector], self._dirty = [found, *others[: REVISIONS_MAX - 1]], True
            self.save()

    def listened(self, selector: str) -> Sequence[Listening]:
        """Return how the revisions have answered the port probe, the latest first."""
        return self._content.listening.get(selector, ())

    def _mark(self, selector: str, revision: Revision, flag: str) -> None:
        with self._lock:
            known = self._content.revisions.get(selector, [])
            for index, served in enumerate(known):
                if served.revision == revision and not getattr(served, flag):
                    known[index], self._dirty = msgspec.structs.replace(served, **{flag: True}), True

    def needed_images(self, selector: str, image_of: Callable[[Revision], str]) -> list[str]:
        """The last two images that have served, and the last two that have done so steadily."""
        known = self._content.revisions.get(selector, ())
        groups = (known, [each for each in known if each.steady])
        latest = (list(dict.fromkeys(image_of(each.revision) for each in group))[:2] for group in groups)
        return list(dict.fromkeys(image for images in latest for image in images if image))

    def job_images(self, project: str) -> dict[str, dict[str, Image]]:
        """Return a project's job images, by job and by its service's image id, the latest last."""
        return self._content.job_images.get(project, {})

    def record_job_images(self, project: str, job: str, images: Mapping[str, Image]) -> None:
        with self._lock:
            latest = dict(list(images.items())[-IMAGES_MAX:])
            self._content.job_images[project], self._dirty = self.job_images(project) | {job: latest}, True
            self.save()

    def kept_tags(self, selector: str) -> list[str]:
        return self._content.kept_tags.get(selector, [])

    def record_kept_tags(self, selector: str, tags: list[str]) -> None:
        with self._lock:
            self._dirty |= self.kept_tags(selector) != tags
            self._content.kept_tags[selector] = tags[:IMAGES_MAX]

    def forget_kept_tag(self, selector: str, tag: str) -> None:
        with self._lock:
            self.record_kept_tags(selector, [each for each in self.kept_tags(selector) if each != tag])

    def own_tag_time(self, image_id: str) -> str:
        return self._content.own_tag_times.get(image_id, "")

    def record_own_tag_time(self, image_id: str, time: str) -> None:
        with self._lock:
            self._content.own_tag_times = _with_latest(self._content.own_tag_times, {image_id: time}, TAG_TIMES_MAX)
            self._dirty = True

    def swarm_names(self, selector: str) -> SwarmNames:
        return self._content.swarm_names.get(selector, SwarmNames())

    def record_swarm_names(self, selector: str, latest: SwarmNames) -> None:
        with self._lock:
            known = self.swarm_names(selector)
            self._content.swarm_names[selector] = names = SwarmNames(
                _with_latest(known.versions, latest.versions, IMAGES_MAX),
                _with_latest(known.definitions, latest.definitions, IMAGES_MAX),
            )
            self._dirty |= names != known

    def source(self, image: str) -> str | None:
        """The reference by which an image with this short id can be pulled, "" if it has none, or None if unknown."""
        return self._content.sources.get(image)

    def record_source(self, image: str, reference: str) -> None:
        with self._lock:
            served = (each.revision for known in self._content.revisions.values() for each in known)
            used = {image_in(revision.definition) for revision in served}
            kept = {known: source for known, source in self._content.sources.items() if known in used}
            self._content.sources, self._dirty = {**kept, image: reference}, True

    def defaults(self, image_id: str) -> Defaults | None:
        return self._content.defaults.get(image_id)

    def record_defaults(self, image_id: str, defaults: Defaults, in_use: Collection[str]) -> None:
        with self._lock:
            kept = {image: known for image, known in self._content.defaults.items() if image in in_use}
            self._content.defaults, self._dirty = {**kept, image_id: defaults}, True

    def latest_images(self) -> set[str]:
        """Return the short ids of each workload's last two served images: its own and its rollback target.

        The images that can read a set-aside copy are included too.
        """
        with self._lock:
            served = (
                [image_in(each.revision.definition) for each in known] for known in self._content.revisions.values()
            )
            readers = {image for selector in self._content.copies for image in self.images_of_copies(selector)}
            return readers.union(*(list(dict.fromkeys(images))[:2] for images in served))

    def pulled(self) -> dict[str, str]:
        with self._lock:
            return dict(self._content.pulled)

    def record_pulled(self, image_id: str, reference: str) -> None:
        with self._lock:
            self._content.pulled[image_id], self._dirty = reference, True

    def forget_pulled(self, image_id: str) -> None:
        with self._lock:
            self._dirty |= self._content.pulled.pop(image_id, None) is not None

    def tagged(self, selector: str) -> str:
        return self._content.tagged.get(selector, "")

    def record_tagged(self, selector: str, image_id: str) -> None:
        with self._lock:
            self._content.tagged[selector], self._dirty = image_id, True

    def folders(self, selector: str) -> Mapping[str, KnownFolder]:
        return self._content.folders.get(selector, {})

    def record_folders(self, selector: str, folders: Mapping[str, KnownFolder]) -> None:
        with self._lock:
            if self.folders(selector) != folders:
                self._content.folders[selector], self._dirty = dict(folders), True

    def check(self, selector: str) -> str:
        return self._content.checks.get(selector, "")

    def record_check(self, selector: str, digest: str) -> None:
        with self._lock:
            self._dirty |= self.check(selector) != digest
            self._content.checks[selector] = digest

    def rewrite(self) -> None:
        """Save the file in today's format."""
        self._dirty = True
        self.save()

    def save(self) -> None:
        with self._lock:
            if self._path is None or not self._dirty:
                return
            try:
                self._path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
                with atomic_write(self._path) as file:
                    file.write(msgspec.json.encode(self._content))
                self._dirty = False
            except OSError as error:
                log.warning("cannot save Docker state", path=str(self._path), error=str(error))


def _with_latest(known: Mapping[str, str], latest: Mapping[str, str], count_max: int) -> dict[str, str]:
    return dict([*(each for each in known.items() if each[0] not in latest), *latest.items()][-count_max:])
