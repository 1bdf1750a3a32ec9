"""The oracle catches each planted fault in a generated history. A seed only saves the search for it."""

import re
from itertools import chain

import pytest
from msgspec.structs import replace

from fleetwarden.adapters.substrates.docker import side_effects
from fleetwarden.adapters.substrates.docker.actions import container_actions
from fleetwarden.adapters.substrates.docker.client.engine import Engine
from fleetwarden.adapters.substrates.docker.observation import (
    bind_sources,
    checks,
    endpoint,
    lost_networks,
    new_folders,
)
from fleetwarden.adapters.substrates.docker.workloads import container, folder_reader, replicas, state, swarm
from fleetwarden.adapters.substrates.docker.workloads.state import EndpointState
from fleetwarden.app.config import selection
from fleetwarden.app.monitoring import alert_rules
from fleetwarden.controllers.incidents import recorder
from fleetwarden.controllers.observation import allowances
from fleetwarden.controllers.reconciler import backoff, controller
from fleetwarden.controllers.watches import rollback, watcher
from fleetwarden.domain.fleet import Inactive
from fleetwarden.domain.incidents import advice, lifecycle, notifying, situation, states, suggestions, summary
from fleetwarden.domain.protection import names
from fleetwarden.domain.releases import turns
from fleetwarden.domain.releases.history import History
from fleetwarden.domain.rollouts import views
from fleetwarden.domain.updates import obstacles
from tests.histories.guarantees.simulated.world import play
from tests.histories.guarantees.stored import stories
from tests.histories.guarantees.story import (
    generate,
    generate_decisions,
    generate_host_faults,
    generate_outages,
    generate_rare_passes,
    generate_releases,
    generate_symptoms,
)


def without(patch, module, table, rule):
    patch(module, table, tuple(each for each in getattr(module, table) if each is not rule))


def a_watch_ignores_alerts(patch):
    patch(watcher, "alert_verdict", lambda _: None)


def an_incident_ignores_alerts(patch):
    patch(situation.Situation, "alert_behind", lambda *_: None)


def an_outage_needs_a_failed_replica(patch):
    patch(states, "is_overdue", lambda *_: False)


def a_page_names_only_the_root_cause(patch):
    patch(summary, "listed", lambda *_: "others")


def every_start_pages(patch):
    patch(recorder, "OUTAGE_MIN", 0)
    patch(states, "is_overdue", lambda *_: True)


def the_store_fails_silently(patch):
    patch(alert_rules, "PAGE_AFTER_S", 3600)


def a_recovery_has_no_allowance(patch):
    patch(allowances, "allowance_s", lambda *_, **__: 0)


def a_migration_has_no_allowance(patch):
    patch(views, "allowance_s", lambda *_, **__: 0)


def a_pause_counts_as_a_failed_probe(patch):
    patch(container, "_is_unpaused", lambda *_: False)
    patch(container.Container, "failed_before", lambda *_: False)


def a_lost_route_counts_as_a_failed_probe(patch):
    patch(checks, "missing_route", lambda *_: "")


def backoff_ignores_the_rate_limit(patch):
    patch(backoff, "rationed_until", lambda *_: 0)


def an_exit_with_0_is_no_crash(patch):
    patch(swarm.SwarmService, "runs_once", True)


def a_presumed_job_is_up(patch):
    patch(container.Container, "inactive", lambda *_, job, **__: Inactive.COMPLETED if job else None)


def an_incident_never_resolves(patch):
    patch(states, "_is_over", lambda *_: False)


def an_incident_resolves_by_age(patch):
    assess = recorder.assess
    patch(
        recorder,
        "assess",
        lambda known, *more: None if known and more[0].now > known.since + 10**8 else assess(known, *more),
    )


def an_offered_command_does_not_parse(patch):
    offer = suggestions.for_block
    patch(suggestions, "for_block", lambda *given: replace(offer(*given), command="fleetwarden deploy web --version 1"))


def an_outage_pages_on_one_observation(patch):
    patch(controller.Reconciler, "_observe_again", lambda *_: None)


def a_release_has_no_time_to_reconnect(patch):
    patch(watcher, "recovery_time", lambda _: 0)


