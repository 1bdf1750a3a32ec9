"""Record or check the interfaces of a release.  Run as `python -m tests.compatibility.surface`:

    dump FILE.json     in the checkout of the release
    check FILE.json    exit 1 with a line for each removal or incompatible change

A surface maps each name to its properties.  Additions, wider limits, moved definitions and other wording pass.
"""

import argparse
import contextlib
import dis
import enum
import inspect
import io
import json
import pkgutil
import re
import socket
import sys
import tempfile
from pathlib import Path

from tests.compatibility.running import ADMIN, plane

PLANE, SETTINGS = "fleetwarden.app.bootstrap.Plane", "fleetwarden.app.settings.Settings"
LOAD_SETTINGS = "fleetwarden.app.settings.load_settings"
# The docs do not spell these out, but no Plane can be built and no documented error caught without them.
NEEDED = [
    SETTINGS,
    LOAD_SETTINGS,
    *(f"fleetwarden.domain.errors.{n}" for n in ("FleetError", "Misconfigured", "Refused")),
]
SEAMS = ["actuation", "attestation", "configuration", "observation", "signal_pages", "signals", "system"]  # of ports
PASSES = ["fleet_reconciler", "fleet_autoscaler", "fleet_autoscale_reactive", "fleet_event_triage", "deploy_watch"]
PLUGINS = {
    "actuators": "testing.FakeSubstrate(testing.FakeClock())",
    "observers": "testing.FakeSubstrate(testing.FakeClock())",
    "signal_providers": "signals.LocalGauges({})",
    "notifiers": "None",
    "playbooks": "playbooks.PlaybookPlugin(('generic',), [playbooks.PlaybookStep(kind=playbooks.StepKind.CONFIRM)])",
}
FLOORS = ("minimum", "exclusiveMinimum", "minLength", "minItems", "ge", "gt")
CEILINGS = ("maximum", "exclusiveMaximum", "maxLength", "maxItems", "le", "lt")


def resolve(path):
    try:
        return pkgutil.resolve_name(path)
    except (ImportError, AttributeError):
        return None


def plain(value):
    """A value as JSON; of anything else only that there is one."""
    if isinstance(value, enum.Enum):
        return plain(value.value)
    if isinstance(value, list | tuple):
        return [plain(item) for item in value]
    return value if isinstance(value, str | int | float | None) else "<object>"


def public_paths():
    """Every name of the public modules, and every import path in the README, docs/ and examples/."""
    tops = [m.name for m in pkgutil.iter_modules(resolve("fleetwarden").__path__) if not m.ispkg and m.name[0] != "_"]
    paths = {"fleetwarden.__version__", "fleetwarden.__main__", *NEEDED}
    for name in [f"fleetwarden.{top}" for top in (*tops, "cli", "testing")]:
        own = [n for n, v in vars(resolve(name)).items() if n[0] != "_" and getattr(v, "__module__", "") == name]
        paths |= {name, *(f"{name}.{n}" for n in getattr(resolve(name), "__all__", own))}
    for name in [f"fleetwarden.ports.{seam}" for seam in SEAMS]:
        paths |= {
            f"{name}.{n}" for n in resolve(name).__all__ if getattr(resolve(f"{name}.{n}"), "_is_protocol", False)
        }
    for file in [Path("README.md"), *Path("docs").rglob("*"), *Path("examples").rglob("*")]:
        text = file.read_text() if file.suffix in (".md", ".py") else ""
        paths |= set(re.findall(r"\bfleetwarden(?:\.\w+)+", text))
        for module, names in re.findall(r"from (fleetwarden[\w.]*) import ([\w, ]+)", text):
            paths |= {f"{module}.{n.split()[0]}" for n in names.split(",")}
    return sorted(path for path in paths if resolve(path) is not None)


