"""A helper that a record's hook uses, in a module of its own."""

from typing import Any


class Lookup:
    """Keeps its target where no search of attributes would find it."""

    def __init__(self, target: Any) -> None:
        self.get = lambda: target
