"""Lets a machine's command run inside its caller's OpenTelemetry trace, in whichever process.

The trace travels with the command's name, so whatever passes a call's words on also passes that.
It is never logged. We do not import OpenTelemetry: a program that has not, has no traces.
"""

from __future__ import annotations

import re
import sys
from collections.abc import Sequence
from typing import Any, Final

TRACE_MODULE: Final = "opentelemetry.trace"
# The W3C header `traceparent`: the ids of the trace and of the caller's span, and flags.
TRACEPARENT: Final = re.compile(r"00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})")


class TracedName(str):
    """A command's name with its caller's `traceparent`. `name` is the original string."""

    name: str
    traceparent: str


def traced(name: str, traceparent: Any) -> str:
    """Attach a `traceparent` to a name. An invalid one is ignored, as its standard says."""
    if type(traceparent) is not str or not TRACEPARENT.fullmatch(traceparent):
        return name
    with_trace = TracedName(name)
    with_trace.name, with_trace.traceparent = name, traceparent
    return with_trace


def in_current_trace(name: str) -> str:
    """Attach the caller's trace to a name, if it is in one."""
    current_span = getattr(sys.modules.get(TRACE_MODULE), "get_current_span", None)
    if current_span is None:
        return name
    span = current_span().get_span_context()
    if not span.is_valid:
        return name
    return traced(name, f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}")


def renamed(old: str, new: str) -> str:
    """Give a call another name, and keep its trace."""
    return traced(new, old.traceparent) if isinstance(old, TracedName) else new


def with_trace_of(sent: Sequence[Any], logged: Sequence[Any]) -> list[Any]:
    """A call's words from the log, with the trace that they had when they were sent."""
    words = list(logged)
    for at, word in enumerate(sent[: len(words)]):
        if type(word) is TracedName:
            words[at] = renamed(word, words[at])
    return words


def enter_trace(name: TracedName) -> None:
    """Make the caller's span the current one. It stays so for as long as this context lives."""
    trace: Any = sys.modules.get(TRACE_MODULE)
    if not hasattr(trace, "set_span_in_context"):  # another thread may be importing it
        return
    trace_id, span_id, flags = (int(part, 16) for part in name.traceparent.split("-")[1:])
    caller = trace.SpanContext(trace_id, span_id, True, trace.TraceFlags(flags))
    context = trace.set_span_in_context(trace.NonRecordingSpan(caller))
    sys.modules["opentelemetry.context"].attach(context)
