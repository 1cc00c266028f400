"""Lets a tool's error say which values came from the environment, and not from its user."""

import contextlib
from collections.abc import Iterator
from contextvars import ContextVar
from typing import Final

_origins: Final[ContextVar[dict[str, str]]] = ContextVar("origins")


@contextlib.contextmanager
def collected() -> Iterator[dict[str, str]]:
    """Collect what `note_origin` is told during the block."""
    with _origins.set({}):
        yield _origins.get()


def note_origin(what: str, source: str) -> None:
    """Record that `what`, such as "the address", comes from this variable or file."""
    _origins.get({})[what] = source


def explanation(origins: dict[str, str]) -> str:
    """The text to append to an error."""
    said = "; ".join(f"{what} comes from {source}" for what, source in origins.items())
    return f" ({said})" if said else ""
