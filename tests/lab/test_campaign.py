"""The scale campaign: its audit catches planted faults, and its evidence cannot be changed unnoticed."""

import json
import os
import subprocess
import sys
from pathlib import Path

import msgspec
import pytest
from cryptography.hazmat.primitives import serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from fleetwarden.domain.errors import Misconfigured, Refused
from fleetwarden.lab.campaign import evidence, fleet, runner
from fleetwarden.testing import FakeSubstrate


@pytest.fixture(autouse=True)
def no_log_file(monkeypatch):
    monkeypatch.setattr(runner, "start_logging", lambda _: None)


def command(folder, *arguments):
    program = [sys.executable, "-m", "fleetwarden", "campaign", *arguments]
    return subprocess.run(program, cwd=folder, capture_output=True, text=True, check=False)


@pytest.mark.deep
def test_a_campaign_writes_evidence_that_verifies_only_under_its_key(tmp_path):
    key, pem = Ed25519PrivateKey.generate(), serialization.Encoding.PEM
    private = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
    (tmp_path / "key.pem").write_bytes(private)
    (tmp_path / "pub.pem").write_bytes(
        key.public_key().public_bytes(pem, serialization.PublicFormat.SubjectPublicKeyInfo)
    )

    done = command(tmp_path, "--services", "100", "--key", "key.pem")

    assert done.returncode == 0, done.stdout + done.stderr
    assert "tick 7 of 7" in done.stdout
    assert "LAB-PROVEN on a simulated substrate" in done.stdout
    assert command(tmp_path, "verify", "campaign.json", "--public-key", "pub.pem").returncode == 0
    assert "exists already" in command(tmp_path).stderr
    file = tmp_path / "campaign.json"
    content = json.loads(file.read_text())
    assert len(content["evidence"]["campaign"]["audit"]["calls"]) == 5
    with pytest.raises(Refused, match="another key"):
        evidence.verify(file, Ed25519PrivateKey.generate().public_key())
    file.write_text(json.dumps(content), encoding="utf-16")
    assert evidence.verify(file, evidence.public_key(content["public_key"]))[0].substrate == "simulated"
    for signed, added in (('"services": 100', '"services": 1000000'), ('"signature"', '"level": "1M-CERTIFIED"')):
        file.write_text(json.dumps(content).replace(signed, f"{added}, {signed}"))
        with pytest.raises(Refused, match="was changed"):
            evidence.verify(file, None)
    later = msgspec.convert(content["evidence"] | {"format": 2}, evidence.Evidence)
    file.write_text(json.dumps(evidence.sign(later, key)))
    with pytest.raises(Misconfigured, match="its format is 2"):
        evidence.verify(file, None)
    content["evidence"]["campaign"]["services"] = 1_000_000
    file.write_text(json.dumps(content))
    with pytest.raises(Refused, match="was changed"):
        evidence.verify(file, None)


@pytest.mark.slow
@pytest.mark.deep
def test_a_terminated_campaign_removes_its_store(tmp_path):
    program = [sys.executable, "-m", "fleetwarden", "campaign", "--services", "10000"]
    environment = os.environ | {"TMPDIR": str(tmp_path), "PYTHONUNBUFFERED": "1"}
    with subprocess.Popen(program, cwd=tmp_path, env=environment, stdout=subprocess.PIPE, text=True) as campaign:
        try:
            next(line for line in campaign.stdout if line.startswith("tick 1"))
        finally:
            campaign.terminate()
            campaign.communicate()
    assert campaign.returncode == 143
    assert not list(tmp_path.iterdir())


@pytest.mark.parametrize("content", ["", "[]", "{}", '{"public_key": "zz"}', "\udcff"])
def test_a_file_that_is_no_evidence_and_no_key_is_named(tmp_path, content):
    file = tmp_path / "file"
    file.write_text(content, errors="surrogateescape")
    for read in (lambda: evidence.verify(file, None), lambda: evidence.private_key(file)):
        with pytest.raises(Misconfigured, match="file is not an"):
            read()


def call_twice(monkeypatch):
    actuate = FakeSubstrate.actuate
    monkeypatch.setattr(FakeSubstrate, "actuate", lambda self, call: [actuate(self, call), actuate(self, call)][0])


def drop_the_forbidding_rule(monkeypatch):
    a_policy = fleet.a_policy
    monkeypatch.setattr(fleet, "a_policy", lambda tier, _rule, **limits: a_policy(tier, **limits))


@pytest.mark.parametrize(
    ("plant", "check"),
    [
        (call_twice, "no action was called twice"),
        (drop_the_forbidding_rule, "every service received exactly the expected calls"),
    ],
)
def test_the_audit_catches_a_planted_fault(tmp_path, monkeypatch, plant, check):
    plant(monkeypatch)
    result = evidence.describe(runner.run(tmp_path, 100, 0, lambda *_: None))
    assert result.level == "FAILED"
    assert result.campaign.audit.examples[check]


def test_a_simulated_million_earns_no_higher_level_and_stored_evidence_stays_readable(tmp_path):
    stored, _ = evidence.verify(Path(__file__).parents[1] / "compatibility/76ec8d0f-formats/campaign.json", None)
    million = evidence.describe(msgspec.structs.replace(stored.campaign, services=1_000_000))
    assert million.level == "LAB-PROVEN"
    claimed = msgspec.structs.replace(million, level="1M-CERTIFIED")
    (tmp_path / "old.json").write_text(json.dumps(evidence.sign(claimed, Ed25519PrivateKey.generate())))
    done = command(tmp_path, "verify", "old.json")
    assert done.returncode == 0
    assert "LAB-PROVEN on a simulated substrate: 1,000,000 services" in done.stdout
