"""Operators who repair the items of a machine while its own writes change them.

Each value has a name of its own, and we learn which value each change has replaced. If a repair
overwrote a change that it had not shown, some value would have been replaced twice.

A deep repair also names one of the box's labels. The others must stay.
"""

import asyncio
import json
from collections import Counter
from dataclasses import dataclass, field
from typing import Any, Final

import msgspec

from pyraft_fast import Index, Machine, read, write
from pyraft_fast._store.words import text
from pyraft_fast.machines._classes.repairs import REPAIR, Action, Copy
from pyraft_fast.machines._repair_preview import RepairPlan
from pyraft_fast.machines._values.data.plain import encode
from tests.sim.kinds import Client, Kind
from tests.sim.lines import is_doubtful, is_surprised

KEYS: Final = 3
PLACES: Final = 5
LABELS: Final = "abc"


@dataclass
class Box:
    name: str
    place: int
    labels: dict[str, str] = field(default_factory=dict)


class Shelf(Machine):
    boxes: dict[str, Box]
    by_place: Index[Box] = Index("boxes", "place", unique=True)
    replaced: list[str]

    @write
    def put(self, key: str, name: str, place: int) -> None:
        if key in self.boxes:
            self.replaced.append(self.boxes[key].name)
        self.boxes[key] = Box(name, place, dict.fromkeys(LABELS, name))

    @read
    def state(self) -> str:
        boxes = [[box.name, box.place] for box in self.boxes.values()]
        indexed = [[box.name, box.place] for box in self.by_place.values()]
        labels = {box.name: box.labels for box in self.boxes.values()}
        return json.dumps(
            {"boxes": boxes, "indexed": indexed, "replaced": self.replaced, "labels": labels}
        )


class Repairers(Kind):
    """One client of the machine, and two operators."""

    name = "repairs"
    machine = Shelf

    def begin(self) -> None:
        self.stored: set[str] = set()  # the values of acknowledged repairs
        self.refused: set[str] = set()
        self.replaced: list[str] = []  # the values that those have shown
        self.maybe_replaced: set[str] = set()
        self.labels: dict[str, dict[str, str]] = {}  # that a repair should give each value
        self.shown: dict[str, dict[str, str]] = {}  # that each value was seen with
        for step in (self._put, self._repair, self._repair):
            self.spawn(self._repeat(step))

    async def _repeat(self, step: Any) -> None:
        client = Client(self.lines)
        while await self.think(0.03):
            key = self.key(f"box {self.random.randrange(KEYS)}")
            place = self.random.randrange(PLACES) + PLACES * self.is_calm
            await step(client, key, self.next_name(), place)

    async def _put(self, client: Client, key: str, name: str, place: int) -> None:
        await client.ask("shelf.put", key, name, place)

    async def _repair(self, client: Client, key: str, name: str, place: int) -> None:
        action, box = self.random.choice([*Action]), {"name": name, "place": place}
        labels = {self.random.choice(LABELS): name} if self.random.random() < 0.5 else {}
        box |= {"labels": labels} if labels else {}
        word = (
            encode(Copy(encode(box), None)) if action is Action.COPY else json.dumps(box).encode()
        )
        plan = text(msgspec.msgpack.encode(RepairPlan(action, [(key.encode(), word)])))
        preview = await client.ask("raft.state", "shelf", "boxes", "repair", plan)
        if not isinstance(preview, str) or "problem" in (item := json.loads(preview)["items"][0]):
            return

        before = json.loads(item["before"]) if "before" in item else None
        if before is not None:
            self.shown[before["name"]] = before["labels"]
        is_merged = before is not None and action is Action.SET
        self.labels[name] = before["labels"] | labels if is_merged else labels

        await asyncio.sleep(self.random.choice((0, 0.02, 0.1)))
        words = action.value, "boxes", key, text(word), item["stamp"]
        answer = await client.ask(f"shelf.{REPAIR}", *words)
        shown = [] if before is None else [before["name"]]
        if answer is None:
            self.replaced += shown
            if is_merged and labels:
                self.simulation.count("deep repair")
            self.stored.update([name] * (action is not Action.DELETE))
        elif is_doubtful(answer) or is_surprised(answer):
            self.maybe_replaced.update(shown)
        else:
            self.refused.add(name)

    async def settle(self) -> None:
        self.state = json.loads(await Client(self.lines).read("shelf.state"))

    def judge(self) -> None:
        boxes, replaced = self.state["boxes"], Counter(self.replaced + self.state["replaced"])
        names = {name for name, _ in boxes}
        twice = [name for name, count in replaced.items() if count + (name in names) > 1]
        self.require(not twice, "a repair replaces only what it has shown", twice)
        lost = self.stored - {*names, *replaced, *self.maybe_replaced}
        self.require(not lost, "an acknowledged repair lasts", lost)
        self.require(self.refused.isdisjoint({*names, *replaced}), "a refused repair has no effect")
        by_place = sorted({place: [name, place] for name, place in boxes}.items())
        is_indexed = (
            len(by_place) == len(boxes) and [box for _, box in by_place] == self.state["indexed"]
        )
        self.require(is_indexed, "a unique index follows repairs", self.state)
        seen = self.shown | self.state["labels"]
        wrong = {
            name: seen[name] for name in seen if self.labels.get(name, seen[name]) != seen[name]
        }
        self.require(not wrong, "a deep repair changes only the label that it names", wrong)
