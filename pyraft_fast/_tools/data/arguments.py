"""Makes the arguments of calls to machines readable for `pyraft-fast log`, and hides secrets.

A Python caller's objects, such as dataclasses, are logged as msgpack behind the prefix PREPARED. We
show them as JSON. They may hold values such as a `SecretStr`. `log` does not have the user's
program, so it cannot look at the types. But each machine's catalog entry lists its secrets: an
object's field by its name, and a parameter by its position, as in "desk.login 2" for the second
argument of `login`. Fields whose names look secret are hidden too.
"""

from collections.abc import Iterator
from contextlib import suppress
from functools import cached_property
from typing import Any

import msgspec

from pyraft_fast._calling.snapshots import read_stores
from pyraft_fast._commands.pins import TEXT, is_typed
from pyraft_fast._commands.upgrades import COMPUTED_STEP, MIGRATE
from pyraft_fast._output.redaction import REDACTED, SECRET_NAME
from pyraft_fast._store.agreement import MACHINES, unpinned
from pyraft_fast._store.words import raw, text
from pyraft_fast._tools.data.timeline import system_commands
from pyraft_fast._tools.replay.history import History
from pyraft_fast.errors import StorageError
from pyraft_fast.machines._classes.repairs import (
    FIRST_ITEM_AT,
    REPAIR,
    WORDS_PER_ITEM,
    Action,
    Copy,
)
from pyraft_fast.machines._values.codecs import GIVEN
from pyraft_fast.machines._values.conversions.words import PREPARED, VERBATIM
from pyraft_fast.machines._values.data import plain
from pyraft_fast.machines._versions.catalog import catalog
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.catalog.history import Display, Mark


class Json(str):
    """The JSON of a list or a record that its caller has sent as `data`, and not as text."""

    data: Any

    def __new__(cls, data: Any) -> Json:
        made = super().__new__(cls, plain.to_json(data))
        made.data = data
        return made


def _secret_parts(machine: str, entry: CatalogEntry) -> Iterator[str]:
    """Yield the stored keys and values that hold secrets, like "desk.users[]", for repairs."""
    display = entry.history.display if entry.history else Display()
    for field, marks in display.marks.items():
        for path in (path for path, mark in marks.items() if mark is Mark.SECRET):
            part = ".keys()" if path.startswith(".keys()") else "[]"
            yield f"{machine}.{display.attributes.get(field, field)}{part}"
    if entry.secrets and entry.kinds is not None:  # a timer's arguments have no types
        for field in entry.kinds.timers:
            yield f"{machine}.{display.attributes.get(field, field)}[]"


def _copied(word: Any) -> Any:
    """The data of an item that a repair copies. Bytes are taken for msgpack if they can be."""
    with suppress(msgspec.DecodeError, AttributeError):
        word = msgspec.msgpack.decode(raw(word), type=Copy).stored
        return plain.decode(word) if type(word) is bytes else word
    return word


class Arguments:
    """Formats one history's commands. The first call to a machine makes it read the whole log."""

    def __init__(self, history: History) -> None:
        self._past = history

    @cached_property
    def _secrets(self) -> set[str]:
        """The secrets that any version of the program has declared.

        We collect them in advance, since a call can be logged before its class's catalog entry.
        """
        entries: list[tuple[str, Any]] = []

        # Read only the catalog, from the oldest and the newest snapshot.
        for start in self._past.snapshots[:1] + self._past.snapshots[1:][-1:]:
            with suppress(StorageError):  # the listing reports damage
                store = read_stores(start.path, lambda _: False)
                entries += store.databases.enter(MACHINES).data.items()

        # These two system commands change the catalog, and may carry the new entry as JSON in their
        # fifth word. Searching the bytes first saves decoding most of the log.
        for record in self._past.entries(0):
            if b'"secret' not in record:
                continue
            for name in (MIGRATE, COMPUTED_STEP):
                steps = system_commands(record, name)
                entries += [(words[1], word) for words in steps for word in words[4:5]]

        secrets: set[str] = set()
        for machine, encoded in entries:
            if isinstance(encoded, bytes):
                entry = catalog.decode(encoded)
                secrets.update(entry.secrets, _secret_parts(machine, entry))
        return secrets

    def shown(self, words: list[Any]) -> list[Any]:
        """Return a command's words with objects as JSON, and with secrets replaced."""
        name = unpinned(str(words[0]).lower())  # without a version such as "@2"
        if "." not in name:  # a call is named like "desk.login"
            return words
        if name.endswith(f".{REPAIR}"):
            return [*words[:FIRST_ITEM_AT], *self._repaired(name.partition(".")[0], words)]
        is_from_python = is_typed(str(words[0]))
        return [
            REDACTED if f"{name} {at}" in self._secrets else self._word(word, is_from_python)
            for at, word in enumerate([str(words[0]).removesuffix(TEXT), *words[1:]])
        ]

    def _repaired(self, machine: str, words: list[Any]) -> Iterator[Any]:
        """Yield the keys and values of a repair. Stamps stay out: they hash the old values."""
        _, action, field, *items = (text(word) if type(word) is bytes else word for word in words)
        for key, value in zip(items[::WORDS_PER_ITEM], items[1::WORDS_PER_ITEM], strict=False):
            if key:  # a single value has none
                yield REDACTED if f"{machine}.{field}.keys()" in self._secrets else key
            if action == Action.DELETE:
                continue
            if f"{machine}.{field}[]" in self._secrets or SECRET_NAME.search(f"{field} {key}"):
                yield REDACTED
            else:
                yield self._word(_copied(value) if action == Action.COPY else value, False)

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
