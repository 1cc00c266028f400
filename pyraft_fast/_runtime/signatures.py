"""The parameters of a program's function whose annotations do not concern us."""

import inspect
from annotationlib import Format
from collections.abc import Callable
from typing import Any


def signature_of(function: Callable[..., Any]) -> inspect.Signature:
    """Like `inspect.signature`, but annotations may use names that only type checkers import."""
    return inspect.signature(function, annotation_format=Format.FORWARDREF)
