"""Corrections: the wrong results of earlier releases, and the services that behave differently for them.

`doctor` lists them for information, since the new behaviour is the right one. A substrate reports those that only it
can recognise in its own diagnosis.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from pathlib import Path

from fleetwarden.app.diagnostics.checks import Finding
from fleetwarden.app.diagnostics.upgrades import release_number
from fleetwarden.domain.actions import Source
from fleetwarden.domain.autoscaling import averages
from fleetwarden.domain.availability.judgement import Availability, judge
from fleetwarden.domain.events.workloads import HasWorkload
from fleetwarden.domain.fleet import Mode, ObservedService, Service
from fleetwarden.domain.policy.commands import addresses_operators
from fleetwarden.domain.records import Record
from fleetwarden.domain.secret_values import argument_variables
from fleetwarden.domain.signals.model import Aggregation, Definition
from fleetwarden.domain.signals.parser import PUSHED, SignalsDocument
from fleetwarden.ports.configuration import Configuration

__all__ = ["CORRECTIONS", "Correction", "Subject", "examine_corrections"]

NAMED_MAX = 50


class Subject(Record):
    """A service, with everything that decides whether a correction affects it."""

    service: Service
    observed: ObservedService | None
    configuration: Configuration
    signals: SignalsDocument
    has_pager: bool = False  # among the notification targets


class Correction(Record):
    """`release` is the first one with the right result. Its upgrade note in the changelog names `code`."""

    code: str
    release: str
    wrong: str
    right: str
    affects: Callable[[Subject], bool]


def _signals(subject: Subject) -> Iterator[Definition]:
    for target in subject.service.scaling.signals if subject.service.scaling else ():
        if found := subject.signals.definition(subject.service.name, target.signal):
            yield found


def _averages(subject: Subject) -> Iterator[Definition]:
    """The service's per-replica signals that leave `aggregated` out."""
    for each in _signals(subject):
        if each.aggregation is Aggregation.PER_REPLICA and not (each.aggregated or each.unaggregated):
            yield each


def _runs_containers(subject: Subject) -> bool:
    """Whether the plane itself pulls its images and recreates its containers."""
    return subject.service.capabilities.resolves_tags


def _has_port_check(subject: Subject) -> bool:
    """Whether its next release would have to answer on a published port."""
    return subject.observed is not None and bool(subject.observed.listened)


def _takes_snapshots(subject: Subject) -> bool:
    return _runs_containers(subject) and subject.service.rollout.snapshot is not None


def _runs_without_files(subject: Subject) -> bool:
    """Whether `up --from` has generated its configuration from variables."""
    return subject.service.source == "labels"


def _has_container_data(subject: Subject) -> bool:
    return _runs_containers(subject) and subject.observed is not None and subject.observed.has_volume


def _may_hold_data(subject: Subject) -> bool:
    service, observed = subject.service, subject.observed
    by_default = service.capabilities.adopts and service.rollout.reversible is None
    return by_default and bool(
        service.depends_on or (observed is not None and (observed.has_volume or observed.needs_volume))
    )


def _may_refuse_commands(subject: Subject) -> bool:
    service, policy = subject.service, subject.configuration.policy
    if service.follow and service.group:  # it may share a quarantine with another group
        return True
    return any(
        rule.group in ("", service.group) and rule.substrate in ("", service.substrate)
        for rule in (*policy.index.for_target(service.name), *policy.callers.for_target(service.name))
        if rule.per_caller or rule.source == Source.RECONCILER or addresses_operators(rule)
    )


def _is_live(subject: Subject) -> bool:
    return subject.service.mode is Mode.LIVE


def _has_pager(subject: Subject) -> bool:
    return subject.has_pager


def _is_followed(subject: Subject) -> bool:
    return subject.service.follow is not None


def _is_discovered(subject: Subject) -> bool:
    selectors = subject.configuration.last_good_fleet.selectors
    by_selector = any(subject.service.source == f"{each.file}:{each.line}" for each in selectors)
    return by_selector or _runs_without_files(subject)


def _has_linked_folder(subject: Subject) -> bool:
    folder = Path(getattr(subject.service.spec, "cwd", "/"))
    return folder.resolve() != folder


def _gives_secrets_in_command(subject: Subject) -> bool:
    """Any workload may do so if its command is not declared here."""
    command = getattr(subject.service.spec, "command", None)
    return command is None or bool(argument_variables(command))


