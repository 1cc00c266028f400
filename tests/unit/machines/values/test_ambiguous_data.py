"""Data that could be read in two ways are read rightly, refused or reported."""

import math
from dataclasses import dataclass
from datetime import date
from typing import Annotated
from uuid import UUID

import pytest
from pydantic import PlainSerializer, PlainValidator

from pyraft_fast import write
from pyraft_fast.errors import CommandError
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.values.ways import answered, form_of, sent

ID = UUID(int=1)


@pytest.mark.parametrize(
    ("narrow", "added", "value"),
    [
        (list[UUID], list[date], [ID]),
        (dict[str, UUID], dict[str, date], {"a": ID}),
        (list[str], list[UUID], [str(ID)]),
        (str, UUID, str(ID)),
    ],
)
def test_a_value_from_before_its_type_was_widened_keeps_its_classes(narrow, added, value):
    old, new = form_of(narrow), form_of(added | narrow)
    assert new.read(old.word(value), True) == value
    assert new.take(old.reply(value, True)) == value


@pytest.mark.parametrize(("level", "name"), [(5, "str"), (8, "str"), (9, "str"), (10, "UUID")])
def test_a_write_that_every_node_runs_converts_untagged_elements_from_level_10(level, name):
    def put(self, ids: list[UUID] | list[date], *more: list[UUID] | list[date]) -> None:
        self.names = [type(given[0]).__name__ for given in (ids, *more)]

    bench = Bench(machine({"names": list[str]}, {"put": write(put)}), level=level).migrate()
    handler = bench.node.worker.table.resolve("m.put").function
    handler(bench.node, ["m.put@1", [str(ID)], [str(ID)]])
    assert bench(lambda m: m.names) == [name, name]


def bench_of(table, level=10):
    return Bench(machine({"t": table}), level=level).migrate()


@pytest.mark.parametrize("text", ["a", '12" nail', "\\", '\\"'])
def test_nan_is_refused_in_a_key_behind_any_string(text):
    bench = bench_of(dict[tuple[str, float], int])
    with pytest.raises(TypeError, match="NaN cannot be a key"):
        bench(lambda m: m.t.update({(text, math.nan): 1}))

    bench(lambda m: m.t.update({(text + "1e9999", 1.5): 1}))
    assert bench(lambda m: [*m.t]) == [(text + "1e9999", 1.5)]


@pytest.mark.parametrize("level", [4, 8, 9])
def test_earlier_levels_store_nan_in_a_key_behind_a_quote(level):
    bench = bench_of(dict[tuple[str, float], int], level)
    bench(lambda m: m.t.update({('"', math.nan): 1}))
    assert bench(lambda m: len(m.t)) == 1


@pytest.mark.parametrize("way", [sent, answered])
def test_a_string_key_that_becomes_a_tuple_is_refused(way):
    mixed = dict[str | tuple[int, int], int]
    way(mixed, {"a": 1, (1, 2): 2})
    with pytest.raises((TypeError, CommandError), match="use only str as keys"):
        way(mixed, {"[1,2]": 1})


class Device:
    """Neither we nor pydantic can store this."""


@dataclass
class Port:
    number: int
    device: Device | None = None


NumberedPort = Annotated[
    Port, PlainValidator(lambda number: Port(number)), PlainSerializer(lambda port: port.number)
]


@dataclass
class Cable:
    start: NumberedPort
    end: NumberedPort | None = None


def test_a_record_that_would_be_stored_without_its_fields_is_refused():
    bench = bench_of(dict[str, Cable])
    bench(lambda m: m.t.update(a=Cable(Port(1))))
    with pytest.raises(CommandError, match="Port would lose its fields, since a Device cannot"):
        bench(lambda m: m.t.update(a=Cable(Port(1), Port(2))))
    assert bench(lambda m: m.t["a"]) == Cable(Port(1))


@pytest.mark.parametrize("level", [8, 9])
def test_earlier_levels_store_such_a_record_and_it_still_loads(level):
    old = bench_of(dict[str, Cable], level)
    old(lambda m: m.t.update(a=Cable(Port(1), Port(2))))
    new = Bench(machine({"t": dict[str, Cable]}), before=old)
    assert new(lambda m: vars(m.t["a"].end)) == {}
