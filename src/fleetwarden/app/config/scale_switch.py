"""What the switch `scale` writes: the settings of the autoscaler, and the rule under which it acts."""

import re
from typing import Final

# The Helm chart and the starter policy repeat this rule, and a test compares them.
SCALE_RULE: Final = (
    '{kind: scale_service, source: autoscaler, target: "*", tier: auto, '
    "rate_limit: {max: 720, window_s: 1h}, blast_radius: {max_targets: 100000, window_s: 1h}}"
)
SCALE_SETTINGS: Final = {"FLEET_AUTOSCALER": "true", "FLEET_AUTOSCALER_INTERVAL": "15"}


def switched_on(starter: dict[str, str]) -> dict[str, str]:
    """Return the files of `init` with their lines for autoscaling no longer commented out."""
    policy = starter["policy.yml"].replace(f"# - {SCALE_RULE}", f"- {SCALE_RULE}")
    policy = policy.replace("every change requires approval.", "every change but autoscaling requires approval.")
    settings = re.sub(r"(?m)^#(FLEET_AUTOSCALER=true)", r"\1 ", starter[".env"])
    return starter | {"policy.yml": policy, ".env": settings}
