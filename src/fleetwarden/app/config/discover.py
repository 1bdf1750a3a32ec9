"""Turn the workloads that a substrate discovers into the text of a registry and its settings."""

from collections.abc import Mapping
from dataclasses import dataclass

import yaml

from fleetwarden.app.config.yaml_text import Dumper
from fleetwarden.app.plugins.substrates import providers
from fleetwarden.app.settings import CLIENT_VARIABLES
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.images import parse_reference
from fleetwarden.domain.specs.follow import Track
from fleetwarden.domain.updates.tags import is_version
from fleetwarden.ports.substrates import Discoverer, Discovery, SubstrateProvider

LIVE_GROUP = "groups:\n  default: {mode: live}     # dry_run only simulates actions\n\n"
FOLLOW_HINT = "\n# For image updates, add to a service:  follow: {track: minor, at_most: latest}\n"
DRY_RUN_GROUP = """\
groups:
  default: {mode: dry_run}     # actions are only simulated; change to live to execute them

"""


@dataclass(frozen=True, slots=True)
class Discovered:
    substrate: str
    found: Discovery
    client_variables: Mapping[str, str]

    @property
    def has_labels(self) -> bool:
        return bool(self._labelled)

    @property
    def _labelled(self) -> list[str]:
        """The workloads with labels that an entry would switch off."""
        asked = (name for name, each in self.found.requests.items() if each.update or each.guards)
        return sorted({*asked, *(name for name, labels in self.found.labels.items() if labels)})

    @property
    def notes(self) -> list[str]:
        unused = f"The labels of {', '.join(self._labelled)} apply only under a discover selector."
        return [*self.found.notes, *self.mistyped_labels, *[unused] * self.has_labels]

    @property
    def mistyped_labels(self) -> list[str]:
        """A note for each label of ours whose value cannot be read."""
        return [
            f"{name}: label {label}: {problem}."
            for name, requests in sorted(self.found.requests.items())
            for label, problem in requests.unhonoured.items()
            if label.startswith("fleetwarden.")
        ]

    @property
    def prefers_selector(self) -> bool:
        """Whether workloads come and go so often there, or have such labels, that a list of them would not do."""
        return self.found.all_selector is not None or self.has_labels

    def as_selector(self, source: str, flags: Mapping[str, str | None]) -> str:
        """Render a dry-run fleet.yml whose one selector heals all workloads and updates labelled workloads."""
        given = {flag: value for flag, value in flags.items() if value is not None}
        everything = self.found.all_selector
        scope = {**given, "opt_in": ["update"]} if everything is None else {**everything, **given}
        selector = {"from": source, **scope, "group": "default"}
        listed = yaml.dump({"discover": [selector]}, Dumper=Dumper, sort_keys=False, default_flow_style=None)
        return f"version: 1\n\n{DRY_RUN_GROUP}{listed}"

    def registry(self, *, dry_run: bool = False, follow: Track | None = None) -> str:
        """Render fleet.yml with an entry for each discovered service, and the notes as comments."""
        group = {"group": "default"} if dry_run else {}
        entries = [
            {"name": entry["name"], **group, **entry, **self._follow_entry(str(entry["name"]), follow)}
            for entry in self.found.services
        ]
        notes = "".join(f"# {' '.join(note.split())}\n" for note in self.notes)
        services = yaml.dump({"services": entries}, Dumper=Dumper, sort_keys=False, default_flow_style=None, width=120)
        hint = FOLLOW_HINT if dry_run and follow is None else ""
        return f"{notes}version: 1\n\n{DRY_RUN_GROUP if dry_run else ''}{services}{hint}"

    def _follow_entry(self, name: str, track: Track | None) -> dict[str, object]:
        """Return the service's `follow` key for this track, or {} if its image is pinned by digest."""
        reference = parse_reference(self.found.images.get(name, ""))
        if track is None or reference is None or reference.digest:
            return {}
        if track is Track.DIGEST or not is_version(reference.tag):
            return {"follow": Track.DIGEST.value}
        return {"follow": {"track": track.value, "at_most": "latest"}}

    def settings(self, starter: str) -> str:
        """The starter .env, set to act on this substrate through the connection that discovery used."""
        own = {"FLEET_ACTUATOR": self.substrate, **self.client_variables, **self.found.variables}
        block = "".join(f"{name}={value}\n" for name, value in own.items())
        return "".join(block if line.startswith("FLEET_ACTUATOR=") else line for line in starter.splitlines(True))


def opt_in_providers() -> dict[str, SubstrateProvider]:
    """Return the providers whose selectors can leave healing and updating to labels, by source."""
    return {source: each for each in providers().values() for source in getattr(each, "opt_in_sources", ())}


def discover(name: str, environment: Mapping[str, str], **flags: str | None) -> Discovered:
    """List the workloads of the source `name`.  Raises Misconfigured, or Retryable if it cannot be reached."""
    sources = {
        source: (substrate, provider)
        for substrate, provider in providers().items()
        if isinstance(provider, Discoverer)
        for source in provider.discovers
    }
    if name not in sources:
        raise Misconfigured(f"cannot discover {name!r}; expected one of {', '.join(sorted(sources))}")
    substrate, provider = sources[name]
    found = provider.discover(name, environment, {flag: value for flag, value in flags.items() if value is not None})
    return Discovered(substrate, found, {key: environment[key] for key in CLIENT_VARIABLES if environment.get(key)})
