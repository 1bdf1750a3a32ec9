"""`import hpa` at a terminal: a block to be copied, JSON for programs, a refusal that says where."""

import io
import json
import sys
from types import SimpleNamespace

import pytest

from tests.cli.conftest import Shell
from tests.domain.autoscaling.test_hpa_formats import keda, prometheus
from tests.domain.autoscaling.test_hpa_import import SHOP


def test_a_file_or_standard_input_becomes_a_block(shell: Shell, monkeypatch: pytest.MonkeyPatch) -> None:
    (shell.folder / "hpa.yml").write_text(SHOP, encoding="utf-8")
    told = shell("import", "hpa", "hpa.yml")
    assert (told.code, told.err) == (0, "")
    assert "scaling:\n  min: 2\n  max: 10\n" in told.out
    assert "\nsignals:\n" in told.out
    monkeypatch.setattr(sys, "stdin", SimpleNamespace(buffer=io.BytesIO(SHOP.encode())))
    piped = shell("import", "hpa", "-", "--json")
    body = json.loads(piped.out)
    assert (body["service"], body["scaling"]["max"]) == ("shop", 10)
    assert body["signals"]["packets-per-second"]["aggregation"] == "per_replica"


def test_an_unconvertible_autoscaler_exits_2_and_prints_no_block(shell: Shell) -> None:
    (shell.folder / "hpa.yml").write_text(SHOP.replace("type: Pods", "type: Podz"), encoding="utf-8")
    told = shell("import", "hpa", "hpa.yml")
    assert (told.code, told.out) == (2, "")
    assert "hpa.yml:11" in told.err
    missing = shell("import", "hpa", "nowhere.yml")
    assert missing.code == 2
    assert "kubectl get hpa" in missing.err


def test_one_bad_object_is_named_and_the_others_are_printed(shell: Shell) -> None:
    (shell.folder / "all.yml").write_text(f"{SHOP}---\n{SHOP.replace('type: Pods', 'type: Podz')}", encoding="utf-8")
    result = shell("import", "hpa", "all.yml")
    assert (result.code, result.out.count("scaling:")) == (2, 1)
    assert "all.yml:44" in result.err
    result = shell("import", "hpa", "all.yml", "--json")
    assert (result.code, [len(part) for part in json.loads(result.out).values()]) == (2, [1, 1])


def test_a_stateful_set_is_reminded_of_its_quorum(shell: Shell) -> None:
    (shell.folder / "hpa.yml").write_text(SHOP.replace("Deployment", "StatefulSet"), encoding="utf-8")
    assert "set kubernetes.quorum: 0" in shell("import", "hpa", "hpa.yml").out


def test_the_import_uses_the_name_that_the_registry_has_for_the_workload(shell: Shell) -> None:
    block = {"cluster": "main", "context": "main", "name": "web", "workload_kind": "Deployment"}
    services = [{"name": f"web.{each}", "kubernetes": {**block, "namespace": each}} for each in ("shop", "staging")]
    (shell.folder / "fleet.yml").write_text(json.dumps({"version": 1, "services": services}))
    manifest = keda(prometheus(), scaleTargetRef={"name": "web"}) | {"metadata": {"namespace": "shop"}}
    (shell.folder / "hpa.yml").write_text(json.dumps(manifest))
    body = json.loads(shell("--config", str(shell.folder), "import", "hpa", "hpa.yml", "--json").out)
    assert [body["service"], *(each["services"] for each in body["signals"].values())] == ["web.shop", ["web.shop"]]
