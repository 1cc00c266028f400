"""Generated values have the same stored bytes, names, schemas and replies as in release 0.5."""

import json
import os
import random
import re
import subprocess
import sys

from tests import ROOT
from tests.e2e.released import PREVIOUS, released
from tests.unit.machines.programs import kinds
from tests.unit.machines.programs.scope import IMPORTS

PROGRAM = (
    "\n".join(line for line in IMPORTS.splitlines() if "tests." not in line).replace("Stored, ", "")
    + """
import contextlib, enum, json, sys
try:
    from pyraft_fast.machines._forms import Form
except ImportError:
    from pyraft_fast.machines._values.value_type import ValueType as Form
from pyraft_fast.machines._versions.schema import describe
Colour = enum.Enum("Colour", {"RED": "red", "BLUE": "blue"})
Rank = enum.IntEnum("Rank", {"LOW": -1, "HIGH": 1})

for declarations, kind, value, key_kind, key in json.load(sys.stdin):
    exec(declarations)
    form, keys, value = Form(eval(kind), "value"), Form(eval(key_kind), "key"), eval(value)
    try:
        stored = form.completed(getattr(form, "keep_legacy", form.keep)(value))
    except ValueError:
        print("refused")
        continue
    found = [stored, form.reply(value, True), form.plain(value)]
    with contextlib.suppress(TypeError):  # pydantic cannot write a set as a key
        found.append(form.reply(value, False))
    print(json.dumps([*map(repr, found), keys.name(eval(key)), describe(form.codec)]))
"""
)
# Release 0.5 loses data in these: see the changelog.
REPAIRED = ("'null'", "inf")
FOLDED = "30, fold=1)"  # a time without a zone
OFFSET = re.compile(r"[+-]\d\d:\d\d(?=\[)")  # before the name of a zone; older releases ignore it
EXPONENT = re.compile(r"(?<=\d)E\+0(?=')")  # it only tells a whole Decimal from an int


def case(seed: int) -> list[str]:
    rng = random.Random(seed)
    draw = kinds.Kinds(rng)
    while True:
        kind, key = draw.any(3), draw.allowed(draw.key, lambda key: key.has("path", "address"))
        texts = kinds.value(rng, kind), kinds.value(rng, key, is_key=True)
        is_keyed = kind.has("dict", "defaultdict", "Counter")
        is_repaired = any(text in texts[1] + texts[0] * is_keyed for text in REPAIRED)
        has_none_key = is_keyed and "None" in texts[0] and kind.has("str", "path", "address")
        if not (
            kind.has("extended", *kinds.NEWER) or is_repaired or has_none_key or FOLDED in texts[0]
        ):
            return [
                kinds.declarations(kinds.Changes(), kind, key),
                kind.text,
                texts[0],
                key.text,
                texts[1],
            ]


def converted(cases: list[list[str]], environment: dict[str, str]) -> list[str]:
    done = subprocess.run(
        [sys.executable, "-c", PROGRAM],
        input=json.dumps(cases),
        capture_output=True,
        text=True,
        env=os.environ | environment | {"PYTHONHASHSEED": "1"},
        cwd="/",
        check=False,
    )
    assert not done.returncode, (cases[len(done.stdout.splitlines())], done.stderr[-1000:])
    return EXPONENT.sub("", OFFSET.sub("", done.stdout)).splitlines()


def test_values_are_converted_as_in_the_previous_release() -> None:
    cases = [*map(case, range(3000))]
    old, new = converted(cases, released(PREVIOUS[5])), converted(cases, {"PYTHONPATH": str(ROOT)})
    assert old.count("refused") < len(cases) / 100 and "refused" not in new
    triples = zip(cases, old, new, strict=True)
    different = [found for found in triples if found[1] not in (found[2], "refused")]
    assert not different, (len(different), min(different, key=lambda found: len(str(found))))
