"""Masking by value: what counts as a secret, and what stays readable."""

import base64
import html
import json
import shlex
import sqlite3
import string
import uuid
from contextlib import closing
from random import Random
from urllib.parse import quote

import pytest

from fleetwarden.domain.secrets.redaction import redact_output
from fleetwarden.domain.secrets.values import argument_variables, file_variables, files_named_in, settings_variables
from fleetwarden.wording.earlier_texts import masked as masked_in_sentence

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
    "k8s-postgres01.internal",
    "kafka-1:9092,kafka-2:9092",
    "shop@example.org",
    "/usr/lib/x86_64-linux-gnu",
    "org.example.ShopApplication",
    "redis://redis01:6379/0",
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
    assert masked_in_sentence(f"web is down: {label}a; b) c") == f"web is down: {label}***"


@pytest.mark.parametrize(
    "escape",
    [
        html.escape,
        shlex.quote,
        str.lower,
        lambda text: quote(quote(text)),
        lambda text: quote(text, safe="'!()").replace("%3C", "%3c"),
        lambda text: json.dumps(json.dumps(text)),
        lambda text: json.dumps(text, ensure_ascii=False).replace("&", "\\u0026"),
        lambda text: text.replace("#", "\\#"),
        lambda text: text.encode().hex().upper(),
    ],
)
def test_a_secret_is_masked_in_any_escaping(escape):
    secret = "Zq7&x<K9'w!(ü\"4)#$m Vd2"
    assert masked(escape(secret), {"X": secret}).strip("\"'\\") == "***"


def test_a_shortened_secret_is_masked_but_not_its_words():
    known = {"X": "production-kJ8sQ2mZx7Lp4Vt9Rb3Nc6Yd1Hf5Gw0A"}
    assert masked("production: kJ8sQ2mZx7...Yd1Hf5Gw0A", known) == "production: ***...***"


@pytest.mark.parametrize("user", [b"a:", b"ab:", b"abc:"])
def test_a_secret_is_masked_within_a_longer_base64_text(user):
    encoded = base64.b64encode(user + b"kJ8sQ2mZx7Lp4Vt9").decode()
    assert masked(encoded, {"X": "kJ8sQ2mZx7Lp4Vt9"}).rstrip("=") in (f"{encoded[:4]}***", f"{encoded[:8]}***")


@pytest.mark.parametrize(
    "variables",
    [
        {"X": '["Yh3nB8Qs1","Zq7xK9Vd2"]'},
        {"X": "jdbc:oracle:thin:app/Zq7xK9Vd2@db:1521/x"},
        {"X": base64.b64encode(b"app:Zq7xK9Vd2").decode()},
        file_variables("X", b"port 0\nmasterauth Zq7xK9Vd2"),
        file_variables("X", b"db:5432:shop:app:Zq7xK9Vd2\n*:*:*:ro:Yh3nB8Qs1"),
        file_variables("X", b"[default]\nlogin   =  Zq7xK9Vd2"),
        file_variables("X", b'<a>\n<b id="1">Zq7xK9Vd2</b>'),
        file_variables("X", "Zq7xK9Vd2\r\n".encode("utf-8-sig")),
        settings_variables(b"stage: production\nlogin: Zq7xK9Vd2"),
        argument_variables(["app", "production", "Zq7xK9Vd2"]),
        argument_variables(["app", "-kZq7xK9Vd2", "--stage=production"]),
        argument_variables(["app"], ["sh", "-c", "check --login=Zq7xK9Vd2 production"]),
        argument_variables(["redis-server", "--requirepass", "Zq7xK9Vd2", "--stage", "production"]),
        argument_variables(["redis-server", "--masterauth", "Zq7xK9Vd2", "--auth", "production"]),
        argument_variables(["app", "--auth", "Zq7xK9Vd2"]),
        argument_variables(["sh", "-c", "app --auth=Zq7xK9Vd2 production"]),
        argument_variables(["app", "--basic-auth", "production:Zq7xK9Vd2"]),
        argument_variables(["sh", "-c", "app --token=Zq7xK9Vd2 production"]),
        argument_variables(["app", "--db=postgres://app:Zq7xK9Vd2@db/production"]),
        argument_variables(["sh", "-c", "DB_PASSWORD=Zq7xK9Vd2 exec app production"]),
        argument_variables(["sh", "-ec", "cd /srv;export API_KEY='Zq7xK9Vd2'&&STAGE=production app"]),
        argument_variables(["sh", "-c", "echo it's production; PGPASSWORD=Zq7xK9Vd2 psql"]),
        argument_variables(["sh", "-c", "su app -c 'env \"TOKEN=Zq7xK9Vd2\" app production'"]),
        argument_variables(["sh", "-c", "app ${DB_PASSWORD:-Zq7xK9Vd2} ${STAGE:-production}"]),
        argument_variables(["env", "STAGE=production", "DB_PASSWORD=Zq7xK9Vd2", "app"]),
        argument_variables(["docker", "run", "--env=SECRET=Zq7xK9Vd2", "production"]),
        argument_variables(["java", "-Ddb.password=Zq7xK9Vd2", "-Dstage=production"]),
        argument_variables(["app", "--config", '{"stage": "production", "apiKey": "Zq7xK9Vd2"}']),
        argument_variables(["app", "host=production password=Zq7xK9Vd2"]),
        argument_variables(["curl", "https://production/?token=Zq7xK9Vd2&a=b"]),
        argument_variables(["curl", "-H", "X-Api-Key: Zq7xK9Vd2", "production"]),
        argument_variables(["sh", "-c", "curl -H 'Authorization: Bearer Zq7xK9Vd2' production"]),
    ],
)
def test_a_secret_is_found_within_a_value_a_file_or_a_command(variables):
    assert masked("production Zq7xK9Vd2", variables) == "production ***"


