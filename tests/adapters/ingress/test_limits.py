"""A body's size is limited before it is decoded or converted."""

import json
import tracemalloc

import pytest
from hypothesis import given
from hypothesis import strategies as st

from fleetwarden.adapters.ingress import alertmanager, polling
from fleetwarden.adapters.ingress.limits import shape_of
from fleetwarden.adapters.ingress.parser import EVENTS_MAX, read_events
from fleetwarden.domain.errors import Refused

GROUP = b'{"version":"4","alerts":['


def repeated(head, item, tail, count=2_000_000):
    return head + (item + b",") * (count - 1) + item + tail


@pytest.mark.parametrize(
    ("head", "item", "tail"),
    [
        (GROUP, b"{}", b"]}"),
        (GROUP, b"1", b"]}"),
        (GROUP + b'{"labels":{"a":[', b"[]", b"]}}]}"),
        (b'{"version":"1","orgId":1,"alerts":[', b"{}", b"]}"),
        (b'{"state":"alerting","ruleId":1,"evalMatches":[', b"{}", b"]}"),
        (b'{"heartbeat":{"status":0},"monitor":{"tags":[', b"{}", b"]}}"),
        (b'{"anything":[', b"{}", b"]}"),
        (b'"{\\"encoded twice\\":[', b"{}", b']}"'),
    ],
)
def test_millions_of_values_are_refused_without_being_decoded(head, item, tail):
    body = repeated(head, item, tail)
    tracemalloc.start()
    try:
        with pytest.raises(Refused, match="at most") as refusal:
            read_events(body)
        peak = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()
    assert refusal.value.code == "too_large"
    assert peak < 8 * len(body)  # decoded objects take over 20 times their text


def test_alerts_are_counted_before_any_is_converted(monkeypatch):
    assert len(read_events(repeated(GROUP, b"{}", b"]}", EVENTS_MAX))) == EVENTS_MAX
    monkeypatch.delattr(alertmanager, "event_of")
    with pytest.raises(Refused, match="10,001 alerts"):
        read_events(repeated(GROUP, b"{}", b"]}", EVENTS_MAX + 1))
    with pytest.raises(Refused, match="100,001 alerts"):
        polling._alerts(repeated(b"[", b"{}", b"]", polling.ALERTS_MAX + 1), "")


def test_polled_monitors_are_counted_before_they_are_parsed():
    with pytest.raises(Refused, match="100,001 monitors"):
        polling._monitors(b"\nmonitor_status{" * (polling.ALERTS_MAX + 1))


def test_one_alert_cannot_use_the_allowance_of_thousands():
    with pytest.raises(Refused, match="for 1 alert"):
        read_events(json.dumps({"labels": dict.fromkeys(range(60_000))}).encode())


def test_punctuation_in_text_does_not_count():
    [event] = read_events(json.dumps({"message": '[{,"\\' * 200_000}).encode())
    assert event.summary.startswith('[{,"\\')


def test_a_form_with_too_many_fields_is_refused():
    field = b'--b\r\nContent-Disposition: form-data; name="a"\r\n\r\nx\r\n'
    with pytest.raises(Refused, match="over 32 fields"):
        read_events(field * 100_000, content_type="multipart/form-data; boundary=b")


def test_the_data_field_is_found_among_others():
    field = '--b\r\nContent-Disposition: form-data; name="{}"\r\n\r\n{}\r\n'.format
    form = field("other", "x") + field("data", '{"message":\r\n\r\n"größe"}') + "--b--\r\n"
    [event] = read_events(form.encode(), content_type='multipart/form-data; boundary="b"')
    assert event.summary == "größe"


def test_the_data_field_may_be_an_uploaded_file():
    form = b'--b\r\nContent-Disposition: form-data; name="data"; filename="a"\r\n\r\n{"message": "hi"}\r\n--b--\r\n'
    [event] = read_events(form, content_type="multipart/form-data; boundary=b")
    assert event.summary == "hi"


TEXT = st.text('"\\[]{},a')


@given(st.recursive(TEXT, lambda inner: st.lists(inner, min_size=1) | st.dictionaries(TEXT, inner, min_size=1)))
def test_the_measured_shape_is_that_of_the_decoded_value(value):
    def measured(item):
        if isinstance(item, str):
            return 0, 0, 0
        depths, containers, values = zip(*map(measured, item.values() if isinstance(item, dict) else item), strict=True)
        return max(depths) + 1, sum(containers) + 1, sum(values) + len(item)

    assert shape_of(json.dumps(value).encode()) == measured(value)
