"""Generates values, and has a release show their stored bytes, names, schemas and replies."""

import json
import os
import random
import re
import subprocess

from tests.unit.machines.programs import kinds

PROGRAM = """
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Iterable
from copy import copy, deepcopy
from dataclasses import dataclass
from datetime import date, datetime, time, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address
from math import inf, nan
from pathlib import PurePosixPath
from typing import Annotated, Any, Literal, NamedTuple, TypedDict, Union
from uuid import UUID
from zoneinfo import ZoneInfo
import attrs, pydantic.dataclasses, typing_extensions
from msgspec import Meta, Struct
from pydantic import BaseModel
UTC = timezone.utc
import contextlib, enum, json, sys
try:  # release 0.5
    from pyraft_fast.machines._forms import Form
    from pyraft_fast.machines._versions.schema import describe
    begin_entry = end_entry = lambda *level: None
except ImportError:
    from pyraft_fast._native._entry_level import begin_entry, end_entry
    from pyraft_fast.machines._values.value_type import ValueType as Form
    from pyraft_fast.machines._versions.schemas.schema import describe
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
    begin_entry(12)  # from level 13, an argument marks its records in more ways
    argument = form.plain(value)
    end_entry()
    found = [stored, form.reply(value, True), argument]
    with contextlib.suppress(TypeError):  # pydantic cannot write a set as a key
        found.append(form.reply(value, False))
    print(json.dumps([*map(repr, found), keys.name(eval(key)), describe(form.codec)]))
"""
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


def converted(cases: list[list[str]], python: str, environment: dict[str, str]) -> list[str]:
    done = subprocess.run(
        [python, "-c", PROGRAM],
        input=json.dumps(cases),
        capture_output=True,
        text=True,
        env=os.environ | environment | {"PYTHONHASHSEED": "1"},
        cwd="/",
        check=False,
    )
    assert not done.returncode, (cases[len(done.stdout.splitlines())], done.stderr[-1000:])
    return EXPONENT.sub("", OFFSET.sub("", done.stdout)).splitlines()
