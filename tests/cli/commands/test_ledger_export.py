"""A long export says how far it is, and one that fails leaves no file."""

import errno

import pytest

from fleetwarden.cli.commands.administration import ledger
from tests.cli.conftest import Shell


@pytest.fixture(autouse=True)
def a_store(shell: Shell) -> None:
    assert shell("init").code == 0
    assert shell("token", "create", "--local").code == 0


def test_a_long_export_shows_progress_unless_it_prints_json(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(ledger, "TELL_EVERY", 2)
    assert "read 2 items" in shell("ledger", "export", "one.jsonl").out
    assert "read 2 items" not in shell("ledger", "export", "two.jsonl", "--json").out


def test_an_export_onto_a_full_disk_leaves_no_half_file(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    def items(*_: object):
        yield {"type": "head"}
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(ledger, "_items", items)
    assert "No space left" in shell("ledger", "export", "one.jsonl").err
    assert not (shell.folder / "one.jsonl").exists()
