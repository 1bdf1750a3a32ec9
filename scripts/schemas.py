"""Write the JSON Schemas for editors: python -m scripts.schemas. `fleetwarden validate` checks more than they can."""

import json
from collections.abc import Iterable
from pathlib import Path
from typing import Any

from fleetwarden.domain.actions import Source, Tier
from fleetwarden.domain.autoscaling.parser import FIELDS
from fleetwarden.domain.fleet import Mode
from fleetwarden.domain.parsing.durations import DURATION
from fleetwarden.domain.policy.document import Options
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.specs.rollout import START_FIRST, STOP_FIRST

Schema = dict[str, Any]
FOLDER = Path(__file__).parents[1] / "schemas"
TEXT: Schema = {"type": "string"}
TEXTS: Schema = {"type": ["string", "array"], "items": TEXT}
FLAG: Schema = {"type": "boolean"}
OBJECT: Schema = {"type": "object"}
COUNT: Schema = {"type": "integer", "minimum": 0}
SCALAR: Schema = {"type": ["string", "number", "boolean"]}
SECONDS: Schema = {"type": ["number", "string"], "pattern": DURATION, "description": "Seconds, or a duration like 5m."}
COMMAND: Schema = {"type": ["string", "array"], "items": SCALAR}
VERSION: Schema = {"enum": [1, "1"]}


def block(*required: str, **properties: Schema) -> Schema:
    closed = {"patternProperties": {"^x-": {}}, "additionalProperties": False}
    return OBJECT | {"properties": properties} | closed | ({"required": list(required)} if required else {})


def choice(values: Iterable[str]) -> Schema:
    return {"enum": list(map(str, values))}


def listed(item: Schema) -> Schema:
    return {"type": "array", "items": item}


def several(item: Schema) -> Schema:
    return {"anyOf": [item, listed(item)]}


def named(item: Schema) -> Schema:
    return {"type": ["object", "null"], "additionalProperties": item | {"type": ["object", "null"]}}


def fleet() -> Schema:
    probe = block(http=TEXT, tcp=SCALAR, command=COMMAND, timeout_s=SECONDS, failures=COUNT, start_grace_s=SECONDS)
    service = block(
        **dict.fromkeys(("name", "group", "owner", "version"), TEXT),
        **dict.fromkeys(("docker", "kubernetes", "unit", "watch"), OBJECT),
        busy={"type": ["object", "boolean"]},
        rollout=block(
            order=choice((START_FIRST, STOP_FIRST)),
            steps=listed({"type": ["integer", "string"]}),
            pause_s=SECONDS,
            drain_s=SECONDS,
            share_volumes=FLAG,
            roll_back_external=FLAG,
            reversible=FLAG,
            start_allowance_s=SECONDS,
            before=block("command", command=COMMAND, service=TEXT, timeout_s=SECONDS),
            jobs=choice(("ask", "run")),
            snapshot={
                "anyOf": [
                    listed(TEXT),
                    {"enum": ["off", False]},
                    block(paths=listed(TEXT), max_mb=COUNT, keep=COUNT, timeout_s=SECONDS, image=TEXT),
                ]
            },
        ),
        follow={
            "anyOf": [
                choice((*Track, "off")),
                {"const": False},
                block(
                    "track",
                    track=choice(Track),
                    interval_s=SECONDS,
                    min_age_s=SECONDS,
                    include=TEXTS,
                    exclude=TEXTS,
                    at_most=TEXT,
                    set=TEXT,
                    notify_only=FLAG,
                ),
            ]
        },
        mode=choice(Mode),
        desired=choice(("running", "stopped")),
        replicas=COUNT,
        depends_on=listed(TEXT),
        match=listed(OBJECT),
        autoscale={"type": ["string", "boolean", "null"]},
        scaling=block("max", **{name: SECONDS if name.endswith("_s") else {} for name in FIELDS}),
        process=block(
            command=COMMAND,
            port=COUNT,
            cwd=TEXT,
            host=TEXT,
            env={"type": ["object", "array"], "additionalProperties": SCALAR, "items": TEXT},
            env_file=several(TEXT),
            pin_env_file=FLAG,
            health={"anyOf": [{"const": "alive"}, probe]},
            stop_grace_s=SECONDS,
            stop_scope=choice(("all", "main")),
            upstream=block("file", file=TEXT, line=TEXT, reload=COMMAND),
            versions=named(block(command=COMMAND, irreversible=FLAG)),
        ),
    ) | {"additionalProperties": OBJECT}  # the block of a substrate plug-in
    entry = {"$ref": "#/definitions/service"}
    return block(
        version=VERSION,
        groups=named(block(mode=choice(Mode), min_healthy=COUNT)),
        services={"type": ["array", "object"], "items": entry, "additionalProperties": entry},
        discover=listed(OBJECT),
        **dict.fromkeys(("pools", "workloads", "failure_domains"), OBJECT),
    ) | {"definitions": {"service": service}}


def policy() -> Schema:
    limits: dict[str, Schema] = {
        "tier": choice(Tier),
        "rate_limit": block("max", "window_s", max=COUNT, window_s=SECONDS),
        "blast_radius": block("max_targets", "window_s", max_targets=COUNT, window_s=SECONDS),
        "maintenance_window": {"type": ["string", "object"]},
    }
    rule = block(
        "tier",
        **dict.fromkeys(("kind", "target", "group", "substrate", "caller", "team"), several(TEXT)),
        source=several(choice(Source)),
        direction=several(choice(("up", "down"))),
        approvers=OBJECT,
        verified_on=block(target=TEXT, group=TEXT),
        max_pending={"type": "integer", "minimum": 1},
        final=FLAG,
        **limits,
    )
    options = block(**{name: SECONDS if name.endswith("_s") else FLAG for name in Options.__struct_fields__})
    return block(version=VERSION, defaults=block(**limits), rules=listed(rule), options=options)


def texts() -> dict[str, str]:
    dialect = {"$schema": "http://json-schema.org/draft-07/schema#"}
    return {f"{make.__name__}.schema.json": json.dumps(dialect | make(), indent=2) + "\n" for make in (fleet, policy)}


if __name__ == "__main__":
    for name, text in texts().items():
        (FOLDER / name).write_text(text, encoding="utf-8")
