"""Lets a constructor that passes its arguments on show what they are."""

from collections.abc import Callable
from functools import update_wrapper
from typing import Any, Concatenate


def arguments_of[**P](
    source: Callable[P, object],
) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, P], None]]:
    """Give a constructor the signature of `source`, for help(), editors and type checkers."""

    def give(function: Callable[..., None]) -> Callable[Concatenate[Any, P], None]:
        return update_wrapper(function, source.__init__, assigned=(), updated=())

    return give
