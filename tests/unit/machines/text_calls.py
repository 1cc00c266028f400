"""The arguments of a call as a Redis client sends them: text, with JSON for lists and records."""

from typing import Any

from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._values.data.plain import to_json


def as_text(method: Method, *arguments: Any) -> list[str]:
    return [_text(word) for word in method.words(arguments, {})[1:]]


def _text(word: Any) -> str:
    if word is None or isinstance(word, list | tuple | dict):
        return to_json(_with_text_keys(word))
    if isinstance(word, bytes):
        return word.decode()
    return str(word).lower() if isinstance(word, bool) else str(word)


def _with_text_keys(data: Any) -> Any:
    """JSON has no tuples or booleans as keys, so they are sent as JSON text themselves."""
    if isinstance(data, dict):
        keys = [to_json(key) if isinstance(key, tuple | bool) else key for key in data]
        return dict(zip(keys, map(_with_text_keys, data.values()), strict=True))
    return [*map(_with_text_keys, data)] if isinstance(data, list | tuple) else data
