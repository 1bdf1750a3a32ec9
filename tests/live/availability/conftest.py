"""Run each scenario on each stage."""

import importlib
import pkgutil

import pytest

from tests.acceptance.cli.world import Workspace
from tests.live.availability import stages
from tests.live.availability.scenario import Scenario


def all_stages():
    names = (f"{stages.__name__}.{module.name}" for module in pkgutil.iter_modules(stages.__path__))
    members = (member for name in names for member in vars(importlib.import_module(name)).values())
    return {
        each.name: each for each in members if isinstance(each, type) and issubclass(each, stages.Stage) and each.name
    }


def pytest_generate_tests(metafunc):
    if "scenario" in metafunc.fixturenames:
        cases = [pytest.param(stage, id=name, marks=stage.marks) for name, stage in all_stages().items()]
        metafunc.parametrize("scenario", cases, indirect=True)


@pytest.fixture
def scenario(request, tmp_path):
    world = Workspace(tmp_path)
    stage = request.param(request, world)
    running = Scenario(world, stage)
    yield running
    running.stop_requests()
    world.close()
    stage.close()
