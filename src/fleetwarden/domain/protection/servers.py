"""Find the database servers that an application uses, and decide which of them stop with it.

A companion is stopped and may be rewound. So a server is one only while no user outside the application has been seen.
A published port or a common network alone is no such user.
"""

from collections.abc import Iterable, Iterator, Sequence

from msgspec.structs import replace

from fleetwarden.domain.images import same_tag
from fleetwarden.domain.protection import names
from fleetwarden.domain.protection.facts import Facts
from fleetwarden.domain.protection.layout import Examination, Reach, Role, Workload
from fleetwarden.domain.protection.record import COMPANION_PREFIX, Cause, Place, place, server_name

_THE_HOST = ("host.docker.internal", "host.containers.internal", *names.LOCAL_HOSTS)


class Servers:
    """The servers of one application. `places` has one for each, and `companions` all that stops for their copy."""

    def __init__(self, facts: Facts) -> None:
        self._facts, self._host, self._members = facts, facts.host, facts.members
        self._project = self._host.project_of(facts.own)
        awaited = {name for each in self._members for name in each.depends_on}
        jobs = (each for each in self._project if each.role is Role.JOB and each.service in awaited)
        self._users = [*self._members, *jobs]
        self.linked = self._linked()
        unclaimed = self._unclaimed()
        self.linked += [each for each in unclaimed if self._is_only_possible_user(each)]
        self.reachable = [each for each in unclaimed if each not in self.linked]
        self._servers = [each for each in self.linked if self._is_server(each)]
        self.companions: list[Workload] = []
        self.places = [*map(self._place_of, self._one_of_each(self._servers)), *self._elsewhere()]
        self.places += [place(self._name_of(each), Cause.REACHABLE) for each in self._one_of_each(self.reachable)]

    # Which they are

    def _examination(self, workload: Workload) -> Examination:
        return self._facts.examined.get(workload.id, Examination())

    def _linked(self) -> list[Workload]:
        """Return the services that a member depends on, names or is connected to."""
        found = [each for user in self._users for each in (*self._configured_dependencies(user), *self._contacts(user))]
        found += [each for each in self._project if each.service in self._facts.known_servers]
        services = (each for each in found if each.role is Role.SERVICE and each not in self._members)
        return list({each.id: each for each in services}.values())

    def _unclaimed(self) -> list[Workload]:
        """Return the servers with data that the application can reach, and of which no user at all is known.

        A configuration file may name one, and many applications connect only for the length of a request.
        """
        own = self._facts.own
        near = (each for each in self._host.servers if each.mounts and not each.networks.isdisjoint(own.networks))
        unlinked = [each for each in near if each.is_active and each not in self.linked and each not in self._members]
        if not unlinked or own.looks_like_server or own.is_proxy:
            return []
        return [each for each in unlinked if own in self._host.reaching(each) and not self._other_users(each)]

    def _is_only_possible_user(self, server: Workload) -> bool:
        others = (each for each in self._host.reaching(server) if each.role is Role.SERVICE)
        return all(each in self._members or each.looks_like_server or each.is_proxy for each in others)

    def _configured_dependencies(self, user: Workload) -> list[Workload]:
        needed = (each for each in self._project if each.service in user.depends_on)
        named = [*needed, *self._host.named_by(user)]
        if any(name in _THE_HOST for name in user.database_hosts if self._reaches_host(user, name)):
            named += [each for each in self._project if each.reach is not Reach.NOWHERE and self._is_server(each)]
        return named

    @staticmethod
    def _reaches_host(user: Workload, name: str) -> bool:
        return user.in_host_network or name not in names.LOCAL_HOSTS

    def _contacts(self, workload: Workload) -> list[Workload]:
        """Return the containers with which either side's probe has seen it exchange packets."""
        seen_there = (other for other, seen in self._facts.examined.items() if workload.id in seen.contacts)
        ids = sorted({*self._examination(workload).contacts, *seen_there})
        return [self._host.by_id[each] for each in ids if each in self._host.by_id]

    def _is_server(self, workload: Workload) -> bool:
        if workload.looks_like_server or self._examination(workload).is_server:
            return True
        if workload in self._project and workload.service in self._facts.known_servers:
            return True
        return any(not workload.aliases.isdisjoint(each.database_hosts) for each in self._users)

    def _is_own(self, server: Workload) -> bool:
        return bool(server.project and server.service) and server.project == self._facts.own.project

    def _name_of(self, server: Workload) -> str:
        return server_name(server.service if self._is_own(server) else server.service_name or server.name)

    @staticmethod
    def _one_of_each(servers: Iterable[Workload]) -> list[Workload]:
        return list({(each.project, each.service or each.name): each for each in servers}.values())

    def _elsewhere(self) -> Iterator[Place]:
        """Yield the servers that are no containers of this engine."""
        has_published_server = any(each.reach is not Reach.NOWHERE for each in self._servers)
        for user in self._users:
            for name in user.database_hosts:
                is_known = bool(self._host.resolved(name, user)) or name in user.aliases
                is_own_port = name in _THE_HOST and has_published_server
                if self._reaches_host(user, name) and not (is_known or is_own_port):
                    yield self._uncopied_place(server_name(name), Cause.ELSEWHERE)
            if not self._servers:
                for variable in user.indirect_addresses:
                    yield self._uncopied_place(server_name(f"in {variable}"), Cause.ELSEWHERE)
        is_configured = any(not self._host.resolved(name, user) for user in self._users for name in user.database_hosts)
        for user in () if is_configured else self._users:  # the address of a named host would only ask again
            for address in self._examination(user).servers:
                yield replace(self._uncopied_place(server_name(address), Cause.ELSEWHERE), found=True)

    def _uncopied_place(self, name: str, why: Cause, detail: str = "") -> Place:
        """Return a place that gets no copy. A setting that switches copies off replaces `why` as the cause."""
        answer = self._facts.uncopied
        return place(name, answer) if answer in (Cause.SWITCHED_OFF, Cause.REVERSIBLE) else place(name, why, detail)

    # Which stop with the application

    def _place_of(self, server: Workload) -> Place:
        """Decide on one server. If it is copied, add it and its other users in the application to the companions."""
        name = self._name_of(server)
        if not self._is_own(server):
            return self._uncopied_place(name, Cause.ELSEWHERE)
        if why := self._obstacle(server):
            return self._uncopied_place(name, why)
        seen, others = self._examination(server), self._other_users(server)
        if outsider := next((each for each in others if not self._may_accompany(each)), None):
            return self._uncopied_place(name, Cause.OTHER_USER, outsider.name)
        if seen.clients and not any(each.in_host_network for each in self._members):
            return self._uncopied_place(name, Cause.OTHER_USER, f"a client at {seen.clients[0]}")
        if seen.databases > 1:
            return self._uncopied_place(name, Cause.SEVERAL_DATABASES)
        if seen.failure:
            return self._uncopied_place(name, Cause.UNEXAMINED, seen.failure)
        self.companions += [server, *(each for each in others if each not in self._servers)]
        folders = {each.source: each.destination for each in server.mounts if not names.is_host_tree(each.source)}
        paths = tuple(f"{COMPANION_PREFIX}{server.service}{each}" for each in sorted(folders.values()))
        is_public = Reach.OTHER_HOSTS in (server.reach, seen.reach)
        return place(name, Cause.PUBLIC_PORT if is_public else None, paths=paths)

    def _obstacle(self, server: Workload) -> Cause | None:
        """Return what keeps a server of the project from being copied, whoever uses it."""
        if not any(not names.is_host_tree(each.source) for each in server.mounts):
            return Cause.IN_MEMORY if names.is_in_memory(server.image) else Cause.NO_VOLUME
        if self._facts.uncopied is not None:
            return self._facts.uncopied
        if self._facts.declared or self._facts.is_declared_elsewhere:
            return Cause.ONLY_PATHS
        if self._is_off_limits(server):
            return Cause.OFF_LIMITS
        return Cause.UNSTOPPABLE if server.in_host_network or not self._stops_alone(server) else None

    def _is_off_limits(self, workload: Workload) -> bool:
        return workload.is_protected or any(each in self._facts.off_limits for each in workload.selectors)

    def _stops_alone(self, workload: Workload) -> bool:
        """Whether it is the only replica of a Compose service, and can be stopped and started without harm."""
        replicas = sum(each.service == workload.service for each in self._project)
        is_tied = workload.is_removed_at_stop or workload.joins or self._host.joining(workload)
        return bool(workload.service) and replicas == 1 and not is_tied

    def _other_users(self, server: Workload) -> list[Workload]:
        """Return the containers besides the members that have been seen to use a server, whether or not they run."""
        waiting = (each for each in self._host.project_of(server) if server.service in each.depends_on)
        found = [
            *(each for each in waiting if not each.is_proxy),
            *self._host.naming(server),
            *self._contacts(server),
            *(each for mount in server.mounts for each, _ in self._host.mounting(mount.source)),
        ]

        def is_other(each: Workload) -> bool:
            sharers = self._host.joining(each)  # their packets come from its address
            is_of_application = each in self._members or (sharers and all(by in self._members for by in sharers))
            is_own_job = each.role is Role.JOB and each.project == server.project
            return each is not server and each.role is not Role.HELPER and not (is_of_application or is_own_job)

        return list({each.id: each for each in found if is_other(each)}.values())

    def _may_accompany(self, user: Workload) -> bool:
        """Whether another user of the data is a part of the application, and may be stopped for the copy."""
        if not user.project or user.project != self._facts.own.project:
            return False
        if (
            self._is_off_limits(user)
            or not self._stops_alone(user)
            or names.is_download_client(user.image, user.service)
        ):
            return False
        if user in self._servers or self.has_image_of_member(user):
            return True
        if user.is_proxy:  # it may serve other applications too
            return False
        needing = [each for each in self._members if user.service in each.depends_on]
        if any(each.is_proxy for each in needing):  # it is a proxy's backend
            return False
        return bool(needing) or any(each.service in user.depends_on for each in self._members)

    def has_image_of_member(self, other: Workload) -> bool:
        same_id = (bool(each.image_id) and each.image_id == other.image_id for each in self._members)
        return any(same_id) or any(same_tag(each.image, other.image) for each in self._members)

    def sharing_folders(self, candidates: Sequence[Workload]) -> list[Workload]:
        """Return the writers to the members' folders that run a member's image, and so stop with the members."""
        services = (each for each in candidates if each.role is Role.SERVICE)
        return [each for each in services if self.has_image_of_member(each) and self._may_accompany(each)]
