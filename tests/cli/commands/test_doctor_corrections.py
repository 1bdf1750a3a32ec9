"""`doctor` points to the table of corrections."""

import pytest


@pytest.mark.parametrize("check", ["upgrade", "store"])
def test_doctor_points_to_the_table_only_after_a_correction(shell, monkeypatch, check):
    findings = [{"check": check, "level": "ok", "told": told, "hint": None} for told in ("one", "another")]
    monkeypatch.setattr("fleetwarden.cli.commands.setup.doctor._findings", lambda _: findings)
    assert shell("doctor").out.count("docs corrections") == (1 if check == "upgrade" else 0)
    assert "| `silent_outage` | 0.4.0 |" in shell("docs", "corrections").out
