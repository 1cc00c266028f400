"""Release 0.8 stores two levels of an alias that quotes itself. Those keep their bytes."""

import enum
from dataclasses import make_dataclass
from datetime import date
from typing import Annotated, Optional, Union

import pytest

from pyraft_fast import Machine, read
from pyraft_fast._legacy.machines.former_codecs import former_type
from pyraft_fast.testing import Cluster
from tests.unit.machines.values.ways import answered, form_of, sent, stored

DAY = date(2026, 1, 2)
PAIR = ["str", "x"]  # it looks like a tagged value
Settings = dict[str, Union[str, list[str], "Settings"]]
Days = dict[str, Union[date, "Days"]]
Numbers = list[Union[int, "Numbers"]]
Trie = dict[str, Optional["Trie"]]
Json = int | str | list["Json"] | dict[str, "Json"] | None
Noted = str | Annotated[list["Noted"], "note"]
CASES = {
    "settings": (Settings, {"db": {"host": "x", "pair": PAIR}, "pair": PAIR}),
    "days": (Days, {"a": DAY, "b": {"c": DAY}}),
    "numbers": (Numbers, [1, [2, 3]]),
    "trie": (Trie, {"a": None, "b": {"c": None}}),
    "json": (Json, PAIR),
    "annotated": (Noted, PAIR),
}
AROUND = {
    "alone": lambda kind, value: (kind, value),
    "in a list": lambda kind, value: (list[kind], [value]),
    "in a dict": lambda kind, value: (dict[str, kind], {"key": value}),
    "optional": lambda kind, value: (kind | None, value),
}


def in_record(kind, value):
    record = make_dataclass("Holder", [("value", kind)])
    record.__module__ = __name__
    return record, record(value)


@pytest.mark.parametrize("around", AROUND.values(), ids=AROUND)
@pytest.mark.parametrize("case", CASES)
def test_both_releases_store_the_same_bytes(case, around):
    kind, value = in_record(*around(*CASES[case]))
    form = form_of(kind)
    former = former_type(form)
    assert former is not form
    assert form.keep(value) == former.keep(value)
    assert form.fetch(former.keep(value)) == value


@pytest.mark.parametrize("way", [stored, sent, answered])
@pytest.mark.parametrize("alias", [Settings, Json], ids=["settings", "json"])
def test_deeper_levels_are_exact(way, alias):
    kind, value = in_record(alias, {"a": {"b": {"c": {"d": PAIR, "e": "x"}}}})
    assert way(kind, value) == value


def test_a_default_may_be_deeper_than_that_release_stores():
    class Options(Machine):
        chosen: Json = {"a": [1, {"b": 2}]}  # noqa: RUF012

        @read
        def get(self) -> Json:
            return self.chosen

    with Cluster(Options, nodes=1) as cluster:
        assert cluster[Options].get() == {"a": [1, {"b": 2}]}


def test_a_member_whose_value_is_none_stays_one(caplog):
    answer = enum.Enum("Answer", {"YES": "y", "UNKNOWN": None})
    form = form_of(answer | None)
    assert form.fetch(former_type(form).keep(answer.UNKNOWN)) is answer.UNKNOWN
    assert stored(answer | None, answer.UNKNOWN) is answer.UNKNOWN
    assert not caplog.messages
    with pytest.raises(TypeError, match="None would come back as <Answer"):
        stored(answer | None, None)
