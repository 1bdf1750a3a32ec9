"""A release's configurations behave under today's code as they did under that release.

FLEETWARDEN_TEST_SOURCE names another `src` folder to judge in the place of this checkout's.
"""

import json
import os
import re
import subprocess
import sys
from fnmatch import fnmatchcase

import pytest

from fleetwarden.app.diagnostics.corrections import CORRECTIONS
from tests.compatibility.configurations import configurations
from tests.compatibility.differences import DIFFERENCES
from tests.compatibility.releases import RELEASES, ROOT, checkout
from tests.compatibility.running import environment

SAMPLE = {
    "76ec8d0f": ["scale-on-load-average"],
    "75487431": ["01-quickstart"],
    "0f54cea1": ["01-quickstart"],
}


def facts_under(source, chosen, folder):
    folder.mkdir()
    (folder / "configurations.json").write_text(json.dumps(chosen))
    command = [sys.executable, "-m", "tests.compatibility.behaviour", folder]
    done = subprocess.run(
        command, cwd=ROOT, env=environment(PYTHONPATH=str(source)), capture_output=True, text=True, check=False
    )
    assert done.returncode == 0, done.stderr[-3000:]
    return json.loads((folder / "facts.json").read_text()), json.loads((folder / "doctor.json").read_text())


def is_intended(fact, release, doctor):
    configuration, step, service, _ = fact.split("/", 3)
    reported = {code for code, name in doctor[configuration] if name == service or step == "json"}
    return any(
        fnmatchcase(fact, pattern.removeprefix(f"{release}:")) and correction.code in reported
        for correction in CORRECTIONS
        if [*map(int, release.split("."))] < [*map(int, correction.release.split("."))]
        for pattern in DIFFERENCES.get(correction.code, ())
    )


@pytest.mark.slow
@pytest.mark.parametrize(
    ("commit", "extent"),
    [
        *((commit, "sample") for commit in SAMPLE),
        *(pytest.param(commit, "all", marks=pytest.mark.deep) for commit in RELEASES),
    ],
)
def test_released_configurations_behave_as_released(tmp_path, tmp_path_factory, commit, extent):
    release = checkout(commit, tmp_path_factory)
    found = configurations(release)
    chosen = found if extent == "all" else {name: found[name] for name in SAMPLE[commit]}
    before, _ = facts_under(release / "src", chosen, tmp_path / "released")
    now, doctor = facts_under(os.environ.get("FLEETWARDEN_TEST_SOURCE", ROOT / "src"), chosen, tmp_path / "today")
    assert any("scale_service" in value for fact, value in before.items() if fact.endswith("/calls"))
    breaks = [
        f"{fact}: was {was}, is {now.get(fact, 'absent')}"
        for fact, was in before.items()
        if now.get(fact) != was and not is_intended(fact, RELEASES[commit], doctor)
    ]
    if breaks:
        pytest.fail("\n".join(["fix these, or see differences.py:", *breaks]), pytrace=False)


def test_every_difference_is_a_correction_in_the_reference():
    codes = sorted(correction.code for correction in CORRECTIONS)
    table = (ROOT / "docs/reference/corrections.md").read_text()
    assert DIFFERENCES.keys() <= set(codes)
    assert sorted(re.findall(r"^\| `(\w+)` \|", table, re.MULTILINE)) == codes == sorted(set(codes))
