"""Read FLEET_NOTIFY as the targets of a notify.yml."""

import re
from pathlib import Path
from typing import NamedTuple

from fleetwarden.adapters.notifications.channel import destination
from fleetwarden.adapters.notifications.shoutrrr import Untranslatable, translate
from fleetwarden.app.settings import Settings
from fleetwarden.domain.errors import Misconfigured
from fleetwarden.domain.messages.parser import Target
from fleetwarden.domain.parsing.spellings import as_urls

_SCHEME = re.compile(r"[A-Za-z][\w+.-]*://")


class NotifyTargets(NamedTuple):
    urls: dict[str, str]  # by target name, which has the entry's position
    warnings: list[str]
    disabled: list[str]  # those of the warnings that name a disabled entry


def notify_targets(settings: Settings) -> NotifyTargets:
    """Translate each URL. One that has no safe translation is left out, with a warning.

    Raises Misconfigured for an entry that is not a usable URL. No message quotes a URL, which is a secret.
    """
    given = "" if settings.fleet_notify is None else settings.fleet_notify.get_secret_value()
    targets = NotifyTargets({}, [], [])
    for number, written in enumerate(as_urls(given), 1):
        entry = f"entry {number} of FLEET_NOTIFY"
        try:
            if not _SCHEME.match(written):
                raise ValueError
            url, notes = translate(written)
        except Untranslatable as reason:
            remedy = "write it as Apprise documents for that service"
            warning = f"{entry} is disabled and gets no message, because {reason}: {remedy}"
            targets.warnings.append(warning)
            targets.disabled.append(warning)
            continue
        except ValueError:
            hint = "write URLs such as ntfy://HOST/TOPIC, with no space inside one"
            raise Misconfigured(f"{entry} is not a valid URL", hint=hint) from None
        destination(Path(), Target(name=entry, url=url))
        targets.urls[f"notify-{number}"] = url
        targets.warnings.extend(f"{entry}: {note}" for note in notes)
    return targets
