"""Secrets that the plane does not know are neither stored nor sent, and errors stay readable."""

import base64
import json
import string
import uuid
from pathlib import Path
from random import Random

import pytest

from fleetwarden.controllers.observation.capture import CaptureCollector
from fleetwarden.ports.evidence import InstanceEvidence
from fleetwarden.testing import a_service

LINES = Path(__file__).with_name("real_errors.txt").read_text().splitlines()
ERRORS = [line for line in LINES if not line.startswith("#")]
PLACES = ["{}", "'{}'", "value={},", "-p{}", "https://hooks.example.org/{}/send", '{{"id":"{}"}}', "({})", "near:{}."]
WEB = a_service("web", process=True)
LETTERS_AND_DIGITS = string.ascii_letters + string.digits


class Written:
    substrate = "process"

    def __init__(self, **fields):
        self.evidence = InstanceEvidence(id="0", status="gone", **fields)

    def capture(self, *_, **__):
        return [self.evidence]


def collector(**fields):
    return CaptureCollector({"process": Written(**fields)})


def kept(*lines, **fields):
    """What incidents store and messages quote."""
    return collector(lines=lines, **fields).of_replica(WEB, "0")[0]["lines"]


def random_secret(rng):
    def text(alphabet, shortest):
        return "".join(rng.choices(alphabet, k=rng.randint(shortest, 48)))

    return rng.choice(
        [
            text(LETTERS_AND_DIGITS, 12),
            text(string.ascii_letters, 12),
            text(string.ascii_lowercase, 16),
            text(string.ascii_uppercase + "234567", 16),
            text(LETTERS_AND_DIGITS + "!@#$%^&*", 12),
            text(LETTERS_AND_DIGITS + "-_", 16),
            text("0123456789abcdef", 12),
            text(string.digits, 16),
            base64.b64encode(rng.randbytes(rng.randint(12, 48))).decode(),
            str(uuid.UUID(bytes=rng.randbytes(16))),
        ]
    )


def outputs(count, seed):
    """Yield three real lines, with a secret at a random place in one of them, and that secret."""
    rng = Random(seed)
    for _ in range(count):
        lines, secret, which = rng.sample(ERRORS, 3), random_secret(rng), rng.randrange(3)
        words = lines[which].split(" ")
        words.insert(rng.randint(0, len(words)), rng.choice(PLACES).format(secret))
        lines[which] = " ".join(words)
        yield lines, secret


def shows_part_of(secret, text):
    return any(secret[start : start + 10] in text for start in range(len(secret) - 9))


def test_none_of_1000_random_secrets_is_kept():
    assert [secret for lines, secret in outputs(1000, seed=0) if shows_part_of(secret, "\n".join(kept(*lines)))] == []


def test_real_errors_are_kept_whole():
    assert kept(*ERRORS) == ERRORS


@pytest.mark.parametrize(
    "text",
    [
        "sqlalchemy.exc.OperationalError: SQLSTATE[HY000] ECONNREFUSED rabbitmq:5672 [::1]:5432",
        "libstdc++.so.6: version GLIBC_2.34 not found in /usr/lib/x86_64-linux-gnu",
        "2027-01-05T13:09:06.474123+00:00 migration 20240101120000 took 1m30s and 512MiB",
        "Verbindung zur Datenbank verloren: ungültiger Schlüssel, 数据库连接失败",
    ],
)
def test_names_numbers_and_other_languages_are_kept(text):
    assert kept(text) == [text]


def test_the_replicas_own_version_is_kept_but_no_other_hash():
    assert kept("3f9c2ab71e04 replaces 9d1e77c0b2a5", version="3f9c2ab71e04") == ["3f9c2ab71e04 replaces ***"]


def test_logs_show_ids_unless_the_secrets_are_unreadable():
    line = "request 9d1e77c0b2a5 failed"
    readable, unreadable = collector(lines=(line,)), collector(lines=("withheld",), partly_masked=(line,))
    assert readable.last_lines(WEB)["instances"][0]["lines"] == [line]
    assert unreadable.last_lines(WEB)["instances"][0]["lines"] == ["request *** failed"]


def test_only_a_decision_reads_the_unmasked_output():
    line = "connect to x7k2q9zt-db.internal: connection refused"
    captures = collector(lines=("connect to ***: connection refused",), unmasked=(line,))
    assert captures.lines_of(WEB, frozenset("0")) == [line]
    assert "x7k2q9zt" not in json.dumps([captures.of_replica(WEB, "0"), captures.last_lines(WEB)])


@pytest.mark.parametrize(
    ("line", "password"),
    [
        (">>> 'requirepass correcthorse extra'", "correcthorse"),
        ('wrong password "hunter2" for shop', "hunter2"),
        ("cannot parse line 2 near tigerlily42.", "tigerlily42"),
        ("login as shop with Winter2026! failed", "Winter2026!"),
    ],
)
def test_a_password_that_a_person_chose_is_masked(line, password):
    assert kept(line) == [line.replace(password, "***")]


@pytest.mark.parametrize(
    "line", [">>> 'maxmemory-policy allkeys-lruu'", "token expired at server01.internal", "no role on postgres16"]
)
def test_a_misspelt_setting_and_a_numbered_host_stay_readable(line):
    assert kept(line) == [line]
