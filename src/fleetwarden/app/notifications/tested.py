"""Remember which targets have failed a test message, so that `status` and `doctor` can report them."""

from fleetwarden.domain.messages.parser import Target
from fleetwarden.ports.notices import Channel, Message


class CheckedChannel:
    """A channel that forgets a target's failed test when that target accepts any message."""

    def __init__(self, channel: Channel) -> None:
        self._channel = channel
        self.failed_tests: dict[str, str] = {}  # the error, by target

    def send(self, target: Target, message: Message) -> str | None:
        withheld = self._channel.send(target, message)
        if not withheld:
            self.failed_tests.pop(target.name, None)
        return withheld
