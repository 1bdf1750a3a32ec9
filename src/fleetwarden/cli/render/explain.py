"""Render `explain`: observed and desired state, the deciding rule, autoscaling and blockers.

Every id shown is accepted by a command.  A signal without a value shows the reason, never 0.
"""

import json
from collections.abc import Callable, Mapping
from typing import Any

from fleetwarden.cli.terminal import Screen
from fleetwarden.domain.identifiers import show_replica
from fleetwarden.domain.releases.names import Names, named
from fleetwarden.wording.busy import work_of
from fleetwarden.wording.help_entries import help_commands
from fleetwarden.wording.labels import amount, asked_for, counted, done_words, state_of, status_word, verdict_word
from fleetwarden.wording.times import ago, localised, parsed, shown
lazy from fleetwarden.app.responses import core
lazy from fleetwarden.app.responses.autoscaling import Evaluation

Item = Mapping[str, Any]
_WITHOUT_A_COUNT = frozenset({"skip_metrics", "skip_unobserved", "skip_unknown", "skip_down", "not_asked"})


def show_scaling(screen: Screen, body: core.Explanation, now: Any) -> None:
    """Print the autoscaling section, if the service is autoscaled."""
    scaling, intent = body.get("scaling"), body.get("intent")
    if line := body.get("autoscale"):
        block = json.dumps(line["scaling"]).replace('"', "")  # as YAML, since it has no text that needs quotes
        screen.line(f'Line: autoscale: "{line["line"]}" stands for scaling: {block}', indent=6)
    if scaling:
        for signal in scaling["signals"]:
            screen.line(f"Load: {_describe_signal(signal)}", indent=6)
        screen.line(f"  {_outcome(scaling)}", indent=8)
        if scaling.get("streak") and scaling.get("needed"):
            screen.line(f"  {_in_a_row(scaling)}", indent=8)
    if intent:
        change = f"{intent['observed']} → {intent['desired']} replicas"
        note = localised(str(intent.get("note") or ""), now)
        state = "an operator's override" if intent["operation"] == "override" else status_word(intent["state"])
        text = (
            f"Intent {intent['id']} (revision {intent['revision']}): {change}, {state} {ago(intent['moved_at'], now)}"
        )
        screen.line(text + (f": {note}" if note else ""), indent=2)


def _outcome(scaling: Evaluation) -> str:
    """Describe the recommendation. A missing sample is never shown as a count."""
    limits = scaling.get("limits") or {}
    bounds = f"; at least {limits['min']}, at most {limits['max']}" if limits else ""
    current = f"current {scaling['current']}{bounds}"
    if scaling.get("code") in _WITHOUT_A_COUNT:
        return f"no recommendation; {current}"
    return f"the load needs {counted(int(scaling['raw']), 'replica')}, {current}"


def _in_a_row(scaling: Evaluation) -> str:
    samples, needed = int(scaling["samples"]), int(scaling["needed"])
    if samples >= needed:
        return f"enough consecutive samples point {scaling['streak']} ({counted(needed, 'sample')} needed)"
    return f"{samples} of {needed} consecutive samples point {scaling['streak']}"


def _describe_signal(signal: Item) -> str:
    target = f"target {amount(signal['target'])} a replica"
    if signal.get("value") is None:
        return f"{signal['signal']}: no usable sample ({signal.get('reason')}); {target}"
    aggregation = "in all" if signal.get("aggregation") == "fleet_total" else "a replica"
    age = "" if signal.get("age_s") is None else f", {max(0.0, signal['age_s']):.1f} s old then"
    value = f"{amount(signal['value'])} {signal.get('unit') or ''}"
    return f"{signal['signal']} {value} {aggregation} ({target}{age}, {signal.get('source')})"


Words = Callable[[str], str]
_GATES = ("freeze", "storm", "min_healthy", "blast", "window")
_PASSED = {"freeze": "not frozen", "storm": "no storm of failures", "window": "no maintenance window"}
_TIMES_MAX = 5  # budget uses shown, newest first, to fit one line


def show_explanation(screen: Screen, body: core.Explanation, words: Words, names: Mapping[str, str] = {}) -> None:
    """Print an explanation. `words` rewrites the "fleetwarden …" commands in a message so that they can be pasted."""
    now = parsed(body.get("at"))
    _show_observed_and_desired(screen, body, now)
    show_scaling(screen, body, now)
    proposed = body.get("proposed")
    decision = body.get("decision")
    if proposed:
        _show_proposal(screen, body, now, names)
    else:
        reason = localised(named(body.get("reason") or "", names), now)
        screen.line(f"Nothing {'else ' * bool(body.get('approval'))}is proposed: {reason}.", indent=2)
        if decision:
            _show_last_decision(screen, body, now, names)
    _show_matching_rules(screen, body)
    for note in (*(body.get("notes") or ()), *(each["text"] for each in body.get("concerns") or ())):
        screen.line(words(localised(named(str(note), names), now)), indent=2)
    _conditions(screen, body, words, now)
    _show_follow_up_commands(screen, body, words, now)
    if commands := help_commands(body.get("reason"), *(body.get("notes") or ())):
        screen.line(f"Help: {words(commands)}", indent=2)