def parameters(key, function, closed=False):
    """`closed`: users implement it, so that one more parameter is one more thing demanded of them."""
    try:
        found = [p for p in inspect.signature(function).parameters.values() if p.name != "self"]
    except (TypeError, ValueError):
        return
    for place, p in enumerate(found):
        name = {p.VAR_POSITIONAL: "*", p.VAR_KEYWORD: "**", p.POSITIONAL_ONLY: str(place)}.get(p.kind, p.name)
        facts = {"position": place} if p.kind <= p.POSITIONAL_OR_KEYWORD else {}
        if p.default is not p.empty:
            facts["default"] = plain(p.default)
        if name[0] != "*" and (closed or p.default is p.empty):
            facts["required"] = True
        yield f"{key} > ({name})", facts


def members(cls, attributes):
    names = set()
    for base in (b for b in cls.__mro__ if b.__module__.startswith("fleetwarden")):
        names |= {*vars(base), *inspect.get_annotations(base)}
        if attributes and inspect.isfunction(init := vars(base).get("__init__")):
            names |= {step.argval for step in dis.get_instructions(init) if step.opname == "STORE_ATTR"}
    return sorted(n for n in names if n[0] != "_" or n in ("__call__", "__enter__", "__iter__", "__len__"))


def python(paths):
    for path in paths:
        thing, key = resolve(path), f"python {path}"
        if thing is None:
            continue
        if path in (SETTINGS, "fleetwarden.__version__") or inspect.ismodule(thing):
            yield key, {}
        elif isinstance(thing, enum.EnumType):
            yield key, {"keeps": ["str"] if issubclass(thing, str) else []}
            yield from ((f"{key} > {n}", {"value": plain(item)}) for n, item in thing.__members__.items())
        elif inspect.isclass(thing):
            protocol = getattr(thing, "_is_protocol", False)
            facts = {"keeps": [b.__name__ for b in thing.__mro__[1:] if issubclass(b, Exception)]}
            yield key, facts | ({"unpacks_as": list(thing._fields)} if issubclass(thing, tuple) else {})
            yield from () if protocol else parameters(key, thing)
            for name in members(thing, attributes=path != PLANE):
                method = inspect.isroutine(member := getattr(thing, name, None)) and callable(member)
                yield f"{key} > {name}", {"method": method} | ({"required": True} if protocol else {})
                yield from parameters(f"{key} > {name}", member, protocol) if method else ()
        else:
            yield key, {"value": plain(thing)}
            yield from parameters(key, thing) if inspect.isroutine(thing) else ()


def commands(command=None, key="cli fleetwarden"):
    command = command or resolve("typer.main.get_command")(resolve("fleetwarden.cli.app"))
    yield key, {"keeps": ["runs alone"] if getattr(command, "invoke_without_command", True) else []}
    arguments = [p for p in command.params if p.param_type_name == "argument"]
    for p in command.params:
        facts = {"flag": bool(getattr(p, "is_flag", False)), "keeps": ["repeats"] if p.multiple or p.nargs < 0 else []}
        facts |= {"required": True} if p.required else {"default": plain(p.default)}
        facts |= {f"{b}imum": getattr(p, b) for b in ("min", "max") if getattr(p, b, None) is not None}
        for name in [f"argument {arguments.index(p) + 1}"] if p in arguments else [*p.opts, *p.secondary_opts]:
            yield f"{key} > {name}", facts
    if hasattr(command, "list_commands"):
        context = command.context_class(command)
        for name in command.list_commands(context):
            yield from commands(command.get_command(context, name), f"{key} > {name}")


def settings(folder, model):
    for name, field in getattr(type(model), "model_fields", {}).items():
        value = getattr(model, name)
        yield from settings(folder, value)
        value = value.get_secret_value() if hasattr(value, "get_secret_value") else value
        if isinstance(value, str | Path):
            value = "<host name>" if value == socket.gethostname() else str(value).replace(f"{folder}/", "")
        bounds = {b: getattr(m, b) for m in field.metadata for b in FLOORS + CEILINGS if hasattr(m, b)}
        yield f"setting {field.alias or name.upper()}", {"default": plain(value), **bounds}


def alternatives(schema, api):
    if "$ref" in schema:
        return alternatives(api["components"]["schemas"][schema["$ref"].rpartition("/")[2]], api)
    parts = [*schema.get("anyOf", ()), *schema.get("oneOf", ()), *schema.get("allOf", ())]
    return [item for part in parts for item in alternatives(part, api)] + [schema] * (not parts or "type" in schema)


