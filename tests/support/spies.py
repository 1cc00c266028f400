"""Lets a test see how often a function is called, and with what."""

from collections.abc import Callable
from typing import Any


def spy(function: Callable[..., Any], calls: list[tuple[Any, ...]]) -> Callable[..., Any]:
    """Wrap `function` so that each call first appends its positional arguments to `calls`."""

    def record_and_call(*arguments: Any, **options: Any) -> Any:
        calls.append(arguments)
        return function(*arguments, **options)

    return record_and_call
