"""The known substrate providers: built in, and installed in the entry-point group `fleetwarden.substrates`."""

from collections.abc import Callable, Mapping

from fleetwarden.adapters.substrates.docker.provider import DockerProvider
from fleetwarden.adapters.substrates.kubernetes.provider import KubernetesProvider
from fleetwarden.adapters.substrates.process.provider import ProcessProvider
from fleetwarden.app.plugins import discovery
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.fleet import Fleet, Service
from fleetwarden.domain.registry.service import DECLARED
from fleetwarden.ports.substrates import SubstrateProvider
lazy from fleetwarden.adapters.substrates.kubernetes import discovery as cluster

BUILT_IN: Mapping[str, SubstrateProvider] = {
    ProcessProvider.name: ProcessProvider(),
    DockerProvider.name: DockerProvider(),
    KubernetesProvider.name: KubernetesProvider(),
}


def providers(warn: Callable[[str], None] = lambda _: None) -> Mapping[str, SubstrateProvider]:
    """All providers by name.  A broken plug-in is reported to `warn` and left out, so its services are rejected."""
    known = dict(BUILT_IN)
    for plugin in discovery.found(discovery.SUBSTRATES):
        try:
            provider = plugin.make()
        except Misconfigured as error:
            warn(str(error))
            continue
        if provider.name != plugin.name or plugin.name in (*known, *DECLARED, "dryrun"):
            warn(
                f"substrate {plugin.name!r} of {plugin.package} is ignored: the entry point and the provider need "
                "the same name, and one that is not reserved"
            )
        else:
            known[plugin.name] = provider
    return known


def check_count(service: Service, count: object, fleet: Fleet) -> None:
    """Raise Misconfigured if the service's substrate cannot run a manually requested replica count."""
    if type(count) is not int or service.spec is None:
        return
    if (provider := BUILT_IN.get(service.substrate) or providers().get(service.substrate)) is not None:
        provider.check_count(service, count, fleet)


def autoscaler_manifest(environment: Mapping[str, str], context: str, namespace: str, name: str) -> bytes:
    """Fetch an object for `import hpa`."""
    return cluster.autoscaler_manifest(environment, context, namespace, name)
