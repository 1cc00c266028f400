"""The decorator `pure`, which has no effect, and exists so that older programs still import.

They use it to declare that a function is deterministic. A machine's write need not be, since only
the leader runs it, and the log carries its changes.
"""

from collections.abc import Callable
from typing import Any, TypeVar

FunctionT = TypeVar("FunctionT", bound=Callable[..., Any])


def pure(*, reason: str) -> Callable[[FunctionT], FunctionT]:
    """A decorator without effect, since a machine's write may call any function."""
    return lambda function: function
