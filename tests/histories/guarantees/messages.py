"""The messages of many histories as one list, for review, and the rules that each of their lines has to meet."""

import ast
import re
from collections import Counter

_VARIABLE = re.compile(r"[\w./:@-]*\d[\w./@-]*|\b(?:web|queue|db|worker|pooler|migrate|bystander)\b")
_FLAWS = {
    "a whole digest": r"[0-9a-f]{64}",
    "a chain of reasons": r"(; (?!\S*\d ).*){3}",  # other than the states of replicas
    "a repeated clause": r"[.;] ([^.;]{30,})[.;].* \1",
    "an internal code": r"\b(stopped_by_other|on_request_only|restart_service \S+ failed)|observer:\w+ is unavailable:",
    "an action that is stated twice": r"replica (\S+) is done: restarted \1 \(",
    "an exit as the reason of a reason": r"did not come up: (it crashed|exited)",
    "a singular verb for several replicas": r"#\d+, #\d+ is ",
    "the logs of another revision": r"failed, .* The rollback to \S+ is in progress. Read its logs",
    "an approval that is its own reason": r"waits for approval.* it requires approval",
    "two lists of ids": r"[A-Z]-\d+\) \((watch )?[A-Z]-\d",
}


def lines_of(trace):
    texts = re.findall(r"^ *\d+ \[\w+\] (.*)$", trace, re.MULTILINE)
    return [line for text in texts for line in ast.literal_eval(text).splitlines()]


def listing(lines):
    """One example of each wording, with its count."""
    patterns = [re.sub(r"\*(, \*)+", "*", _VARIABLE.sub("*", line)) for line in lines]
    examples = dict(zip(patterns, lines, strict=True))
    return "".join(f"{count:6} {examples[pattern]}\n" for pattern, count in sorted(Counter(patterns).items()))


def flaws(trace):
    return [
        f"{flaw}: {line}" for line in lines_of(trace) for flaw, pattern in _FLAWS.items() if re.search(pattern, line)
    ]
