"""Recorded replies of real engines. With FLEETWARDEN_RECORD=1, the deep tests that stage them write them again."""

import json
import os
from pathlib import Path

FOLDER = Path(__file__).parent
OMITTED = {"GraphDriver", "SandboxKey", "managedFields", "ResolvConfPath", "HostnamePath", "HostsPath", "LogPath"}


def load(name):
    return json.loads((FOLDER / f"{name}.json").read_text())


def save(name, replies, private_folder=""):
    if os.environ.get("FLEETWARDEN_RECORD"):
        text = json.dumps(replies).replace(private_folder, "")
        kept = json.loads(text, object_hook=lambda each: {key: each[key] for key in each if key not in OMITTED})
        lines = (f"{json.dumps(key)}: {json.dumps(value, separators=(',', ':'))}" for key, value in kept.items())
        (FOLDER / f"{name}.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")
