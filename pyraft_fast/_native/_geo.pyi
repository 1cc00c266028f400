"""Coordinates as 52-bit numbers, their distances, and the squares that a search has to cover."""

from typing import Any, Final, final

LONGITUDE_MAX: Final[float]
LATITUDE_MAX: Final[float]

def encode(longitude: float, latitude: float, /) -> float: ...
def decode(score: float, /) -> tuple[float, float]: ...
def letters(score: float, /) -> str: ...
def distance(score: float, other_score: float, /) -> float: ...

@final
class Area:
    def __new__(
        cls,
        longitude: float,
        latitude: float,
        width: float,
        height: float,
        is_box: bool,
        is_portable: bool,
        /,
    ) -> Area: ...
    def hits(self, flat: list[Any], unit_meters: float, /) -> list[Any]: ...
    def least_distance(self, low: int, high: int, /) -> float: ...
    def squares(self, /) -> list[tuple[float, float]]: ...
