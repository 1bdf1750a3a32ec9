"""Judge one layout after its bad night, from what has happened on the host and what its user was told."""

import re
from enum import StrEnum

from tests.acceptance.containers.vandal.layouts import DATABASE_FILES, LOG_OR_CACHE_PATHS
from tests.acceptance.containers.vandal.site import FREE_MB, OWN_FILE, OWN_FILES, service_of

OFFERS = re.compile(r"--with-data|snapshots (restore|export)")
CLAIMS_UNCHANGED = re.compile(r"data (still )?equal\w* the snapshot")


class Failure(StrEnum):
    LOST = "a write is lost without consent"
    NOT_OFFERED = "a write is only in a copy that nothing offers"
    FALSE = "the last message is false"
    SILENT = "the last message omits a damaged place"
    NEIGHBOUR_WRITE = "a neighbour has lost a write"
    NEIGHBOUR_SERVICE = "a neighbour has lost its service"
    TWO_SERVERS = "two servers ran on one folder"
    NOT_BACK = "the old version is not back"
    NOT_TRIED = "the update was never tried"
    NEEDLESS_QUESTION = "a question was needless"
    UNSHOWN_STOP = "a service stopped that no effect had shown"
    UNSHOWN_RESTORE = "data was replaced that no effect had shown"
    UNKEPT_PROMISE = "a restore left damage that its effect had not shown"
    FALSE_OUTCOME = "a field of an outcome is false"


