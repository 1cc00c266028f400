"""Checks that a run's log can be archived, listed and restored, with the product's own tools."""

import io
import json
import os
import tempfile
from collections import Counter
from random import Random
from typing import TYPE_CHECKING, Any, Final

from pyraft_fast._commands.envelope import ONCE, inner_command
from pyraft_fast._native._entry import packb, unpackb
from pyraft_fast._server.digests.running_digest import OFF, RunningDigest
from pyraft_fast._storage.snapshot import write_snapshot
from pyraft_fast._store.codes import freeze
from pyraft_fast._tools.data import log
from pyraft_fast._tools.data.archive import backup_name, entries_name
from pyraft_fast._tools.data.rewind import NEVER, find_moment
from pyraft_fast._tools.data.timeline import open_history
from pyraft_fast._tools.replay.player import Player
from tests.unit.raft.invariants import require

if TYPE_CHECKING:
    from tests.sim.run import Simulation

# A restore runs one program, and cannot know what a handler has drawn on a node that differed.
UNKNOWABLE: Final = ("own", "drawn")
LISTED: Final = ("append", "office.put")  # only the retries of these calls are alike


def state_of(store: Any) -> dict[Any, Any]:
    """The items and deadlines of all databases and machines, as a snapshot has them."""
    return {
        (one.number, key): (repr(unpackb(packb(freeze(value)))), one.deadlines.get(key))
        for one in store.databases.all()
        for key, value in one.data.pairs()
        if key not in UNKNOWABLE and not str(one.number).startswith("repair")
    }


class Archive:
    """Remembers the state after one random entry, and compares restores with it."""

    def __init__(self, simulation: Simulation) -> None:
        self.simulation = simulation
        self._time = Random(f"{simulation.seed} archive").uniform(0.5, 5.0)
        self._earlier: tuple[int, dict[Any, Any]] | None = None

    def applied(self, applier: Any) -> None:
        if self._earlier is None and self.simulation.world.now >= self._time:
            self._earlier = applier.index, state_of(applier._host.store)

    def check(self) -> None:
        simulation = self.simulation
        machine = max(simulation.members(), key=lambda one: one.service.replica.log.applier.index)
        last, committed = (
            machine.service.replica.log.applier.index,
            simulation.checks.rules.committed,
        )
        cluster, first = f"{machine.raft.membership.cluster:016x}", simulation.checks.rules.first
        name = entries_name(cluster, first, last)
        with tempfile.TemporaryDirectory() as folder:
            if simulation.first_snapshot is not None:
                path = os.path.join(folder, backup_name(cluster, first - 1, 0))
                write_snapshot(path, simulation.first_snapshot, [])
            with open(os.path.join(folder, name), "wb") as file:
                file.writelines(committed[index].record for index in range(first, last + 1))
                file.write(machine.service.replica.checks.outcomes.export(first, last))
            self._list(folder, last)
            for index, state in filter(None, (self._earlier, (last, state_of(machine.host.store)))):
                restored = self._restore(folder, index, machine)
                differing = {*restored.items()} ^ {*state.items()}
                require(not differing, "a restore gives the cluster's own state", index, differing)

    def _list(self, folder: str, last: int) -> None:
        lines: list[str] = []
        log.run([folder, "--json"], lines.append, io.StringIO())
        listed = Counter(tuple(map(str, json.loads(line)["command"][:3])) for line in lines if line)
        calls = (
            inner_command(words) if words[0] == ONCE else words
            for words in self.simulation.checks.effects
        )
        effects = Counter(tuple(map(str, words[:3])) for words in calls)
        wrong = [
            (words, listed[words], effects[words])
            for words in {*listed, *effects}
            if words[0] in LISTED
            and not effects[words] <= listed[words] <= max(effects[words], 1)
            and words[1] not in ("brief", "verdicts")
        ]
        require(not wrong, "the log lists each write once", wrong)

    def _restore(self, folder: str, index: int, machine: Any) -> dict[Any, Any]:
        self.simulation.diverging.once = []
        history = open_history(folder, None)
        moment = find_moment(history, index + 1, NEVER)
        host = machine.make_host()[0]
        player = Player(host, host.settings)
        host.engine, player.history = player, history
        try:
            summary = player._play(moment.start, moment.last, RunningDigest(OFF, host.store))
        finally:
            if player.thread.service is not None:
                player.thread.service.loop.close()
        require(summary["index"] == index, "a restore reaches its entry", index, summary)
        # A handler that this node's program has edited is right to get another outcome. So is one
        # that it lacks, and `restore` then asks for the right program.
        has_met_edit = not {*summary["differing"]}.isdisjoint(summary["surely_edited"])
        if self.simulation.diverging.struck is None and not (has_met_edit or summary["missing"]):
            require(not summary["differing_index"], "a restore has the same outcomes", summary)
        return state_of(host.store)
