"""The external components that some tests need, and how to find and install them.

`make test` installs missing ones when run as root on Debian or Ubuntu. Tests marked `needs(NAME)` are skipped if their
component is still missing, and fail in CI. To add a component, add a row to COMPONENTS.
"""

import argparse
import os
import shutil
import subprocess
import sys
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from pathlib import Path

CONDA = Path(sys.prefix) / "conda"  # one environment for each program that Debian lacks
NPM = Path(sys.prefix) / "npm"


@dataclass(frozen=True, slots=True)
class Component:
    """One component, its Debian, conda-forge or npm packages, and how to detect it without starting it."""

    name: str
    used_for: str
    packages: tuple[str, ...]
    elsewhere: str
    find: Callable[[], Path | None]
    usable: Callable[[], bool] = lambda: True  # false where installing the packages would not help
    conda: bool = False  # its packages come from conda-forge
    npm: bool = False  # or from npm
    deep: bool = False  # only the deep tier needs it, so the others neither install nor miss it

    @property
    def conda_command(self) -> list[str]:
        """Return the command that installs it from conda-forge."""
        return ["micromamba", "create", "-q", "-y", "-p", str(CONDA / self.name), "-c", "conda-forge", *self.packages]

    @property
    def npm_command(self) -> list[str]:
        """Return the command that installs it from npm."""
        return ["npm", "install", "--silent", "--ignore-scripts", "--no-audit", "--prefix", str(NPM), *self.packages]

    @property
    def how_to_get(self) -> str:
        """Return one line of install instructions."""
        if self.conda or self.npm:
            return f"{' '.join(self.conda_command if self.conda else self.npm_command)}; or: {self.elsewhere}"
        return f"apt-get install {' '.join(self.packages)} (Debian, Ubuntu); elsewhere: {self.elsewhere}"


def postgresql_binaries() -> Path | None:
    """The folder of initdb and postgres: Debian keeps it off PATH, one folder a version; the newest is taken."""
    versions = [path.parent for path in Path("/usr/lib/postgresql").glob("*/bin/initdb")]
    if versions:
        return max(versions, key=lambda path: float(path.parent.name))
    on_path = shutil.which("initdb")
    return Path(on_path).resolve().parent if on_path else None


def network_namespaces() -> Path | None:
    """The `ip` command, where this process may make network namespaces with it."""
    found, unshare = _on_path("ip"), _on_path("unshare")
    if found is None or unshare is None or os.geteuid() != 0:
        return None
    return (
        found if subprocess.run([unshare, "--net", "true"], capture_output=True, check=False).returncode == 0 else None
    )


def rigs_usable() -> bool:
    """Whether this machine allows scripts/rigs: root, namespaces, cgroup v1 and micromamba."""
    cgroups, unshare = Path("/proc/self/cgroup"), _on_path("unshare")
    if os.geteuid() != 0 or unshare is None or _on_path("micromamba") is None or ":cpu:" not in cgroups.read_text():
        return False
    return subprocess.run([unshare, "--net", "--mount", "true"], capture_output=True, check=False).returncode == 0


def fuse_usable() -> bool:
    return rigs_usable() and Path("/dev/fuse").exists()


def rig_program(name: str) -> Path | None:
    """A program, where a rig can run it.  The rigs' images need the static busybox."""
    tools = all(map(_on_path, ("busybox", "tini", "ip", "pgrep"))) and rigs_usable()
    static = tools and subprocess.run(["ldd", "/bin/busybox"], capture_output=True, check=False).returncode != 0
    return _on_path(name) if static else None


def podman_usable() -> bool:
    """Whether this machine allows scripts/rigs/podman.sh, which also needs a mounted cgroup2 hierarchy."""
    return rigs_usable() and " cgroup2 " in Path("/proc/self/mounts").read_text()


def kubernetes_cluster() -> Path | None:
    """The kubeconfig of a cluster that was set aside for tests, or containerd where the rig can start one."""
    if kubeconfig := os.environ.get("FLEETWARDEN_TEST_KUBECONFIG"):
        return Path(kubeconfig) if _on_path("kubectl") and _on_path("helm") else None
    complete = all(map(_on_path, ("runc", "iptables", "openssl", "curl"))) and Path("/usr/lib/cni/bridge").exists()
    return rig_program("containerd") if complete else None


def _on_path(name: str) -> Path | None:
    found = shutil.which(name)
    return None if found is None else Path(found)


