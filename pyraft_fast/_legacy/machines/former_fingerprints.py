"""Lists the fingerprints that a machine's write may have in a log from an older Python.

Logs of levels 2 and 3 identify a write by `Shape.code`, which includes the `repr` of the state's
types. Up to Python 3.13, that showed how a union was written:

    written as           up to 3.13                  today
    int | None           int | None                  int | None
    Optional[int]        typing.Optional[int]        int | None
    Union[int, str]      typing.Union[int, str]      int | str

Today's Python makes the same object of both forms, so we try both for each union.
"""

from collections.abc import Iterator
from functools import partial
from itertools import combinations, islice
from types import NoneType, UnionType
from typing import Any, Final, Literal, get_args, get_origin

from pyraft_fast._commands.fingerprint import in_other_dialects
from pyraft_fast._commands.reach import reach_of
from pyraft_fast._legacy.machines.released import as_released
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._classes.shape import Shape

# This covers every mix of the two forms in a class with 12 unions. In one with 20, at least three
# may differ from the rest. Each text also lets an edited write pass with a chance of 1 in 2**32.
TEXTS_MAX: Final = 4096


def former_codes(shape: Shape, method: Method) -> list[tuple[int, int]]:
    """The pairs that `shape.codes(method)` may have returned on other versions of Python."""
    shape, method = as_released(shape, method)
    texts = [*islice(spellings(shape.declared_types), TEXTS_MAX)]

    def codes() -> list[tuple[int, int]]:
        reach = reach_of(method.function, shape.kind)
        return [(code, reach) for code in shape.codes_with(method, texts)]

    return [*{pair: None for pairs in (codes(), *in_other_dialects(codes)) for pair in pairs}]


def spellings(kinds: list[Any]) -> Iterator[list[str]]:
    """Yield the types' texts for each way to write their unions, the most uniform ways first."""
    count = sum(map(_count_unions, kinds))
    for size in range(count // 2 + 1):
        for exceptions in combinations(range(count), size):
            # With half of them as exceptions, the opposite mix is among the combinations too.
            for is_typing_usual in (True,) if 2 * size == count else (True, False):
                uses_typing = (is_typing_usual != (at in exceptions) for at in range(count))
                yield [
                    _spelled(uses_typing, kind) if get_args(kind) else repr(kind) for kind in kinds
                ]


def _count_unions(kind: Any) -> int:
    return isinstance(kind, UnionType) + sum(map(_count_unions, get_args(kind)))


def _spelled(uses_typing: Iterator[bool], kind: Any) -> str:
    """A type as it appears inside another. `uses_typing` has the form of each union in turn."""
    if kind is NoneType:
        return "NoneType"  # today it is "None"
    if not get_args(kind) or get_origin(kind) is Literal:
        return repr(list[kind]).removeprefix("list[").removesuffix("]")
    parts = [*map(partial(_spelled, uses_typing), get_args(kind))]
    if not isinstance(kind, UnionType):
        return f"{repr(kind).partition('[')[0]}[{', '.join(parts)}]"
    if not next(uses_typing):
        return " | ".join("None" if part == "NoneType" else part for part in parts)
    if len(parts) == 2 and NoneType in get_args(kind):
        parts.remove("NoneType")
        return f"typing.Optional[{parts[0]}]"
    return f"typing.Union[{', '.join(parts)}]"
