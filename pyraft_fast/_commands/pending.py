"""Lets a read say that its refusal will soon pass, so that the node can run it again."""

from __future__ import annotations

from pyraft_fast.future import Future


class Pending(Exception):
    """The cause of a TryAgain. `done` gets True when the obstacle is gone, or False if it stays."""

    def __init__(self, done: Future) -> None:
        super().__init__("the node is storing what the command has asked for")
        self.done = done