COMPONENTS = {
    component.name: component
    for component in (
        Component(
            name="postgresql",
            used_for="the store's contract suite and the crash matrix on PostgreSQL",
            packages=("postgresql",),
            elsewhere="any PostgreSQL 14 or newer with initdb on PATH",
            find=postgresql_binaries,
        ),
        Component(
            name="pgbouncer",
            used_for="the store behind a transaction pooler",
            packages=("pgbouncer",),
            elsewhere="pgbouncer on PATH",
            find=lambda: _on_path("pgbouncer") or _on_path("/usr/sbin/pgbouncer"),
        ),
        Component(
            name="bindfs",
            used_for="restores on shares that refuse chmod or chown",
            packages=("bindfs",),
            elsewhere="bindfs on PATH, and root with /dev/fuse",
            find=lambda: _on_path("bindfs") if fuse_usable() else None,
            usable=fuse_usable,
        ),
        Component(
            name="prometheus",
            used_for="scaling on the signals of a real server",
            packages=("prometheus",),
            elsewhere="prometheus 2.42 or newer on PATH",
            find=lambda: _on_path("prometheus"),
        ),
        Component(
            name="redis",
            used_for="scaling real Celery and RQ workers on their queues",
            packages=("redis-server",),
            elsewhere="redis-server 7 or newer on PATH",
            find=lambda: _on_path("redis-server"),
        ),
        Component(
            name="sidekiq",
            used_for="counting the jobs of a real Sidekiq",
            packages=("ruby-sidekiq",),
            elsewhere="ruby and sidekiq 6.4 or newer on PATH",
            find=lambda: _on_path("sidekiq"),
            deep=True,
        ),
        Component(
            name="bullmq",
            used_for="counting the jobs of a real BullMQ",
            packages=("bullmq@6.9.14", "ioredis@6.2.0"),
            elsewhere="first install Node.js 26 or newer, with npm",
            find=lambda: next(NPM.glob("node_modules/bullmq"), None) if _on_path("node") else None,
            usable=lambda: _on_path("npm") is not None,
            npm=True,
            deep=True,
        ),
        Component(
            name="rabbitmq",
            used_for="scaling on the queues of a real RabbitMQ",
            packages=("rabbitmq-server",),
            elsewhere="rabbitmq-server 3.10 or newer, and epmd, on PATH",
            # Debian's wrapper on PATH would switch to the system's user and folders.
            find=lambda: _on_path("/usr/lib/rabbitmq/bin/rabbitmq-server") or _on_path("rabbitmq-server"),
        ),
        Component(
            name="registry",
            used_for="pulling images from a real registry",
            packages=("docker-registry",),
            elsewhere="the distribution project's registry, as docker-registry on PATH",
            find=lambda: _on_path("docker-registry"),
        ),
        Component(
            name="namespaces",
            used_for="planes on hosts of their own, as network namespaces",
            packages=("iproute2",),
            elsewhere="ip (iproute2) on PATH and the right to make network namespaces, which root has",
            find=network_namespaces,
        ),
        Component(
            name="alertmanager",
            used_for="alerts of a real Prometheus by way of a real Alertmanager",
            packages=("prometheus-alertmanager",),
            elsewhere="alertmanager 0.25 or newer on PATH",
            find=lambda: _on_path("prometheus-alertmanager") or _on_path("alertmanager"),
        ),
        Component(
            name="gunicorn",
            used_for="healing a pre-fork application server",
            packages=("gunicorn",),
            elsewhere="gunicorn on PATH",
            find=lambda: _on_path("gunicorn"),
        ),
        Component(
            name="chromium",
            used_for="the console in a real browser",
            packages=("chromium", "fonts-dejavu-core"),
            elsewhere="chromium on PATH",
            find=lambda: _on_path("chromium"),
        ),
        Component(
            name="nginx",
            used_for="healing a forking server, and releases of processes under load",
            packages=("nginx",),
            elsewhere="nginx 1.20 or newer on PATH",
            find=lambda: _on_path("nginx"),
        ),
        Component(
            name="haproxy",
            used_for="the manual's recipe for releases of processes behind HAProxy",
            packages=("haproxy",),
            elsewhere="haproxy 2.6 or newer on PATH",
            find=lambda: _on_path("haproxy") or _on_path("/usr/sbin/haproxy"),
        ),
        Component(
            name="traefik",
            used_for="releases of Compose services under load",
            packages=("traefik",),
            elsewhere="traefik 3 on PATH",
            find=lambda: _on_path(str(CONDA / "traefik/bin/traefik")) or _on_path("traefik"),
            usable=rigs_usable,
            conda=True,
        ),
        Component(
            name="ntfy",
            used_for="notifications received by a real ntfy server",
            packages=("ntfy",),
            elsewhere="the ntfy server, 2.11 or newer, on PATH",
            find=lambda: _on_path(str(CONDA / "ntfy/bin/ntfy")) or _on_path("ntfy"),
            usable=lambda: _on_path("micromamba") is not None,
            conda=True,
        ),
        Component(
            name="llama-server",
            used_for="autoscaling a real llama.cpp server",
            packages=("llama.cpp=*=cpu*",),
            elsewhere="not available; these tests mount conda-forge's build into containers",
            find=lambda: _on_path(str(CONDA / "llama-server/bin/llama-server")),
            usable=rigs_usable,
            conda=True,
            deep=True,
        ),
        Component(
            name="actionlint",
            used_for="checking the hosted workflows",
            packages=("actionlint",),
            elsewhere="actionlint on PATH",
            find=lambda: _on_path(str(CONDA / "actionlint/bin/actionlint")) or _on_path("actionlint"),
            usable=lambda: _on_path("micromamba") is not None,
            conda=True,
        ),
        Component(
            name="glewlwyd",
            used_for="single sign-on through a real identity provider",
            packages=("dbconfig-sqlite3", "glewlwyd"),
            elsewhere="not available; these tests need Debian's package",
            find=lambda: _on_path("glewlwyd"),
            deep=True,
        ),
        Component(
            name="oidc-provider",
            used_for="single sign-on through a second real identity provider",
            packages=("oidc-provider@9.17.0",),
            elsewhere="first install Node.js 26 or newer, with npm",
            find=lambda: next(NPM.glob("node_modules/oidc-provider/lib/index.js"), None) if _on_path("node") else None,
            usable=lambda: _on_path("npm") is not None,
            npm=True,
            deep=True,
        ),
        Component(
            name="debootstrap",
            used_for="the base image on which the deployment recipes are tested",
            packages=("debootstrap",),
            elsewhere="not available; these tests need Debian",
            find=lambda: _on_path("debootstrap"),
            usable=rigs_usable,
        ),
        Component(
            name="docker",
            used_for="containers and Compose services on a private engine",
            # docker.io would replace an engine that was installed from another source.
            packages=(*(() if _on_path("dockerd") else ("docker.io",)), "busybox-static", "tini", "iproute2", "procps"),
            elsewhere="the same programs on PATH; the private engine always needs root, cgroup v1 and micromamba",
            find=lambda: rig_program("dockerd"),
            usable=rigs_usable,
        ),
        Component(
            name="podman",
            used_for="the Docker tests on a private Podman",
            packages=("mmdebstrap",),
            elsewhere="not available; its rig needs Debian, root, a mounted cgroup2 hierarchy and micromamba",
            find=lambda: _on_path("mmdebstrap") if podman_usable() else None,
            usable=podman_usable,
            deep=True,
        ),
        Component(
            name="kubernetes",
            used_for="Deployments, StatefulSets and the Helm chart on a private cluster",
            packages=(
                *(() if _on_path("containerd") else ("containerd", "runc")),
                *("containernetworking-plugins", "iptables", "openssl", "curl"),
                *("busybox-static", "tini", "iproute2", "procps"),
            ),
            elsewhere="FLEETWARDEN_TEST_KUBECONFIG, kubectl and helm; the rig needs root, cgroup v1 and micromamba",
            find=kubernetes_cluster,
            usable=rigs_usable,
        ),
    )
}