CORRECTIONS = (
    Correction(
        code="last_sender",
        release="0.2.0",
        wrong="only the newest sample of several senders counted",
        right="they are summed or averaged",
        affects=lambda subject: any(each.source == PUSHED for each in _signals(subject)),
    ),
    Correction(
        code="held_release",
        release="0.2.0",
        wrong="approved deploys could need a second approval, and a storm held their rollbacks",
        right="both go ahead",
        affects=lambda subject: bool(subject.service.version),
    ),
    Correction(
        code="restart_before_rollback",
        release="0.3.0",
        wrong="a failed release was restarted while its rollback was due",
        right="it is only rolled back",
        affects=lambda subject: bool(subject.service.version),
    ),
    Correction(
        code="partial_average",
        release="0.3.0",
        wrong="the load of the replicas that report was taken for that of all",
        right="a series, or one of several senders, counts as one replica unless the signal has aggregated: true",
        affects=lambda subject: any(each.file and not averages.aggregates(each.query) for each in _averages(subject)),
    ),
    Correction(
        code="pushed_mean",
        release="0.4.0",
        wrong="a pushed mean could count as one replica, which stopped autoscaling",
        right="a signal's only sender reports the mean, unless it names a replica or the signal has aggregated: false",
        affects=lambda subject: any(each.source == PUSHED for each in _averages(subject)),
    ),
    Correction(
        code="silent_outage",
        release="0.4.0",
        wrong="an outage without a failed replica sent no page, and could pass a watch",
        right="it pages after 60 seconds, and passes none",
        affects=_is_live,
    ),
    Correction(
        code="lost_network",
        release="0.4.0",
        wrong="a container that had lost a network counted as up, and was replaced without that network",
        right="it is down, and its deploy requires approval",
        affects=lambda subject: bool(
            subject.observed and any(each.disconnected for each in subject.observed.instances)
        ),
    ),
    Correction(
        code="missing_folder",
        release="0.4.0",
        wrong="a repair, rollback or scale-up started it on an empty folder if the source of its bind mount was gone",
        right="it waits for a person, unless it has rollout.reversible: true",
        affects=_has_container_data,
    ),
    Correction(
        code="interrupted_save",
        release="0.4.0",
        wrong="a release killed it after 10 seconds, also while it saved its data",
        right="it gets 60, unless it declares a stop timeout",
        affects=_has_container_data,
    ),
    Correction(
        code="interrupted_start",
        release="0.4.0",
        wrong="a migration or recovery was stopped once its health check failed",
        right="a start that may hold data gets 15 minutes, unless it has rollout.reversible: true",
        affects=_may_hold_data,
    ),
    Correction(
        code="spent_restarts",
        release="0.4.0",
        wrong="restarts that did not help used up their rate limit within a minute",
        right="the last ones are saved for later",
        affects=_is_live,
    ),
    Correction(
        code="presumed_job",
        release="0.4.0",
        wrong="a workload that had exited and only looked like a job was shown as up",
        right="it is unknown until it has the label fleetwarden.job=true",
        affects=lambda subject: judge(subject.service, subject.observed) is Availability.PRESUMED_JOB,
    ),
    Correction(
        code="older_schema",
        release="0.4.0",
        wrong="one crash rolled back a release that served again, onto data that it may have migrated",
        right="that rollback needs approval, unless it has rollout.reversible: true",
        affects=_may_hold_data,
    ),
    Correction(
        code="skipped_safeguard",
        release="0.4.0",
        wrong="a deploy could skip a pruned migration job or a hook, ignore a failed hook, or leave its data behind",
        right="it waits for a person",
        affects=_runs_containers,
    ),
    Correction(
        code="split_application",
        release="0.4.0",
        wrong="services of one project that follow one image ran different versions for minutes, and skipped its jobs",
        right="they move together after their jobs; give each a follow.set of its own to keep them apart",
        affects=lambda subject: _runs_containers(subject) and subject.service.follow is not None,
    ),
    Correction(
        code="failed_outside",
        release="0.4.0",
        wrong="an image that another tool had released was deployed again after its failure or rollback",
        right="that update is held",
        affects=lambda subject: bool(subject.service.follow and subject.service.capabilities.resolves_tags),
    ),
    Correction(
        code="recreated_update",
        release="0.4.0",
        wrong="after an update, docker compose down and up counted as a release, so a rollback kept the same image",
        right="it keeps its revision, and a rollback leaves the update",
        affects=lambda subject: _runs_containers(subject) and subject.service.follow is not None,
    ),
    Correction(
        code="stable_revision",
        release="0.4.0",
        wrong="a release that failed once was never a rollback target again, and an interrupted one got no verdict",
        right="it is kept and leaves its quarantine once it passes a watch, and every running release is judged",
        affects=lambda subject: bool(subject.service.version or subject.service.capabilities.adopts),
    ),
    Correction(
        code="long_rollout",
        release="0.4.0",
        wrong="a running rollout ignored load, windows and approvers",
        right="the service grows, and each step and promotion follows the policy in force",
        affects=lambda subject: subject.service.capabilities.stepped and subject.service.replicas > 1,
    ),
    Correction(
        code="celery_eta",
        release="0.4.0",
        wrong="a Celery task for later counted as load, which kept idle workers running",
        right="it counts from its ETA",
        affects=lambda subject: any(each.lookup and each.lookup.form == "celery" for each in _signals(subject)),
    ),
    Correction(
        code="command_bypass",
        release="0.4.0",
        wrong="an override or a command for several services could pass a rule for its caller",
        right="each is judged as its caller's on every service that it affects",
        affects=_may_refuse_commands,
    ),
    Correction(
        code="image_origin",
        release="0.4.0",
        wrong="with the containerd image store, follow could replace a local build",
        right="it replaces only an image that the registry has had",
        affects=lambda subject: bool(subject.observed and subject.observed.image and subject.observed.image.unproven),
    ),
    Correction(
        code="image_defaults",
        release="0.4.0",
        wrong="a deploy could run the new image with the old image's command and variables",
        right="it follows the new image, or requires approval if the old image's defaults are unknown",
        affects=_runs_containers,
    ),
    Correction(
        code="compose_hash",
        release="0.4.0",
        wrong="Compose files, if it has any, could wrongly count as changed, which held deploys and skipped hooks",
        right="unchanged files count, so policy alone decides and hooks run",
        affects=_runs_containers,
    ),
    Correction(
        code="shared_image",
        release="0.4.0",
        wrong="a deploy or rollback changed one container of a pod, although others had the same image",
        right="they move together",
        affects=lambda subject: (
            subject.service.capabilities.runs_images and subject.service.capabilities.external_scaling
        ),
    ),
    Correction(
        code="no_successor",
        release="0.4.0",
        wrong="an update could stop a replica whose successor had no node or image, and a failed pull quarantined",
        right="it is held on such evidence, and a failed pull is no verdict",
        affects=lambda subject: subject.service.capabilities.async_rollout,
    ),
    Correction(
        code="changed_address",
        release="0.4.0",
        wrong="a replaced container could get another IP address than its proxy had cached",
        right="short-lived placeholder containers make the engine assign the same one",
        affects=_runs_containers,
    ),
    Correction(
        code="harmful_replacement",
        release="0.4.0",
        wrong="a deploy cut a stop short to autoheal.stop.timeout, and broke containers with a --link to it",
        right="that timeout applies only to repairs, and the target of a link is not replaced",
        affects=_runs_containers,
    ),
    Correction(
        code="repeated_update",
        release="0.4.0",
        wrong="an update that the engine kept failing could stop the service again and again",
        right="it is held for a day after two such failures",
        affects=_is_followed,
    ),
    Correction(
        code="unpinned_rollback",
        release="0.4.0",
        wrong="the rollback of a Swarm service that was created without a digest pulled the failed image again",
        right="it pins the digest that ran on this node",
        affects=lambda subject: bool(getattr(subject.service.spec, "swarm", "")),
    ),
    Correction(
        code="unreverted_stop",
        release="0.4.0",
        wrong="reassert left a service without a declared count stopped",
        right="it proposes its start",
        affects=lambda subject: subject.service.count_as_found,
    ),
    Correction(
        code="broken_dependant",
        release="0.4.0",
        wrong="a release passed its watch although it broke a dependant",
        right="it fails, and its rollback requires approval",
        affects=lambda subject: subject.service.name in subject.configuration.last_good_fleet.index.dependants,
    ),
    Correction(
        code="blamed_release",
        release="0.4.0",
        wrong="a sound release was rolled back because its database was unavailable or had just returned",
        right="it gets time to recover, and its rollback needs approval if its output shows such an outage",
        affects=lambda subject: bool(subject.service.depends_on) or _may_hold_data(subject),
    ),
    Correction(
        code="ignored_label",
        release="0.4.0",
        wrong="a selector's follow ignored the labels that make an update more cautious",
        right="they apply, or hold the update",
        affects=lambda subject: any(
            "follow" in each.settings and subject.service.source == f"{each.file}:{each.line}"
            for each in subject.configuration.last_good_fleet.selectors
        ),
    ),
    Correction(
        code="pager_keys",
        release="0.4.0",
        wrong="a resolve could open an alert or close another, and critical alerts had the priority of any other",
        right="each alert has its own key, and a critical one is P1 in Opsgenie and Jira unless the URL sets priority",
        affects=_has_pager,
    ),
    Correction(
        code="misleading_incident",
        release="0.4.0",
        wrong="slow crash loops went unreported, and an incident could open for a job or end while its scale failed",
        right="notifications follow what the service does, and a quick rollback pages nobody",
        affects=_is_live,
    ),
    Correction(
        code="full_disk",
        release="0.4.0",
        wrong="its logs could fill the disk, and an unwritable store stopped repairs in silence",
        right="logs are trimmed below 64 MiB of free disk, and an unwritable store pages",
        affects=lambda subject: subject.service.capabilities.sole_writer,
    ),
    Correction(
        code="blocked_fix",
        release="0.4.0",
        wrong="a service that stayed down did not get the version that could fix it",
        right="it takes a newer image after five minutes, and a container that stays exited is deployed",
        affects=lambda subject: _runs_containers(subject) or _is_followed(subject),
    ),
    Correction(
        code="second_writer",
        release="0.4.0",
        wrong="Compose could start the old container on the data of the new one during a deploy",
        right="the old container cannot be started until the deploy ends",
        affects=_has_container_data,
    ),
    Correction(
        code="engine_error",
        release="0.4.0",
        wrong="one error of the engine failed a rollback, or left a replacement unfinished",
        right="the step is retried for up to ten minutes",
        affects=_runs_containers,
    ),
    Correction(
        code="foreign_images",
        release="0.4.0",
        wrong="images of a repository that nothing follows could be removed",
        right="they stay",
        affects=_runs_containers,
    ),
    Correction(
        code="linked_cwd",
        release="0.4.0",
        wrong="a repair followed a moved link in its cwd, and so released other code without a deploy",
        right="it uses the folder in which the revision was ready",
        affects=_has_linked_folder,
    ),
    Correction(
        code="leaked_output",
        release="0.4.0",
        wrong="a secret that it printed without a name could be stored and sent",
        right="its output is masked by value, or withheld if its secrets cannot be read",
        affects=lambda _: True,
    ),
    Correction(
        code="unauthored_action",
        release="0.5.0",
        wrong="an action that a command set off could pass its caller's rules, and be approved by that caller",
        right="it is judged as that caller's too, and needs another approver unless allow_self_approval is set",
        affects=_is_live,
    ),
    Correction(
        code="unguarded_removal",
        release="0.5.0",
        wrong="snapshots remove passed rules, defaults and freezes that stop a rollback",
        right="they stop it too, and it needs an administrator where a rollback needs approval",
        affects=_takes_snapshots,
    ),
    Correction(
        code="tested_rollback",
        release="0.5.0",
        wrong="policy test and policy explain allowed its rollback despite rollout.reversible: false",
        right="they report that it requires approval, as the plane does",
        affects=lambda subject: subject.service.rollout.reversible is False,
    ),
    Correction(
        code="command_secret",
        release="0.5.0",
        wrong="a secret that its command, backup or hook gives by name could be stored and sent with its output",
        right="it is masked",
        affects=_gives_secrets_in_command,
    ),
    Correction(
        code="label_spelling",
        release="0.5.0",
        wrong="a label such as protected=True or follow=true had no effect",
        right="each spelling with one meaning applies, and any other is reported",
        affects=_is_discovered,
    ),
    Correction(
        code="watchtower_variable",
        release="0.5.0",
        wrong="updates ran unasked although a variable of Watchtower excluded the container or the time",
        right="such a variable is honoured, or makes updates require approval",
        affects=lambda subject: _runs_without_files(subject) and subject.service.follow is not None,
    ),
    Correction(
        code="notify_translation",
        release="0.5.0",
        wrong="a URL of FLEET_NOTIFY could lose its TLS or its recipient",
        right="it keeps both, or its target is disabled and reported",
        affects=_runs_without_files,
    ),
    Correction(
        code="login_helper",
        release="0.5.0",
        wrong="a failing credential helper blocked the polls and pulls of public images",
        right="they go on without that login",
        affects=lambda subject: subject.service.follow is not None,
    ),
    Correction(
        code="profile_env_file",
        release="0.5.0",
        wrong="a missing env file of another Compose service made updates require approval",
        right="only the service's own env files are needed",
        affects=lambda subject: bool(subject.service.follow and getattr(subject.service.spec, "project", "")),
    ),
    Correction(
        code="repeated_option",
        release="0.5.0",
        wrong="a command dropped all but the last value of a repeated option such as --service",
        right="that is a usage error",
        affects=lambda _: False,  # it affects scripts, which the plane cannot see
    ),
    Correction(
        code="delayed_fix",
        release="0.5.0",
        wrong="a corrected version waited for the start allowance of a revision that was put back on changed data",
        right="it is deployed at once, unless that revision reports a recovery",
        affects=_may_hold_data,
    ),
    Correction(
        code="healthy_database",
        release="0.5.0",
        wrong="a database error in a failed release's output held its rollback, although the database was healthy",
        right="that rollback follows policy if the declared database passes a health check",
        affects=lambda subject: bool(subject.service.depends_on),
    ),
    Correction(
        code="version_label",
        release="0.5.0",
        wrong="a signal whose label version had the image's tag blocked every scale-down",
        right="that tag names the running version",
        affects=lambda subject: subject.service.scaling is not None,
    ),
    Correction(
        code="rebuilt_rollback",
        release="0.5.0",
        wrong="a version that a person had rolled back was deployed again when its publisher rebuilt it",
        right="that version stays held until a person deploys it",
        affects=lambda subject: subject.service.follow is not None,
    ),
    Correction(
        code="rate_overshoot",
        release="0.5.0",
        wrong="a replica without a rate yet counted as loaded, so a scale-up overshot",
        right="that replica counts as 0 for growth",
        affects=lambda subject: subject.service.scaling is not None,
    ),
    Correction(
        code="moving_query",
        release="0.5.0",
        wrong="a query result that changed between scrapes was rejected as a replay, which delayed a scale-down",
        right="its first value stands until the next scrape",
        affects=lambda subject: any(each.age_of for each in _signals(subject)),
    ),
    Correction(
        code="budget_shrink",
        release="0.5.0",
        wrong="a service did not shrink at all if its disruption budget forbade the needed count",
        right="it shrinks as far as the budget allows",
        affects=lambda subject: subject.service.scaling is not None,
    ),
    Correction(
        code="source_outage",
        release="0.5.0",
        wrong="the outage of a signal source was notified for each of its services",
        right="it is one notification, whose key names the source",
        affects=lambda subject: subject.service.scaling is not None,
    ),
    Correction(
        code="replicas_conflict",
        release="0.5.0",
        wrong="each further external change of an autoscaled count resolved one page and sent another",
        right="the first page stays open, and the further changes are only journaled",
        affects=lambda subject: subject.service.scaling is not None,
    ),
    Correction(
        code="swarm_start_first",
        release="0.5.0",
        wrong="in a start-first update on Swarm, the serving task was not counted, and crashes were missed",
        right="that task is a replica of its own, and a crashing successor fails the release",
        affects=lambda subject: subject.service.capabilities.async_rollout,
    ),
    Correction(
        code="crashing_release",
        release="0.5.0",
        wrong="a deploy waited for a release that kept crashing, if its output showed a database error",
        right="that release fails, and going back requires approval unless its database passes a health check",
        affects=lambda subject: subject.service.capabilities.stepped,
    ),
    Correction(
        code="aborted_restore",
        release="0.5.0",
        wrong="a rollback that was aborted during its restore was completed, and reported as failed",
        right="that abort is refused",
        affects=_takes_snapshots,
    ),
    Correction(
        code="exiting_release",
        release="0.5.0",
        wrong="after a stop for a snapshot, a release that kept exiting with 0 could pass its watch",
        right="that release fails",
        affects=_takes_snapshots,
    ),
    Correction(
        code="unproven_restore",
        release="0.5.0",
        wrong="a restore could miss data, overwrite a writer or cut off a mount, and still be reported as done",
        right="what cannot be restored holds the update, writers are locked, and the result is compared",
        affects=_takes_snapshots,
    ),
    Correction(
        code="pruned_writes",
        release="0.5.0",
        wrong="keep deleted copies with writes that existed nowhere else",
        right="only a person removes them",
        affects=_takes_snapshots,
    ),
    Correction(
        code="adopted_stop",
        release="0.5.0",
        wrong="a service that was started by hand after an adopted stop was neither healed nor paged",
        right="that start ends the adopted stop, unless a file declares replicas",
        affects=lambda subject: _is_live(subject) and subject.service.count_as_found,
    ),
    Correction(
        code="migrated_data",
        release="0.5.0",
        wrong="the old version on data that a failed release had migrated was notified only as an error",
        right="it pages",
        affects=lambda subject: subject.service.rollout.runs_jobs or _takes_snapshots(subject),
    ),
    Correction(
        code="lost_node",
        release="0.5.0",
        wrong="a node that was not ready failed the releases on it, which could be rolled back",
        right="their watches go on, or end as unobserved",
        affects=lambda subject: (
            subject.service.capabilities.async_rollout and subject.service.capabilities.replica_restart
        ),
    ),
    Correction(
        code="resolved_unobserved",
        release="0.5.0",
        wrong="the incident of a stop by hand was resolved when the service could no longer be observed",
        right="it stays open",
        affects=lambda subject: subject.service.capabilities.adopts and not subject.service.count_as_found,
    ),
    Correction(
        code="shipped_database",
        release="0.5.0",
        wrong="an update waited for a person if the container had changed only the owner of its image's database file",
        right="such a file counts only if its content has changed",
        affects=lambda subject: _runs_containers(subject) and subject.service.follow is not None,
    ),
    Correction(
        code="alert_namesake",
        release="0.5.0",
        wrong="an alert from another namespace, project or stack could match a service by its name",
        right="an alert matches the workload that its labels name",
        affects=lambda subject: isinstance(subject.service.spec, HasWorkload),
    ),
    Correction(
        code="silenced_alert",
        release="0.5.0",
        wrong="a playbook could end as recovered while its alert still fired, and nobody was notified",
        right="an alert that outlasts its playbook is reported once",
        affects=lambda subject: bool(subject.service.match),
    ),
    Correction(
        code="pinned_tag",
        release="0.5.0",
        wrong="an update went ahead although the Compose file had been changed to another tag",
        right="that update is held",
        affects=lambda subject: subject.observed is not None and bool(subject.observed.named_image),
    ),
    Correction(
        code="closed_port",
        release="0.5.0",
        wrong="a release without a health check passed its watch although it never opened its published port",
        right="that release fails if its predecessor answered, unless watch.port is false",
        affects=_has_port_check,
    ),
    Correction(
        code="aged_alert",
        release="0.5.0",
        wrong="a firing alert stopped being evidence after a minute, so a restart that was granted later never ran",
        right="it counts until it resolves or has not been delivered for five hours, and justifies one restart",
        affects=lambda subject: subject.service.spec is None,
    ),
)


def examine_corrections(
    configuration: Configuration,
    signals: SignalsDocument,
    observed: Mapping[str, ObservedService],
    since: str | None,
    has_pager: Callable[[], bool],
) -> Iterator[Finding]:
    """The corrections after the release `since` that affect a service. Without that release, those of all releases."""
    due = [each for each in CORRECTIONS if since is None or release_number(each.release) > release_number(since)]
    pages = any(each.affects is _has_pager for each in due) and has_pager()  # it loads the notification library
    subjects = [
        Subject(
            service=service, observed=observed.get(name), configuration=configuration, signals=signals, has_pager=pages
        )
        for name, service in sorted(configuration.last_good_fleet.services.items())
    ]
    for correction in due:
        if names := [subject.service.name for subject in subjects if correction.affects(subject)]:
            more = f" and {len(names) - NAMED_MAX} more" if len(names) > NAMED_MAX else ""
            change = f"before {correction.release}, {correction.wrong}; now {correction.right}"
            message = f"{correction.code} affects {', '.join(names[:NAMED_MAX])}{more}: {change}"
            yield Finding(check="upgrade", level="ok", told=message)
