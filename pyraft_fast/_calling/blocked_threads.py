"""The threads that wait in a machine's command with `waits=True`, so that they can be released.

A leader task that is blocked in `oldest()` never sees its `ending`. It would wake up with the next
payment, and deliver it beside the task of the new leader.
"""

from __future__ import annotations

import threading
from typing import Any, Final

from pyraft_fast.errors import RaftException
from pyraft_fast.machines._values.answer import Answer

_ANSWERS: Final[dict[int | None, Answer[Any]]] = {}  # by the id of the thread


def wait_for(answer: Answer[Any]) -> Any:
    """Block until the answer arrives, or until this thread is released."""
    ident = threading.get_ident()
    _ANSWERS[ident] = answer
    try:
        return answer.get(None)
    finally:
        _ANSWERS.pop(ident, None)


def release(thread: threading.Thread, error: RaftException) -> None:
    """Make the call in which a thread is blocked, if any, give up and raise `error`."""
    answer = _ANSWERS.get(thread.ident)
    if answer is not None and answer.future.set(error):
        answer.cancel()
