"""A service's `watch:` block: watch duration, probe interval, signal checks and a URL to request.

Omitted fields default to the settings. The block configures probing only, not the response to a failure.
"""

import re
from contextlib import suppress
from urllib.parse import urlsplit

from fleetwarden.domain.parsing.nodes import Findings, Node
from fleetwarden.domain.parsing.values import described, number, quoted, text, whole
from fleetwarden.domain.records import Record

WINDOW_S = 300.0  # the default of DEPLOY_WATCH_WINDOW
WINDOW_MAX_S = 86_400.0
POLL_MAX_S = 3_600.0
GRACE_MAX_S = 3_600.0
CHECKS_MAX = 8
BOUND_MAX = 1e12
_KEYS = ("window_s", "poll_s", "grace_s", "checks", "http", "port")
_CHECK_KEYS = ("signal", "max", "min", "failure_limit", "compare")
_URL = re.compile(r"https?://[!-z|~]{1,2000}")  # printable ASCII, without the braces of a placeholder
_SIGNAL = re.compile(r"[A-Za-z0-9][A-Za-z0-9_.:-]{0,127}")


class SignalCheck(Record):
    """Inclusive bounds on one of the service's signals. At least one bound is set.

    `failure_limit` failed polls are tolerated. With `compare`, new replicas are judged apart from the stable ones.
    """

    signal: str
    max: float | None = None
    min: float | None = None
    failure_limit: int = 0
    compare: bool = False

    def problem(self, value: float) -> str:
        """Why this value breaks the bound, or ""."""
        if self.max is not None and value > self.max:
            return f"{self.signal} is {value:g}, at most {self.max:g} is allowed"
        if self.min is not None and value < self.min:
            return f"{self.signal} is {value:g}, expected at least {self.min:g}"
        return ""

    def excess(self, value: float) -> float:
        """How far the value lies outside the bounds; 0 within them."""
        return max(0.0, 0.0 if self.max is None else value - self.max, 0.0 if self.min is None else self.min - value)


class WatchBlock(Record):
    """Durations in seconds, or None for the default.

    `window_s` 1 to 86,400, `poll_s` 1 to 3,600, `grace_s` 0 to 3,600.
    """

    window_s: float | None = None
    poll_s: float | None = None
    grace_s: float | None = None
    checks: tuple[SignalCheck, ...] = ()
    http: str = ""  # it may contain credentials, so no message or record quotes it
    port: bool = True  # see `domain.watches.serving`


def read_watch(findings: Findings, node: Node) -> WatchBlock | None:
    """Parse the block, or record findings and return None."""
    before = len(findings.problems)
    if not node.mapping:
        findings.problem(node, f"watch: {described(node)}, expected a block such as {{window_s: 300}}")
        return None
    keys = findings.keys(node, _KEYS)
    ranges = {"window_s": (1.0, WINDOW_MAX_S), "poll_s": (1.0, POLL_MAX_S), "grace_s": (0.0, GRACE_MAX_S)}
    spans = {
        name: number(findings, f"watch {name}", keys[name], *bounds) for name, bounds in ranges.items() if name in keys
    }
    window, grace, poll = (spans.get(name) for name in ("window_s", "grace_s", "poll_s"))
    for name, span in (("grace_s", grace), ("poll_s", poll)):
        if window is not None and span is not None and span >= window:
            findings.problem(keys[name], f"watch {name}: {span:g} s leave nothing of a window of {window:g} s")
    checks = _read_checks(findings, keys["checks"]) if "checks" in keys else ()
    http = _read_url(findings, keys["http"]) if "http" in keys else ""
    if "port" in keys and not isinstance(keys["port"].value, bool):
        findings.problem(keys["port"], f"watch port: {quoted(keys['port'])} is neither true nor false")
    if len(findings.problems) > before:
        return None
    port = "port" not in keys or keys["port"].value is True
    return WatchBlock(window_s=window, poll_s=poll, grace_s=grace, checks=checks, http=http, port=port)


def _read_url(findings: Findings, node: Node) -> str:
    with suppress(ValueError):
        url = node.value if isinstance(node.value, str) else ""
        if _URL.fullmatch(url) and (parts := urlsplit(url)).hostname and parts.port != 0:
            return url
    expected = "expected one such as https://shop.example/health, in ASCII and without spaces or placeholders"
    findings.problem(node, f"watch http: invalid URL; {expected}")
    return ""


def _read_checks(findings: Findings, node: Node) -> tuple[SignalCheck, ...]:
    if not node.is_list:
        findings.problem(node, f"watch checks: {described(node)}, expected a list of {{signal, max}}")
        return ()
    if len(node.items()) > CHECKS_MAX:
        findings.problem(node, f"watch checks: {len(node.items())} of them, the limit is {CHECKS_MAX}")
    found: list[SignalCheck] = []
    for item in node.items():
        check = _read_check(findings, item)
        if check is not None and any(check.signal == other.signal for other in found):
            findings.problem(item, f"watch checks: {check.signal} appears twice")
        elif check is not None:
            found.append(check)
    return tuple(found)


def _read_check(findings: Findings, node: Node) -> SignalCheck | None:
    if not node.mapping:
        findings.problem(node, f"watch checks: {described(node)}, expected {{signal: NAME, max: N}}")
        return None
    keys = findings.keys(node, _CHECK_KEYS)
    signal = text(findings, "watch checks signal", keys["signal"], longest=128) if "signal" in keys else None
    if "signal" not in keys:
        findings.problem(node, "watch checks: a check without a signal")
    elif signal is not None and not _SIGNAL.fullmatch(signal):
        findings.problem(keys["signal"], f"watch checks signal: {quoted(keys['signal'])} is not a valid signal name")
        signal = None
    bounds = {
        name: number(findings, f"watch checks {name}", keys[name], -BOUND_MAX, BOUND_MAX)
        for name in ("max", "min")
        if name in keys
    }
    if not bounds:
        findings.problem(node, "watch checks: a check needs max or min")
    tolerated = keys.get("failure_limit")
    limit = 0 if tolerated is None else whole(findings, "watch checks failure_limit", tolerated, 0, 1_000)
    if "compare" in keys and not isinstance(keys["compare"].value, bool):
        findings.problem(keys["compare"], f"watch checks compare: {quoted(keys['compare'])} is neither true nor false")
    if signal is None or limit is None or not bounds or None in bounds.values():
        return None
    maximum, least = bounds.get("max"), bounds.get("min")
    if maximum is not None and least is not None and least > maximum:
        findings.problem(keys["min"], f"watch checks min: {least:g} is above max {maximum:g}")
        return None
    return SignalCheck(
        signal=signal,
        max=maximum,
        min=least,
        failure_limit=limit,
        compare="compare" in keys and keys["compare"].value is True,
    )
