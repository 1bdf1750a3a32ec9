"""Reads a container's Compose files for settings that the engine does not know, and that a clone would lose."""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path
from typing import Any

import yaml

from fleetwarden.adapters.substrates.docker.labels import COMPOSE

__all__ = ["lost_setting"]

BYTES_MAX = 1 << 20


def lost_setting(labels: Mapping[str, str]) -> str:
    """Name such a setting of the container's service. Files that this host cannot read are skipped."""
    service: dict[str, Any] = {}
    configs: dict[str, Any] = {}
    for file in map(Path, labels.get(f"{COMPOSE}project.config_files", "").split(",")):
        with suppress(OSError, ValueError, TypeError, AttributeError, RecursionError, yaml.YAMLError):
            if file.is_absolute() and file.is_file() and file.stat().st_size <= BYTES_MAX:
                document = yaml.safe_load(file.read_bytes())
                configs |= document.get("configs") or {}
                service |= document.get("services", {}).get(labels.get(f"{COMPOSE}service")) or {}
    if service.get("post_start"):
        return "its post_start hook"
    with suppress(TypeError, KeyError):
        for use in service.get("configs") or ():
            name = use if isinstance(use, str) else use["source"]
            if "content" in configs[name] or "environment" in configs[name]:
                return f"the inline config {name!r}"
    return ""
