"""Read from the store what the planner needs to know about the services that follow a registry."""

from collections.abc import Collection, Iterator, Mapping, Sequence

from msgspec.structs import replace

from fleetwarden.controllers.state import consents
from fleetwarden.controllers.state.application_reports import parts_of, record_of, reported
from fleetwarden.controllers.state.image_verdicts import quarantined_digests
from fleetwarden.controllers.state.update_holds import hold_of_quarantine
from fleetwarden.domain.actions import Kind, Source
from fleetwarden.domain.fleet import Fleet
from fleetwarden.domain.identifiers import SECOND, Micros
from fleetwarden.domain.images import digest_in, parse_reference
from fleetwarden.domain.lifecycles import OPEN_RECORDS, Phase
from fleetwarden.domain.next_steps import Verb, command_of
from fleetwarden.domain.releases.applications import application_of
from fleetwarden.domain.releases.history import History, Origin
from fleetwarden.domain.releases.turns import Join, next_turn
from fleetwarden.domain.rollout_waits import Wait
from fleetwarden.domain.updates.attempts import Attempt, Change, attempt_of, change_of, release_of_tag
from fleetwarden.domain.updates.candidates import Follower, compared, same_image
from fleetwarden.domain.updates.grouping import ApplicationUpdate
from fleetwarden.domain.updates.model import Repository, Update, UpdateState
from fleetwarden.domain.updates.offers import Candidate, FirstHost, Offers
from fleetwarden.domain.updates.unprotected import expected
from fleetwarden.domain.watches.watch import Quarantine
from fleetwarden.ports.stores import Tx

GATHERING: Micros = 30 * SECOND  # for the members of an application to begin


