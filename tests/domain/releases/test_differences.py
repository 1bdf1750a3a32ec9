"""What two revisions differ in, and what is masked."""

import pytest

from fleetwarden.domain.releases.differences import differences, flattened

RANDOM = "x7Kq9ZpL2mWv8RtY4bNc"


def pod(**fields):
    return {"containers": [{"name": "web", **fields}]}


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ({"env": {"POOL": "20"}}, {"env": {"POOL": "2"}}, ("env.POOL", "20", "2")),
        ({"env": {"MODE": "fast"}}, {"env": {}}, ("env.MODE", "fast", None)),
        ({"env": {"DB_PASSWORD": "cat"}}, {"env": {"DB_PASSWORD": "dog"}}, ("env.DB_PASSWORD", "***", "***")),
        ({}, {"env": {"STRIPE": RANDOM}}, ("env.STRIPE", None, "***")),
        ({}, {"env": {"DB": "postgres://app:sunshine@db/shop"}}, ("env.DB", None, "postgres://app:***@db/shop")),
        ({}, {"command": ["serve", "--token", "sunshine"]}, ("command", None, "serve --token ***")),
        ({"env": {"APP_KEY": "sunshine"}}, {"env": {"APP_KEY": "sunshine"}, "cwd": "/sunshine"}, ("cwd", None, "/***")),
        ({}, {"annotations": {"note": RANDOM}}, ("annotations.note", None, "***")),
        (pod(image="shop:1"), pod(image="shop:3f9a1c2e7b"), ("containers.web.image", "shop:1", "shop:3f9a1c2e7b")),
        (pod(env=[{"name": "A"}]), pod(env=[{"name": "A", "value": "on"}]), ("containers.web.env.A", "", "on")),
        (pod(), pod(env=[{"name": "API_KEY", "value": "abc"}]), ("containers.web.env.API_KEY", None, "***")),
    ],
)
def test_a_changed_setting_is_shown_unless_it_may_be_a_secret(before, after, expected):
    assert expected in differences(flattened(before), flattened(after))
    assert differences(flattened(after), flattened(after)) == []
