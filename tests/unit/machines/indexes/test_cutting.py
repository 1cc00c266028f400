"""An entry that is cut from stored bytes equals the one that is made from the decoded record."""

from dataclasses import make_dataclass
from datetime import UTC, datetime, timedelta, timezone
from decimal import Decimal
from enum import Enum, IntFlag, StrEnum
from typing import Any, Literal
from uuid import UUID

import pytest
from msgspec.msgpack import Ext, encode

from pyraft_fast.machines._indexes.entries import Layout
from pyraft_fast.machines._values.value_type import ValueType

State = StrEnum("State", "NEW PAID")
Size = Enum("Size", {"S": 1, "M": 300})
Rights = IntFlag("Rights", "READ WRITE")
EDGES = [2**bits + step for bits in (0, 5, 7, 8, 15, 16, 31, 32, 53, 62) for step in (-1, 0, 1)]
INTEGERS = [*EDGES, *(-number for number in EDGES), 2**64 - 1, -(2**63)]
EPOCH = datetime(1970, 1, 1, tzinfo=UTC)
TIMES = [
    EPOCH + timedelta(seconds=n, microseconds=m) for n in (0, 2**32, 2**34 - 1) for m in (0, 7)
]
# For each type, the values that must be cut.
CUT: dict[Any, list[Any]] = {
    int: INTEGERS,
    float: [0.0, -0.0, 0.1, -1e15, 5e-324],
    str | None: [None, "", "a" * 31, "a" * 32, "a" * 255, "é"],
    bool: [True, False],
    datetime: TIMES,
    UUID: [UUID(int=0), UUID(int=2**127 + 2**70 + 1), UUID(int=2**128 - 1)],
    State: [*State],
    Size | None: [*Size, None],
    Rights: [Rights.WRITE],
    Literal["a", "b"]: ["a"],
}
SUMMED: dict[Any, list[Any]] = {
    int | None: [*INTEGERS, None],
    Decimal: [7, *map(Decimal, ["-12.50", "1E+7", "1E-30", "Infinity"])],
}
OTHERS = [
    *(2.0**53, float("inf"), float("nan"), "a" * 256, "a\0", "refunded", b"a", [1], {"n": 1}),
    *(EPOCH - timedelta(1), EPOCH.replace(tzinfo=timezone(timedelta(hours=1))).isoformat()),
    *(Ext(-1, (1 << 34).to_bytes(8)), Ext(5, b"12345678"), str(UUID(int=255)).upper(), "1.5x"),
]


def form_of(kind: Any) -> ValueType:
    return ValueType(make_dataclass("Row", [("text", str), ("value", kind)]), "rows")


@pytest.mark.parametrize(
    ("kind", "is_summed"), [(kind, False) for kind in CUT] + [(kind, True) for kind in SUMMED]
)
@pytest.mark.parametrize("unknown_fields", [1, 20])
def test_a_cut_entry_is_that_of_the_record(kind: Any, is_summed: bool, unknown_fields: int) -> None:
    """Another release may have stored any value. If the cutter takes it, it must be readable."""
    form = form_of(kind)
    layout = (
        Layout(form, ("text",), summed="value") if is_summed else Layout(form, ("value", "text"))
    )
    unknown = {f"f{at}": {"value": "text"} for at in range(unknown_fields)}
    own = (SUMMED if is_summed else CUT)[kind]
    others = [value for values in (OTHERS, *CUT.values(), *SUMMED.values()) for value in values]
    for at, value in enumerate(own + others):
        stored = encode({"text": "value", **unknown, "value": value})
        entry = layout.cutter.entry(stored, b"end")
        if entry is not None or at < len(own):
            assert [entry] == layout.entries(form.fetch(stored), b"end"), value


def test_a_record_that_is_cut_short_or_too_long_is_left_to_the_decoder() -> None:
    cutter = Layout(form_of(int), ("value", "text", "text", "text")).cutter
    stored = encode({"text": "abc", "value": 300})
    assert cutter.entry(stored, b"")
    assert not any(cutter.entry(stored[:size], b"") for size in range(len(stored)))
    for other in (encode({"text": "a" * 255, "value": 1}), encode(["text", "a", "value", 1]), 7):
        assert cutter.entry(other, b"") is None