def fields(key, schema, api, sent, required=False, above=()):
    """A schema without its names and descriptions.  `sent`: by the client; else it is part of an answer."""
    forms = alternatives(schema, api)
    types = [form.get("type", "any") for form in forms]
    facts = {
        "takes" if sent else "gives": sorted({t for item in types for t in ([item] if isinstance(item, str) else item)})
    }
    facts |= {"required" if sent else "always": True} if required else {}
    if words := [w for form in forms for w in form.get("enum", [form["const"]] if "const" in form else [])]:
        facts["enum" if sent else "keeps"] = words
    if sent:
        facts |= {b: form[b] for form in (*forms, schema) for b in (*FLOORS, *CEILINGS, "default") if b in form}
    yield key, facts
    forms = [form for form in forms if id(form) not in above]
    inner = {}
    for form in forms:
        named = {**form.get("properties", {}), "[]": form.get("items"), "{}": form.get("additionalProperties")}
        for name, part in named.items():
            if part and isinstance(part, dict):
                inner.setdefault(name, []).append(part)
    for name, parts in inner.items():
        needed = {name in form.get("required", ()) for form in forms if "properties" in form} == {True}
        part = parts[0] if len(parts) == 1 else {"anyOf": parts}
        yield from fields(f"{key} > {name}", part, api, sent, needed, (*above, *map(id, forms)))


def routes(api):
    for path, methods in api["paths"].items():
        for method, route in methods.items():
            yield (key := f"http {method.upper()} {re.sub('{.*?}', '{}', path)}"), {}
            for p in route.get("parameters", ()):
                name = re.findall("{(.*?)}", path).index(p["name"]) + 1 if p["in"] == "path" else p["name"]
                yield from fields(f"{key} > {p['in']} {name}", p.get("schema", {}), api, True, p.get("required"))
            answers = {status: item for status, item in route["responses"].items() if status[0] == "2"}
            for name, part in {"body": route.get("requestBody"), **answers}.items():
                if part is not None:
                    schema = {"anyOf": [item.get("schema", {}) for item in part.get("content", {}).values()]}
                    yield from fields(f"{key} > {name}", schema, api, name == "body", part.get("required"))


def served(folder, port):
    """Routes, metrics and groups of entry points, as a running plane shows them."""
    files = {
        "config/fleet.yml": "version: 1\nservices: [{name: web}]",
        "config/notify.yml": "version: 1\ntargets: {probe: {plugin: probe}}\nroutes: [{to: [probe]}]",
        "probe-1.dist-info/METADATA": "Name: probe\nVersion: 1",
        "probe-1.dist-info/entry_points.txt": "".join(f"[fleetwarden.{g}]\nprobe = probe:of_{g}\n" for g in PLUGINS),
        "probe.py": "from fleetwarden import playbooks, signals, testing\n"
        + "".join(f"def of_{g}():\n open('{g}.asked', 'w').close()\n return {part}\n" for g, part in PLUGINS.items()),
    }
    for name, text in files.items():
        (folder / name).parent.mkdir(exist_ok=True)
        (folder / name).write_text(text)
    chosen = dict.fromkeys(("FLEET_ACTUATOR", "FLEET_SIGNAL_PROVIDER", "FLEET_PLAYBOOKS"), "probe")
    with plane(folder, port, FLEET_ADMIN_TOKEN=ADMIN, FLEET_RECONCILER="1", FLEET_AUTOSCALER="1", **chosen) as http:
        yield from routes(http.must("GET", "/api/openapi.json"))
        yield from ((f"http page {p}", {}) for p in ("/", "/livez", "/readyz") if http.call("GET", p)[0] != 404)
        http.call("POST", "notify/test", {"target": "probe"})
        http.call("POST", "events", {"service": "web"})
        status, refusal = http.call("POST", "events", [])
        yield "http refusal", {"status": status, "code": refusal.get("code"), "keeps": sorted(refusal)}
        text = http.must("GET", "/metrics")
    for name, kind in re.findall(r"^# TYPE (fleetwarden_\w+) (\w+)", text, re.MULTILINE):
        sample = re.search(rf"^{name}{{(.*)}}", text, re.MULTILINE)
        yield f"metric {name}", {"type": kind} | ({"labels": re.findall(r'(\w+)="', sample[1])} if sample else {})
    yield from ((f"plug-in fleetwarden.{group}", {}) for group in PLUGINS if (folder / f"{group}.asked").exists())


