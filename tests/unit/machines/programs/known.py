"""The faults that generated programs find today, and what the drawing leaves out for each.

Every entry has a minimal program, which is a strict expected failure. Once it passes, delete the
entry, and the drawing covers that ground again.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Final, NamedTuple

from tests.unit.machines.programs.kinds import KEYED, Kind
from tests.unit.machines.programs.player import Step

VALUES: Final = "waits for the new value layer"
RELEASES: Final = "waits for the work on mixed releases"
KEYED_BY_FIRST: Final = ("dict", "defaultdict", "Counter")


class Call(NamedTuple):
    """A step with typed arguments. `kind` is the pair of their types."""

    way: str  # "put" or "send"
    entry: str
    kind: Kind


class Rollback(NamedTuple):
    """A step that release 1 takes over the data of release 2."""

    step: Step
    item: Kind  # the type of the values in the dicts, and of the timers' argument
    makes_records: bool  # of a class to which release 2 adds a field
    is_last: bool  # release 2 returns after it


def _nowhere(*_: Any) -> bool:
    return False


@dataclass(frozen=True)
class KnownFault:
    """A program that fails with `symptom`, and where the drawing would meet the same fault."""

    name: str
    reason: str
    symptom: str  # a pattern for the error
    source: str
    steps: list[Step]
    in_type: Callable[[Kind], Any] = _nowhere  # asked of each part of every type
    in_key: Callable[[Kind], Any] = _nowhere  # of the keys of the machine's dicts
    in_row: Callable[[Kind], Any] = _nowhere  # of the record whose fields are indexed
    in_line: Callable[[str], Any] = _nowhere
    in_call: Callable[[Call], Any] = _nowhere
    in_rollback: Callable[[Rollback], Any] = _nowhere


def program(key: str = "str", value: str = "int", classes: str = "", index: str = "") -> str:
    """The source for these types. Its rows are numbers, unless `classes` declares `Row`."""
    indexes = f"by=Index('rows', {index})"
    return f"Row = int\n{classes}\nKey, Value, INDEXES = {key}, {value}, dict({indexes})\n"


def _has_float_part(key: Kind) -> bool:
    return key.form != "float" and key.has("float")


def _is_optional_text(key: Kind) -> bool:
    return key.form == "union" and key.has("str", "path", "address")


def _hides_bool(kind: Kind) -> bool:
    unions = [{part.form for part in one.parts} for one in kind.walk() if one.form == "union"]
    return kind.has("any") or any("bool" in forms and forms - {"bool", "none"} for forms in unions)


PAIR: Final = "class Row(NamedTuple):\n    x: int\n    y: int"
MEMBER: Final = "@dataclass\nclass R:\n    name: str\n    #2 added: int = 0"

KNOWN: Final = [
    KnownFault(
        "lookup-with-none", f"looking up None raises TypeError; {VALUES}", "TypeError",
        program(), [("read", ["out = m.a.get(None), None in m.a"])],
        in_line=lambda line: ".get(None), None in" in line,
    ),
    KnownFault(
        "index-ties", f"equal items are sorted by the text of their keys; {VALUES}", r"list\(10, 9",
        program(), [("write", ["m.rows.update({9: 0, 10: 0})", "out = m.by.keys()"])],
        in_line=lambda line: re.search(r"rows(\[|\.setdefault\()10\b", line),
    ),
    KnownFault(
        "none-inside-a-bound", f"None inside a bound raises TypeError; {VALUES}", "TypeError",
        program(classes=PAIR, index="'x', 'y'"),
        [("write", ["m.rows[1] = Row(1, 2)"]), ("read", ["out = m.by.keys((1, None))"])],
        in_line=lambda line: re.search(r"m\.by.*[( ]\(.*, None\)", line),
    ),
    KnownFault(
        "index-into-typed-dict", f"an index cannot reach into a TypedDict; {VALUES}", "no field",
        program(classes="class Row(TypedDict):\n    x: int", index="'x'"), [],
        in_row=lambda row: row.form in KEYED or row.parts[2].has(*KEYED),
    ),
    KnownFault(
        "optional-key", f"None and the text 'null' are the same key; {VALUES}", "null",
        program("str | None"), [("write", ["m.a[None] = 1"])],
        in_key=_is_optional_text,
    ),
    KnownFault(
        "optional-bytes-key", f"a key of type bytes | None cannot be read back; {VALUES}", "base64",
        program("bytes | None"), [("write", ["m.a[b'1'] = 1"])],
        in_key=lambda key: key.form == "union" and key.has("bytes"),
    ),
    KnownFault(
        "infinity-inside-a-key", f"infinity in a part of a key becomes null; {VALUES}", "null",
        program("tuple[float, int]"), [("write", ["m.a[inf, 1] = 1"])],
        in_key=_has_float_part,
        in_type=lambda kind: kind.form in KEYED_BY_FIRST and _has_float_part(kind.parts[0]),
    ),
    KnownFault(
        "infinity-over-a-connection", f"our client sends infinity and NaN as null; {VALUES}",
        "got None", program(value="float"), [("send", "'a', inf")],
        in_call=lambda call: call.way == "send" and re.search(r"\b(inf|nan)\b", call.entry),
    ),
    KnownFault(
        "true-becomes-one", f"in a union or in Any, True is answered as 1; {VALUES}", "machine: 1",
        program(value="int | bool"), [("put", "'a', True")],
        in_call=lambda call: re.search("True|False", call.entry) and _hides_bool(call.kind),
    ),
    KnownFault(
        "none-key-in-an-argument", f"None cannot be sent as a key beside text; {VALUES}",
        "Only dicts with", program(value="dict[IPv4Address | None, int]"),
        [("send", "'a', {None: 1}")],
        in_call=lambda call: "None" in call.entry and any(
            one.form in KEYED_BY_FIRST and _is_optional_text(one.parts[0])
            for one in call.kind.walk()
        ),
    ),
    KnownFault(
        "extended-typed-dict",
        f"a TypedDict of typing_extensions loses changes in place, zones and paths; {VALUES}",
        "'x': 1",
        program(value="R", classes="class R(typing_extensions.TypedDict):\n    x: int"),
        [("write", ["m.a['a'] = R(x=1)"], ["m.a['a']['x'] = 2"])],
        in_type=lambda kind: kind.form == "extended",
    ),
    KnownFault(
        "timer-loses-new-field", f"older code drops a field of a timer's argument; {RELEASES}",
        "added=7", program(value="R", classes=MEMBER),
        [
            ("release", 2), ("write", ["m.timers.after(3, key='0').put('a', R('ann', 7))"]),
            ("release", 1), ("wait", 10), ("release", 2),
        ],
        in_rollback=lambda at: at.step[0] == "wait" and any(one.grows for one in at.item.walk()),
    ),
    KnownFault(
        "field-goes-to-neighbour", f"a record inherits its neighbour's new field; {RELEASES}",
        "added=7", program(value="R", classes=MEMBER),
        [
            ("release", 2), ("write", ["m.log.append(R('ann', 7))"]),
            ("release", 1), ("write", ["m.log.append(R('bob'))"], ["del m.log[0]"]), ("release", 2),
        ],
        in_rollback=lambda at: at.makes_records and not at.is_last,  # so it never moves them
    ),
]  # fmt: skip
