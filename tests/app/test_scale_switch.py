"""Under the files of `init --auto scale`, any number of services scale without approval, and nothing else acts."""

from importlib.resources import files

from fleetwarden.app.config.scale_switch import switched_on
from tests.app.site import site

__all__ = ["site"]  # the fixture


def test_more_services_than_the_default_blast_radius_scale_to_and_from_zero(site):
    starter = files("fleetwarden") / "data" / "starter"
    written = switched_on({"policy.yml": (starter / "policy.yml").read_text(), ".env": (starter / "env").read_text()})
    site.write("policy.yml", written["policy.yml"])
    site.write(".env", written[".env"])
    del site.environment["FLEET_AUTOSCALER"]
    names = [f"s{number}" for number in range(5)]
    site.declare(', autoscale: "0-9 jobs=100"', names, replicas=1)
    for name in names:
        site.substrate.boot(name, 1)
    site.restart()
    for loads, rounds in (([0] * 5, 4), ([1, 2, 3, 4, 5], 1)):
        for _ in range(rounds):
            for name, load in zip(names, loads, strict=True):
                site.signals.set(name, "jobs", 100 * load)
            site.run(90, step=30)
        assert ([len(site.substrate.instances(name)) for name in names], site.pending()) == (loads, [])
    site.substrate.crash("s4", 0)
    site.run(60, step=20)
    assert [each.request.kind for each in site.pending()] == ["restart_service"]