def passes(folder):
    """The names that `Plane.tick` takes."""
    (folder / "fleet").mkdir()
    (folder / "by-hand").mkdir()
    (folder / "fleet/fleet.yml").write_text("version: 1\nservices: []")
    written = {"FLEET_RECONCILER": "1", "FLEET_AUTOSCALER": "1", "FLEET_DATA_DIR": "by-hand"}
    on = resolve(LOAD_SETTINGS)(None, written, working_dir=folder)
    by_hand = resolve(PLANE)(on, clock=resolve("fleetwarden.testing.FakeClock")())
    for name in PASSES:
        with contextlib.suppress(Exception):
            by_hand.tick(name)
            yield f"pass {name}", {}
    by_hand.stop()


def surface(paths, port):
    found = [*python(paths), *commands()]
    with tempfile.TemporaryDirectory() as name, contextlib.redirect_stdout(io.StringIO()):
        folder = Path(name).resolve()
        if load := resolve(LOAD_SETTINGS):
            found += settings(folder, load(None, {}, working_dir=folder))
            found += passes(folder) if resolve(PLANE) else ()
        found += served(folder, port)
    return {key: {f: v for f, v in facts.items() if (f, v) != ("keeps", [])} for key, facts in found}


def covers(wide, narrow):
    return "any" in wide or set(narrow) <= {*wide, *(["integer"] if "number" in wide else [])}


def compatible(fact, old, new):
    """Whether a program that relied on the old facts still works, as far as this one goes."""
    was, now = old.get(fact), new.get(fact)
    if fact in (*FLOORS, *CEILINGS, "enum", "required"):  # limits may go or widen; they may not come or narrow
        if now is None or was is None:
            return now is None
        return set(was) <= set(now) if fact == "enum" else now <= was if fact in FLOORS else now >= was
    if fact not in old or (fact == "labels" and now is None):
        return True
    if fact in ("keeps", "labels"):
        return set(was) <= set(now or ())
    if fact in ("takes", "gives"):
        return covers(now, was) if fact == "takes" else covers(was, now)
    return fact in new and (was in (now, "<object>"))


def breaks(old, new):
    for key in sorted({*old, *new}):
        parent = key.rpartition(" > ")[0]
        if key not in new:
            if not parent or parent in new:
                yield f"{key}: removed"
        elif key not in old:
            if new[key].get("required") and parent in old:
                yield f"{key}: new and required"
        else:
            for fact in sorted({*old[key], *new[key]}):
                if not compatible(fact, old[key], new[key]):
                    yield f"{key}: {fact} was {old[key].get(fact, 'unset')}, is {new[key].get(fact, 'unset')}"


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("what", choices=["dump", "check"])
    parser.add_argument("file", type=Path)
    parser.add_argument("--port", type=int, default=0, help="of the plane that is started; default: any free one")
    given = parser.parse_args()
    if given.what == "dump":
        lines = [f"{json.dumps(k)}: {json.dumps(v)}" for k, v in sorted(surface(public_paths(), given.port).items())]
        given.file.write_text("{\n" + ",\n".join(lines) + "\n}\n")
        return 0
    old = json.loads(given.file.read_text())
    paths = [key.split()[1] for key in old if key.startswith("python ") and " > " not in key]
    found = list(breaks(old, surface(paths, given.port)))
    first = f"; first: {found[0]}" if found else ""
    print(*found, f"{len(found)} breaks in {len(old)} names of {given.file.stem}{first}", sep="\n")
    return bool(found)


if __name__ == "__main__":
    sys.exit(main())
