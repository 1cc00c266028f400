"""Reply types for pairs: members with scores, fields with values, and results by key."""

from collections.abc import Iterable
from itertools import chain
from typing import Any, ClassVar


class Pairs(list[Any]):
    """A flat list a1, b1, a2, b2 ... in RESP2, and an array of pairs in RESP3.

    The encoder recognizes it by `__resp_pairs__`.
    """

    __slots__ = ()
    __resp_pairs__: ClassVar[bool] = True


class FlatMap(list[Any]):
    """A flat list k1, v1, k2, v2 ... in RESP2, and a map in RESP3.

    The encoder recognizes it by `__resp_map__`.
    """

    __slots__ = ()
    __resp_map__: ClassVar[bool] = True

    def __init__(self, entries: Iterable[tuple[object, object]] = ()) -> None:
        super().__init__(chain.from_iterable(entries))


class ByKey(list[Any]):
    """A list of [key, value] in RESP2, and a map in RESP3.

    The encoder recognizes it by `__resp_by_key__`.
    """

    __slots__ = ()
    __resp_by_key__: ClassVar[bool] = True