def _show_matching_rules(screen: Screen, body: core.Explanation) -> None:
    """Print the rules that match now, if there are several. A single rule has been shown already."""
    if len(rules := body.get("rules") or ()) > 1:
        screen.line("Rules that match now:", indent=2)
        for each in rules:
            screen.line(f"  {each['source']}  {each['rule']}", indent=4)
            screen.line(f"    {each['role']} for {each['kind']}: {each['why']}", indent=6)


def _show_observed_and_desired(screen: Screen, body: core.Explanation, now: Any) -> None:
    name, observed, desired = body["service"], body.get("observed"), body["desired"]
    if not observed:
        screen.line(f"{name}: no observation, so its state is unknown and no action is taken", indent=2)
    else:
        since, at = parsed(observed.get("since")), parsed(observed.get("observed_at"))
        seen = f"seen by: {observed.get('source')}"
        if at is not None and now is not None:
            seen += f", {ago(observed['observed_at'], now)}"
        detail = localised(str(observed.get("detail") or ""), now)
        detail = "" if detail == state_of(body) else detail
        is_of_replicas = observed.get("status") == body["status"]  # else an alert or the port probe decides
        began = f" since {shown(observed.get('since'), now)}" if since is not None and is_of_replicas else ""
        text = f"({detail}; {seen})" if detail else f"({seen})"
        screen.line(f"{name} is {state_of(body)}{began} {text}", indent=2)
    count = counted(int(desired["replicas"]), "replica") if desired["state"] == "running" else "none"
    version = f", version {desired['version']}" if desired.get("version") else ""
    existing = f" Existing: {observed['existing']}, ready: {observed['ready']}." if observed else ""
    screen.line(f"Wanted: {desired['state']}, {count}{version} ({desired['source']}).{existing}", indent=2)
    if work := [f"{show_replica(each['id'])} {words}" for each in body["instances"] if (words := work_of(each))]:
        screen.line(f"Work in progress: {', '.join(work[:20])}.", indent=2)


def _show_proposal(screen: Screen, body: core.Explanation, now: Any, names: Names) -> None:
    proposed, decision, ruling = body["proposed"] or {}, body.get("decision"), body.get("now") or {}
    action = named(asked_for({**proposed, "target": body["service"]}), names)
    verdict = verdict_word(body.get("verdict"))
    reason = proposed.get("reason")
    screen.line(f"Proposed: {action}" + (f", because {localised(str(reason), now)}" if reason else "") + ".", indent=2)
    if proposed.get("impact"):
        screen.line(f"Impact: {named(proposed['impact'], names)}.", indent=2)
    explanation = localised(str(body.get("reason") or ""), now)
    screen.line(
        f"Policy now: {explanation if explanation.startswith(verdict) else f'{verdict}: {explanation}'}.", indent=2
    )
    _rule(screen, ruling.get("rule_source"), ruling.get("rule"))
    for label, text in limit_rows(ruling.get("numbers") or {}, str(ruling.get("code")), now):
        screen.line(f"  {label:<9} {text}", indent=12)
    if decision:
        screen.line(f"Decision {_stamp(decision, now)}: {verdict_word(decision['verdict'])}.", indent=2)
        _show_evidence(screen, body, now)


def _show_last_decision(screen: Screen, body: core.Explanation, now: Any, names: Names) -> None:
    """Print the last decision, for a service for which nothing is proposed now."""
    decision = body["decision"] or {}
    action = named(asked_for({**decision, "target": body["service"]}), names)
    screen.line(f"Last decision {_stamp(decision, now)}, {action}: {verdict_word(decision['verdict'])}.", indent=2)
    _rule(screen, decision.get("source"), decision.get("rule"))
    for line in str(decision.get("rule_text") or "").splitlines():
        screen.line(f"  {'':<9} {line}", indent=14)
    numbers = decision.get("numbers") or {}
    for label, text in limit_rows(numbers, str(decision.get("code")), now, past=True):
        screen.line(f"  {label:<9} {text}", indent=12)
    screen.line(f"  {'because':<9} {localised(str(decision.get('reason') or ''), now)}", indent=12)
    _show_evidence(screen, body, now)


def _stamp(decision: Item, now: Any) -> str:
    return f"{decision['id']}, {shown(decision.get('at'), now)}"


def _rule(screen: Screen, where: object, rule: object) -> None:
    if rule:
        text = str(rule) if where == rule else f"{where}  {rule}"  # freezes and breakers have no file location
        screen.line(f"  {'rule':<9} {text}", indent=12)


