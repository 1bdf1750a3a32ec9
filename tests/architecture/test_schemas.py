"""The JSON Schemas are current, and agree with the parsers."""

import json

import pytest
import yaml
from jsonschema import Draft7Validator

from fleetwarden.adapters.substrates.process.parser import _KNOWN_KEYS
from fleetwarden.domain.policy.parser import _RULE_KEYS
from fleetwarden.domain.registry.service import DECLARED
from scripts import schemas


@pytest.mark.parametrize(("name", "invalid"), [("fleet", "services: [{replica: 1}]"), ("policy", "rules: [{tier: x}]")])
def test_examples_are_valid_and_a_typo_is_not(name, invalid):
    text = (schemas.FOLDER / f"{name}.schema.json").read_text()
    assert text == schemas.texts()[f"{name}.schema.json"], "run python -m scripts.schemas"
    validator = Draft7Validator(json.loads(text))
    for example in schemas.FOLDER.parent.glob(f"examples/*/{name}.yml"):
        validator.validate(yaml.safe_load(example.read_text()))
    assert not validator.is_valid(yaml.safe_load(invalid))


def test_the_keys_are_those_of_the_parsers():
    service = schemas.fleet()["definitions"]["service"]["properties"]
    assert set(service) == {*DECLARED, "process", "docker", "kubernetes"}
    assert set(service["process"]["properties"]) == set(_KNOWN_KEYS)
    assert set(schemas.policy()["properties"]["rules"]["items"]["properties"]) == set(_RULE_KEYS)
