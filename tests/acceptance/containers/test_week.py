"""A week's events on a real engine, as a phone with ntfy and a webhook beside it hear of them."""

import json
import time

import pytest

from tests.acceptance.containers.test_from_labels import bare
from tests.acceptance.manual.transcripts import Step
from tests.docker_rig import PROBE
from tests.histories.guarantees.soak.link import serving
from tests.ntfy import ntfy
from tests.registries import SERVES, login_file, real_registry
from tests.webhook import Webhook

__all__ = ["bare", "ntfy"]  # the fixtures

pytestmark = [pytest.mark.deep, pytest.mark.needs("docker", "registry", "ntfy")]
APPS = ("blog", "mail", "notes", "wiki")
SHOP = "shop"  # it takes the bad release, since a fourth deploy within an hour would wait for the rate limit
BACKUP_S = 70  # longer than an outage may last without a page
MEND = "until docker exec mail rm /tmp/broken; do sleep 1; done"  # a repair may be restarting the container
PATIENCE_S = 900
UNDONE = (
    "shop crashed during its start",
    "FATAL: cannot read its settings",
    "1.3 will not be tried again.",
)
FIELDS_OF_0_4 = {
    *("kind", "severity", "service", "summary", "text", "key", "resolved", "link", "command", "incident", "approval"),
    *("cause", "output", "blocked_by", "count", "time", "message"),
}


class Week:
    def __init__(self, world, rig, registry, ntfy, folder):
        self.world, self.rig, self.registry, self.ntfy = world, rig, registry, ntfy
        self.file, self.logins = folder / "compose.yml", login_file(folder / "logins", registry.host).parent

    def declare(self, **settings):
        def service(name):
            return {
                "image": f"{self.registry.host}/{name}:latest",
                "container_name": name,
                "network_mode": "none",
                "restart": "unless-stopped",
                "environment": {"SETTING": settings.get(name, "")},
                "labels": {"fleetwarden.follow": "digest", "fleetwarden.heal": "true"},
                "healthcheck": {"test": PROBE, "interval": "2s", "retries": 2, "start_period": "3s"},
            }

        self.file.write_text(json.dumps({"name": "home", "services": {name: service(name) for name in (*APPS, SHOP)}}))

    def compose(self, *words):
        command = f"docker compose -f {self.file} {' '.join(words)}"
        self.rig.shell([command], self.file.parent, DOCKER_CONFIG=self.config)

    @property
    def config(self):
        if not (plugins := self.logins / "cli-plugins").exists():
            plugins.symlink_to(f"{self.rig.client['DOCKER_CONFIG']}/cli-plugins")
        return self.logins

    def titles(self):
        return [each["title"] for each in self.ntfy.messages("home")][1:]  # the first is the test message

    def until(self, holds):
        deadline = time.monotonic() + PATIENCE_S
        while not holds():
            assert time.monotonic() < deadline, self.titles()
            time.sleep(2)

    def message_after(self, event):
        """Stage an event, and wait for the next message."""
        known = len(self.titles())
        event()
        self.until(lambda: len(self.titles()) > known)

    def publish(self, version, names, command=SERVES):
        for name in names:
            self.registry.push(name, "latest", version, f"{command} # {name}")  # equal images would update together

    def poll(self, version, names=APPS, command=SERVES):
        self.publish(version, names, command)
        assert self.world.run("updates", "check").code == 0

    def backup(self):
        self.compose("stop")
        time.sleep(BACKUP_S)
        self.compose("start")
        self.until(self.is_calm)

    def change_by_hand(self, **settings):
        self.declare(**settings)
        self.compose("up", "--detach")
        self.until(self.is_calm)

    def is_calm(self):
        return all(each["status"] == "up" for each in self.world.ask("/status")["services"])


def test_a_week_sends_few_messages_and_only_the_outage_is_urgent(bare, rig, ntfy, tmp_path):
    with real_registry(tmp_path / "registry", rig.folder) as registry, serving(Webhook()) as webhook:
        week = Week(bare, rig, registry, ntfy, tmp_path)
        week.publish("1.0", (*APPS, SHOP))
        week.declare()
        week.compose("up", "--detach", "--wait")
        bare.env |= {"DOCKER_CONFIG": str(week.config), "FLEET_RECONCILER_INTERVAL": "10", "DEPLOY_WATCH_WINDOW": "90"}
        notify = f"{ntfy.url('home')} {webhook.url}"
        bare.up(
            "--from",
            "docker",
            until="Updates",
            FLEET_AUTO="heal,update",
            FLEET_NOTIFY=notify,
            FLEET_NOTIFY_QUIET="true",
        )
        week.until(lambda: ntfy.messages("home"))

        week.message_after(lambda: week.poll("1.1"))
        week.backup()
        week.change_by_hand(blog="a")
        week.message_after(lambda: rig.make_unhealthy("mail"))
        week.message_after(lambda: week.poll("1.2"))
        week.change_by_hand(blog="a", wiki="b")
        week.message_after(lambda: week.poll("1.3", [SHOP], command="echo FATAL: cannot read its settings; exit 3"))
        week.backup()
        week.message_after(lambda: week.poll("1.4"))
        week.change_by_hand(blog="c", wiki="b")
        week.message_after(lambda: rig.docker("exec", "mail", "touch", "/tmp/broken"))  # which survives a restart
        week.message_after(lambda: rig.shell([MEND], tmp_path))
        week.until(lambda: all(each["state"] == "resolved" for each in bare.ask("/incidents")["items"]))

    phone = ntfy.messages("home")[1:]
    shown = "\n\n".join(f"{each.get('priority', 3)} {each['title']}\n{each['message']}" for each in phone)
    (tmp_path / "messages.txt").write_text(shown)
    assert [rig.version(name) for name in APPS] == ["1.4"] * len(APPS)
    assert len(phone) <= 8, shown
    urgent = [each["title"] for each in phone if each.get("priority", 3) > 3]
    assert [title.startswith("home-mail is down") for title in urgent] == [True], shown
    assert [each["priority"] for each in phone if each["title"] == "4 updated"] == [2, 2, 2], shown
    [undone] = [each for each in phone if each["title"] == "home-shop is back up on 1.0, after 1.3 failed"]
    assert Step("", UNDONE).missing_from(undone["message"]) == []
    hooks = [body for _, body in webhook.accepted]
    assert all(set(body) == {*FIELDS_OF_0_4, "code"} for body in hooks)
    assert {body["kind"] for body in hooks} >= {"action", "incident", "rollout"}
    assert sum(body["text"].count(" is done") for body in hooks) >= 12
    assert all(body["key"].startswith("fleetwarden-INC-") for body in hooks if body["incident"])
