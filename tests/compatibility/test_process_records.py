"""Digests and fields that 0.1.0 stored for local processes.  The expected values come from that release."""

from msgspec.structs import asdict, replace

from fleetwarden.domain.fleet import ProcessSpec, Service, VersionSpec
from fleetwarden.domain.identifiers import digest
from fleetwarden.domain.reconciliation.planner import identity
from fleetwarden.domain.releases.versions import definition
from fleetwarden.testing import an_observation

WEB = Service(
    name="web",
    version="1.0",
    spec=ProcessSpec(
        command=("srv", "{port}"), port=9100, env={"A": "b"}, host="h1", versions={"1.0": VersionSpec(command=("old",))}
    ),
)


def test_the_identity_digest_is_unchanged_so_pending_approvals_survive_an_upgrade():
    assert identity(WEB, an_observation(WEB, at=1)) == {
        "host": "h1",
        "spec": "sha256:58e72d6d03a45e885b53941dae16fa0d6d4c200d16b59cf56ba702cc3e0fc280",
    }


def test_the_identity_digest_has_pin_env_file_only_where_it_is_declared_as_false():
    assert replace(WEB.spec, pin_env_file=True).identity("1.0", None) == WEB.spec.identity("1.0", None)
    first_fields = ("command", "port", "cwd", "env", "host", "health", "stop_grace_s", "versions")
    fields = {name: asdict(WEB.spec)[name] for name in first_fields} | {"pin_env_file": False}
    assert replace(WEB.spec, pin_env_file=False).identity("1.0", None)["spec"] == digest([fields, "1.0"])


def test_the_definition_digest_is_unchanged_so_rollback_targets_survive_an_upgrade():
    assert definition(WEB, "1.0") == "sha256:16c3e0f77bf12334"
