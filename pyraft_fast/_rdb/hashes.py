"""The plain form of a hash in which some fields have deadlines."""

from collections.abc import Iterable
from typing import Final

END_MS_MAX: Final = 2**46 - 1  # the latest deadline that Redis allows, in the year 4199


class ExpiringFields(dict[str, str]):
    """Fields and values. `ends_ms` has the deadlines of some fields, in epoch milliseconds."""

    __slots__ = ("ends_ms",)

    def __init__(self, fields: Iterable[tuple[str, str]], ends_ms: dict[str, int]) -> None:
        super().__init__(fields)
        self.ends_ms = {field: max(1, min(end, END_MS_MAX)) for field, end in ends_ms.items()}
