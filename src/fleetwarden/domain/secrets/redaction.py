"""Secret redaction for program output, applied before it is stored.

Known values are masked first. Bounded per-line patterns then match URLs with passwords, Authorization headers, values
of secret-like names and known token formats. Output that is stored or sent also loses whatever does not look like
text. Masking is irreversible. It must never fail or lengthen a line needlessly.
"""

import re
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence

from fleetwarden.domain.secrets.search import SecretSearch
from fleetwarden.domain.secrets.values import SECRET_WORD, argument_variables, secret_values
from fleetwarden.domain.secrets.word_shapes import mask_by_shape

MASK = "***"
OUTPUT_LABEL = "fleetwarden.output"  # "true" shows the output of a workload whose secrets cannot be read
_IN_TEXT = re.compile(r"[\t\xa0\xad\u1680\u2000-\u200a\u200c\u200d\u202f\u205f\u3000]")  # spaces and joiners
_SHORTENED_MIN = 256  # bytes
_LINE_MAX = 4096  # characters scanned and kept per line
LONG_LINE_MAX = 16_384  # the same for a person who reads a log; the patterns must span a whole line of this length
_NAMED = rf"(?:[A-Za-z0-9]+[_.-])*{SECRET_WORD}"
# Suffix of a secret name. In a compound word it matches only before `=` or a quote, which spares `InvalidToken:
# expired`.
_ENDS = rf"(?:(?<![A-Za-z0-9]){SECRET_WORD}|{SECRET_WORD}(?=[\"'=]))"
_COLOUR = re.compile(r"\x1b\[[0-9;]{0,32}m")
_KEY_EDGE = re.compile(r"-----(BEGIN|END) [A-Z ]{0,40}PRIVATE KEY-----")
_NAMES = ("pass", "pwd", "secret", "token", "key", "credential")
# Each rule: lower-case prefilter substrings, pattern, replacement.
_RULES: tuple[tuple[tuple[str, ...], re.Pattern[str], str], ...] = (
    # scheme://user:password@host, scheme://token@host
    (("://",), re.compile(r"(?i)\b([a-z][a-z0-9+.-]{0,30}://)([^\s/@:]{0,256}):[^\s/]{1,1024}@"), rf"\1\2:{MASK}@"),
    (("://",), re.compile(r"(?i)\b([a-z][a-z0-9+.-]{0,30}://)[^\s/@:]{8,512}@"), rf"\1{MASK}@"),
    # quoted values in JSON within JSON, after =>, as bytes, with an escaped quote in them, or cut off
    (
        _NAMES,
        re.compile(
            rf"(?i)(?<![A-Za-z0-9])({SECRET_WORD}(?:\\?[\"'])?\s{{0,8}}(?:=>|[:=])\s{{0,8}}[b\\]?([\"']))"
            r"(?>(?:\\.|(?!\2).)+)"
        ),
        rf"\1{MASK}",
    ),
    # headers, up to the end of a quoted value or of the line
    (
        ("authorization",),
        re.compile(r"(?i)\b((?:proxy-)?authorization[\"']?\s{0,8}[:=]\s{0,8}[\"']?)[^\"'\r\n]{1,16384}"),
        rf"\1{MASK}",
    ),
    (
        ("cookie",),
        re.compile(r"(?i)\b((?:set-)?cookie[\"']?\s{0,8}[:=]\s{0,8}[\"']?)[^\"'\r\n]{1,16384}"),
        rf"\1{MASK}",
    ),
    (("bearer", "basic"), re.compile(r"(?i)\b(bearer|basic)\s{1,8}[A-Za-z0-9._~+/=-]{8,16384}"), rf"\1 {MASK}"),
    # NAME=value, "name": "value", --name value
    (_NAMES, re.compile(rf"(?i)({_ENDS})([\"']?\s{{0,8}}[:=]\s{{0,8}})\"[^\"]{{0,16384}}\""), rf'\1\2"{MASK}"'),
    (_NAMES, re.compile(rf"(?i)({_ENDS})([\"']?\s{{0,8}}[:=]\s{{0,8}})'[^']{{0,16384}}'"), rf"\1\2'{MASK}'"),
    (
        _NAMES,
        re.compile(rf"(?i)({_ENDS})([\"']?\s{{0,8}}[:=]\s{{0,8}})(?![\"'\s])[^\s,;&\"']{{1,16384}}"),
        rf"\1\2{MASK}",
    ),
    (_NAMES, re.compile(rf"(?i)(--{_NAMED})\s{{1,8}}[^\s-][^\s]{{0,16384}}"), rf"\1 {MASK}"),
    # compound options such as --requirepass, as in an engine's error that quotes a command
    (
        _NAMES,
        re.compile(r"(?i)(--[\w-]{1,64}(?:(?<!by)pass|password|secret|token|-key)[ =])[^\s\"'-][^\s\"']*"),
        rf"\1{MASK}",
    ),
    (
        ("auth",),
        re.compile(r"(?i)(--(?:masterauth[ =]|[\w-]{0,64}auth[ =][\w.@-]{1,64}:(?!//)))[^\s\"']+"),
        rf"\1{MASK}",
    ),
    # known formats: our own tokens, JSON web tokens, well-known prefixes, keys
    (("fw_",), re.compile(r"\bfw_[A-Za-z0-9_-]{8,512}"), f"fw_{MASK}"),
    (("eyj",), re.compile(r"\beyJ[A-Za-z0-9_-]{8,16384}\.[A-Za-z0-9_-]{4,16384}\.[A-Za-z0-9_-]{0,16384}"), MASK),
    (
        ("gh", "glpat", "xox", "sk-", "sk_", "akia"),
        re.compile(r"\b(?:gh[pousr]_|github_pat_|glpat-|xox[abprs]-|sk-|sk_live_|AKIA)[A-Za-z0-9_-]{10,512}"),
        MASK,
    ),
    (("private key",), re.compile(r"-----BEGIN [A-Z ]{0,40}PRIVATE KEY-----.{0,16384}"), MASK),
)


