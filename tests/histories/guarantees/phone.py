"""Judge what a quiet target has received against a webhook that gets every notice."""

from tests.histories.guarantees.oracle import Finding

LAG_S = 2
OUTCOME_S = 16 * 60  # an incident that does not page is told within this time


def findings(world):
    """Each page arrives as early as on the webhook, each alert is closed, and no failed release goes unmentioned."""
    hook, phone = world.messages, world.phone
    for at, each in hook:
        service = each["service"] or ""
        if each["severity"] == "critical" and not each["resolved"] and each["incident"]:
            pages = [sent for sent, message in phone if message.key == each["key"] and message.priority == "high"]
            if not any(abs(sent - at) <= LAG_S for sent in pages):
                yield Finding("unquiet", service, f"the phone missed the page {each['summary']!r}")
        if each["resolved"] and at < world.now() - LAG_S:
            alerts = [message for sent, message in phone if message.key == each["key"] and sent <= at + LAG_S]
            if alerts and not alerts[-1].resolved:
                yield Finding("unquiet", service, f"the phone missed the resolve {each['summary']!r}")
        if "and is in quarantine" in each["summary"] and at < world.now() - OUTCOME_S:
            later = [message for sent, message in phone if sent >= at - OUTCOME_S and message.priority != "low"]
            if not later:
                yield Finding("unquiet", service, f"the phone heard nothing of {each['summary']!r}")
    for _, message in phone:
        if message.priority == "high" and message.severity != "critical":
            yield Finding("unquiet", "", f"{message.title!r} is urgent, but no page")
        if message.title in message.body:
            yield Finding("unquiet", "", f"the body repeats the title {message.title!r}")
