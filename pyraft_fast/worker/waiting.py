"""Blocking handlers, which return `Wait` when they have nothing for their caller yet."""

from pyraft_fast._commands.blocking import (
    Wait,
    anything,
    elements,
    may_take,
    may_wait,
    taking,
    timeout_of,
    waits,
)
from pyraft_fast._commands.spec import mark
from pyraft_fast._store.words import number
from pyraft_fast.errors import CommandError, RaftException
from pyraft_fast.future import Future

__all__ = [
    "CommandError",
    "Future",
    "RaftException",
    "Wait",
    "anything",
    "elements",
    "mark",
    "may_take",
    "may_wait",
    "number",
    "taking",
    "timeout_of",
    "waits",
]
