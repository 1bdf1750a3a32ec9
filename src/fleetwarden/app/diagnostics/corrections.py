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
    """`release` is the first one with the right result. `make docs` writes each into docs/reference/corrections.md."""

    code: str
    release: str
    wrong: str
    right: str
    affects: Callable[[Subject], bool]
    advice: str = ""  # what a user can do about the change, in Markdown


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
        right="the samples of all senders are summed or averaged",
        advice="Give redundant senders one source name.",
        affects=lambda subject: any(each.source == PUSHED for each in _signals(subject)),
    ),
    Correction(
        code="held_release",
        release="0.2.0",
        wrong="approved deploys could need a second approval, and a storm held their rollbacks",
        right="an approved deploy goes ahead, and a storm blocks no rollback",
        affects=lambda subject: bool(subject.service.version),
    ),
    Correction(
        code="restart_before_rollback",
        release="0.3.0",
        wrong="a failed release was restarted while its rollback was due",
        right="such a release is only rolled back",
        affects=lambda subject: bool(subject.service.version),
    ),
    Correction(
        code="partial_average",
        release="0.3.0",
        wrong="the load of the replicas that reported was taken for the load of all",
        right="each series, or each of several senders, counts as one replica",
        advice="Set `aggregated: true` if a single series reports the mean.",
        affects=lambda subject: any(each.file and not averages.aggregates(each.query) for each in _averages(subject)),
    ),
    Correction(
        code="pushed_mean",
        release="0.4.0",
        wrong="a pushed mean could count as one replica, which stopped autoscaling",
        right="a signal's only sender reports the mean, unless that sender names a replica",
        advice="Set `aggregated: false` to count that sender as one replica.",
        affects=lambda subject: any(each.source == PUSHED for each in _averages(subject)),
    ),
    Correction(
        code="silent_outage",
        release="0.4.0",
        wrong="an outage without a failed replica sent no page, and could pass a watch",
        right="a service that is down or unobservable for 60 seconds pages, and passes no watch",
        advice="Declare a longer start with `start_period`, `start_grace_s` or a startup probe.",
        affects=_is_live,
    ),
    Correction(
        code="lost_network",
        release="0.4.0",
        wrong="a container that had lost a network counted as up, and was replaced without that network",
        right="such a container counts as down, and its deploy requires approval",
        affects=lambda subject: bool(
            subject.observed and any(each.disconnected for each in subject.observed.instances)
        ),
    ),
    Correction(
        code="missing_folder",
        release="0.4.0",
        wrong="a container was started on an empty folder if the source of its bind mount was gone",
        right="that start waits for a person",
        advice="Opt out with `rollout: {reversible: true}`. Set [`guard_folders`](docker.md#data-folders) to detect a"
        " replaced folder too.",
        affects=_has_container_data,
    ),
    Correction(
        code="interrupted_save",
        release="0.4.0",
        wrong="a release killed a container after 10 seconds, even while it saved its data",
        right="a container with a volume gets 60 seconds to stop",
        advice="Declare `stop_grace_period` for another limit.",
        affects=_has_container_data,
    ),
    Correction(
        code="interrupted_start",
        release="0.4.0",
        wrong="a migration or recovery was stopped once its health check failed",
        right="a starting service that may hold data is left alone for 15 minutes",
        advice="Opt out with `rollout: {reversible: true}`.",
        affects=_may_hold_data,
    ),
    Correction(
        code="spent_restarts",
        release="0.4.0",
        wrong="restarts that did not help used up their rate limit within a minute",
        right="the remaining restarts are spread over the window of the limit",
        affects=_is_live,
    ),
    Correction(
        code="presumed_job",
        release="0.4.0",
        wrong="a workload that had exited and only looked like a job was shown as up",
        right="such a workload is shown as unknown",
        advice="Label jobs `fleetwarden.job=true`.",
        affects=lambda subject: judge(subject.service, subject.observed) is Availability.PRESUMED_JOB,
    ),
    Correction(
        code="older_schema",
        release="0.4.0",
        wrong="one crash rolled back a release that served again, onto data that it may have migrated",
        right="that rollback requires approval",
        advice="Opt out with `rollout: {reversible: true}`.",
        affects=_may_hold_data,
    ),
    Correction(
        code="skipped_safeguard",
        release="0.4.0",
        wrong="a deploy could skip a migration job or a hook, ignore a failed hook, or leave data behind",
        right="jobs and hooks run, and a deploy that would skip one or lose data waits for a person",
        advice="Set `rollout: {jobs: run}` to run jobs without approval. A rollback past a job requires approval "
        "unless you set `rollout: {reversible: true}`. Make a `pre_stop` hook exit with 0 if its failure is "
        "harmless.",
        affects=_runs_containers,
    ),
    Correction(
        code="split_application",
        release="0.4.0",
        wrong="services of one project that follow one image ran different versions for minutes, and skipped its jobs",
        right="those services are updated together, after their jobs",
        advice="To keep them apart, give each its own `follow.set`.",
        affects=lambda subject: _runs_containers(subject) and subject.service.follow is not None,
    ),
    Correction(
        code="failed_outside",
        release="0.4.0",
        wrong="an image was deployed again after a person's rollback, or after another tool's release of it failed",
        right="that update is held",
        advice="Deploy the image by hand to try again.",
        affects=lambda subject: bool(subject.service.follow and subject.service.capabilities.resolves_tags),
    ),
    Correction(
        code="recreated_update",
        release="0.4.0",
        wrong="after an update, docker compose down and up counted as a release, so a rollback kept the same image",
        right="the service keeps its revision, and a rollback returns to the image before the update",
        affects=lambda subject: _runs_containers(subject) and subject.service.follow is not None,
    ),
    Correction(
        code="stable_revision",
        release="0.4.0",
        wrong="a release that failed once was never a rollback target again, and an interrupted one got no verdict",
        right="a release that passes a later watch leaves its quarantine, and every running release is judged",
        affects=lambda subject: bool(subject.service.version or subject.service.capabilities.adopts),
    ),
    Correction(
        code="long_rollout",
        release="0.4.0",
        wrong="a running rollout ignored load, windows and approvers",
        right="the service grows with its load, and each step and promotion follows the current policy",
        affects=lambda subject: subject.service.capabilities.stepped and subject.service.replicas > 1,
    ),
    Correction(
        code="celery_eta",
        release="0.4.0",
        wrong="a Celery task that was scheduled for later counted as load, which kept idle workers running",
        right="the task counts from its ETA, so workers may scale to zero until then",
        affects=lambda subject: any(each.lookup and each.lookup.form == "celery" for each in _signals(subject)),
    ),
    Correction(
        code="command_bypass",
        release="0.4.0",
        wrong="an override or a command for several services could bypass a rule for its caller",
        right="a command is judged for its caller on every service that it affects",
        advice="To let a restricted caller freeze the fleet, add an automatic `set_freeze` rule for that caller and "
        "the restricted service. To clear a quarantine, a caller needs the role for every affected group.",
        affects=_may_refuse_commands,
    ),
    Correction(
        code="image_origin",
        release="0.4.0",
        wrong="with the containerd image store, follow could replace a local build",
        right="follow replaces only an image that the registry has had",
        affects=lambda subject: bool(subject.observed and subject.observed.image and subject.observed.image.unproven),
    ),
    Correction(
        code="image_defaults",
        release="0.4.0",
        wrong="a deploy could run the new image with the old image's command and variables",
        right="a deploy takes the new image's defaults, or requires approval if the old ones are unknown",
        affects=_runs_containers,
    ),
    Correction(
        code="compose_hash",
        release="0.4.0",
        wrong="Compose files could wrongly count as changed, which held deploys and skipped hooks",
        right="unchanged files are recognised, so policy alone decides and hooks run",
        affects=_runs_containers,
    ),
    Correction(
        code="shared_image",
        release="0.4.0",
        wrong="a deploy or rollback changed one container of a pod, although others had the same image",
        right="a pod's containers with the same image are changed together",
        advice="Pin a digest to keep one container apart.",
        affects=lambda subject: (
            subject.service.capabilities.runs_images and subject.service.capabilities.external_scaling
        ),
    ),
    Correction(
        code="no_successor",
        release="0.4.0",
        wrong="an update could stop a replica although its successor had no node or image",
        right="such an update is held, and a failed pull causes no quarantine",
        affects=lambda subject: subject.service.capabilities.async_rollout,
    ),
    Correction(
        code="changed_address",
        release="0.4.0",
        wrong="a replaced container could get another IP address than its proxy had cached",
        right="a replaced container keeps its address, with the help of short-lived placeholder containers",
        affects=_runs_containers,
    ),
    Correction(
        code="harmful_replacement",
        release="0.4.0",
        wrong="a deploy shortened a stop to autoheal.stop.timeout, and broke containers that used --link",
        right="that timeout applies only to repairs, and the target of a link is not replaced",
        affects=_runs_containers,
    ),
    Correction(
        code="repeated_update",
        release="0.4.0",
        wrong="an update that the engine kept failing could stop the service again and again",
        right="an update is held for a day after two such failures",
        affects=_is_followed,
    ),
    Correction(
        code="unpinned_rollback",
        release="0.4.0",
        wrong="the rollback of a Swarm service that was created without a digest pulled the failed image again",
        right="the rollback pins the digest that ran on this node",
        affects=lambda subject: bool(getattr(subject.service.spec, "swarm", "")),
    ),
    Correction(
        code="unreverted_stop",
        release="0.4.0",
        wrong="reassert did not start a stopped service that declares no count",
        right="reassert proposes that start",
        affects=lambda subject: subject.service.count_as_found,
    ),
    Correction(
        code="broken_dependant",
        release="0.4.0",
        wrong="a release passed its watch although it broke a dependant",
        right="such a release fails, and its rollback requires approval",
        affects=lambda subject: subject.service.name in subject.configuration.last_good_fleet.index.dependants,
    ),
    Correction(
        code="blamed_release",
        release="0.4.0",
        wrong="a sound release was rolled back because its database was unavailable or had just returned",
        right="the release gets time to recover, and its rollback requires approval if its output shows an outage",
        affects=lambda subject: bool(subject.service.depends_on) or _may_hold_data(subject),
    ),
    Correction(
        code="ignored_label",
        release="0.4.0",
        wrong="a selector's follow ignored the labels that make an update more cautious",
        right="those labels apply, and an unsupported Watchtower label can hold the update",
        affects=lambda subject: any(
            "follow" in each.settings and subject.service.source == f"{each.file}:{each.line}"
            for each in subject.configuration.last_good_fleet.selectors
        ),
    ),
    Correction(
        code="pager_keys",
        release="0.4.0",
        wrong="a resolve could open an alert or close another, and critical alerts had no higher priority",
        right="each alert has its own key, and a critical alert is P1 in Opsgenie and Jira",
        advice="Close alerts from before the upgrade by hand. To choose another priority, set `priority` in the URL.",
        affects=_has_pager,
    ),
    Correction(
        code="misleading_incident",
        release="0.4.0",
        wrong="slow crash loops went unreported, and an incident could open for a job or end while its scale failed",
        right="a slow crash loop sends a warning, a job opens no incident, and a quick rollback pages nobody",
        affects=_is_live,
    ),
    Correction(
        code="full_disk",
        release="0.4.0",
        wrong="service logs could fill the disk, and an unwritable store stopped repairs without a notification",
        right="logs are trimmed below 64 MiB of free disk, and an unwritable store pages",
        affects=lambda subject: subject.service.capabilities.sole_writer,
    ),
    Correction(
        code="blocked_fix",
        release="0.4.0",
        wrong="a service that stayed down did not get the version that could fix it",
        right="such a service takes a newer image after five minutes, even if its container has exited",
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
        right="those images are kept",
        affects=_runs_containers,
    ),
    Correction(
        code="linked_cwd",
        release="0.4.0",
        wrong="a repair followed a moved link in cwd, and so released other code without a deploy",
        right="a repair uses the folder in which the revision was ready",
        advice="Deploy or restart the service to follow the link.",
        affects=_has_linked_folder,
    ),
    Correction(
        code="leaked_output",
        release="0.4.0",
        wrong="a secret that a service printed without its name could be stored and sent",
        right="output is masked by value, or withheld if the plane cannot read the service's secrets",
        advice="To see withheld output, set `rbac.readSecrets`, let the plane read the container's data folders, or "
        "label the workload `fleetwarden.output=true`.",
        affects=lambda _: True,
    ),
    Correction(
        code="unauthored_action",
        release="0.5.0",
        wrong="an action that a command set off could bypass its caller's rules, and be approved by that caller",
        right="that action is also judged for the caller, and needs another person's approval",
        advice="If you work alone, set `options.allow_self_approval`.",
        affects=_is_live,
    ),
    Correction(
        code="unguarded_removal",
        release="0.5.0",
        wrong="snapshots remove bypassed the rules and freezes that stop a rollback",
        right="they stop the removal too, which needs an administrator where a rollback needs approval",
        affects=_takes_snapshots,
    ),
    Correction(
        code="tested_rollback",
        release="0.5.0",
        wrong="policy test and policy explain allowed a rollback despite rollout.reversible: false",
        right="both report that the rollback requires approval, as the plane does",
        advice="Update the test case.",
        affects=lambda subject: subject.service.rollout.reversible is False,
    ),
    Correction(
        code="command_secret",
        release="0.5.0",
        wrong="a secret in a command, backup or hook, such as DB_PASSWORD, could be stored and sent with output",
        right="its value is masked",
        advice="Change the password if your service has printed it. Earlier messages and exports still contain it.",
        affects=_gives_secrets_in_command,
    ),
    Correction(
        code="label_spelling",
        release="0.5.0",
        wrong="a label such as protected=True or follow=true had no effect",
        right="each spelling with one meaning applies, and any other is reported",
        advice="Check the labels that were reported as invalid.",
        affects=_is_discovered,
    ),
    Correction(
        code="watchtower_variable",
        release="0.5.0",
        wrong="updates ran without approval although a variable of Watchtower excluded the container or the time",
        right="such a variable is honoured, or makes updates require approval",
        affects=lambda subject: _runs_without_files(subject) and subject.service.follow is not None,
    ),
    Correction(
        code="notify_translation",
        release="0.5.0",
        wrong="a URL of FLEET_NOTIFY could lose its TLS or its recipient",
        right="the URL keeps both, or its target is disabled and reported",
        advice="To send without TLS, add `disabletls=yes`, or `starttls=no` for mail.",
        affects=_runs_without_files,
    ),
    Correction(
        code="login_helper",
        release="0.5.0",
        wrong="a failing credential helper blocked the polls and pulls of public images",
        right="they continue without that login",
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
        right="a repeated option is a usage error",
        advice="Give each option once in your scripts.",
        affects=lambda _: False,  # it affects scripts, which the plane cannot see
    ),
    Correction(
        code="delayed_fix",
        release="0.5.0",
        wrong="a corrected version waited for the start allowance of a revision that was put back on changed data",
        right="the corrected version is deployed at once, unless the running revision reports a recovery",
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
        wrong="a signal blocked every scale-down if its version label was the image's tag",
        right="that tag is recognised as the running version",
        affects=lambda subject: subject.service.scaling is not None,
    ),
    Correction(
        code="rebuilt_rollback",
        release="0.5.0",
        wrong="a version that a person had rolled back was deployed again when its publisher rebuilt it",
        right="that version stays held",
        advice="Deploy the version by hand to try again.",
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
        right="the first result is used until the next scrape",
        affects=lambda subject: any(each.age_of for each in _signals(subject)),
    ),
    Correction(
        code="budget_shrink",
        release="0.5.0",
        wrong="a service did not shrink at all if its disruption budget forbade the needed count",
        right="the service shrinks as far as the budget allows",
        affects=lambda subject: subject.service.scaling is not None,
    ),
    Correction(
        code="source_outage",
        release="0.5.0",
        wrong="the outage of a signal source was notified for each of its services",
        right="one notification is sent, whose key names the source",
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
        right="the serving task counts as a replica, and a crashing successor fails the release",
        affects=lambda subject: subject.service.capabilities.async_rollout,
    ),
    Correction(
        code="crashing_release",
        release="0.5.0",
        wrong="a deploy waited for a release that kept crashing, if its output showed a database error",
        right="that release fails, and its rollback requires approval unless its database passes a health check",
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
        right="an update is held if its data could not be restored, and a restore is compared with the snapshot",
        affects=_takes_snapshots,
    ),
    Correction(
        code="pruned_writes",
        release="0.5.0",
        wrong="snapshot.keep deleted copies with writes that existed nowhere else",
        right="such copies are kept, as are all that 0.4.0 set aside",
        advice="Remove them with `fleetwarden snapshots remove`.",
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
        wrong="only an error was sent if the old version ran on data that a failed release had migrated",
        right="the plane pages",
        affects=lambda subject: subject.service.rollout.runs_jobs or _takes_snapshots(subject),
    ),
    Correction(
        code="lost_node",
        release="0.5.0",
        wrong="a node that was not ready failed the releases on it, which could be rolled back",
        right="their watches continue, or end as unobserved",
        affects=lambda subject: (
            subject.service.capabilities.async_rollout and subject.service.capabilities.replica_restart
        ),
    ),
    Correction(
        code="resolved_unobserved",
        release="0.5.0",
        wrong="the incident of a manual stop was resolved when the service could no longer be observed",
        right="the incident stays open",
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
        advice="Add a [`match`](fleet-yml.md#match) if an alert carries its exporter's namespace instead of the "
        "service's.",
        affects=lambda subject: isinstance(subject.service.spec, HasWorkload),
    ),
    Correction(
        code="silenced_alert",
        release="0.5.0",
        wrong="a playbook could end as recovered while its alert still fired, and nobody was notified",
        right="an alert that still fires three minutes after its playbook is reported once",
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
        right="that release fails if its predecessor opened the port",
        advice="Opt out with `watch.port: false`.",
        affects=_has_port_check,
    ),
    Correction(
        code="aged_alert",
        release="0.5.0",
        wrong="a firing alert stopped being evidence after a minute, so a restart that was granted later never ran",
        right="an alert justifies one restart, until it resolves or has not been delivered for five hours",
        affects=lambda subject: subject.service.spec is None,
    ),
    Correction(
        code="storm_of_one_host",
        release="0.5.0",
        wrong="the failure of one host's services could stop the repairs on every host",
        right="that storm stops repairs only on its own host",
        affects=lambda subject: bool(subject.service.host),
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
            yield Finding(check="upgrade", level="ok", told=message, new_store=since is None)
