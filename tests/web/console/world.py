"""A whole plane on a fake substrate, and a user of its console without JavaScript."""

import html
import json
import re

from starlette.testclient import TestClient

from fleetwarden.app.auth.identity import local_admin
from fleetwarden.web.application import create_app
from tests.controllers.incidents.test_incidents import WATCH, OnCall

ORIGIN = "http://127.0.0.1:8800"


def text_of(markup):
    return " ".join(html.unescape(re.sub(r"<[^>]*>", "", markup.replace("><", "> <"))).split())


def attributes(tag):
    return {name: html.unescape(value) for name, value in re.findall(r'(\w+)="([^"]*)"', tag)}


def label_of(tag, words):
    return attributes(tag).get("label") or text_of(words)  # its aria-label begins with its text


def outside_details(markup):
    """The text that shows before anybody opens a fold."""
    return text_of(re.sub(r"<details.*?</details>", "", markup, flags=re.DOTALL))


class User:
    def __init__(self, plane, origin=ORIGIN):
        self.http, self.page = TestClient(create_app(plane, on_shutdown=lambda: None), base_url=origin), ""

    def open(self, path):
        return self.shows(self.http.get(path))

    def shows(self, response):
        self.page, self.url, self.status = response.text, response.url, response.status_code
        return text_of(self.page)

    def form(self, label):
        """The address and fields that the button with this label sends."""
        for tag, body in re.findall(r"<form([^>]*)>(.*?)</form>", self.page, re.DOTALL):
            for button, words in re.findall(r"<button([^>]*)>(.*?)</button>", body, re.DOTALL):
                if label in label_of(button, words):
                    inputs = [attributes(each) for each in (*re.findall(r"<input[^>]*>", body), button)]
                    sent = [each for each in inputs if "name" in each and each.get("type") != "checkbox"]
                    return attributes(tag)["action"], {each["name"]: each.get("value", "") for each in sent}
        raise AssertionError(f"no button {label!r} in: {text_of(self.page)}")

    def press(self, label, **typed):
        address, fields = self.form(label)
        return self.shows(self.http.post(address, data=fields | typed))

    def follow(self, label):
        links = re.findall(r"<a ([^>]*)>(.*?)</a>", self.page, re.DOTALL)
        links = [tag for tag, words in links if label in label_of(tag, words)]
        assert links, text_of(self.page)
        return self.open(attributes(links[0])["href"])


class Console(OnCall):
    tokens = 0

    def services(self, **entries):
        listed = [{"name": name, "watch": WATCH, **fields} for name, fields in entries.items()]
        groups = {each["group"]: {} for each in listed if "group" in each}
        self.write("fleet.yml", json.dumps({"version": 1, "groups": groups, "services": listed}))

    def token(self, role="admin"):
        self.tokens += 1
        name = f"oncall{self.tokens}"
        made = self.plane.administration.create_token(local_admin(), name=name, roles=(role,), person="", for_s=None)
        return made["secret"]

    def user(self, role="admin"):
        user = User(self.plane)
        user.shows(user.http.post("/login", data={"token": self.token(role)}))
        return user

    def crash(self, *names, seconds=10):
        for name in names:
            self.substrate.crash(name, 0)
        self.run(seconds)

    def storm(self, count):
        names = [f"s{number:03}" for number in range(count)]
        self.policy(restart="approval_required")
        self.start(**{name: {"group": "shop"} for name in names})
        self.crash(*names)
        return names

    def spend_budget(self):
        self.policy(restart={"tier": "auto", "rate_limit": {"max": 1, "window_s": 3600}})
        self.start(web={})
        self.crash("web", seconds=60)
        self.crash("web", seconds=40)
