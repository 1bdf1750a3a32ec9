"""Masking by value: what counts as a secret, and what stays readable."""

import base64
import json
import string
import uuid
from random import Random
from urllib.parse import quote

import pytest

from fleetwarden.domain.redaction import redact_output, without_output
from fleetwarden.domain.secret_values import file_variables

ORDINARY = [
    "production",
    "development",
    "eu-central-1",
    "en_US.UTF-8",
    "Europe/Berlin",
    "10.20.30.40:5432",
    "3.12.4-alpine",
    "1073741824",
    "db.internal.example.org",
    "/usr/local/lib/python3.12/site-packages",
    "https://api.example.org/v2/orders",
    "postgresql",
]


def planted(count, seed=0):
    """Yield variables with meaningless names: the name, the value and the secret within it."""
    rng = Random(seed)

    def text(length, alphabet=string.ascii_letters + string.digits):
        return "".join(rng.choices(alphabet, k=length))

    for number in range(count):
        form, secret = [
            ("{}", text(12)),
            ("{}", rng.randbytes(16).hex()),
            ("{}", str(uuid.UUID(bytes=rng.randbytes(16)))),
            ("{}", "-".join(rng.sample(["plum", "orchard", "window", "carpet", "seven", "river"], 4))),
            ("{}", text(5) + "!%(" + text(4)),
            ("{}", text(20, string.ascii_lowercase)),
            ("base64:{}", base64.b64encode(rng.randbytes(32)).decode()),
            ("shop:{}@tcp(db:3306)/shop", text(10)),
            ("postgres://shop:{}@db/shop", text(9, string.ascii_lowercase)),
            ("https://hooks.example.org/services/{}", text(24)),
            ("Server=db;User Id=shop;Password={};", text(10)),
        ][number % 11]
        yield f"{text(6, string.ascii_uppercase)}_{number}", form.format(secret), secret


def masked(line, environment):
    return next(redact_output([line], environment))


def test_a_secret_is_masked_whole_and_alone_whatever_its_name():
    for name, value, secret in planted(1100):
        assert masked(f"got {secret}.", {name: value}) == "got ***.", value
        assert secret not in masked(f"{name}={value}", {name: value})


@pytest.mark.parametrize("encode", [quote, json.dumps, repr, lambda text: base64.b64encode(text.encode()).decode()])
def test_an_encoded_secret_is_masked(encode):
    assert masked(encode('pä"s\\s w0rd'), {"X": 'pä"s\\s w0rd'}).strip("\"'=") == "***"


@pytest.mark.parametrize("value", ORDINARY)
def test_an_ordinary_value_stays_readable_unless_its_name_says_otherwise(value):
    assert (masked(value, {"X": value}), masked(value, {"PGPASSWORD": value})) == (value, "***")


def test_the_host_of_a_connection_stays_readable():
    url = "postgres://shop:pl%40m-tree@db:5432/shop"
    assert masked(f"{url} pl@m-tree", {"X": url}) == "postgres://shop:***@db:5432/shop ***"


def test_only_the_values_of_a_file_with_several_lines_are_secrets():
    variables = file_variables(
        "X", b'cannot reach the database\r\nmode: production\r\n"login": "u7Hq2LmX9p"\r\nZk3jW8sPq1'
    )
    assert (
        masked("cannot reach the database production u7Hq2LmX9p Zk3jW8sPq1", variables)
        == "cannot reach the database production *** ***"
    )


@pytest.mark.parametrize("label", ["last output: ", "health check failed: "])
def test_output_within_a_sentence_can_be_left_out(label):
    assert without_output(f"web is down: {label}a; b) c") == f"web is down: {label}***"
