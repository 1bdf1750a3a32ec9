"""Injection by import, for deployments that start the command line from a few lines of Python.

    from fleetwarden import cli, wiring
    wiring.set_fleet_observer(MyObserver())
    wiring.set_fleet_actuator(MyActuator())
    cli.main()

A plane uses whatever was set before it was built.  A running plane is not affected.
"""

from fleetwarden.app.plugins.injection import (
    reset,
    set_default_notifier,
    set_drain_provider,
    set_fleet_actuator,
    set_fleet_observer,
    set_scaling_signal_provider,
)

__all__ = [
    "reset",
    "set_default_notifier",
    "set_drain_provider",
    "set_fleet_actuator",
    "set_fleet_observer",
    "set_scaling_signal_provider",
]
