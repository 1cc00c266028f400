"""The `pure` decorator, which exempts a function from the determinism checks."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from types import CodeType, FunctionType
from typing import Any, Final, TypeVar
from weakref import WeakValueDictionary

from pyraft_fast.errors import ConfigError

FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])

# Keyed by id, because the code objects of different functions can compare equal.
_excused: Final[WeakValueDictionary[int, CodeType]] = WeakValueDictionary()


def pure(*, reason: str) -> Callable[[FunctionT], FunctionT]:
    """Allow a function in writes whatever it does, and record why.

    Neither the function nor anything it calls is checked, at the start or at run time.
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
