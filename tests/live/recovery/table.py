"""The results as Markdown."""

from collections import Counter

from tests.live.recovery.known_failures import KNOWN_FAILURES
from tests.live.recovery.verdict import Result


def status(name, result):
    if not isinstance(result, Result):
        return "error"
    if result.harms:
        return "known failure" if name in KNOWN_FAILURES else "failure"
    return "ok"


def verdict(name, result):
    found = status(name, result)
    if found == "error":
        return f"**error**: {' '.join(repr(result).replace('|', '/').split())[:200]}"
    if found == "ok":
        return "ok, but listed as a known failure" if name in KNOWN_FAILURES else "ok"
    return f"**{found}**: {', '.join(result.harms)}"


def render(results):
    """`results` maps each case's name to its Result, or to the exception that ended it."""
    tables = {}
    for name, result in results.items():
        figures = result.figures if isinstance(result, Result) else {}
        tables.setdefault(("Case", *figures, "Verdict"), []).append((name, *figures.values(), verdict(name, result)))
    blocks = ["\n".join(map(row, (head, ["---"] * len(head), *rows))) for head, rows in tables.items()]
    statuses = {name: status(name, result) for name, result in results.items()}
    if known := [name for name, found in statuses.items() if found == "known failure"]:
        blocks.append("\n".join(f"- {name}: {KNOWN_FAILURES[name]}" for name in known))
    messages = {name: each.message for name, each in results.items() if isinstance(each, Result) and each.message}
    if messages:
        rows = [
            (
                name,
                each["severity"],
                *(text.replace("|", "/") for text in (each["summary"], each["detail"].get("cause", ""))),
            )
            for name, each in messages.items()
        ]
        blocks.append("\n".join(map(row, (("Case", "Severity", "First message", "Cause"), ["---"] * 4, *rows))))
    counts = ", ".join(f"{found}: {count}" for found, count in Counter(statuses.values()).most_common())
    return "\n\n".join([*blocks, f"Cases: {len(results)}; {counts}."]) + "\n"


def row(cells):
    return f"| {' | '.join(cells)} |"
