"""The location of the Docker client's configuration, which has its contexts and registry logins."""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path

__all__ = ["config_file"]


def config_file(environment: Mapping[str, str]) -> Path:
    home = Path(environment.get("HOME") or "~", ".docker")
    return Path(environment.get("DOCKER_CONFIG") or home, "config.json").expanduser()
