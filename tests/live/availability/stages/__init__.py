"""One module per substrate.  Every subclass of `Stage` found here runs every scenario."""


class Stage:
    """Runs an HTTP workload on one substrate, and inspects and breaks it without the plane.

    The workload has the good releases "1", "2" and "3", which answer with that text, and "bad", which exits at start.
    """

    name = ""  # in test ids
    actuator = ""  # FLEET_ACTUATOR
    marks = ()
    reverts = False  # a failed deploy restores the old replica itself, so no rollback follows
    self_healing = False  # the substrate replaces crashed replicas, so the plane need not act

    def __init__(self, request, world):
        self.world = world
        self.environment = {}  # extra settings of the plane

    def create(self, service, replicas):
        """Set up release "1", and return the substrate's keys of the registry entry."""
        raise NotImplementedError

    def version(self, release):
        """The `version:` that selects a release."""
        return release

    def answers(self, service):
        """Send one request to each replica, and return the bodies of the responses."""
        raise NotImplementedError

    def crash(self, service):
        """Kill one replica."""
        raise NotImplementedError

    def set_fault(self, service, *, active):
        """While the fault is active, a replica that starts exits at once.  Running ones are unaffected."""
        raise NotImplementedError

    def close(self):
        """Called after the plane has ended."""
