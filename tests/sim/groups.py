"""Two groups that pass slots back and forth while everything breaks.

    python -m tests.sim.groups FIRST_SEED COUNT

Each group is an ordinary simulation with its own faults and Raft checks, and both share one clock.
Calls between them are delayed, lost, or delivered after their caller has given up. Clients follow
redirections, and every key's history must be linearizable.

Group 1 is founded by one node, and must get no slots before it has three voters. The third node of
each group has no flag about groups, and must not run its program's machine in group 1.
"""

import asyncio
import contextlib
import gc
import logging
import sys
from collections import Counter
from functools import partial
from random import Random
from unittest.mock import patch

from pyraft_fast import Machine, write
from pyraft_fast._base.thresholds import thresholds
from pyraft_fast._config.settings import Settings
from pyraft_fast._native._routing import slot_of
from pyraft_fast._server.groups import agent, chunks, edits, links, mover
from pyraft_fast._server.groups.slots import ALL
from pyraft_fast._server.groups.state import FROZEN
from pyraft_fast._store.agreement import MACHINES
from pyraft_fast.errors import ReplyError
from pyraft_fast.machines._machines import Machines
from tests.e2e.linearizability import FOREVER, HELD, Operation, Outcome, judge
from tests.sim import checks, group_handlers, lines, machine, patches, programs, run
from tests.sim.group_handlers import BEADS
from tests.sim.lines import LOST, is_doubtful
from tests.sim.loop import World
from tests.sim.programs import WORKERS
from tests.sim.shape import Options
from tests.unit.raft.invariants import require

ALONE_SECONDS = 2.0  # that group 1 has one voter after it has joined
FAULT_SECONDS, HEAL_SECONDS, PATIENCE_SECONDS = 8.0, 60.0, 3.0
KEYS = [f"{sort}{number}" for sort in "rcl" for number in range(3)]  # registers, counters, locks
# Counters inside collections: the commands that fill one, count up, and read the count.
BALLAST = [f"item{number}" for number in range(12)]
COLLECTIONS = {
    "hash": (
        ["hset", *(word for one in BALLAST for word in (one, one))],
        ["hincrby", "n", 1],
        ["hget", "n"],
    ),
    "list": (["rpush", *BALLAST], ["rpush", "more"], ["llen"]),
    "record": (["stock", *BALLAST], ["getdel"], ["marks"]),
    "zset": (
        ["zadd", *(word for one in BALLAST for word in (0, one))],
        ["zincrby", 1, "n"],
        ["zscore", "n"],
    ),
}
RESTING = [f"rest{number}" for number in range(6)]  # written once, before the first move
REFUSALS = ("MOVED", "TOOLATE", *lines.SURELY_NOT)
LEFT_OUT = ("another program", "moved")  # groups that all change address at once lose each other
UNFLAGGED = "3"  # the id of the node that learns its group from the log


class Tally(Machine):
    total: int = 0

    @write
    def add(self) -> int:
        self.total += 1
        return self.total


class GroupHost(machine.SimHost):
    """Like a `RaftNode`, it has the program's machine unless its flags name a later group."""

    def __init__(self, node):
        super().__init__(node)
        self.worker = self.worker_map[0] = programs.new_worker(node.program)
        self.machines = Machines(self)
        if node.nid == UNFLAGGED or not node.simulation.number:
            self.machines.add(Tally)


class Group(run.Simulation):
    def __init__(self, world, number):
        with patch.object(run, "World", lambda _: world):
            super().__init__(world.seed, Options(nodes=1 if number else 3, kinds=()))
        self.number = number
        self.shape.weights.update(dict.fromkeys(LEFT_OUT, 0))
        # Moves take a dozen entries, so they need calmer spells than single commands do.
        self.shape.pace *= 6
        self.shape.speed, self.shape.loss = 0.0, min(self.shape.loss, 0.01)
        # Fast paths drop messages in a cut, which a short limit would take for progress.
        self.shape.long_bytes = thresholds.long_queue_bytes_min
        self.shape.disk_delay = min(self.shape.disk_delay, (0.001, 0.01), key=max)
        self.shape.log_max = max(self.shape.log_max, 20)

    def new_machine(self):
        count = len(self.machines) + 1
        made = machine.Machine(self, str(count), 100 * self.number + count)
        self.machines[made.nid] = made
        return made

    def grow(self):
        """Add a node. All nodes get `-e`, or one that loses its files would found a cluster."""
        made = self.new_machine()
        for one in self.machines.values():
            one.ensemble = self.operator.listing(one)
        made.start()

    @property
    def state(self):
        leader = self.leader()
        return leader and leader.service.replica.agreement.dispatch_table.router.state


