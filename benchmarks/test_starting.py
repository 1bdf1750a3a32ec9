"""The CPU time of a whole command, beside a Python process that only loads the same registry with PyYAML."""

import resource
import statistics
import subprocess
import sys

import pytest

COMMAND = [sys.executable, "-m", "fleetwarden"]
LOAD = "import sys, yaml; yaml.load(open(sys.argv[1]), yaml.CSafeLoader)"
ENTRY = """  - name: service-{number}
    replicas: 2
    process:
      command: [sleep, "{{port}}"]
      port: {port}
      health: {{http: "http://127.0.0.1:{{port}}/healthz"}}
"""


def cpu_s(command):
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    done = subprocess.run(command, capture_output=True, check=False)
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    assert done.returncode == 0, (done.stdout, done.stderr)
    return after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime


def compare(figures, name, arguments, baseline_name, baseline):
    commands = [*COMMAND, *arguments], [sys.executable, "-c", *baseline]
    ours, theirs = (statistics.median(cpu_s(command) for _ in range(3)) for command in commands)
    figures("Commands", {"Command": name, "CPU s": ours, "Baseline": baseline_name, "Its CPU s": theirs})


def test_help(figures):
    compare(figures, "`--help`", ["--help"], "bare Python", [""])


@pytest.mark.parametrize("size", [100, 10_000])
def test_validate(figures, tmp_path, size):
    entries = "".join(ENTRY.format(number=number, port=1_024 + 2 * number) for number in range(size))
    (tmp_path / "fleet.yml").write_text(f"version: 1\nservices:\n{entries}")
    arguments = ["validate", "--config", tmp_path]
    compare(figures, f"`validate`, {size:,} services", arguments, "PyYAML's C loader", [LOAD, tmp_path / "fleet.yml"])
