"""The released commits and their files."""

import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
RELEASES = {
    "84207a2": "0.1.0",
    "76ec8d0f": "0.2.0",
    "75487431": "0.3.0",
    "0f54cea1": "0.4.0",
    "661da4a9": "0.5.0",
    "b954428b": "0.6.0",
}


def checkout(commit, tmp_path_factory, *more):
    """A folder with the release's source, manual, examples and `more`, which the tests of one process share."""
    folder = tmp_path_factory.getbasetemp() / "-".join(("release", commit, *more))
    if not folder.exists():
        command = ["git", "archive", commit, "src", "docs", "examples", *more]
        archive = subprocess.run(command, cwd=ROOT, capture_output=True, check=False)
        if archive.returncode != 0:
            pytest.skip("the released commit is not in this checkout: git fetch --unshallow")
        folder.mkdir()
        subprocess.run(["tar", "-x", "-C", folder], input=archive.stdout, check=True)
    return folder
