"""Commands as people are shown them: without passwords, and no longer than they read."""

from __future__ import annotations

import re
from typing import Any, Final

from pyraft_fast.settings import SETTINGS

REDACTED: Final = "(redacted)"
SECRETS: Final = {one.config for one in SETTINGS.values() if one.secret}
_SECRET: Final = re.compile("pass|auth|secret")  # in names that CONFIG SET does not even know
_PLAIN: Final = re.compile(r"[ !#-\[\]-~]*")  # no quote, no backslash, no control character
_NAMED: Final = {7: "\\a", 8: "\\b", 9: "\\t", 10: "\\n", 13: "\\r", 34: '\\"', 92: "\\\\"}
_FORMS: Final = [
    _NAMED.get(byte) or (chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}") for byte in range(256)
]


def without_secrets(words: list[Any]) -> list[str]:
    """The words of a command as texts, with others in the place of passwords."""
    texts = [str(word) for word in words]
    name = texts[0].lower() if texts else ""
    if name == "auth":
        return [texts[0], *[REDACTED] * (len(texts) - 1)]
    if name == "hello":
        return [texts[0], *texts[1:2], *[REDACTED] * (len(texts) - 2)]
    if name == "acl":  # rules hold passwords, and may be those of another version
        return [*texts[:3], *[REDACTED] * (len(texts) - 3)]
    if name == "config":
        for at in range(2, len(texts) - 1, 2):
            option = texts[at].lower()
            if option in SECRETS or _SECRET.search(option):
                texts[at + 1] = REDACTED
    return texts


def shortened(words: list[Any], words_max: int, length_max: int) -> list[str]:
    """The same with so many words at most, each of that length at most, as Redis shortens them."""
    left = len(words) - words_max
    if left > 0:
        kept = without_secrets(words[: words_max - 1])
        more = [f"... ({left + 1} more arguments)"]
    else:
        kept, more = without_secrets(words), []
    return [
        word
        if len(word) <= length_max
        else f"{word[:length_max]}... ({len(word) - length_max} more bytes)"
        for word in kept
    ] + more


def quoted(text: str) -> str:
    """A text on one line, as Redis quotes it."""
    if _PLAIN.fullmatch(text):
        return f'"{text}"'
    return '"' + "".join(_FORMS[byte] for byte in text.encode("utf-8", "surrogateescape")) + '"'