def the_output_of_a_failed_release_is_not_read(patch):
    patch(rollback, "shows_database_outage", lambda _: False)


def a_file_names_no_database_server(patch):
    patch(names, "_FILE_VARIABLE", re.compile("$^"))


def a_restore_leaves_a_member_whose_fix_waits(patch):
    go_back = turns._go_back
    patch(turns, "_go_back", lambda of, name, part: go_back(of, name, part) if of.reports[name].runs_part else None)


def a_rollback_takes_a_waiting_fix_for_the_release(patch):
    patch(History, "released", History.current)


def old_code_that_fails_behind_a_job_holds_its_fix(patch):
    patch(obstacles, "_fails_behind_job", lambda *_: False)


def a_shutdown_looks_like_the_end_of_a_job(patch):
    record = state.EndpointState.record_vanished
    patch(
        state.EndpointState,
        "record_vanished",
        lambda self, selector, gone: record(self, selector, gone and replace(gone, by_shutdown=False)),
    )


def a_service_that_is_found_down_is_no_news(patch):
    without(patch, notifying, "REASONS_TO_REPEAT", notifying._found_down)


def a_container_without_a_network_is_up(patch):
    patch(container, "_is_disconnected", lambda _: False)


def a_container_without_a_network_is_cloned(patch):
    patch(side_effects, "_CUT_OFF", "")


def a_new_plane_forgets_what_may_have_vanished(patch):
    patch(selection, "UNOBSERVED_KEPT_S", -1)


def a_lost_network_counts_against_a_release(patch):
    instance = replicas._instance
    patch(replicas, "_instance", lambda replica: replace(instance(replica), disconnected=False))


def a_container_without_its_ports_is_up(patch):
    patch(container, "_is_unpublished", lambda _: False)


def a_container_without_a_declared_network_is_up(patch):
    patch(lost_networks, "COMPOSE", "")


def a_sidecar_outlives_the_network_of_its_owner(patch):
    patch(endpoint.Endpoint, "_disconnection", lambda self, own: lost_networks.disconnection(own, self._served_as(own)))


def a_namesake_inherits_the_selection(patch):
    vanished = selection.SelectedConfiguration._may_have_vanished
    patch(selection.SelectedConfiguration, "_may_have_vanished", lambda *given: vanished(*given[:-1], ""))


def a_failed_version_counts_as_its_own_rollback(patch):
    patch(states, "_precedes_rollback", lambda *_: False)


def a_canary_has_no_known_networks(patch):
    patch(lost_networks, "SOURCE", "")


def a_service_that_is_left_alone_counts_as_in_repair(patch):
    person = advice._person
    patch(advice, "_person", lambda text, *steps: (advice._plane if text else person)(text, *steps))


def the_source_of_a_bind_mount_is_not_checked(patch):
    patch(folder_reader, "is_data_mount", lambda _: False)


def the_search_for_secrets_creates_a_missing_folder(patch):
    patch(Engine, "require_sources", lambda *_: None)
    a_recreated_folder_passes_for_the_data(patch)


def a_recreated_folder_passes_for_the_data(patch):
    patch(bind_sources, "compare", lambda *_: None)


def a_restart_ends_the_wait_for_a_folder(patch):
    update = EndpointState.update
    patch(EndpointState, "update", lambda *given, **fields: "held_deploy" in fields or update(*given, **fields))


def a_missing_mount_source_fails_its_update(patch):
    mounts = bind_sources.binds
    patch(bind_sources, "binds", lambda container, strict: [] if strict else mounts(container, strict=False))


def a_start_on_a_new_folder_is_not_noticed(patch):
    patch(new_folders.FolderWatch, "applied", lambda _self, _selector, observed: observed)


def a_socket_folder_counts_as_data(patch):
    patch(folder_reader, "_VOLATILE", re.compile("/nowhere"))


def a_deleted_folder_passes_for_its_successor(patch):
    output = folder_reader.FolderReader._output
    patch(folder_reader.FolderReader, "_output", lambda *given: output(*given).replace(b" 0\n", b" 2\n"))


