"""Lets a machine's command run inside its caller's OpenTelemetry trace, in whichever process.

The trace travels in the `MachineCall`, and next to a batch on its way to the leader. It is never
logged. We do not import OpenTelemetry: a program that has not, has no traces.
"""

import re
import sys
from typing import Any, Final

TRACE_MODULE: Final = "opentelemetry.trace"
# The W3C header `traceparent`: the ids of the trace and of the caller's span, and flags.
TRACEPARENT: Final = re.compile(r"00-([0-9a-f]{32})-([0-9a-f]{16})-([0-9a-f]{2})")


def checked_trace(traceparent: object) -> str | None:
    """A `traceparent` from another process. An invalid one is ignored, as its standard says."""
    if type(traceparent) is str and TRACEPARENT.fullmatch(traceparent):
        return traceparent
    return None


def current_trace() -> str | None:
    """The caller's `traceparent`, if it is in a trace."""
    current_span = getattr(sys.modules.get(TRACE_MODULE), "get_current_span", None)
    if current_span is None:
        return None
    span = current_span().get_span_context()
    if not span.is_valid:
        return None
    return checked_trace(f"00-{span.trace_id:032x}-{span.span_id:016x}-{span.trace_flags:02x}")


def enter_trace(traceparent: str) -> None:
    """Make the caller's span the current one. It stays so for as long as this context lives."""
    trace: Any = sys.modules.get(TRACE_MODULE)
    if not hasattr(trace, "set_span_in_context"):  # another thread may be importing it
        return
    trace_id, span_id, flags = (int(part, 16) for part in traceparent.split("-")[1:])
    caller = trace.SpanContext(trace_id, span_id, True, trace.TraceFlags(flags))
    context = trace.set_span_in_context(trace.NonRecordingSpan(caller))
    sys.modules["opentelemetry.context"].attach(context)
