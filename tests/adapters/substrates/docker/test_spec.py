"""The `docker:` block."""

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.app.plugins.substrates import BUILT_IN
from fleetwarden.domain.registry.parser import read_fleet


def fleet_with(fields):
    text = f"version: 1\nservices:\n  - {{name: db, docker: {{container: db}}}}\n  - {{name: web, {fields}}}\n"
    return read_fleet(parse(text, "fleet.yml"), None, "/srv/fleet", "", parsers=BUILT_IN)


@pytest.mark.parametrize(
    ("block", "selector", "host"),
    [
        ("{container: /web, endpoint: local}", "container web", ""),
        ("{swarm: shop_web}", "Swarm service shop_web", ""),
        ("{container: db, endpoint: 'ssh://ops@h2.example:2222'}", "container db", ""),
        ("{container: db, host: h2}", "container db", "h2"),
        ("{compose: {project: shop, service: web}}", "Compose service shop/web", ""),
    ],
)
def test_a_block_selects_containers_and_leaves_their_count_as_found(block, selector, host):
    service = fleet_with(f"docker: {block}").services["web"]
    assert (service.spec.selector, service.host, service.count_as_found) == (selector, host, True)


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ("docker: {}", "expected either {container: NAME} or"),
        ("docker: {container: a, compose: {project: p, service: s}}", "expected either"),
        ("docker: {contianer: a}", "did you mean 'container'"),
        ("docker: {container: 'web-*'}", "invalid docker container"),
        ("docker: {compose: shop}", "expected {project: NAME, service: NAME}"),
        ("docker: {compose: {service: web}}", "expected {project: NAME, service: NAME}"),
        ("docker: {container: a, endpoint: remote}", "local"),
        ("docker: {container: db}", "already belongs to 'db'"),
        ("docker: {container: a}, replicas: 2", "one replica"),
        ("docker: {container: a}, process: {command: [x]}", "keep one of docker and process"),
        ("docker: {container: a}, scaling: {min: 1, max: 2, signal: cpu, target: 50}", "one replica"),
        ("docker: {container: a, endpoint: 'ssh://-oProxyCommand=x'}", "invalid docker endpoint"),
        ("docker: {container: a, tls: certs}", "needs endpoint: tcp://"),
        ("docker: {container: a, self_healing_s: 5}", "Swarm services only"),
        ("docker: {swarm: a, health: {tcp: 80}}", "use docker service update --health-cmd"),
        ("docker: {container: a, health: {http: 'http://{host}/'}}", "known are {address}, {container}, {name}"),
        ("docker: {container: a, health: {tcp: '{port}'}}", "unknown placeholder {port}"),
        ("docker: {swarm: a, self_healing_s: 0}", "self_healing_s"),
        ("docker: {swarm: a}, version: '1.2'", "a whole image reference"),
    ],
)
def test_an_invalid_entry_is_rejected_alone_with_its_line(fields, message):
    fleet = fleet_with(fields)
    [problem] = fleet.problems
    assert (list(fleet.services), problem.line) == (["db"], 4)
    assert message in problem.reason
