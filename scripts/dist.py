"""Build the wheel, the image and the Helm chart into one folder, under the version of the package (`make dist`)."""

import argparse
import hashlib
import re
import shutil
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory

ROOT = Path(__file__).resolve().parents[1]


def package_version() -> str:
    text = (ROOT / "src/fleetwarden/__init__.py").read_text(encoding="utf-8")
    return re.findall(r'^__version__ = "(.+)"', text, re.MULTILINE)[0]


def semantic(version: str) -> str:
    """A chart's version has a hyphen before its pre-release: 0.4.0-dev0."""
    return re.sub(r"^(\d+\.\d+\.\d+)\.?(?=[a-z])", r"\1-", version)


def _run(*command: str | Path) -> None:
    if shutil.which(command[0]) is None:
        sys.exit(f"{command[0]} is not installed; or name the parts to build, as in: make dist ARGS=wheel")
    if subprocess.run(command, cwd=ROOT, check=False).returncode:
        sys.exit(f"failed: {' '.join(map(str, command))}")


def wheel(folder: Path, _version: str) -> None:
    _run(sys.executable, "-m", "hatchling", "build", "--target", "wheel", "--directory", folder)


def image(folder: Path, version: str) -> None:
    name, label = f"fleetwarden:{version}", f"org.opencontainers.image.version={version}"
    _run("docker", "build", "--file", "deploy/Containerfile", "--tag", name, "--label", label, ".")
    _run("docker", "save", "--output", folder / f"fleetwarden-{version}-image.tar", name)


def chart(folder: Path, version: str) -> None:
    """The packaged chart names the image of its own version."""
    with TemporaryDirectory() as temporary:
        copy = shutil.copytree(ROOT / "deploy/helm/fleetwarden", Path(temporary, "fleetwarden"))
        values = copy / "values.yaml"
        values.write_text(values.read_text(encoding="utf-8").replace("tag: dev\n", f'tag: "{version}"\n'), "utf-8")
        _run("helm", "package", copy, "--destination", folder)


PARTS: dict[str, Callable[[Path, str], None]] = {"wheel": wheel, "image": image, "chart": chart}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"of {', '.join(PARTS)}; all by default")
    parser.add_argument("--folder", type=Path, default=ROOT / "dist")
    parser.add_argument("--tag", help="fail unless this git tag is v and the version")
    options, version = parser.parse_args(), package_version()
    if unknown := set(options.parts) - PARTS.keys():
        parser.error(f"unknown part {min(unknown)}; expected {', '.join(PARTS)}")
    if options.tag not in (None, f"v{version}"):
        sys.exit(
            f"the tag is {options.tag}, and the version {version}: edit src/fleetwarden/__init__.py and Chart.yaml"
        )
    folder = options.folder.absolute() / version
    folder.mkdir(parents=True, exist_ok=True)
    for part in options.parts or PARTS:
        PARTS[part](folder, version)
    sums = []
    for file in sorted(folder.glob("fleetwarden*")):
        with file.open("rb") as content:
            sums.append(f"{hashlib.file_digest(content, 'sha256').hexdigest()}  {file.name}\n")
    (folder / "SHA256SUMS").write_text("".join(sums), encoding="utf-8")
    print(f"Built {len(sums)} files in {folder}")


if __name__ == "__main__":
    main()
