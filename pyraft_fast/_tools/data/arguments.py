"""Makes the arguments of calls to machines readable for `pyraft-fast log`, and hides secrets.

A Python caller's objects, such as dataclasses, are logged as msgpack behind the prefix PREPARED. We
show them as JSON. They may hold values such as a `SecretStr`. `log` does not have the user's
program, so it cannot look at the types. But each machine's catalog entry lists its secrets: an
object's field by its name, and a parameter by its position, as in "desk.login 2" for the second
argument of `login`. Fields whose names look secret are hidden too.
"""

import json
from contextlib import suppress
from functools import cached_property
from typing import Any

import msgspec

from pyraft_fast._calling.snapshots import read_stores
from pyraft_fast._commands.pins import TEXT, is_typed
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE
from pyraft_fast._output.redaction import REDACTED, SECRET_NAME
from pyraft_fast._store.agreement import MACHINES, unpinned
from pyraft_fast._tools.data.timeline import system_commands
from pyraft_fast._tools.replay.history import History
from pyraft_fast.errors import StorageError
from pyraft_fast.machines._values import plain
from pyraft_fast.machines._values.codecs import GIVEN
from pyraft_fast.machines._values.conversions.words import PREPARED, VERBATIM


class Json(str):
    """The JSON of a list or a record that its caller has sent as `data`, and not as text."""

    data: Any

    def __new__(cls, data: Any) -> Json:
        made = super().__new__(cls, plain.to_json(data))
        made.data = data
        return made


class Arguments:
    """Formats one history's commands. The first call to a machine makes it read the whole log."""

    def __init__(self, history: History) -> None:
        self._past = history

    @cached_property
    def _secrets(self) -> set[str]:
        """The secrets that any version of the program has declared.

        We collect them in advance, since a call can be logged before its class's catalog entry.
        """
        entries: list[Any] = []

        # Read only the catalog, from the oldest and the newest snapshot.
        for start in self._past.snapshots[:1] + self._past.snapshots[1:][-1:]:
            with suppress(StorageError):  # the listing reports damage
                store = read_stores(start.path, lambda _: False)
                entries += store.databases.enter(MACHINES).data.values()

        # These two system commands change the catalog, and may carry the new entry as JSON in their
        # fifth word. Searching the bytes first saves decoding most of the log.
        for record in self._past.entries(0):
            for name in (MIGRATE, COMPUTED_STEP) if b'"secrets"' in record else ():
                entries += [word for words in system_commands(record, name) for word in words[4:5]]

        found = (json.loads(entry) for entry in entries if isinstance(entry, bytes))
        return {name for entry in found for name in entry.get("secrets", ())}

    def shown(self, words: list[Any]) -> list[Any]:
        """Return a command's words with objects as JSON, and with secrets replaced."""
        name = unpinned(str(words[0]).lower())  # without a version such as "@2"
        if "." not in name:  # a call is named like "desk.login"
            return words
        is_from_python = is_typed(str(words[0]))
        return [
            REDACTED if f"{name} {at}" in self._secrets else self._word(word, is_from_python)
            for at, word in enumerate([str(words[0]).removesuffix(TEXT), *words[1:]])
        ]

    def _word(self, word: Any, is_from_python: bool) -> Any:
        """Return one argument as it is shown. If it cannot be decoded, it stays as it is."""
        if is_from_python and isinstance(word, str):
            word = word.removeprefix(VERBATIM)
        with suppress(ValueError, TypeError, RecursionError, msgspec.DecodeError):
            data = word
            if isinstance(word, bytes) and word.startswith(PREPARED):
                data = plain.decode(word[len(PREPARED) :])
            elif isinstance(word, str | bytes) and word.lstrip()[:1] in ("{", "[", b"{", b"["):
                data = plain.from_json(word)  # from a Redis client
                if self._hidden(data) == data:
                    return word
            if isinstance(data, dict | list | tuple):
                is_data = data is word or (is_from_python and not isinstance(word, str))
                return (Json if is_data else plain.to_json)(self._hidden(data))
            return data
        return word

    def _hidden(self, data: Any) -> Any:
        """Copy decoded data without the values of secret fields.

        The key GIVEN is left out too. Our encoder adds it to list the fields that a caller has set.
        """
        if isinstance(data, dict):
            return {
                key: REDACTED if part is not None and self._is_secret(key) else self._hidden(part)
                for key, part in data.items()
                if key != GIVEN
            }
        return [*map(self._hidden, data)] if isinstance(data, list | tuple) else data

    def _is_secret(self, key: Any) -> bool:
        return key in self._secrets or bool(SECRET_NAME.search(str(key)))
