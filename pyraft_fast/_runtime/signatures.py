"""The parameters and annotations of a program's function, which may be decorated."""

import inspect
from annotationlib import Format, get_annotations
from collections.abc import Callable
from typing import Any


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Like `inspect.signature`, but annotations may use names that only type checkers import."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)


def with_annotations(function: Any) -> Any:
    """Return a function, or the one behind its decorators if they have lost its annotations.

    `functools.wraps` copies only `__annotate__`. That is None if an inner decorator has assigned
    `__annotations__`, as those of prometheus_client do.
    """
    return inspect.unwrap(function, stop=lambda one: get_annotations(one, format=Format.FORWARDREF))