class OwnChecks:
    """Sends each check to the group whose code is running."""

    def __getattr__(self, name):
        return getattr(patches.current().machine.simulation.checks, name)


class Link:
    """Stands in for a node's connection to another group."""

    tls = None

    def __init__(self, pair, line, silence):
        self.pair, self.line, self.silence = pair, line, silence
        self.is_open = True
        self.end = lambda value: None  # of the call under way

    def ask(self, data):
        loop, harness = asyncio.get_running_loop(), self.pair.world.harness
        answer, reply = loop.create_future(), harness.loop.create_future()

        def end(value):
            if answer.done():
                return
            if value is LOST:
                self.is_open = False
                answer.set_exception(ConnectionResetError("lost"))
            else:
                answer.set_result(value)

        self.end = end

        def send():
            if self.line.ended.done():
                reply.set_result(LOST)
            else:
                self.line.waiting.append(reply)
                self.line._to_node(data)

        reply.add_done_callback(lambda _: loop.call_later(self.pair.delay(), end, reply.result()))
        harness.after(self.pair.delay(), send)
        is_reset = self.pair.is_stormy and self.pair.random.random() < 0.05
        loop.call_later(0.001 if is_reset else self.silence, end, LOST)
        return [answer]

    def close(self, why=""):
        self.is_open = False
        self.end(LOST)


