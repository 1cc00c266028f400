"""The ways that a value takes: into the state, as an argument, and as an answer."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from pydantic import create_model

from pyraft_fast._native._entry_level import begin_entry, end_entry
from pyraft_fast.machines._values.arguments import ArgumentIntake
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._values.value_type import ValueType


def form_of(kind: Any) -> ValueType:
    return ValueType(kind, "test", annotated=kind)


def stored(kind: Any, value: Any) -> Any:
    form = form_of(kind)
    return form.fetch(form.keep(value, has_limits=True))


def sent(kind: Any, value: Any) -> Any:
    form = ValueType(kind, "test", annotated=kind, is_argument=True)
    word = decode(encode(form.plain(value)))
    return form.read(ArgumentIntake(form, "value").prepare(word, True), True)


def answered(kind: Any, value: Any) -> Any:
    form = form_of(kind)
    return form.take(form.reply(value, True, True))


@contextmanager
def replaying(level: int) -> Iterator[None]:
    """Act as in a write that a handler has called, in a log entry of this level."""
    begin_entry(level)
    try:
        yield
    finally:
        end_entry()


def model(kind: Any, default: Any = ..., **config: Any) -> Any:
    return create_model("Holder", value=(kind, default), __config__=config)
