"""The container that the plane itself runs in."""

import re
from pathlib import Path

MOUNTS = Path("/proc/self/mountinfo")


def own_container_id() -> str:
    """Return the id of the plane's container, from the mount of /etc/hostname; "" outside a container."""
    try:
        found = re.search(r"/([0-9a-f]{64})(?:/userdata)?/hostname /etc/hostname ", MOUNTS.read_text(errors="replace"))
    except OSError:
        return ""
    return "" if found is None else found[1]