class GroupPair:
    """Two simulated groups that share one `World`."""

    def __init__(self, seed):
        self.world, self.random = World(seed), Random(seed)
        self.groups = [Group(self.world, number) for number in range(2)]
        self.groups[1].wakeups = self.groups[0].wakeups
        self.is_stormy = False
        self.has_beads = seed % 5 < 3
        self.history, self.counts = [], Counter()
        self.spawn = self.groups[0].connections.spawn

    def delay(self):
        is_late = self.is_stormy and self.random.random() < 0.03
        return self.random.random() * (0.6 if is_late else 0.002)

    def machines(self):
        return [one for group in self.groups for one in group.operator.machines()]

    def at(self, address):
        return next((one for one in self.machines() if one.addr == address and one.is_up), None)

    async def open(self, address, silence, *_):
        await asyncio.sleep(0.001)
        if (found := self.at(str(address))) is None:
            raise ConnectionRefusedError("refused")
        return Link(self, found.simulation.connections.dial(found), silence)

    def settings(self, *placed, **given):
        node = patches.current().machine
        if node.nid == UNFLAGGED:
            return Settings(*placed, **given)
        number = node.simulation.number
        seeds = ",".join(one.addr for one in self.groups[0].machines.values()) if number else None
        return Settings(*placed, **given, group_count=2, group_number=number, group_seeds=seeds)

    # Clients

    async def send(self, node, *commands):
        """Return the replies to a pipeline."""
        if node is None or not node.is_up:
            await asyncio.sleep(0.01)
            return [ReplyError("CLUSTERDOWN refused")]
        line = node.simulation.connections.dial(node)
        replies = [line.send(*words) for words in commands]
        await asyncio.wait(replies[-1:], timeout=PATIENCE_SECONDS)
        line.leave()
        return [reply.result() if reply.done() else LOST for reply in replies]

    def wrap(self, form, words, session, node):
        if form == "multi":
            return [["multi"], words, ["exec"]]
        if form == "mixed":  # a command without keys takes another path
            return [["multi"], words, ["ping"], ["exec"]]
        if form == "script":
            return [["eval", "return redis.call(unpack(ARGV))", 1, words[1], *words]]
        if form == "once":
            # The node's own time may still be 0 after a restart, which would make the write late.
            now_ms = max(one.host.store.now_ms for one in self.machines() if one.service)
            return [["raft.once", *session, now_ms + 600_000, *words]]
        return [words]

    async def call(self, words, form="plain", session=()):
        """Run a command until it is answered or in doubt, and record the outcome."""
        began, node, has_doubts, sent = self.world.now, None, False, words
        if words[1] in COLLECTIONS:
            name, *arguments = COLLECTIONS[words[1]][1 if words[0] == "incr" else 2]
            sent = [name, words[1], *arguments]
        if words[1] == "record":
            form = "plain" if form == "script" else form  # scripts cannot call handlers
        elif form != "script" and self.is_stormy and self.random.random() < 0.3:
            sent = [self.random.choice(["relay", "borrow"]), words[1], *sent]
            self.counts["calls through handlers"] += 1
        while True:
            node = node or self.random.choice([one for one in self.machines() if one.service])
            replies = await self.send(node, *self.wrap(form, sent, session, node))
            reply, node = replies[-1], None
            if form == "once" and self.is_stormy and self.random.random() < 0.2:
                reply = LOST
                await asyncio.sleep(self.random.random() / 2)  # the slot may move meanwhile
            if is_doubtful(reply):
                has_doubts = True
                if form != "once" and words[0] != "get":
                    ending = FOREVER, Outcome.UNKNOWN, None
                    break
            elif isinstance(reply, ReplyError):
                require(str(reply).startswith(REFUSALS), "an error a client may see", reply, words)
                moved = [str(one) for one in replies if str(one).startswith("MOVED")]
                node = self.at(moved[0].split()[2]) if moved else None
                self.counts["redirections"] += bool(moved)
            else:
                value = reply[0] if form in ("multi", "mixed") else reply
                require(not isinstance(value, ReplyError), "EXEC is refused as a whole", reply)
                if words[1] in COLLECTIONS:
                    count = int(float(value or 0)) - len(BALLAST) * (words[1] == "list")
                    value = count if words[0] == "incr" else str(count) if count else None
                ending = self.world.now, Outcome.OK, value
                self.counts["repeated writes"] += has_doubts and form == "once"
                break
            await asyncio.sleep(0.005)
        self.history.append(Operation(words[1], words[0], [*words, None][2], began, *ending))

    async def fill(self, key):
        name, *arguments = COLLECTIONS[key][0]
        while True:
            for group in self.groups:
                if await self.send(group.leader(), [name, key, *arguments]) == [len(BALLAST)]:
                    return

    async def thread_beads(self):
        while True:
            for group in self.groups:
                if await self.send(group.leader(), ["thread", "beads"]) == [len(BEADS)]:
                    return

    async def client(self, name):
        number, choice = 0, self.random.choice
        while self.is_stormy:
            number, key = number + 1, choice([*KEYS, *COLLECTIONS])
            writes = {
                "r": ["set", key, f"{name}.{number}"],
                "c": ["incr", key],
                "l": choice([["setnx", key, HELD], ["del", key]]),
            }
            if self.random.random() < 0.3:
                await self.call(["get", key], choice(["plain", "multi"]))
            else:
                form = choice(["plain", "multi", "mixed", "script", "once", "once"])
                words = writes["c" if key in COLLECTIONS else key[0]]
                await self.call(words, form, (name, number))
            await asyncio.sleep(self.random.random() * 0.04)

    async def threader(self):
        """Rotate a list whose elements the mover cannot all pass on as commands."""
        while self.is_stormy:
            for group in self.groups:
                words = "lmove", "beads", "beads", "left", "right"
                (reply,) = await self.send(group.leader(), words)
                if isinstance(reply, ReplyError) and not is_doubtful(reply):
                    require(str(reply).startswith(REFUSALS), "an error a client may see", reply)
            await asyncio.sleep(self.random.random() * 0.04)

    async def spoiler(self):
        """Call a handler that fails. The clients' histories show whether it has left a trace."""
        while self.is_stormy:
            words = "spoil", self.random.choice([*KEYS, *COLLECTIONS, "beads"])
            for group in self.groups:
                (reply,) = await self.send(group.leader(), words)
                self.counts["failed handlers"] += "regretted" in str(reply)
            await asyncio.sleep(self.random.random() * 0.04)

    async def tallier(self):
        """Call the machine at any node. Only group 0 may run it."""
        while self.is_stormy:
            node = self.random.choice(self.machines())
            (reply,) = await self.send(node, ["tally.add"])
            if node.simulation.number:
                require(not isinstance(reply, int), "machines run only in group 0", node.nid)
                is_sent_on = node.nid == UNFLAGGED and str(reply).startswith("ASK")
                self.counts["machine calls redirected without a flag"] += is_sent_on
            await asyncio.sleep(self.random.random() * 0.1)

    async def operator(self):
        while self.is_stormy:
            await asyncio.sleep(0.1)
            group = self.random.choice(self.groups)
            state = group.state
            if state and state.outgoing and self.random.random() < 0.1:
                await self.send(group.leader(), ["cluster", "cancelslotmigrations"])
            elif state and state.owned and not state.outgoing and len(state.directory.groups) > 1:
                slots = state.owned.highest(self.random.randint(4000, 20000))
                ends = [end for pair in slots.ranges for end in pair]
                target = state.directory.groups[1 - group.number].members[0].id
                words = ["cluster", "migrateslots", "slotsrange", *ends, "node", target]
                await self.send(group.leader(), words)

    async def saboteur(self):
        """Strike a leader during some freezes, which are too short for random faults to hit."""
        seen = set()
        while self.is_stormy:
            await asyncio.sleep(0.004)
            for group in self.groups:
                if (leader := group.leader()) is not None and leader.service is not None:
                    disputed = leader.service.readiness.info()["slots_disputed"]
                    require(not disputed, "a move raises no alarm", disputed)
                export = group.state and group.state.export
                if not export or export.move.phase != FROZEN or (group, export.number) in seen:
                    continue
                seen.add((group, export.number))
                victim = self.random.choice(self.groups).leader()
                is_safe = not any(one.is_of_the_past for one in self.machines())
                if victim is not None and is_safe and self.random.random() < 0.3:
                    self.counts["leaders struck while frozen"] += 1
                    if self.random.random() < 0.5:
                        victim.kill()
                    else:
                        for process in victim.pause("both"):
                            self.world.harness.after(1.0, process.go_on)

    # Running

    def wait(self, rule, condition):
        is_met = self.world.run(self.world.now + HEAL_SECONDS, condition)
        require(is_met, rule, [(group.operator.why(), group.state) for group in self.groups])

    def finish(self, rule, tasks):
        self.wait(rule, lambda: all(task.done() for task in tasks))

    def is_at_rest(self):
        states = [group.state for group in self.groups]
        if not all(one and not (one.unfinished or one.stale or one.shares) for one in states):
            return False
        return all(
            group.operator.is_settled()
            and all(
                one.service.replica.agreement.dispatch_table.router.state == state
                for one in group.members()
            )
            and {one.service.replica.log.applier.index for one in group.members()}
            == {group.leader().raft.log.last}
            for group, state in zip(self.groups, states, strict=True)
        )

    def found(self):
        first, second = self.groups
        first.found()
        self.wait("group 0 has all voters", first.operator.is_settled)
        second.found()
        self.wait("group 1 joins", lambda: second.state and second.state.cluster)
        for _ in range(2):
            self.world.run(self.world.now + ALONE_SECONDS)
            self.wait("group 0 has a leader", lambda: first.state)
            require(first.state.shares, "slots wait for a group's voters", len(second.machines))
            second.grow()
        self.wait("both groups join", self.is_at_rest)
        for group in self.groups:
            self.wait("the group has the newest level", group.operator.has_upgraded)
        # Nobody could stop the founder if its files were put back from the time when it was alone.
        second.machines["1"].past.clear()

    def play(self):
        self.found()
        self.finish("keys are set", [self.spawn(self.call(["set", key, key])) for key in RESTING])
        self.finish("collections are filled", [self.spawn(self.fill(key)) for key in COLLECTIONS])
        actors = [self.operator(), self.saboteur(), self.tallier(), self.spoiler()]
        if self.has_beads:
            self.finish("the beads are threaded", [self.spawn(self.thread_beads())])
            actors.append(self.threader())
        self.is_stormy = True
        actors += [self.client(f"c{number}") for number in range(5)]
        tasks = [self.spawn(actor) for actor in actors]
        for group in self.groups:
            group.nemesis.begin()
        self.world.run(self.world.now + FAULT_SECONDS)
        self.is_stormy = False
        for group in self.groups:
            group.nemesis.heal()
        self.wait("the groups heal", lambda: all(g.operator.is_settled() for g in self.groups))
        self.finish("every client is answered", tasks)
        keys = [*KEYS, *RESTING, *COLLECTIONS]
        self.finish("keys are read", [self.spawn(self.call(["get", key])) for key in keys])
        self.wait("every move ends", self.is_at_rest)
        self.judge()

    def judge(self):
        wrong = judge(self.history)
        require(not wrong, "linearizable", *wrong[:1])
        first, second = (group.state.owned for group in self.groups)
        require(first == ALL - second, "each slot has one owner", first, second)
        for group in self.groups:
            data = [run.frozen(one.host.store.data) for one in group.members()]
            require(all(one == data[0] for one in data), "the same data on every node", data)
            flags = group.state.owned.flags
            require(all(flags[slot_of(key)] for key in data[0]), "no key is left behind", data[0])
            for key in filter(data[0].__contains__, COLLECTIONS):
                items = list(group.leader().host.store.find(key))
                require(
                    items[: len(BALLAST)] in (BALLAST, sorted(BALLAST)), "no item is lost", items
                )
            if self.has_beads and flags[slot_of("beads")]:
                beads = list(group.leader().host.store.find("beads"))
                require(Counter(beads) == Counter(BEADS), "no item is lost", beads)
            catalog = group.leader().host.store.databases.enter(MACHINES).data
            require(not (group.number and catalog), "machines run only in group 0", [*catalog])
            moves = [move for move in group.state.history if move.source == group.number]
            self.counts.update(f"moves: {move.phase}" for move in moves)
            self.counts["attempts"] += group.state.attempts
        self.counts["operations"] = len(self.history)


