"""`process.upstream` in fleet.yml."""

import pytest

from fleetwarden.domain.fleet import Upstream
from tests.domain.registry.test_parser import FOLDER, process, refused, services

SERVER = 'command: [shop, "{port}"], health: {tcp: "{port}"}'


def test_the_default_line_is_for_nginx_and_the_file_is_relative_to_the_configuration() -> None:
    spec = process(f"{{{SERVER}, port: 9100, upstream: {{file: ../shop.conf}}}}").process
    assert spec is not None
    assert spec.upstream == Upstream(file="/etc/shop.conf", line="server 127.0.0.1:{port};", reload=(), folder=FOLDER)


@pytest.mark.parametrize("reload", ["[nginx, -s, reload]", "nginx -s reload"])
def test_a_line_keeps_its_indentation_and_the_reload_is_a_command(reload: str) -> None:
    block = f'{{file: /run/shop, line: "  server s{{index}} :{{port}}", reload: {reload}}}'
    spec = process(f"{{{SERVER}, port: 9100, upstream: {block}}}").process
    assert spec is not None
    assert spec.upstream == Upstream(
        file="/run/shop", line="  server s{index} :{port}", reload=("nginx", "-s", "reload"), folder=FOLDER
    )


@pytest.mark.parametrize(
    ("block", "reason"),
    [
        ("shop.conf", "expected a block"),
        ("{reload: [nginx]}", "expected a block"),
        ('{file: ""}', "upstream file"),
        ('{file: a, line: "server web;"}', "{port} is missing"),
        ('{file: a, line: "{host}:{port}"}', "host"),
        ("{file: a, reload: []}", "upstream reload"),
        ("{file: a, relaod: [nginx]}", "relaod"),
    ],
)
def test_an_invalid_block_rejects_the_service(block: str, reason: str) -> None:
    assert reason in refused(f"{{name: web, process: {{{SERVER}, port: 9100, upstream: {block}}}}}")


@pytest.mark.parametrize("rest", ["port: 9100", "health: {command: [check]}"])
def test_it_needs_a_port_and_a_health_check(rest: str) -> None:
    entry = f"{{name: web, process: {{command: [shop], {rest}, upstream: {{file: a}}}}}}"
    assert "declare port and health" in refused(entry)


def test_two_services_cannot_share_a_file() -> None:
    entries = (
        f"  - {{name: {name}, process: {{{SERVER}, port: {port}, upstream: {{file: {file}}}}}}}\n"
        for name, port, file in (("web", 9100, "a"), ("api", 9200, "./a"))
    )
    found = services("".join(entries))
    assert (list(found.services), found.rejected) == (["web"], ("api",))
    assert "belongs to 'web'" in found.problems[0].reason
