"""Writes stored text for the status page, so that no two texts look alike, and reads it back."""

import re
from typing import Final

from pyraft_fast.errors import printable

# `printable` writes both the byte 0x9b and the character U+009B as `\x9b`.
DISTINCT: Final = {ord("\\"): "\\\\"} | {
    code: f"\\u{code:04x}" for code in range(0x80, 0x100) if printable(chr(code)) != chr(code)
}
LETTERS: Final = {"\\": "\\", "n": "\n", "r": "\r", "t": "\t"}
ESCAPE: Final = re.compile(
    r"\\([\\nrt] | x[0-9a-f]{2} | u(?!d[89a-f])[0-9a-f]{4} | U00(?:0[0-9a-f]|10)[0-9a-f]{4})",
    re.VERBOSE,
)


def escaped(text: str) -> str:
    """Escape backslashes, whatever cannot be printed, and bytes that are not UTF-8."""
    return printable(text.translate(DISTINCT))


def unescaped(text: str) -> str:
    """Undo `escaped`. A backslash that begins no escape stays."""
    return ESCAPE.sub(_character, text)


def _character(found: re.Match[str]) -> str:
    kind, digits = found[1][0], found[1][1:]
    if kind == "x":
        return bytes.fromhex(digits).decode("utf-8", "surrogateescape")
    return LETTERS.get(kind) or chr(int(digits, 16))
