"""Schemas, stored bytes and keys are the same on every Python, and with every msgspec.

Clusters have stored what `portable.json` holds, so a change to an entry there needs a new level.
"""

import json
from dataclasses import dataclass
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from ipaddress import IPv4Address, IPv6Address
from pathlib import Path, PurePosixPath
from typing import Any, TypeAliasType, Union
from uuid import UUID

import pytest
from pydantic import BaseModel

from pyraft_fast.machines._versions.schemas.labels import labels
from pyraft_fast.machines._versions.schemas.schema import describe
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.specimens import SPECIMENS, Comment, Mixed, Rate
from tests.unit.machines.values.ways import answered, form_of, replaying, sent

Json = TypeAliasType("Json", "dict[str, Json] | list[Json] | str | int | None")
Nested = Union[int, list["Nested"]]  # noqa: UP007


class Document(BaseModel):
    body: Json


@dataclass
class Outline:
    items: Nested


VALUES = SPECIMENS | {
    "replies": (Comment, Comment(replies=[Comment()])),
    "json": (Document, Document(body={"a": [1, {"b": None}]})),
    "outline": (Outline, Outline([1, [2, [3, [4]]]])),
}
KEYS = [
    Rate.FULL, Mixed.PAIR, Decimal("1.50"), UUID(int=7), IPv4Address("192.0.2.7"), 0.1, b"\xff",
    IPv6Address("2001:db8::1"), PurePosixPath("a/b"), timedelta(1, 1),
    datetime(2027, 1, 1, tzinfo=UTC),
]  # fmt: skip
STORED = Path(__file__).with_name("portable.json")


def entry(kind: Any, value: Any) -> dict[str, Any]:
    form = form_of(kind)
    return {
        "schema": describe(form.codec),
        "labels": labels(form.codec),
        "bytes": form.keep(value).hex(),
    }


@pytest.mark.parametrize("name", VALUES)
def test_a_type_is_described_and_stored_as_ever(name: str, caplog) -> None:
    kind, value = VALUES[name]
    expected = json.loads(STORED.read_text())[name]
    with replaying(11):  # later, a model's data also say which of its fields are set
        assert entry(kind, value) == expected
    assert form_of(kind).fetch(bytes.fromhex(expected["bytes"])) == value
    assert sent(kind, value) == answered(kind, value) == value
    assert not caplog.messages


def test_keys_are_named_as_ever() -> None:
    for key, name in zip(KEYS, json.loads(STORED.read_text())["keys"], strict=True):
        form = form_of(type(key))
        assert (form.name(key), form.key(name)) == (name, key)


@pytest.mark.parametrize("text", ["::ffff:c000:207", "::ffff:192.0.2.7"])
def test_a_key_is_found_under_the_text_of_any_python(text: str) -> None:
    run = Bench(machine({"t": dict[IPv6Address, int]}))
    run.store.databases.enter("m.t").data[text] = 5
    key = IPv6Address(text)
    run(lambda m: m.t.update({key: m.t[key] + 1}))
    assert run(lambda m: [*m.t.items()]) == [(key, 6)]