class OfferReader:
    """The reads of one transaction. `requested_at` is when somebody last asked for a check."""

    def __init__(self, tx: Tx, fleet: Fleet, requested_at: Micros, first_host: str) -> None:
        self._tx, self._fleet, self._requested_at, self._first_host = tx, fleet, requested_at, first_host
        self._quarantines = quarantined_digests(tx)
        self._open = tx.releases.open()
        self._records = tx.outbox.in_state(*OPEN_RECORDS)
        self._changes = {name: change_of(None, each.watched) for name, each in self._open.items()}
        for name in {each.request.target for each in self._records}:
            if (record := tx.outbox.rollout_of(name) or tx.outbox.open_of(name)) is not None:
                self._changes[name] = change_of(record, None)

    def offers(
        self, followers: Sequence[Follower], repositories: Mapping[str, Repository], before: Mapping[str, Update]
    ) -> Offers:
        """Return the offers to these followers. `before` has their stored states."""
        candidates = {}
        for follower in followers:
            name, repository = follower.service.name, repositories.get(follower.reference.repository)
            update = self._compared(follower, repository, before.get(name))
            history = History(service=name)
            candidates[name] = Candidate(follower=follower, update=update, repository=repository, history=history)
        return Offers(
            fleet=self._fleet,
            candidates=candidates | self._in_detail(Offers(fleet=self._fleet, candidates=candidates)),
            changes=self._changes,
            rolling_out=len(self._rolling_out()),
            first_host=FirstHost(host=self._first_host, away=self._away(candidates)),
        )

    def joining(self, offers: Offers) -> Iterator[ApplicationUpdate]:
        """Yield each member that has yet to begin its part of a running release."""
        tx, parts = self._tx, (each.rolling or each.watched for each in self._open.values())
        running = {each.application: each for each in parts if each and each.application and not each.is_rollback}
        for key, release in running.items():
            if (application := reported(tx, key)) is None or (record := record_of(tx, release)) is None:
                continue
            for part in application.record.application.members:
                turn, member = next_turn(application, part.name, tx.now()), offers.candidates.get(part.name)
                if member is None or not isinstance(turn, Join | Wait):
                    continue
                stopped = "" if member.is_running else "it is not running"
                yield ApplicationUpdate(
                    members=(replace(member, update=replace(member.update, available=part.version)),),
                    release=application.record.application,
                    joins=record.request,
                    waits_for=turn.text if isinstance(turn, Wait) else stopped,
                    is_gathering=part.stepped and tx.now() < release.at + GATHERING,
                )

    def _compared(self, follower: Follower, repository: Repository | None, known: Update | None) -> Update:
        """Return what the registry offers the follower, or else the state of the image that it runs."""
        update, image = compared(follower, repository, self._tx.now())
        if repository is not None and image is not None:
            rows = self._quarantines.items()
            row = next((row for digest, row in rows if same_image(image, [digest], follower, repository)), None)
            if row is None:
                return update
            failed = update.in_state(UpdateState.FAILED, hold_of_quarantine(row).reason)
            return replace(failed, verb=Verb.CLEAR_QUARANTINE, command=command_of(Verb.CLEAR_QUARANTINE, row.service))
        if (row := self._quarantine_of(follower)) is not None:
            where = "" if row.service == update.service else f" on {row.service}"
            reason = f"it runs an image that has failed{where}: {row.reason[:200]}"
            return update.in_state(UpdateState.FAILED, reason, verb=Verb.EXPLAIN)
        return self._running_newest(follower, update, known)

    def _running_newest(self, follower: Follower, update: Update, known: Update | None) -> Update:
        """Return the state of a service that is offered nothing. Its history is read only if that may have changed."""
        digests = follower.image.digests
        is_settled = known is not None and _without_memory(known, update) == update
        if known is not None and is_settled and known.verified == digests:
            return known
        if not follower.reference.digest:
            release = release_of_tag(self._tx.releases.of(update.service), follower)
            return replace(update, verified=digests) if release and release.verified else update
        change = self._changes.get(update.service, Change())
        is_updating = digest_in(change.version) == follower.reference.digest and update.state is not UpdateState.ERROR
        return update.in_state(UpdateState.UPDATING, change.reason) if is_updating and not is_settled else update

    def _quarantine_of(self, follower: Follower) -> Quarantine | None:
        return next(filter(None, map(self._quarantines.get, follower.image.digests)), None)

    def _in_detail(self, offers: Offers) -> dict[str, Candidate]:
        """Return the candidates that an offer concerns, each with its history, its approvals and its attempt."""
        digests = {
            each.name: digest
            for digest, offered in offers.offered.items()
            for each in (*offered, *offers.running.get(digest, ()))
        }
        sets = {each.follower.block.set for offered in offers.offered.values() for each in offered} - {""}
        in_sets = {name for each in sets for name in offers.sets.get(each, ()) if name in offers.candidates}
        if not (names := sorted(in_sets.union(digests))):
            return {}
        tx, found = self._tx, {}
        histories, opened = tx.releases.these(names), tx.approvals.open_of_each(names)
        offered = (each for cohort in offers.offered.values() for each in cohort)
        faults = {} if all(each.follower.observed.ready for each in offered) else tx.faults.all()
        for name in names:
            member, change = offers.candidates[name], self._changes.get(name, Change())
            history, attempt = histories.get(name, member.history), Attempt()
            approvals = tuple(each for each in opened.get(name, ()) if each.request.kind == Kind.DEPLOY)
            if name in digests:
                awaited = "" if member.is_offered else self._awaited(history)
                attempt = attempt_of(member.follower, digests[name], history, change, approvals, awaited)
            record = expected(member.follower.observed, history, self._fleet.services) or member.protection
            found[name] = replace(
                member,
                protection=record,
                accepted=consents.always(tx, name) if record.gaps or record.paths else (),
                history=history,
                attempt=attempt,
                change=change,
                approvals=approvals,
                failing_since=fault.since if (fault := faults.get(name)) and not fault.waits_for else None,
                runs_failed_image=self._quarantine_of(member.follower) is not None,
                released_with=self._released_with(history) if name in in_sets else {},
                checked_at=self._checked_at(member.repository),
            )
        return found

    def _awaited(self, history: History) -> str:
        """Return a member of the service's last release that has no verdict yet, or ""."""
        release = history.latest
        if release is None or release.is_rollback or not release.application:
            return ""
        parts = parts_of(self._tx, release)
        return next((name for name, each in parts.items() if each.phase in (Phase.ROLLING, Phase.WATCHING)), "")

    def _released_with(self, history: History) -> dict[str, str]:
        """Return the version that the service's last release was to bring to each member of its application."""
        release = history.latest
        record = self._tx.applications.get(release.application) if release and release.is_deploy else None
        return {} if record is None else {each.name: each.version for each in record.application.members}

    def _checked_at(self, polled: Repository | None) -> Micros:
        """Return when a check was requested, or 0 until its poll has answered: a held image may have a successor."""
        awaited = polled is not None and polled.checked_at < self._requested_at and not polled.throttled
        return 0 if awaited else self._requested_at

    def _rolling_out(self) -> set[str]:
        """Return the updates that are rolling out, also on an orchestrator. An application counts once."""
        requests = (each.request for each in self._records if not (each.rollout and each.rollout.awaits_approval))
        own = ((each.target, application_of(each)) for each in requests if each.source == Source.FOLLOW)
        watched = ((name, each.watched) for name, each in self._open.items())
        unready = (
            each.application or name
            for name, each in watched
            if each and each.origin is Origin.FOLLOW and each.ready_at is None
        )
        return {*unready, *(name if application is None else application.id for name, application in own)}

    def _away(self, observed: Collection[str]) -> dict[str, str]:
        """Return, by repository, a service of the first host that cannot be observed."""
        fleet, host, away = self._fleet, self._first_host, {}
        unobserved = (name for name in fleet.index.followers if name not in observed)
        own = [name for name in unobserved if host and fleet.services[name].host == host]
        for name, history in self._tx.releases.these(own).items() if own else ():
            last = history.current
            if last is not None and (reference := parse_reference(last.revision.version)) is not None:
                away[reference.repository] = name
        return away


def _without_memory(known: Update, fresh: Update) -> Update:
    """Return a stored state without what it has kept from earlier passes."""
    return replace(known, verified=(), labels={}, passed_over=fresh.passed_over)
