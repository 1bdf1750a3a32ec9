"""Whether a rollout starts a new container before it stops the old one. No I/O."""

from fleetwarden.adapters.substrates.docker.compose.compose_files import Declared
from fleetwarden.adapters.substrates.docker.workloads.container import Container
from fleetwarden.domain.fleet import Service
from fleetwarden.domain.specs.rollout import START_FIRST


def wants_start_first(service: Service, declared: Declared | None) -> bool:
    order = service.rollout.order
    return order == START_FIRST or (not order and declared is not None and declared.start_first)


def why_no_second_copy(service: Service, container: Container, declared: Declared | None) -> str:
    """Return the reason why a second copy cannot run beside this container, or "" if it can."""
    if container.exclusive:
        return f"two copies cannot share its {container.exclusive}"
    if container.shares_ports or container.auto_remove:
        return "it was run with --rm" if container.auto_remove else "two copies would share one network stack"
    if declared is not None and declared.macs:
        return "two copies cannot share its fixed MAC address"
    if container.writable and not service.rollout.share_volumes:
        return f"two copies would write to {container.writable}; if that is safe, set rollout.share_volumes: true"
    return ""


def starts_first(service: Service, container: Container, declared: Declared | None) -> bool:
    return wants_start_first(service, declared) and not why_no_second_copy(service, container, declared)
