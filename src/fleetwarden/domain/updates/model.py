"""The records: what a repository offers, and the state of each service that follows one."""

from collections.abc import Iterable, Mapping
from enum import StrEnum, auto

from msgspec.structs import replace

from fleetwarden.domain.identifiers import Micros
from fleetwarden.domain.image_versions import best_label
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.records import Record
from fleetwarden.domain.specs.follow import FollowBlock, Track

VERSION_LABEL = "version_label"  # in the evidence of an update's request: the label of its image
LABELS_MAX = 20


class Image(Record):
    """A manifest or an index. `platforms` has the digest of each platform's manifest.

    `version` and `source` are the image's own labels, `variable` is the version in its environment, and `built_at` its
    own date or 0.
    `seen_at` is when a followed tag first named it.
    """

    digest: str
    platforms: Mapping[str, str] = {}
    version: str = ""
    source: str = ""
    variable: str = ""
    built_at: Micros = 0
    seen_at: Micros = 0

    @property
    def label(self) -> str:
        """Return its version label, or what stands in for one."""
        return best_label(self.version, self.variable, self.built_at)

    def manifest_for(self, platform: str) -> str:
        """Return the digest of the manifest that runs on `platform`, or ""."""
        if platform in self.platforms:
            return self.platforms[platform]
        family, variant = _split(platform)
        related = ((_split(name), digest) for name, digest in sorted(self.platforms.items(), reverse=True))
        fitting = (digest for (own, level), digest in related if own == family and (not variant or level <= variant))
        return next(fitting, "")

    def is_same_on(self, other: Image, platforms: Iterable[str]) -> bool:
        """Whether both images are identical on these platforms.

        An index gets a new digest when the image of any platform is rebuilt, which other platforms need not follow.
        """
        pairs = [(self.manifest_for(platform), other.manifest_for(platform)) for platform in platforms]
        return self.digest == other.digest or (bool(pairs) and all(mine and mine == theirs for mine, theirs in pairs))


def _split(platform: str) -> tuple[list[str], str]:
    parts = platform.split("/")
    return parts[:2], "".join(parts[2:3])


def offer_key(tag: str, block: FollowBlock) -> str:
    limits = {"include": ",".join(block.include), "exclude": ",".join(block.exclude), "at_most": block.at_most}
    return " ".join([block.track, tag, *(f"{name}={value}" for name, value in limits.items() if value)])


class Ceiling(Record):
    """The version tag with the `digest` of a moving tag, or "". The search holds while `newest` is the newest tag."""

    digest: str
    newest: str
    tag: str


class Offer(Record):
    """The newest image for one running tag and track. `digest` is "" if that is the exact version that runs.

    `strays` are higher tags that were passed over, since their images are much older than the running one.
    """

    tag: str = ""
    digest: str = ""
    problem: str = ""
    note: str = ""
    strays: tuple[str, ...] = ()
    passed_over: str = ""  # see `Update`
    ceiling: Ceiling | None = None


class Repository(Record):
    """The result of the latest poll. After a failed one, `offers` and `images` are older, and `problem` says why.

    `failures` counts the consecutive failed polls, and none is made before `retry_at`, unless somebody asks for it and
    the registry has not `throttled` us.
    """

    name: str
    offers: Mapping[str, Offer] = {}  # by `offer_key`
    images: Mapping[str, Image] = {}  # by digest: those that are offered, run or have failed
    checked_at: Micros = 0
    problem: str = ""
    failures: int = 0
    retry_at: Micros = 0
    throttled: bool = False
    published: Mapping[str, bool] = {}  # by the digest of a running image of unproven origin: the registry has had it


class UpdateState(StrEnum):
    """The update state of a service that follows a registry. Listings use the order of these values."""

    FAILED = auto()  # the new image has failed a watch
    ERROR = auto()  # the registry cannot be asked, or the image cannot be followed
    HELD = auto()  # until somebody changes something
    AVAILABLE = auto()  # and the plane will not propose it
    WAITING = auto()
    UPDATING = auto()
    CURRENT = auto()


class Choice(StrEnum):
    """The decision of a person that holds an update."""

    PAUSED = auto()
    SKIPPED = auto()
    ROLLED_BACK = auto()


class Update(Record):
    """The state of one service. `available` is the pinned reference of the new image, or "".

    `until` is when a wait ends, `approval` the one that it waits for, `verb` what a person can do, and
    `command` the command for that.
    `verified` are the digests of the running image if that has passed the watch of a release that named only its tag.
    `labels` has the version label of each recent image.
    """

    service: str
    group: str = ""
    track: Track
    state: UpdateState = UpdateState.CURRENT
    repository: str = ""
    running: str = ""
    available: str = ""
    version_label: str = ""
    source_label: str = ""
    running_label: str = ""  # this and the next may also come from a variable or a build date
    available_label: str = ""
    between_images: bool = False  # `running_label` may be that of the image which `running` replaces
    notes: str = ""  # the link to the release notes, in which {version} stands for a version
    labels: Mapping[str, str] = {}
    seen_at: Micros | None = None
    reason: str = ""
    until: Micros | None = None
    approval: str = ""
    verb: Verb | None = None
    command: str = ""
    verified: tuple[str, ...] = ()
    urgency: str = ""  # why it should not wait, if policy has delayed it
    choice: Choice | None = None  # its own, or that of a service that it moves with
    moves_with: tuple[str, ...] = ()  # the other services that take the available image together with it
    mislabelled: bool = False  # an invalid label keeps it from following
    passed_over: str = ""  # identifies what its `reason` says that it will never take; each is announced once
    last_known: Update | None = None  # in an error: its state before that, if an image was available then

    def in_state(
        self, state: UpdateState, reason: str, *, until: Micros | None = None, verb: Verb | None = None, ref: str = ""
    ) -> Update:
        """Return the update in this state. `verb` and `ref` name the next step, which is about its own service."""
        command = "" if verb is None else command_of(verb, self.service, ref=ref)
        return replace(self, state=state, reason=reason, until=until, verb=verb, command=command)


def with_urgency(update: Update, before: Update | None) -> Update:
    """Return the update with the urgency that its image has had, since an image that was urgent once stays so."""
    is_same_image = before is not None and before.available == update.available
    return replace(update, urgency=update.urgency or (before.urgency if before and is_same_image else ""))


def with_known_images(update: Update, before: Update | None) -> Update:
    """Add the labels of its running and its new image. A tag that has had two keeps neither.

    The label of a known image does not count, because Compose may recreate an updated service under its earlier tag.
    """
    labels = dict({} if before is None else before.labels)
    running_label = "" if update.between_images else update.running_label
    for version, label in ((update.running, running_label), (update.available, update.available_label)):
        if version and label and labels.setdefault(version, label) != label and label not in labels.values():
            labels[version] = ""
    recent = {*list(labels)[-LABELS_MAX:], update.running}
    labels = {version: label for version, label in labels.items() if version in recent}
    return replace(update, labels=labels, last_known=_last_known(update, before))


def _last_known(update: Update, before: Update | None) -> Update | None:
    """Keep what was available, skipped or failed in view while the registry cannot be asked. Nothing acts on it."""
    if before is None or update.state is not UpdateState.ERROR or update.available or update.running != before.running:
        return None
    return replace(before, labels={}) if before.available else before.last_known