def redact(line: str, line_max: int = _LINE_MAX) -> str:
    """Mask likely secrets, replace control characters and truncate the line, by default to 4,096 characters."""
    if len(line) > line_max:
        line = line[:line_max] + "…"
    low = line.lower()
    for hints, pattern, masked in _RULES:
        if any(hint in low for hint in hints):
            line = pattern.sub(masked, line)
    if line.isprintable():
        return line
    return "".join(char if char.isprintable() or _IN_TEXT.match(char) else "�" for char in line)


def redact_output(
    lines: Sequence[str], environment: Mapping[str, str], only: Sequence[int] | None = None, line_max: int = _LINE_MAX
) -> Iterator[str]:
    """Yield redacted output lines, or `only` those with these indexes, last line first.

    Also masks private key bodies and the secrets among the `environment` values, which per-line patterns miss.
    Colour codes are stripped first because they can separate a name from its value.
    """
    search = SecretSearch(secret_values(environment) if lines else ())
    hidden = _within_keys(lines)
    for index in reversed(range(len(lines)) if only is None else only):
        line = MASK if index in hidden else without_colours(lines[index])
        yield redact(search.replace(line, MASK), line_max)


def without_colours(line: str) -> str:
    return _COLOUR.sub("", line) if "\x1b" in line else line


def redact_error(error: str, command: Sequence[str], environment: Mapping[str, str]) -> str:
    """Mask an error that may quote the command which could not run."""
    return next(redact_output([error], {**environment, **argument_variables(command)}))


def redacted_tail(
    lines: Sequence[str], environment: Mapping[str, str], lines_max: int, bytes_max: int
) -> tuple[tuple[str, ...], bool]:
    """The last lines within both limits, redacted and oldest first, and whether any are left out.

    A long line is shortened, so that it does not hide the earlier ones. That happens after its redaction, since half a
    secret would not be recognised.
    """
    kept: list[str] = []
    left, line_max = bytes_max, max(_SHORTENED_MIN, bytes_max // 8)
    for line in redact_output(lines[-lines_max:] if lines_max > 0 else (), environment):
        encoded = line.encode(errors="replace")
        if len(encoded) > line_max:
            encoded = f"{encoded[: line_max - 3].decode(errors='ignore')}…".encode()
        left -= len(encoded) + 1
        if left < 0:
            break
        kept.append(encoded.decode())
    return tuple(reversed(kept)), len(kept) < len(lines)


def harmless_words(lines: Iterable[str], names: Collection[str] = ()) -> tuple[str, ...]:
    """Prepare redacted output to be stored or sent: keep only what looks like text, and the workload's own `names`."""
    return tuple(mask_by_shape(line, MASK, names) for line in lines)


def unmasked_tail(lines: Sequence[str], count: int) -> tuple[str, ...]:
    """Return the last lines unmasked, for a decision that masking a host name could change.

    Never store, send or show these lines.
    """
    return tuple(_COLOUR.sub("", line)[:_LINE_MAX] for line in lines[len(lines) - count :])


def withheld(remedy: str = "") -> str:
    """Return the line that replaces output that cannot be masked. `remedy` says how to make the secrets readable."""
    return (
        f"output withheld, since its secrets cannot be read; {remedy and f'{remedy}, or '}label it {OUTPUT_LABEL}=true"
    )


def _within_keys(lines: Sequence[str]) -> set[int]:
    """Return the indexes of lines inside a private key, even a truncated one."""
    hidden: set[int] = set()
    first, is_open = 0, False
    for index, line in enumerate(lines):
        for edge in _KEY_EDGE.findall(line):
            if edge == "END":
                hidden.update(range(first, index + 1))
            if edge == "END" or not is_open:
                first = index + 1
            is_open = edge == "BEGIN"
    return hidden.union(range(first, len(lines))) if is_open else hidden