def a_manual_deploy_needs_no_mounted_file(patch):
    patch("fleetwarden.adapters.substrates.docker.stepper.check_files", lambda *_: None)


def a_tag_moves_back_only_once(patch):
    record = EndpointState.record_tagged
    patch(EndpointState, "record_tagged", lambda state, selector, image: image and record(state, selector, image))


def a_scale_up_needs_no_folder(patch):
    patch(container_actions, "check_sources", lambda *_: "")


def a_scale_that_keeps_failing_is_resolved(patch):
    patch(situation, "RETRY_MAX", 0)


def a_promotion_is_offered_without_the_folder(patch):
    without(patch, advice, "ADVICE", advice._missing_data)


def a_failed_rollback_is_not_mentioned(patch):
    patch(advice, "_failed_rollback_step", lambda *_: [])


def a_restored_revision_is_taken_for_the_failed_one(patch):
    patch(advice, "_EARLIER", "It")


def a_final_save_gets_no_time(patch):
    patch(container, "SAVE_TIMEOUT_S", 10)


def one_page_stands_for_every_outage_of_its_incident(patch):
    patch(lifecycle, "_with_relapses", lambda incident, *_: incident)


SOURCES = {  # a generator, or a file of stored stories
    a_watch_ignores_alerts: generate_symptoms,
    an_incident_ignores_alerts: generate_symptoms,
    a_restart_ends_the_wait_for_a_folder: "folders",
    a_missing_mount_source_fails_its_update: "folders",
    a_start_on_a_new_folder_is_not_noticed: "folders",
    a_socket_folder_counts_as_data: "folders",
    a_deleted_folder_passes_for_its_successor: "folders",
    a_manual_deploy_needs_no_mounted_file: "folders",
    a_tag_moves_back_only_once: "relapses",
    a_scale_up_needs_no_folder: "folders",
    a_scale_that_keeps_failing_is_resolved: "folders",
    a_promotion_is_offered_without_the_folder: "folders",
    a_failed_rollback_is_not_mentioned: "returns",
    a_restored_revision_is_taken_for_the_failed_one: "returns",
    one_page_stands_for_every_outage_of_its_incident: "relapses",
    a_recreated_folder_passes_for_the_data: generate_host_faults,
    a_final_save_gets_no_time: generate_host_faults,
    the_search_for_secrets_creates_a_missing_folder: generate_host_faults,
    the_source_of_a_bind_mount_is_not_checked: generate_host_faults,
    a_failed_version_counts_as_its_own_rollback: generate_releases,
    a_canary_has_no_known_networks: generate_host_faults,
    a_service_that_is_left_alone_counts_as_in_repair: generate_host_faults,
    a_container_without_its_ports_is_up: generate_host_faults,
    a_container_without_a_declared_network_is_up: generate_host_faults,
    a_sidecar_outlives_the_network_of_its_owner: generate_host_faults,
    a_namesake_inherits_the_selection: generate_host_faults,
    a_lost_network_counts_against_a_release: generate_host_faults,
    a_new_plane_forgets_what_may_have_vanished: generate_host_faults,
    a_container_without_a_network_is_cloned: generate_host_faults,
    a_shutdown_looks_like_the_end_of_a_job: generate_host_faults,
    a_service_that_is_found_down_is_no_news: generate_host_faults,
    a_container_without_a_network_is_up: generate_host_faults,
    a_file_names_no_database_server: generate_decisions,
    a_restore_leaves_a_member_whose_fix_waits: generate_decisions,
    a_rollback_takes_a_waiting_fix_for_the_release: generate_decisions,
    old_code_that_fails_behind_a_job_holds_its_fix: generate_decisions,
    the_output_of_a_failed_release_is_not_read: generate_outages,
    an_outage_pages_on_one_observation: generate_rare_passes,
    a_release_has_no_time_to_reconnect: generate_outages,
}
PLANTED = [
    (a_restart_ends_the_wait_for_a_folder, "damaged_data", 4),
    (a_missing_mount_source_fails_its_update, "damaged_data", 24),
    (a_start_on_a_new_folder_is_not_noticed, "damaged_data", 74),
    (a_socket_folder_counts_as_data, "needless_page", 118),
    (a_deleted_folder_passes_for_its_successor, "damaged_data", 88),
    (a_manual_deploy_needs_no_mounted_file, "damaged_data", 98),
    (a_tag_moves_back_only_once, "wrong_target", 41),
    (a_scale_up_needs_no_folder, "damaged_data", 3),
    (a_scale_that_keeps_failing_is_resolved, "restless", 3),
    (a_promotion_is_offered_without_the_folder, "bad_step", 5),
    (a_failed_rollback_is_not_mentioned, "bad_step", 0),
    (a_restored_revision_is_taken_for_the_failed_one, "stale_cause", 5),
    (one_page_stands_for_every_outage_of_its_incident, "silent_outage", 0),
    (an_outage_needs_a_failed_replica, "silent_outage", 27),
    (a_page_names_only_the_root_cause, "silent_outage", 42),
    (every_start_pages, "needless_page", 6),
    (the_store_fails_silently, "silent_store", 2),
    (a_recovery_has_no_allowance, "killed_start", 45),
    (a_migration_has_no_allowance, "worse_than_twin", 609),
    (a_pause_counts_as_a_failed_probe, "killed_serving", 23),
    (a_lost_route_counts_as_a_failed_probe, "killed_serving", 51),
    (backoff_ignores_the_rate_limit, "slow_recovery", 77),
    (an_exit_with_0_is_no_crash, "unsettled", 25),
    (a_presumed_job_is_up, "false_status", 107),
    (an_incident_never_resolves, "stale_incident", 0),
    (an_incident_resolves_by_age, "false_resolve", 3),
    (an_offered_command_does_not_parse, "bad_step", 1),
    (an_outage_pages_on_one_observation, "needless_page", 6),
    (a_release_has_no_time_to_reconnect, "false_failure", 34),
    (the_output_of_a_failed_release_is_not_read, "false_failure", 24),
    (a_file_names_no_database_server, "wrong_migration", 55),
    (a_restore_leaves_a_member_whose_fix_waits, "split_application", 46),
    (a_rollback_takes_a_waiting_fix_for_the_release, "unsettled", 49),
    (old_code_that_fails_behind_a_job_holds_its_fix, "slow_recovery", 101),
    (a_shutdown_looks_like_the_end_of_a_job, "silent_outage", 1),
    (a_service_that_is_found_down_is_no_news, "silent_outage", 7),
    (a_container_without_a_network_is_up, "silent_outage", 18),
    (a_container_without_its_ports_is_up, "silent_outage", 5),
    (a_container_without_a_declared_network_is_up, "silent_outage", 19),
    (a_sidecar_outlives_the_network_of_its_owner, "silent_outage", 18),
    (the_source_of_a_bind_mount_is_not_checked, "damaged_data", 2),
    (the_search_for_secrets_creates_a_missing_folder, "damaged_data", 2),
    (a_recreated_folder_passes_for_the_data, "damaged_data", 74),
    (a_final_save_gets_no_time, "damaged_data", 4),
    (a_canary_has_no_known_networks, "silent_outage", 27),
    (a_namesake_inherits_the_selection, "not_selected", 8),
    (a_service_that_is_left_alone_counts_as_in_repair, "silent_outage", 44),
    (a_failed_version_counts_as_its_own_rollback, "unnamed_version", 42),
    (a_lost_network_counts_against_a_release, "false_failure", 25),
    (a_container_without_a_network_is_cloned, "false_status", 0),
    (a_new_plane_forgets_what_may_have_vanished, "silent_outage", 9),
    (a_watch_ignores_alerts, "false_success", 13),
    (an_incident_ignores_alerts, "false_resolve", 13),
]


@pytest.mark.deep
@pytest.mark.parametrize(("plant", "rule", "seed"), PLANTED)
def test_a_planted_fault_is_caught(monkeypatch, plant, rule, seed):
    plant(monkeypatch.setattr)
    if isinstance(source := SOURCES.get(plant, generate), str):
        tried = chain([stories(source)[seed]], stories(source).values())
    else:
        tried = map(source, chain([seed], range(200)))
    assert any(each.rule == rule for story in tried for each in play(story)[0])
