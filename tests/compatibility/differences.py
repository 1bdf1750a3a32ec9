"""The intended differences from released behaviour.

To add one, describe the wrong result and the affected services in `fleetwarden.app.diagnostics.corrections`, and list
the facts that change here, under the correction's code. A pattern is a glob over the names that `test_behaviour`
prints, and applies to the releases before the correction, or with the prefix `RELEASE:` to that one alone.
`doctor` must name the service of each fact that it excuses.
"""

DIFFERENCES: dict[str, list[str]] = {
    "last_sender": ["*/two-senders/*", "*/sender-lost/*"],
    "held_release": [
        "01-quickstart/deploy/*/calls",
        "01-quickstart/deploy/*/versions",
        *(f"01-quickstart/{step}/*" for step in ("bad-deploy", "crash-loop", "two-senders", "sender-lost")),
    ],
    "restart_before_rollback": ["*/bad-deploy/*/decisions", "02-a-person-in-the-loop/bad-deploy/*/calls"],
    "pushed_mean": [
        "0.3.0:*-average/*-load/*",
        "0.3.0:*-average/*/replicas",
        "0.3.0:*-average/override/*",
        # The override now changes the count, so the last decision and action are those of a scale.
        "0.3.0:*-average/json/busy *decision.numbers.freeze",
        "0.3.0:*-average/json/busy *.last_action.evidence.captured",
    ],
    "spent_restarts": ["*/crash-loop/*/calls", "*/crash-loop/*/decisions"],
    "partial_average": ["*-average/sender-lost/*"],
}
