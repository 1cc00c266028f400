"""`clear()` takes a shortcut for a large dict, with the same result as removing each item."""

import random
from dataclasses import dataclass

import pytest

from pyraft_fast import Index, Machine, Table, read, write
from tests.sim.cluster import Cluster
from tests.support.samples import sample


@dataclass
class Row:
    group: int


class Rows(Machine):
    rows: Table[int, Row]
    by_group: Index[Row] = Index("rows", "group")

    def empty(self):
        self.rows.clear()

    @write
    def change(self, steps: str) -> str:
        for step in steps:
            if step == "f":
                self.rows.update({number: Row(number % 500) for number in range(1100)})
            elif step == "c":
                self.empty()
            elif step == "e" and 7 in self.rows:
                self.rows.expire(7, 1000)
            elif step.isdigit():
                self.rows.set(int(step), Row(0), keep_expiry=False)
        return self.show()

    @read
    def show(self) -> str:
        return str([len(self.rows), list(self.rows)[:12], list(self.by_group[0].keys())])


class PlainRows(Rows, name="plain"):
    def empty(self):
        for key in list(self.rows):
            del self.rows[key]


@pytest.mark.parametrize("seed", sample(1, range(10)))
def test_clear_agrees_with_single_removals_while_writes_are_in_flight(seed):
    """The oracle is `PlainRows`, which gets the same calls and must give the same answers."""
    rng = random.Random(seed)
    with Cluster(machines=[Rows, PlainRows]) as cluster:
        cluster.run_until(lambda: not cluster.client().send("plain.change", "").error)
        client = cluster.client(cluster.leader())
        for ending in ("c", "c73", "3c", "cf", "c7e"):
            calls = ["f", rng.choice(["5", "9", "e"]), ending, "1"]
            answers = {"rows": [], "plain": []}
            for name, replies in answers.items():
                for steps in calls:
                    replies.append(client.send(f"{name}.change", steps))
                    cluster.run(rng.choice([0, 0.0005, 0.1]))
            ours, plain = ([reply.result() for reply in each] for each in answers.values())
            assert ours == plain
            assert {cluster.client(node).call("rows.show") for node in cluster.nodes} == {plain[-1]}
