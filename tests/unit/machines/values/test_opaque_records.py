"""Records that were stored or sent as pydantic's JSON keep the fields of other releases."""

import json
from collections import OrderedDict
from collections.abc import Iterable
from copy import deepcopy
from dataclasses import make_dataclass
from typing import NotRequired

import pytest
from pydantic import BaseModel, Field, RootModel, create_model, model_validator
from typing_extensions import TypedDict

from pyraft_fast import write
from pyraft_fast._store.rules import OWN_CODECS
from pyraft_fast.machines._values.data.plain import decode
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine

Old = create_model("Step", name=(str, ...))
New = create_model("Step", name=(str, ...), owner=(str, ""))


class OldKeys(TypedDict):
    name: str


class NewKeys(OldKeys):
    owner: NotRequired[str]


RECORDS = {
    "model": (Old, New),
    "dataclass": (
        make_dataclass("Step", [("name", str)]),
        make_dataclass("Step", [("name", str), ("owner", str, "")]),
    ),
    "TypedDict": (OldKeys, NewKeys),
}


def release(kind, before=None, level=OWN_CODECS - 1):
    bench = Bench(machine({"t": dict[str, kind]}), before=before, level=level)
    return bench if before else bench.migrate()


def fields(record):
    return record if isinstance(record, dict) else vars(record)


@pytest.mark.parametrize("record", RECORDS)
@pytest.mark.parametrize("levels", [(8, 8), (8, 9), (9, 9)])
def test_unknown_fields_stay_with_their_record(record, levels):
    old, new = RECORDS[record]
    first = release(OrderedDict[str, new], level=levels[0])
    steps = OrderedDict(a=new(name="a", owner="ann"), b=new(name="b", owner="bob"))
    first(lambda m: m.t.update(run=steps))

    def change(m):
        steps = m.t["run"]
        fields(steps["a"])["name"] = "changed"
        steps["copy"] = deepcopy(steps["b"])
        steps["moved"], steps["b"] = steps["b"], old(name="fresh")

    second = release(OrderedDict[str, old], first, levels[1])
    second(change)
    assert release(OrderedDict[str, new], second, levels[1])(lambda m: m.t["run"]) == {
        "a": new(name="changed", owner="ann"),
        "b": new(name="fresh"),
        "copy": new(name="b", owner="bob"),
        "moved": new(name="b", owner="bob"),
    }


def test_they_are_found_in_lists_behind_aliases_and_in_root_models():
    def kind(step):
        stage = create_model("Stage", all_steps=(RootModel[list[step]], Field(alias="allSteps")))
        return create_model("Run", stages=(Iterable[stage], ...), seen=(int, 0))

    new = kind(New)
    first = release(new)
    steps = [{"name": "a", "owner": "ann"}, {"name": "b", "owner": "bob"}]
    first(lambda m: m.t.update(run=new(stages=[{"allSteps": steps}])))
    second = release(kind(Old), first)
    second(lambda m: setattr(m.t["run"], "seen", 1))
    second(lambda m: m.t["run"].stages[0].all_steps.root.pop(0))
    run = release(new, second)(lambda m: m.t["run"])
    assert (run.seen, run.stages[0].all_steps.root) == (1, [New(name="b", owner="bob")])


def test_a_former_name_that_a_validator_reads_undoes_no_change_and_costs_no_other_field():
    class Renamed(BaseModel):
        title: str

        @model_validator(mode="before")
        @classmethod
        def take_name(cls, data):
            return {"title": data["name"]} if "name" in data else data

    first = release(OrderedDict[str, New])
    steps = OrderedDict(a=New(name="before", owner="ann"), b=New(name="same", owner="bob"))
    first(lambda m: m.t.update(run=steps))
    second = release(OrderedDict[str, Renamed], first)
    second(lambda m: setattr(m.t["run"]["a"], "title", "after"))
    assert second(lambda m: m.t["run"]["a"].title) == "after"
    both = create_model("Step", title=(str, ...), owner=(str, ""))
    assert release(OrderedDict[str, both], second)(lambda m: m.t["run"]) == {
        "a": both(title="after", owner="ann"),
        "b": both(title="same", owner="bob"),
    }


def test_a_validator_may_need_two_former_names_together():
    class Joined(BaseModel):
        title: str

        @model_validator(mode="before")
        @classmethod
        def join(cls, data):
            return {"title": data["name"] + data["owner"]} if "name" in data else data

    first = release(OrderedDict[str, New])
    first(lambda m: m.t.update(run=OrderedDict(a=New(name="a", owner="ann"))))
    second = release(OrderedDict[str, Joined], first)
    second(lambda m: setattr(m.t["run"]["a"], "title", "after"))
    assert second(lambda m: m.t["run"]["a"].title) == "after"


@pytest.mark.parametrize("as_word", [dict, json.dumps], ids=["data", "JSON"])
def test_a_key_that_no_class_declares_is_not_stored(as_word):
    def put(self, steps: OrderedDict[str, Old]) -> None:
        self.t["run"] = steps

    steps = {"a": {"name": "a", "owner": "ann"}}
    kind = machine({"t": dict[str, OrderedDict[str, Old]]}, {"put": write(put)})
    with Cluster(kind, nodes=1) as cluster:
        cluster.command("m.put@1", as_word(steps))
        stored = cluster.leader.node.store.databases.enter("m.t").data["run"]
        assert decode(stored) == ["@exact", {"a": {"name": "a"}}]
