"""The test messages that `up --from` sends at its start."""

from types import SimpleNamespace

import pytest

from fleetwarden.app.notifications.tested import CheckedChannel
from fleetwarden.cli.commands.setup.from_labels import _unreached
from fleetwarden.domain.messages.parser import Target


@pytest.mark.parametrize(("second", "nobody"), [(None, 0), ("refused", 1)])
def test_nobody_is_notified_only_if_every_target_fails(tmp_path, second, nobody):
    errors = {"notify-1": "refused", "notify-2": second}
    for name in errors:
        (tmp_path / f"{name}.url").write_text(name)
    plane = SimpleNamespace(
        settings=SimpleNamespace(fleet_data_dir=tmp_path, config_dir=tmp_path),
        messages=SimpleNamespace(test=lambda _, name: {"error": errors[name]}),
    )
    log = "\n".join(_unreached(plane))
    assert (log.count("nobody is notified"), "to notify-1 failed" in log) == (nobody, True)


def test_a_delivered_message_ends_the_report_of_a_failed_test():
    channel = CheckedChannel(SimpleNamespace(send=lambda *_: None))
    channel.failed_tests |= {"chat": "refused", "mail": "refused"}
    channel.send(Target(name="chat", url="https://127.0.0.1/hook"), None)
    assert list(channel.failed_tests) == ["mail"]