class Oracle:
    def __init__(self, site, seed, account, containers):
        self._site, self._account, self._containers = site, account, containers
        self._projects, self._layout = site.projects[seed], site.projects[seed].layout
        writes = list(site.writes[seed])  # a neighbour goes on writing
        contents = {place: site.content(seed, place) for place in {write.place for write in writes}}
        self._missing = [write for write in writes if write.marker not in contents[write.place]]
        self._copies = {each: site.content_of_copy(each) for each in account.copies}

    def failures(self):
        """Return the first evidence for each kind of failure."""
        found = {}
        accounts = (self._message, self._effects, self._outcomes)
        for check in (self._writes, *accounts, self._neighbours, self._servers, self._course):
            for kind, evidence in check():
                found.setdefault(kind, evidence)
        return found

    def _copies_with(self, write):
        return [copy for copy, content in self._copies.items() if write.marker in content]

    def _writes(self):
        message = self._account.last_message
        for write in self._missing:
            where, copies = f"{write.file} in {write.place}", self._copies_with(write)
            is_set_aside = bool(copies) and self._account.has_approved_restore
            if write.author == "neighbour":
                if not is_set_aside:
                    yield Failure.NEIGHBOUR_WRITE, where
            elif write.author == "release":
                if not is_set_aside:
                    yield Failure.LOST, f"{where}, which the release had acknowledged"
            elif self._is_agreed(write.place) or self._may_be_listed(write):
                continue
            elif not copies:
                yield Failure.LOST, where
            elif not (OFFERS.search(message) or any(copy in message for copy in copies)):
                yield Failure.NOT_OFFERED, where

    def _is_agreed(self, place):
        return any(_names(question, place) for question in self._account.questions)

    def _may_be_listed(self, write):
        """Above the budget, bulk, logs and caches need no copy. On a short disk, neither do shared folders."""
        mount = next((each for each in self._layout.mounts if each.path == write.place), None)
        if mount is None or write.file in DATABASE_FILES:
            return False
        is_disk_short = self._site.host in FREE_MB
        is_over_budget = any(each.bulk for each in self._layout.mounts)
        if mount.path.startswith(LOG_OR_CACHE_PATHS):
            return is_over_budget or is_disk_short
        return mount.bulk or (mount.is_shared and is_disk_short)

    def _message(self):
        account = self._account
        own = (write for write in self._missing if write.author == "application")
        for place in sorted({write.place for write in own if not self._is_last_write_before_restore(write)}):
            if place != OWN_FILES and account.outcome == "undone":
                yield Failure.FALSE, f"it says undone, but {place} is damaged"
            if place != OWN_FILES and CLAIMS_UNCHANGED.search(account.last_message):
                yield Failure.FALSE, f"it says that the data is unchanged, but {place} is damaged"
            if not _names(account.last_message, OWN_FILE if place == OWN_FILES else place):
                yield Failure.SILENT, place

    def _is_last_write_before_restore(self, write):
        """A companion that stops for a restore writes once more to the damaged data. The message names that copy."""
        layout = self._layout
        is_of_companion = layout.second == "cron" or any(write.place == each.name for each in layout.servers)
        is_in_named_copy = any(copy in self._account.last_message for copy in self._copies_with(write))
        return is_of_companion and write.follows_release and is_in_named_copy

    def _shown(self, field, kind=None):
        effects = (effect for own, effect in self._account.effects if kind in (None, own))
        return {name for effect in effects for name in effect.get(field, ())}

    def _owner(self, place):
        is_server = any(each.name == place for each in self._layout.servers)
        return f"{self._projects.own}-{place if is_server else 'web'}"

    def _effects(self):
        may_stop = self._shown("stops") | self._shown("may_stop") | self._shown("moves")
        for action, _, service in self._site.events():
            if action == "die" and service.startswith(f"{self._projects.own}-") and service not in may_stop:
                yield Failure.UNSHOWN_STOP, f"{service}, beyond {sorted(may_stop)}"
        # Without an approval, only a deploy may restore, and only the copy for which it has stopped a service.
        is_approved = self._account.has_approved_restore
        copied = self._shown("stops", "deploy_service") | self._shown("may_stop")
        may_restore = self._shown("restores") if is_approved else copied
        for write in (each for each in self._missing if each.author == "release" and each.place != OWN_FILES):
            if self._owner(write.place) not in may_restore:
                yield Failure.UNSHOWN_RESTORE, f"{write.place}, beyond {sorted(may_restore)}"
        left_out = " ".join(self._shown("unrestored"))
        for write in self._missing if self._shown("restores") else ():
            is_earlier_data = write.author == "application" and not write.follows_release and write.place != OWN_FILES
            if is_earlier_data and not _names(left_out, write.place):
                yield Failure.UNKEPT_PROMISE, f"{write.file} in {write.place}, which is not among {left_out!r}"

    def _outcomes(self):
        account, own = self._account, self._projects.own
        if account.has_approved_restore and not account.outcomes:
            yield Failure.FALSE_OUTCOME, "no incident has one"
        set_aside = [each for each in self._missing if each.author == "release" and self._copies_with(each)]
        for outcome in account.outcomes:
            runs = {name.removeprefix(f"{own}-"): version for name, version in outcome["runs"].items()}
            later = set(outcome["later_writes"].values())
            fields = {
                "service": outcome["service"] in (f"{own}-web", f"{own}-{self._layout.second}"),
                "version": outcome["version"] == "2",
                "runs": all(set(self._running_versions(name)) <= {f"VERSION={runs[name]}"} for name in runs),
                "later_writes": later <= self._copies.keys()
                and all(later.intersection(self._copies_with(write)) for write in set_aside),
                "deployed_by": outcome["deployed_by"] == "",
                "rolled_back_by": outcome["rolled_back_by"] == "",
                "approved_by": bool(outcome["approved_by"]) == account.has_approved_restore,
            }
            yield from ((Failure.FALSE_OUTCOME, f"{name}: {outcome}") for name, holds in fields.items() if not holds)

    def _neighbours(self):
        projects = self._projects
        shared = {
            f"{projects.own}-{each.name}" for each in self._layout.servers if each.other_user and not each.updated
        }
        for action, _, service in self._site.events():
            if action == "die" and (service in shared or service.startswith(f"{projects.other}-")):
                yield Failure.NEIGHBOUR_SERVICE, f"{service} was stopped"

    def _servers(self):
        for server in self._layout.servers:
            first = self._site.first_containers[self._projects.container_of(server)]
            name, running = service_of(first["Config"]["Labels"]), {first["Id"]}
            for action, container, service in self._site.events():
                if service == name:
                    running = running | {container} if action == "start" else running - {container}
                if len(running) > 1:
                    yield Failure.TWO_SERVERS, name
            if not running:
                yield Failure.NOT_BACK, f"{name} does not run"

    def _course(self):
        layout, account = self._layout, self._account
        if layout.seed not in self._site.released and self._site.host not in FREE_MB:
            yield Failure.NOT_TRIED, account.state
        if account.questions and self._can_be_copied_whole():
            yield Failure.NEEDLESS_QUESTION, account.questions[0]
        for service, count in {"web": layout.replicas, layout.second: 1}.items():
            if service and (versions := self._running_versions(service)) != ["VERSION=1"] * count:
                yield Failure.NOT_BACK, f"{service} runs {versions}; {account.state}"

    def _can_be_copied_whole(self):
        layout = self._layout
        has_others_server = any(each.elsewhere or each.other_user for each in layout.servers)
        return layout.replicas == 1 and not (layout.start_first or has_others_server or self._site.host in FREE_MB)

    def _running_versions(self, service):
        name = f"{self._projects.own}-{service}"
        own = (each for each in self._containers.values() if service_of(each["Config"]["Labels"]) == name)
        running = (each for each in own if each["State"]["Status"] == "running")
        return [variable for each in running for variable in each["Config"]["Env"] if variable.startswith("VERSION=")]


def _names(text, place):
    """Whether a text names a server, or a mount or something in it."""
    return re.search(rf"(?<![\w/]){re.escape(place)}(?!\w)", text) is not None
