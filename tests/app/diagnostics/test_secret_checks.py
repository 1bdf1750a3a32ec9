"""Every secret file is read in the same way, and `validate` opens each."""

import pytest

from fleetwarden._secret_files import read_key, read_secret, read_token
from fleetwarden.app.diagnostics.doctor import examine_files

URL = "http://127.0.0.1:9"
USES = [
    (".env", "FLEET_ADMIN_TOKEN_FILE=secret"),
    ("notify.yml", "targets: {a: {url_file: secret}}\nroutes: [{to: [a]}]"),
    ("signals.yml", f"sources: {{p: {{url: '{URL}', bearer_file: secret}}}}"),
    ("signals.yml", f"sources: {{p: {{url: '{URL}', basic: {{username: u, password_file: secret}}}}}}"),
    ("events.yml", "sources: {a: {kind: alertmanager, hmac_files: [secret]}}"),
    ("events.yml", f"sources: {{a: {{kind: alertmanager, poll: {{url: '{URL}', bearer_file: secret}}}}}}"),
]
SECRET = f"{URL}/0123456789abcdef0123456789abcdef"


def findings(folder, level, services="{name: web}"):
    (folder / "fleet.yml").write_text(f"version: 1\nservices: [{services}]")
    return [f"{each.told}; {each.hint}" for each in examine_files(folder, {}).findings if each.level == level]


def test_a_byte_order_mark_is_no_part_of_a_secret(tmp_path):
    (file := tmp_path / "secret").write_text(f"{SECRET}\r\n", encoding="utf-8-sig")
    assert (read_secret(file), read_token(file), read_key(file)) == (SECRET, SECRET, SECRET.encode())


@pytest.mark.parametrize(("name", "text"), USES)
@pytest.mark.parametrize(("encoding", "errors"), [("utf-8-sig", []), ("utf-16", [True])])
def test_validate_names_the_encoding_of_a_secret_file(tmp_path, name, text, encoding, errors):
    (tmp_path / name).write_text(text)
    (tmp_path / "secret").write_text(f"{SECRET}\r\n", encoding=encoding)
    assert ["secret is not UTF-8 text" in each for each in findings(tmp_path, "error")] == errors


@pytest.mark.parametrize(
    ("process", "place"),
    [
        ("command: [app], env: {DB_PASSWORD: CANARY12}", "env"),
        ("command: [app], env: {DATABASE_URL: 'postgres://u:CANARY12@db/x'}", "env"),
        ("command: [app, --api-key, CANARY12]", "command"),
        ("command: [app, --port, '80'], env: {DB_PASSWORD_FILE: /run/db, LEVEL: info}", None),
    ],
)
def test_validate_points_to_env_file_for_a_password_in_the_fleet_file(tmp_path, process, place):
    warnings = findings(tmp_path, "warning", f"{{name: web, process: {{{process}}}}}")
    assert [f"secret in {place}" in each and "env_file" in each for each in warnings] == [True] * bool(place)
    assert "CANARY" not in str(warnings)
