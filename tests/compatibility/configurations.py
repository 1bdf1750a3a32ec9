"""The configurations in a release's examples and manual, completed so that each runs by itself.

Every signal becomes a pushed one, and a selector becomes one container, so that nothing needs a server.
"""

import copy
import re
import textwrap

import yaml

FILES = {"services": ("fleet", list), "rules": ("policy", list), "signals": ("signals", dict)}
AUTOMATIC = {"rules": [{"kind": "*_service", "target": "*", "tier": "auto"}]}
FENCED = re.compile(r"^ *```yaml\n(.*?)^ *```", re.MULTILINE | re.DOTALL)
INDENTED = re.compile(r"(?<=\n\n)( {4,})\S.*\n(?:\1.*\n)*")


def configurations(release):
    """`{name: {file: document}}`, named after the example or page."""
    found = {}
    for fleet in sorted(release.glob("examples/*/fleet.yml")):
        paths = [fleet.with_stem(name) for name, _ in FILES.values()]
        found[fleet.parent.name] = {path.stem: yaml.safe_load(path.read_text()) for path in paths if path.exists()}
    for page in sorted(release.glob("docs/*/*.md")):
        if (files := dict(_files_in(page.read_text()))).keys() & {"fleet", "policy"}:
            found[page.stem] = {"policy": AUTOMATIC} | files
    found = {name: _completed(copy.deepcopy(files)) for name, files in found.items()}
    averaged = found["scale-on-load-average"] = copy.deepcopy(found["scale-on-load"])  # the page offers it in prose
    for signal in averaged["signals"]["signals"].values():
        signal["aggregation"] = "per_replica"
    return found


def _files_in(text):
    """Of several blocks for one file, the first comes last."""
    blocks = [match[0] for match in INDENTED.finditer(FENCED.sub("", text))] + FENCED.findall(text)
    for block in reversed(blocks):
        try:
            document = yaml.safe_load(textwrap.dedent(block))
        except yaml.YAMLError:
            continue  # commands or their output
        for key, (name, shape) in FILES.items():
            if isinstance(document, dict) and isinstance(document.get(key), shape):
                yield name, document


def _completed(files):
    if "fleet" not in files:
        targets = {rule.get("target", "*").replace("*", "web") for rule in files["policy"]["rules"]}
        files["fleet"] = {"services": [{"name": name, "replicas": 2, "version": "1"} for name in sorted(targets)]}
    services = files["fleet"].setdefault("services", [])
    if files["fleet"].pop("discover", None):
        services.append({"name": "discovered", "docker": {"container": "discovered"}})
    declared, signals = files.get("signals", {}).get("signals", {}), {}
    for service in services:
        if not service.keys() & {"process", "docker", "kubernetes"}:
            service["process"] = {"command": ["sleep", "1000"]}
        if name := (service.get("scaling") or {}).get("signal"):
            defaults = {"kind": "queue", "unit": "items", "aggregation": "fleet_total"}
            signals[name] = {key: declared.get(name, {}).get(key, value) for key, value in defaults.items()}
            signals[name]["source"] = "pushed"
    files["signals"] = {"signals": signals}
    return {name: {"version": 1} | document for name, document in files.items()}
