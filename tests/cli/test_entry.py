"""Exit codes, plain messages, and what a command does not load."""

import json
import os
import subprocess
import sys

import pytest

from fleetwarden.cli.commands.inspection import status
from fleetwarden.cli.entry import exit_code, explain_failure
from fleetwarden.domain.errors import Conflict, Misconfigured, Problem, Retryable
from fleetwarden.store.sqlite.lock import Ownership
from tests.cli.conftest import Paper, Shell

HEAVY = "sqlalchemy fastapi starlette uvicorn pydantic structlog httpx2 psutil rich ssl"


def test_help_fits_one_screen_and_names_only_real_commands(shell):
    lines = shell("--help").out.splitlines()
    assert (len(lines) <= 24, max(map(len, lines)) <= 80) == (True, True)
    named = [name for line in lines if line.startswith("  ") for name in line.split("  ")[1].split(", ")]
    everything = shell("--help-all").out
    assert (len(named), [name for name in named if f"\n  {name} " not in everything]) == (15, [])


def test_the_full_help_lists_the_commands_by_task(shell: Shell) -> None:
    ran = shell("--help-all")
    assert ran.code == 0
    for command in ("init", "up", "down", "status", "explain", "approvals", "freeze", "policy", "recover", "token"):
        assert f"\n  {command} " in ran.out
    daily = ran.out.partition("\nEvery day:\n")
    assert ":\n" not in daily[0].partition("\n")[2]  # no section precedes it
    assert sum(line[2] != " " for line in daily[2].partition("\n\n")[0].splitlines()) == 10


@pytest.mark.parametrize(
    ("command", "option"),
    [("discover docker", "--selector"), ("init", "--from"), ("freeze on", "--service"), ("restart web", "--replica")],
)
def test_a_second_value_of_an_option_that_selects_is_not_dropped(shell, command, option):
    ran = shell(*command.split(), option, "1", f"{option}=2")
    assert (ran.code, f"{option} takes one value" in ran.err) == (2, True)


def test_a_command_prints_no_log_lines() -> None:
    code = """
import logging, sys
from fleetwarden.cli import entry
sys.argv = ["fleetwarden", "--version"]
try:
    entry.main()
except SystemExit:
    logging.getLogger("fleetwarden.store.sql.commit_hooks").warning("slow transaction")
"""
    ran = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True)
    assert (ran.stdout.startswith("fleetwarden 0."), ran.stderr) == (True, "")


def test_the_version_is_printed(shell: Shell) -> None:
    assert shell("--version").out.startswith("fleetwarden 0.")


def test_a_bare_call_shows_the_help_and_is_a_usage_error(shell: Shell) -> None:
    ran = shell()
    assert ran.code == 2
    assert "Commands:" in ran.out + ran.err


@pytest.mark.parametrize(
    "words", [["plann"], ["status", "--frobnicate"], ["freeze", "on", "--for", "2"], ["approvals", "grant"]]
)
def test_a_wrong_call_is_2(shell: Shell, words: list[str]) -> None:
    ran = shell(*words)
    assert ran.code == 2
    assert ran.err


def test_a_command_that_needs_a_plane_says_how_to_start_one(shell: Shell) -> None:
    ran = shell("status")
    assert (ran.code, ran.out) == (1, "")
    assert ran.err.splitlines() == ["no plane runs here", "→ start one: fleetwarden up"]


def test_the_hint_names_the_same_folder_again(shell: Shell) -> None:
    (shell.folder / "my fleet").mkdir()
    assert "fleetwarden --config 'my fleet' up" in shell("--config", "my fleet", "status").err
    assert "fleetwarden --config 'my fleet' up" in shell("status", "--config", "my fleet").err


def test_a_named_folder_never_reaches_the_plane_of_another_one_by_the_default_data_folder(shell: Shell) -> None:
    for name in ("mine", "other"):
        (shell.folder / name).mkdir()
    (shell.folder / ".fleetwarden").mkdir()
    held = Ownership(shell.folder / ".fleetwarden" / "fleetwarden.db", 1)
    held.announce("http://127.0.0.1:1", str((shell.folder / "other").resolve()))
    try:
        for command in ("status", "down", "freeze"):
            refused = shell("--config", "mine", command, *(["status"] if command == "freeze" else []))
            assert refused.code == 2
            assert f"runs the folder {(shell.folder / 'other').resolve()}" in refused.err
            assert "FLEET_DATA_DIR" in refused.err
        for words in (["--config", "other", "status"], ["status"]):
            assert "no plane answers at http://127.0.0.1:1" in shell(*words).err
        shell.setenv("FLEET_DATA_DIR", ".fleetwarden")  # who names the data folder means it
        assert "no plane answers at http://127.0.0.1:1" in shell("--config", "mine", "status").err
    finally:
        held.release()


