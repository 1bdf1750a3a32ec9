"""Runs `fleetwarden` in any checkout's interpreter, shortening the one duration that has no setting.

Usage: launcher.py SECONDS COMMAND...  SECONDS is how long a failed pod is left to Kubernetes.
"""

import sys

from msgspec.structs import replace

from fleetwarden.adapters.substrates.kubernetes.spec import KubernetesSpec
from fleetwarden.cli import main

if __name__ == "__main__":
    KubernetesSpec.capabilities = replace(KubernetesSpec.capabilities, self_healing_s=float(sys.argv.pop(1)))
    sys.exit(main())