def _show_evidence(screen: Screen, body: core.Explanation, now: Any) -> None:
    for entry in body.get("evidence") or ():
        if not str(entry.get("what", "")).startswith("evidence of"):
            continue
        parts = [str(entry.get("reason") or "")]
        if entry.get("seen_by"):
            parts.append(f"seen by: {entry['seen_by']}")
        if entry.get("observed_at"):
            parts.append(f"at {shown(entry['observed_at'], now)}")
        if entry.get("existing") is not None:
            parts.append(f"{entry.get('ready')} ready, {entry['existing']} existing, {entry.get('total')} wanted then")
        text = localised("; ".join(part for part in parts if part), now)
        screen.line(f"  {'evidence':<9} {text}", indent=12)


def limit_rows(numbers: Item, code: str, now: Any, *, past: bool = False) -> list[tuple[str, str]]:
    """Format a ruling's budgets and gates as (label, text) rows. `past` words them for a recorded decision."""
    rows = []
    rate, blast, window = numbers.get("rate"), numbers.get("blast"), numbers.get("window")
    if isinstance(rate, Mapping):
        rows.append(("budget", _describe_rate_limit(rate, now, past=past)))
    if isinstance(blast, Mapping):
        others = ", ".join(map(str, blast.get("other_targets") or ()))
        text = f"{blast.get('targets')} of at most {blast.get('max')} targets within {blast.get('window_s')} s"
        rows.append(("blast", text + (f": this one and {others}" if others else "") + _place(blast)))
    if isinstance(window, Mapping):
        state = "open" if window.get("open") else f"closed; opens {shown(window.get('opens_at'), now) or 'never again'}"
        rows.append(("window", f"{window.get('hours')} {window.get('zone')}: {state}{_place(window)}"))
    if account := numbers.get("budget_of"):
        pending = numbers.get("pending")
        queue = f"; {pending['used']} of {pending['max']} pending approvals" if pending else ""
        rows.append(("caller", f"{account}, on its own budgets{queue}"))
    frozen = numbers.get("freeze")
    if isinstance(frozen, list):
        rows.append(("freeze", localised("; ".join(map(str, frozen)), now)))
    rows += [("final", str(rule)) for rule in numbers.get("final") or ()]
    shown_already = {"window"} if isinstance(window, Mapping) else set()
    passed = [gate for gate in ("freeze", "storm", "window") if gate != code and gate not in shown_already]
    if code not in ("structure", "freeze", "error") and isinstance(rate, Mapping) and passed:
        rows.append(("else", ", ".join(_PASSED[gate] for gate in passed)))
    return rows


def _describe_rate_limit(rate: Item, now: Any, *, past: bool) -> str:
    limit, used = rate.get("max"), rate.get("used")
    text = f"{used} of {limit} used{' before it' if past else ''} in {rate.get('window_s')} s"
    if not past and isinstance(limit, int) and isinstance(used, int) and used < limit:
        text += f", {limit - used} left"
    known = list(reversed(rate.get("used_at") or ()))
    more = int(rate.get("used_at_omitted") or 0) + max(0, len(known) - _TIMES_MAX)
    times = [shown(at, now, seconds=False) for at in known[-_TIMES_MAX:]]
    if times:
        text += f": {', '.join(times)}"
    if more:
        text += f" and {more} earlier"
    if rate.get("next_slot_at"):
        text += f"; the next slot opens {shown(rate['next_slot_at'], now)}"
    return text + _place(rate)


def _place(block: Item) -> str:
    return f"  ({block['source']})" if block.get("source") else ""


def _conditions(screen: Screen, body: core.Explanation, words: Words, now: Any) -> None:
    conditions = [words(localised(str(condition), now)) for condition in body.get("would_change_if") or ()]
    if conditions:
        when = "It would be allowed if" if body.get("proposed") else "It would change if"
        screen.line(f"{when}: {'; or '.join(conditions)}.", indent=2)


def _show_follow_up_commands(screen: Screen, body: core.Explanation, words: Words, now: Any) -> None:
    """Suggest follow-up commands."""
    waiting, opened, done = body.get("approval"), body.get("open_action"), body.get("last_action")
    if waiting:
        state = status_word(waiting["status"])
        command = words(f"fleetwarden approvals show {waiting['short_id']}")
        screen.line(f"Approval {waiting['short_id']} ({state}):  {command}", indent=2)
    if opened:
        command = words(f"fleetwarden actions show {opened['id']}")
        text = f"{asked_for(opened)}: {status_word(opened['state'])}"
        screen.line(f"Open action {opened['id']}, {text}:  {command}", indent=2)
    if done:
        command = words(f"fleetwarden executions show {done['id']}")
        screen.line(f"Last action {done['id']}, {done_words(done)} {ago(done['at'], now)}:  {command}", indent=2)
