"""Formats commands for SLOWLOG and MONITOR: passwords are redacted and long words cut.

Operators see other clients' commands there, and must not learn secrets from them. Callers apply
`without_secret_arguments` for the commands of machines, and then `shortened`, which also hides the
passwords in built-in commands.
"""

import re
from collections.abc import Callable, Mapping
from functools import partial
from typing import Any, Final

from pyraft_fast._commands.envelope import split_envelope, wrap
from pyraft_fast._config.settings import SETTINGS
from pyraft_fast._native._keyspace import StringView
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._output.redaction import REDACTED
from pyraft_fast._server.groups.interface import ENTRY as GROUPS_ENTRY
from pyraft_fast._store.agreement import unpinned
from pyraft_fast._store.watches import EXEC
from pyraft_fast._store.words import Words

ITEMS_SHOWN: Final = 10  # of a list among the arguments of a machine's command
SECRETS: Final = {setting.config for setting in SETTINGS.values() if setting.secret}
_SECRET: Final = re.compile("pass|auth|secret")  # catches misspelled settings, too
_PLAIN: Final = re.compile(r"[ !#-\[\]-~]*")  # no quote, no backslash, no control character
_NAMED: Final = {7: "\\a", 8: "\\b", 9: "\\t", 10: "\\n", 13: "\\r", 34: '\\"', 92: "\\\\"}
_ESCAPED_BYTES: Final = [
    _NAMED.get(byte) or (chr(byte) if 32 <= byte < 127 else f"\\x{byte:02x}") for byte in range(256)
]

# By the name of a machine's command: whether the argument at a position, from 1, is secret.
type SecretParameters = Mapping[str, Callable[[int], bool]]


def without_secret_arguments(words: Words, secrets: SecretParameters) -> Words:
    """Redact each argument of a machine's command whose type holds a secret, such as SecretStr."""
    if not (secrets and words):
        return words
    envelope, command = split_envelope(words)
    name, *arguments = command
    # A watched transaction is logged as one command with all its writes nested inside. Any of them
    # may hold a secret, so we show no arguments.
    if name == EXEC:
        return [name]
    is_secret = secrets.get(unpinned(str(name).lower()))
    if is_secret is None:
        return words
    shown = [REDACTED if is_secret(at) else word for at, word in enumerate(arguments, 1)]
    return wrap(envelope, [name, *shown])


def without_secrets(words: Words, text_of: Callable[[Any], str] = str) -> list[str]:
    """Convert the words to strings, and redact passwords."""
    # The system command of groups ends with a packed payload, which may hold users' credentials.
    if words and words[0] == GROUPS_ENTRY and isinstance(words[-1], bytes):
        words = [*words[:-1], REDACTED]
    texts = [text_of(word) for word in words]

    name = texts[0].lower() if texts else ""
    if name == "auth":
        return [texts[0], *[REDACTED] * (len(texts) - 1)]
    if name == "hello":
        return [texts[0], *texts[1:2], *[REDACTED] * (len(texts) - 2)]
    if name == "acl":  # any rule may contain a password
        return [*texts[:3], *[REDACTED] * (len(texts) - 3)]
    if name == "raft.state" and len(texts) > 4 and texts[3].upper() == "REPAIR":
        return [*texts[:4], REDACTED]  # the plan has the new values
    if name == "config":
        for at in range(2, len(texts) - 1, 2):  # CONFIG SET name value name value ...
            option = texts[at].lower()
            if option in SECRETS or _SECRET.search(option):
                texts[at + 1] = REDACTED
    return texts


def shortened(words: Words, words_max: int, length_max: int) -> list[str]:
    """Redact a command, and limit the number and length of its words as Redis does."""
    cut = partial(_truncated, length_max=length_max)
    left = len(words) - words_max
    if left <= 0:
        return without_secrets(words, cut)
    # The remark takes the place of the last word, so one more is left out.
    return [*without_secrets(words[: words_max - 1], cut), f"... ({left + 1} more arguments)"]


def _truncated(word: Any, length_max: int) -> str:
    """The text of a word, cut short.

    The rest of a large argument is never formatted, because that would slow down bulk loads.
    """
    if isinstance(word, bytes) and len(word) > length_max:
        return f"{word[:length_max]!r}... ({len(word) - length_max} more bytes)"
    if isinstance(word, list) and len(word) > ITEMS_SHOWN:
        return f"{str(word[:ITEMS_SHOWN])[:length_max]}... ({len(word)} items)"
    if type(word) is RawText and word.size > length_max:
        start = StringView(word).part(0, length_max).decode("utf-8", "surrogateescape")
        return f"{start}... ({word.size - length_max} more bytes)"
    text = str(word)
    if len(text) <= length_max:
        return text
    return f"{text[:length_max]}... ({len(text) - length_max} more bytes)"


def quoted(text: str) -> str:
    """Quote and escape a string as Redis does."""
    if _PLAIN.fullmatch(text):
        return f'"{text}"'
    try:
        data = text.encode("utf-8", "surrogateescape")
    except UnicodeEncodeError:  # a Python caller can pass a lone surrogate
        data = text.encode("utf-8", "surrogatepass")
    return '"' + "".join(_ESCAPED_BYTES[byte] for byte in data) + '"'
