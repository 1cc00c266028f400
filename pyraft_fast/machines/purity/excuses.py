"""Functions of which a program says that writes may use them, whatever they do."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from types import CodeType, FunctionType
from typing import Any, Final, TypeVar
from weakref import WeakValueDictionary

from pyraft_fast.errors import ConfigError

FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])

# By id: code of two functions may be equal where the functions are not.
_excused: Final[WeakValueDictionary[int, CodeType]] = WeakValueDictionary()


def pure(*, reason: str) -> Callable[[FunctionT], FunctionT]:
    """Say that a function may be used in writes whatever it does, and why.

    Neither its code nor what it calls is looked at, before a write runs or while it does.
    """
    if not isinstance(reason, str) or not reason.strip():
        raise ConfigError('pure() needs a reason: @pure(reason="only logs how long it took")')

    def mark(function: FunctionT) -> FunctionT:
        plain = inspect.unwrap(getattr(function, "__func__", function))
        if not isinstance(plain, FunctionType):
            raise ConfigError(f"pure() marks functions, not {function!r}")
        _excused[id(plain.__code__)] = plain.__code__
        return function

    return mark


def is_excused(code: CodeType) -> bool:
    """Whether the function with this code was marked with `pure`."""
    return id(code) in _excused
