"""The slow calls of a rollout, such as a pull or a stop, each on a thread that no other action waits for."""

from collections.abc import Callable
from concurrent.futures import Future, wait
from threading import Lock, Thread

from fleetwarden.domain.errors import NotCalled, Refused
from fleetwarden.domain.rollouts.jobs import JobState

QUICK_S = 0.3  # long enough for the engine to reject a call
KEPT = 1_000


class Background:
    """A call returns why it failed, or "". Calls are known by the action's key and a name.

    `on_end` gets that key after each call.
    """

    def __init__(self, on_end: Callable[[str], None] = lambda _: None) -> None:
        self._on_end = on_end
        self._lock = Lock()
        self._calls: dict[tuple[str, str], Future[str]] = {}
        self._outputs: dict[tuple[str, str], str] = {}

    def begin(self, key: str, name: str, call: Callable[[], str], *, quick_s: float = QUICK_S) -> None:
        """Start the call on its own thread. If it fails within `quick_s`, raise its exception here."""
        future: Future[str] = Future()

        def run() -> None:
            try:
                future.set_result(call())
            except Exception as error:  # noqa: BLE001 - it is raised or reported by whoever reads the future
                future.set_exception(error)
            self._on_end(key)

        with self._lock:
            ended = [known for known, each in self._calls.items() if each.done()]
            for known in ended[: max(0, len(self._calls) - KEPT)]:
                del self._calls[known]
                self._outputs.pop(known, None)
            self._calls[key, name] = future
        Thread(target=run, name="docker-step", daemon=True).start()
        if quick_s and wait([future], quick_s).done and future.exception() is not None:
            with self._lock:
                del self._calls[key, name]
            future.result()

    def forget(self, key: str, name: str) -> None:
        with self._lock:
            self._calls.pop((key, name), None)

    def state(self, key: str, name: str) -> JobState:
        if (future := self._calls.get((key, name))) is None:
            return JobState.ABSENT
        return JobState.ENDED if future.done() else JobState.RUNNING

    def keep_output(self, key: str, name: str, output: str) -> None:
        """Keep the output of the program that a call has run, for as long as the call is known."""
        self._outputs[key, name] = output

    def output(self, key: str, name: str) -> str:
        return self._outputs.get((key, name), "")

    def begun(self, key: str, name: str) -> bool:
        return (key, name) in self._calls

    def running(self, key: str, name: str) -> bool:
        return (future := self._calls.get((key, name))) is not None and not future.done()

    def result(self, key: str, name: str, timeout_s: float) -> str:
        """Wait for a call, or raise TimeoutError. A call that has raised is forgotten, so that it can begin again."""
        future = self._calls[key, name]
        if future.exception(timeout_s) is not None:
            with self._lock:
                del self._calls[key, name]
        return future.result()

    def refusal(self, key: str, name: str) -> Refused | None:
        """The engine's rejection of the call, if it came after `begin` had returned."""
        error = future.exception() if (future := self._calls.get((key, name))) is not None and future.done() else None
        return error if isinstance(error, Refused) and not isinstance(error, NotCalled) else None

    def failure(self, key: str, name: str) -> str:
        if (future := self._calls.get((key, name))) is None or not future.done():
            return ""
        return str(future.exception() or future.result())