@pytest.mark.parametrize(
    "command", [["env", "PASSWORD=plum, orchard", "app"], ["sh", "-c", "app --password 'plum, orchard' &"]]
)
def test_a_passphrase_in_a_command_is_masked_whole(command):
    assert masked("plum, orchard", argument_variables(command)) == "***"


def test_the_rest_of_a_script_stays_readable():
    script = "PWD=/srv/shop TOKEN_FILE=/run/token DB_PASSWORD=$FROM_ELSEWHERE KEY=Zq7xK9Vd2 exec ./shop-v2x --workers=4"
    output = "/srv/shop /run/token FROM_ELSEWHERE ./shop-v2x --workers=4"
    assert masked(output, argument_variables(["sh", "-c", script])) == output


@pytest.mark.parametrize("word", ["none", "password", "scram-sha-256", "oauth2", "/etc/users", "https://sso.lan/login"])
def test_a_method_of_authentication_stays_readable(word):
    command = ["app", "--auth", word, f"--auth={word}", f"--auth-host={word}"]
    assert masked(f"--auth {word}", argument_variables(command)) == f"--auth {word}"


def test_a_passphrase_in_a_file_needs_no_quotes():
    assert masked("plum orchard", file_variables("X", b"user: app\npassword: plum orchard")) == "***"


@pytest.mark.parametrize(
    "assignment",
    ["DB_PASSWORD_FILE=/run/db", "TOKEN_URL=https://example.org/oauth2", "PWD=/srv/shop", "APP=shop.wsgi:application"],
)
def test_a_value_that_its_name_explains_stays_readable(assignment):
    name, value = assignment.split("=")
    assert masked(value, {name: value}) == value


def test_a_log_is_no_secret_file():
    assert files_named_in({"LOG_FILE": "app.log", "VAULT_TOKEN_PATH": "token"}) == {"token": "VAULT_TOKEN"}


@pytest.mark.parametrize("value", ["ikqoweruvxa", "https://example.org/KuoWabPe"])
def test_random_letters_do_not_pass_for_words(value):
    assert masked(value, {"X": value}) == "***"


def test_a_secret_option_is_masked_in_an_error_that_quotes_the_command():
    options = "--requirepass {0} --app-key={0} --masterauth {0} --basic-auth bob:{0} --bypass cache"
    error = f'exec: "redis-server {options}": not found'
    assert masked(error.format("orchard"), {}) == error.format("***")


@pytest.mark.parametrize(
    "command",
    ["dbadmin ping -uroot -porchard", "curl -u root:orchard http://localhost/", "redis-cli -a orchard ping"],
)
def test_a_password_after_a_short_option_is_masked_although_it_is_a_word(command):
    assert masked(command, argument_variables(["CMD-SHELL", command])) == command.replace("orchard", "***")


def test_a_command_that_cannot_start_keeps_its_program_and_options():
    command = ["start_the_shop_server", "--max-open-connections=100", "-progress", "--queue", "incoming_order_events"]
    assert masked(" ".join(command), argument_variables(command)) == " ".join(command)


def test_the_sentences_of_a_mounted_file_stay_readable_but_not_its_passphrase():
    variables = settings_variables(b'error = "the database system is starting up"\npassword: plum orchard')
    assert masked("the database system is starting up: plum orchard", variables).endswith("is starting up: ***")


def test_a_database_file_is_no_source_of_secrets(tmp_path):
    with closing(sqlite3.connect(tmp_path / "cache.db")) as database:
        database.executescript(
            "create table schemaVersion (id int, version int); insert into schemaVersion values (1, 13)"
        )
    assert file_variables("NTFY_CACHE", (tmp_path / "cache.db").read_bytes()) == {}


@pytest.mark.parametrize(
    ("content", "line", "masked"),
    [
        (
            "[server]\nPORT = 1\n[oauth2]\nJWT_SECRET = x7Kq2Lm9Zp",
            "Table oauth2_application x7Kq2Lm9Zp",
            "Table oauth2_application ***",
        ),
        ("<config>\n<oauth2>\n</oauth2>", "Table oauth2_application", "Table oauth2_application"),
        (
            "a = 1\npassword = postgres",
            "postgresql refused postgres and -ppostgres",
            "postgresql refused *** and -p***",
        ),
        ("a = 1\npassword = 123456", "read 91234567 bytes with 123456", "read 91234567 bytes with ***"),
    ],
)
def test_ordinary_words_and_numbers_stay_whole(content, line, masked):
    assert list(redact_output([line], file_variables("APP", content.encode()))) == [masked]
