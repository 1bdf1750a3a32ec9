"""Sources other than Prometheus, and their signals, in `signals.yml`."""

import pytest

from fleetwarden.adapters.files.yaml_tree import parse
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.signals.builtin import with_shipped
from fleetwarden.domain.signals.parser import read_signals_file

REDIS = "url: 'redis://cache'"


def read(source, signal):
    return read_signals_file(parse(f"sources: {{main: {{{source}}}}}\nsignals: {{jobs: {{{signal}}}}}", "signals.yml"))


def test_a_broker_signal_is_a_total_of_items_and_its_source_does_not_take_over_cpu():
    document = read(REDIS, "stream: a, group: b")
    jobs = document.definition("any", "jobs")
    assert (jobs.kind, jobs.aggregation, jobs.unit, jobs.query) == ("queue", "fleet_total", "items", "stream a in b")
    assert "cpu" not in with_shipped(document, "").definitions


@pytest.mark.parametrize(
    ("source", "signal", "message"),
    [
        ("url: 'redis://:hunter2@cache'", "list: a", "use password_file"),
        ("url: 'postgresql://app:hunter2/x@db'", "query: a", "use password_file"),
        ("url: 'postgresql://db?password=hunter2'", "query: a", "no query string"),
        ("url: 'mysql://app:hunter2@db'", "query: a", "one of http://"),
        ("url: 'redis://cache:port'", "list: a", "expected SCHEME://"),
        ("url: 'redis://cache/jobs'", "list: a", "a database number"),
        (f"{REDIS}, type: sql", "query: a", "one of postgresql://"),
        (f"{REDIS}, tls: {{ca_file: a}}", "list: a", "tls: not for redis at redis://"),
        ("url: 'http://prometheus', vhost: a", "list: a", "vhost: not for prometheus"),
        ("url: 'http://rabbit'", "queue: a", "needs a source of type redis, rabbitmq or json"),
        (REDIS, "list: a, rq: b", "exactly one of list, stream, celery, rq"),
        (REDIS, "list: a, group: b", "group: not for a redis signal with list"),
        (REDIS, "list: a, by: service", "by: not for a redis signal"),
        (REDIS, "list: []", "a list of 1 to 16"),
        ("url: 'http://app', type: json", "value: a, path: '@other'", "expected a path"),
        ("url: 'http://app', type: json", "value: a, path: '/?token=hunter2'", "a credential"),
    ],
)
def test_a_mistake_is_named_without_showing_a_secret(source, signal, message):
    with pytest.raises(Misconfigured) as raised:
        read(source, signal)
    problems = "\n".join(map(str, raised.value.problems))
    assert message in problems
    assert "hunter2" not in problems