def simulate(seed):
    """Run one seed, and return counts of what happened. Raises if a rule is broken."""
    pair = GroupPair(seed)
    make_settings = partial(pair.settings)
    make_settings.from_serving = Settings.from_serving
    with contextlib.ExitStack() as stack:
        stack.callback(gc.enable)
        WORKERS.clear()  # earlier runs have left tables with handlers that have no keys
        stack.callback(WORKERS.clear)
        stack.callback(logging.disable, logging.root.manager.disable)
        gc.disable()
        logging.disable(logging.CRITICAL)
        stack.enter_context(patches.patched(pair.groups[0]))
        for module, name, value in (
            (checks, "NOW", [OwnChecks()]), (lines, "ERRORS", ("",)),
            (links, "AsyncConnection", pair), (machine, "SimHost", GroupHost),
            (machine, "Settings", make_settings), (chunks, "CHUNK_ITEMS", (3, 1000)[seed % 2]),
            (thresholds, "moved_elements_max", (4, 4, 1000)[seed % 3]), (chunks, "SMALL_BYTES", 32),
            (thresholds, "move_piece_elements", 5),
            (edits, "PIECE_BYTES", (1000, 32)[seed % 4 // 2]),
            (mover, "PAGE_KEYS", 4), (mover, "RETRY_SECONDS", 0.05),
            (agent, "IMPORT_SILENCE_SECONDS", 2.0), (programs, "HANDLERS", ({},)),
            (programs, "COMMON_HANDLERS", group_handlers.HANDLERS),
        ):  # fmt: skip
            stack.enter_context(patch.object(module, name, value))
        try:
            pair.play()
        finally:
            pair.world.harness.die()
            for group in pair.groups:
                for one in group.machines.values():
                    one.discard()
    return pair.counts


def main(first, count):
    total = Counter()
    for seed in range(first, first + count):
        try:
            total += simulate(seed)
        except Exception as error:
            total["FAILED"] += 1
            print(f"seed {seed}: {error!r:.3000}", flush=True)
    print(dict(total))
    return bool(total["FAILED"])


if __name__ == "__main__":
    sys.exit(main(*map(int, sys.argv[1:])))
