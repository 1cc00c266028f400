"""Finds the decoded values that a loop has neither changed nor kept."""

from typing import Any, final

@final
class Borrowed:
    def __init__(
        self, held: dict[str, Any], names: list[str], records: frozenset[type]
    ) -> None: ...
    def give_back(self, assigned: set[str], /) -> None: ...
