"""Makes a node lose or change the answers to its program's retried writes."""

from collections.abc import Callable
from typing import Any

from pyraft_fast import Future, Node
from pyraft_fast.errors import Uncertain


def change_writes(node: Node, change: Callable[[Future], Any]) -> None:
    """Replace the answers to writes, once they have taken effect."""
    submit = node.engine.calls.submit_here

    def changed(words: Any, *options: Any) -> Future:
        answer = submit(words, *options)
        if words[0] != "RAFT.ONCE":
            return answer
        other = Future(words)
        other.follow(answer, lambda _: change(answer))
        return other

    node.engine.calls.submit_here = changed  # type: ignore[method-assign]


def lose_answers(node: Node, count: int) -> None:
    losses = [Uncertain("the leader has gone")] * count
    change_writes(node, lambda answer: losses.pop() if losses else answer.value)
