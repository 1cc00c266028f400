"""Interrupts a thread that waits in a blocking command, such as a method with `waits=True`.

A leader task is a function of the program that should run only while its node leads. Suppose its
thread waits for the next payment in a queue when the node loses the leadership. The thread cannot
check whether it should stop. It would wake up with that payment, and deliver it at the same time as
the new leader's task. So we record each such wait, and `_server.tasks` ends it with `release`.
"""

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

    # `set` returns False if the real answer came first, and the thread then keeps that. Otherwise
    # we cancel the command too, so that it takes no item on the node.
    if answer is not None and answer.future.set(error):
        answer.cancel()
