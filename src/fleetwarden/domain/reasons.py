"""Reasons: why something happened or cannot happen, as a code with its facts.

Programs read the code and the arguments. Only the package `wording` turns a reason into a sentence, so no decision can
depend on one.
"""

from collections.abc import Iterator, Mapping
from enum import StrEnum
from typing import Any

from fleetwarden.domain.records import Record


class Reason(Record, omit_defaults=True):
    """A code with its arguments. `output` quotes a program, and is never rewritten."""

    code: str
    args: Mapping[str, Argument] = {}
    output: str = ""

    @property
    def last_output(self) -> str:
        """The first captured output of this reason or a nested reason, except quoted output, or ""."""
        nested = (each for each in self.parts() if isinstance(each, Reason) and each.code != Untyped.QUOTE)
        return next((each.output for each in nested if each.output), "")

    def shortened(self, length: int) -> Reason:
        """Return the reason with at most this many characters of each text and output."""

        def short(value: Any) -> Any:
            if isinstance(value, tuple):
                return tuple(map(short, value))
            if isinstance(value, Reason):
                return value.shortened(length)
            return value[:length] if isinstance(value, str) else value

        args = {name: short(value) for name, value in self.args.items()}
        return Reason(code=self.code, args=args, output=self.output[:length])

    def parts(self) -> Iterator[Reason | str]:
        """Yield this reason, and all the reasons and texts among its arguments, however deeply nested."""
        yield self
        for value in self.args.values():
            for each in value if isinstance(value, tuple) else (value,):
                if isinstance(each, Reason):
                    yield from each.parts()
                elif isinstance(each, str):
                    yield each


Argument = str | int | float | bool | Reason | tuple[str | Reason, ...] | None


class Code(StrEnum):
    """The base of each area's codes. A value is stored, so it is unique among all areas and never changes."""

    def of(self, *, output: str = "", **args: Argument) -> Reason:
        """Return the reason with this code. The names of `args` are those in the code's entry of the catalogue."""
        return Reason(code=self.value, args=args, output=output)


class Untyped(Code):
    """Codes for free text and quoted output, which have no specific reason code."""

    TEXT = "text"  # a row of an earlier release, or the words of a plug-in, an engine or a person
    QUOTE = "quote"  # its `output`, within a sentence; empty for a reader who may not see output


TEXT_MAX = 1000


def untyped(text: str) -> Reason:
    """Return the words of an engine, an observer or a plug-in as a reason."""
    return Untyped.TEXT.of(text=text[:TEXT_MAX])


def sentences(*parts: Reason, output: str = "") -> Reason:
    """Return one reason that gives each part as a sentence. Its output is that of the first part which has any."""
    output = output or next((each.output for each in parts if each.output), "")
    if len(parts) == 1:
        return Reason(code=parts[0].code, args=parts[0].args, output=output)
    return Untyped.TEXT.of(text=parts, output=output)
