"""Stand-ins for the public images that the Containerfile builds on, made of a Debian root file system and its tools."""

import subprocess
import sys

from tests.architecture.test_deploy import base_images
from tests.docker_rig import SCRIPT, TOOLS


def build_root_file_system():
    """The first call downloads packages, which cannot be done from a rig's network."""
    subprocess.run([SCRIPT.with_name("base-image.sh"), f"{TOOLS}/base-image", sys.executable], check=True)


def load_base_images(rig):
    build_root_file_system()
    env = "ENV PATH=/usr/local/bin:/usr/sbin:/usr/bin PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels"
    names = base_images()
    lines = [
        f"tar -C {TOOLS}/base-image -c . | docker import -c '{env}' - {names['PYTHON']}",
        f"tar -hC /usr/bin -c docker --transform s,^,usr/local/bin/, | docker import - {names['DOCKER']}",
        f"tar -hC {rig.client['DOCKER_CONFIG']}/cli-plugins -c docker-compose | docker import - {names['COMPOSE']}",
    ]
    rig.shell(lines, "/")
