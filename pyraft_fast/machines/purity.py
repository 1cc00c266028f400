"""`pure`, for programs of earlier releases, whose writes had to be deterministic."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, TypeVar

FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])


def pure(*, reason: str) -> Callable[[FunctionT], FunctionT]:
    """A decorator without effect, since a machine's write may call any function."""
    return lambda function: function