def test_a_folder_that_does_not_exist_is_2(shell: Shell) -> None:
    assert shell("status", "--config", "nowhere").code == 2
    ran = shell("up")
    assert ran.code == 2
    assert "fleetwarden init" in ran.err


def test_a_bad_setting_is_named_with_its_line(shell: Shell) -> None:
    (shell.folder / "fleet").mkdir()
    (shell.folder / "fleet" / ".env").write_text("FLEET_RECONCILER=yes\nFLEET_HTTP_PORT=eighty\n")
    ran = shell("up")
    assert ran.code == 2
    assert ".env:2" in ran.err
    assert "Traceback" not in ran.err


def test_lists_of_a_folder_where_nothing_ever_ran_are_no_empty_lists(shell: Shell) -> None:
    ran = shell("decisions")
    assert ran.code == 1
    assert "there is no store in" in ran.err
    assert not (shell.folder / ".fleetwarden").exists()


def test_down_where_nothing_runs_is_fine(shell: Shell) -> None:
    for words in (["down"], ["down", "--services"]):
        ran = shell(*words)
        assert (ran.code, ran.out) == (0, "nothing runs here\n")


def test_an_unexpected_failure_is_one_line_and_a_trace_only_on_demand(
    shell: Shell, monkeypatch: pytest.MonkeyPatch
) -> None:
    def broken(*_: object, **__: object) -> None:
        raise RuntimeError("boom\x1b[2J")

    monkeypatch.setattr(status, "Misconfigured", broken)  # what `status --pid 0` refuses with
    ran = shell("status", "--pid", "0")
    assert ran.code == 1
    assert ran.err.splitlines()[0] == "fleetwarden failed unexpectedly: RuntimeError: boom\\x1b[2J"
    assert "Traceback" not in ran.err
    monkeypatch.setenv("FLEETWARDEN_DEBUG", "1")
    assert "Traceback" in shell("status", "--pid", "0").err


@pytest.mark.parametrize(
    ("error", "code"), [(Misconfigured("x"), 2), (Conflict("x"), 1), (Retryable("x"), 1), (RuntimeError("x"), 1)]
)
def test_only_usage_and_configuration_errors_exit_2(error: Exception, code: int) -> None:
    assert exit_code(error) == code


def test_an_error_names_cause_location_and_remedy(paper: Paper) -> None:
    error = Misconfigured("settings: 1 problem", [Problem(".env", 3, "is wrong")], hint="write it right")
    explain_failure(error, paper.screen)
    assert paper.lines == ["settings: 1 problem", "  .env:3  is wrong", "→ write it right"]


def loaded_by(*words: str) -> list[str]:
    """Which heavy libraries a command loads, in a process of its own."""
    program = f"""
import sys
sys.argv = ["fleetwarden", *{list(words)!r}]
from fleetwarden.cli import main
try:
    main()
except SystemExit:
    pass
import json
print("\\n" + json.dumps([name for name in "{HEAVY}".split() if name in sys.modules]))
"""
    ran = subprocess.run(
        [sys.executable, "-c", program],
        capture_output=True,
        text=True,
        check=True,
        env={**os.environ, "FLEET_DATA_DIR": "/nonexistent"},
    )
    found: list[str] = json.loads(ran.stdout.splitlines()[-1])
    return found


@pytest.mark.parametrize("words", [["--help"], ["status", "--help"]])
def test_help_loads_no_heavy_library(words: list[str]) -> None:
    allowed = {"pydantic"} if len(words) > 1 else set()  # the command line's library reads values with it
    assert set(loaded_by(*words)) <= allowed


@pytest.mark.parametrize("words", [["status"], ["down"], ["decisions"], ["policy", "check"]])
def test_commands_without_a_store_import_no_database_web_or_logging_library(words: list[str]) -> None:
    logging = {"structlog", "rich"} if words[0] == "policy" else set()  # the readers of files log
    assert set(loaded_by(*words)) <= {"pydantic", "ssl", *logging}


def test_the_options_of_watchtower_lead_to_their_page(shell: Shell) -> None:
    ran = shell("--interval=30", "--cleanup", "web")
    assert (ran.code, "--interval is Watchtower's" in ran.err, "move-from-watchtower" in ran.err) == (2, True, True)