def in_ci() -> bool:
    """Whether a missing component is a failure: CI=true, as CI services set it."""
    return os.environ.get("CI", "").lower() in {"1", "true", "yes"}


def missing() -> list[Component]:
    """Return the components that this machine lacks for the chosen depth of tests."""
    full = os.environ.get("FLEETWARDEN_TEST_DEPTH") == "full"
    return [component for component in COMPONENTS.values() if (full or not component.deep) and component.find() is None]


def may_install() -> bool:
    """Whether apt-get is available and may be run."""
    return os.geteuid() == 0 and shutil.which("apt-get") is not None and Path("/etc/debian_version").exists()


def install(components: Iterable[Component]) -> None:
    """Install non-interactively. A failure shows up in the subsequent check."""
    packages: list[str] = []
    for component in components:
        if component.conda or component.npm:
            print(f"Installing from {'conda-forge' if component.conda else 'npm'}: {component.name}", flush=True)
            command = component.conda_command if component.conda else component.npm_command
            subprocess.run(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=False)
        else:
            packages += component.packages
    if not packages:
        return
    quiet = {**os.environ, "DEBIAN_FRONTEND": "noninteractive"}
    print(f"Installing: {' '.join(packages)}", flush=True)
    for command in (
        ["apt-get", "-qq", "update"],
        ["apt-get", "-qq", "install", "--yes", "--no-install-recommends", *packages],
    ):
        subprocess.run(command, env=quiet, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, check=False)


def ensure() -> int:
    """Install missing components if allowed, then report those still missing and the affected tests."""
    if may_install() and (wanted := [component for component in missing() if component.usable()]):
        install(wanted)
    lacking = missing()
    for component in lacking:
        verdict = "needed in CI" if in_ci() else "its tests will be skipped"
        print(f"{component.name} is missing ({verdict}: {component.used_for}). Get it: {component.how_to_get}")
    return 1 if lacking and in_ci() else 0


def show() -> int:
    """Print one line per component."""
    for component in COMPONENTS.values():
        found = component.find()
        print(f"{component.name:<14} {found or 'missing'}\n{'':<14} for {component.used_for}; {component.how_to_get}")
    return 0


def main() -> int:
    """`show` the components, or `ensure` that they are installed."""
    parser = argparse.ArgumentParser(description="Real components that tests need.")
    parser.add_argument("command", choices=["show", "ensure"])
    return {"show": show, "ensure": ensure}[parser.parse_args().command]()


if __name__ == "__main__":
    sys.exit(main())
