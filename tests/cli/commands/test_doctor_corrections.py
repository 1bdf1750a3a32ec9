"""`doctor` points to the table of corrections."""

import pytest


@pytest.mark.parametrize("check", ["upgrade", "store"])
def test_doctor_points_to_the_table_only_after_a_correction(shell, monkeypatch, check):
    findings = [{"check": check, "level": "ok", "told": told, "hint": None} for told in ("one", "another")]
    monkeypatch.setattr("fleetwarden.cli.commands.setup.doctor._findings", lambda _: findings)
    assert shell("doctor").out.count("docs corrections") == (1 if check == "upgrade" else 0)
    assert "| `silent_outage` | 0.4.0 |" in shell("docs", "corrections").out


def test_the_corrections_on_a_new_store_are_one_line_but_all_in_json(shell, monkeypatch):
    codes = ("silent_outage", "full_disk")
    findings = [{"check": "upgrade", "level": "ok", "told": code, "hint": None, "new_store": True} for code in codes]
    monkeypatch.setattr("fleetwarden.cli.commands.setup.doctor._findings", lambda _: findings)
    text, document = shell("doctor").out, shell("doctor", "--json").out
    assert text.count("corrections:") == 1
    assert all(code in document and code not in text for code in codes)
