"""Decides whether this group serves a command.

A command is checked twice. `admit` runs when it arrives, and redirects it early or lets it wait.
`check` runs with its handler, at its place in the log, because the slot may have moved in between.
Only the second check is needed for safety, and it depends on replicated state alone.
"""

from collections.abc import Callable, Iterable
from typing import Any, Final

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.envelope import ONCE, inner_command, session_of
from pyraft_fast._commands.gate import WAIT, Caller, Gate, GatedCommand, Verdict
from pyraft_fast._commands.handlers.key_layouts import agreed_layout, is_data_handler, keys_at
from pyraft_fast._commands.signed_names import unsigned
from pyraft_fast._commands.spec import SPECS, CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, Keys
from pyraft_fast._native._routing import CROSS_SLOT, NO_SLOT, Route, slot_of
from pyraft_fast._runtime.compiled import mypyc_attr
from pyraft_fast._server.groups.codec import decode, encode
from pyraft_fast._server.groups.keys import (
    has_keys,
    keys_of,
    make_handler_route,
    make_route,
    unsupported,
)
from pyraft_fast._server.groups.state import ENTRY, FIRST, FROZEN, KEY, STORE, State
from pyraft_fast._server.groups.topology import Topology
from pyraft_fast._store.agreement import unpinned
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import Handler, Words
from pyraft_fast.errors import ClusterDown, CommandError, CrossSlot, RaftException, TryAgain

# The status of a slot. Commands run in the first two.
SERVED, LEAVING, HALTED, ARRIVING, ELSEWHERE = range(5)
WAIT_SECONDS: Final = 1.5  # for a move to finish, or for the group to join
BRIEF_WAIT_SECONDS: Final = 0.05  # keeps clients from spinning


def _shows_map(name: str, words: Words) -> bool:
    if name == "cluster":
        return str(words[1]).lower() in ("nodes", "replicas", "shards", "slaves", "slots")
    return name == "raft.groups"


@mypyc_attr(allow_interpreted_subclasses=True)
class DirtyKeys:
    """The keys and RAFT.ONCE sessions that have changed since a move last copied them."""

    def __init__(self) -> None:
        self.keys: dict[Any, None] = {}
        self.sessions: dict[str, None] = {}
        self.followed: dict[Any, object] = {}  # keys whose writes are passed on; see `edits`

    def __len__(self) -> int:
        return len(self.keys) + len(self.sessions)

    def touch(self, key: object) -> None:
        """Have a key copied anew."""
        self.keys[key] = None
        self.followed.pop(key, None)

    def take_names(self) -> DirtyKeys:
        taken = DirtyKeys()
        taken.keys, self.keys = self.keys, {}
        taken.sessions, self.sessions = self.sessions, {}
        return taken

    def expired(self, key: object, database: int | str, fields: list[Any] | None) -> None:
        """Take note that these fields of a hash have expired, or for None the whole key."""
        self.touch(key)

    def record(
        self, store: Store, name: str, words: Words, keys: list[Any], result: object
    ) -> None:
        """Take note of a write to moving keys, which has returned or raised `result`."""
        for key in keys:
            self.touch(key)


class Router:
    """One node's slot checks. `switched` is called when they begin or end. Loop thread only."""

    def __init__(self, store: Store, gate: Gate, switched: Callable[[], None]) -> None:
        self.store = store
        self.state: State | None = None  # None in a cluster of one group
        self.table = bytearray([ELSEWHERE]) * SLOTS
        self.topology = Topology()
        self.touched: DirtyKeys | None = None  # only on the node that drives a move
        self.holds_clients = False  # new commands on the moving slots wait at this node
        self.commands: dict[str, Handler] = {}  # these replace built-in ones, and run locally
        self._on_change: Callable[[], None] = lambda: None
        self.siblings: Any = None  # a `Siblings`, under `--groups`
        self._obstacle = ""  # why the group has not joined yet
        self.forwarded: dict[str, int] = {}  # the last batch of messages from each foreign node
        self.gate = gate
        self._switched = switched
        self._frozen_at = 0.0
        self._routes: dict[str, Route | None] = {}
        self._script_slot: int | None = None  # while a script or a handler runs
        self.runs_handler = False
        self._guard = store.tracker.guard
        self._handler_routes: dict[Keys, Route] = {}
        self._script_table = bytearray([ELSEWHERE]) * SLOTS  # `table`, for that slot alone

    def report_changes_to(self, on_change: Callable[[], None]) -> None:
        self._on_change = on_change

    def agent_started(self, commands: dict[str, Handler], siblings: Any) -> None:
        self.commands, self.siblings = commands, siblings
        self.gate.begin_routing(self)

    def agent_stopped(self) -> None:
        self.commands = {}

    def join_failed(self, reason: str) -> None:
        self._obstacle = reason

    def begin_move(self, touched: DirtyKeys) -> None:
        self.touched = touched

    def hold_clients(self) -> None:
        self.holds_clients = True

    def release_clients(self) -> None:
        self.holds_clients = False

    def end_move(self) -> None:
        self.touched, self.holds_clients = None, False

    # State

    @property
    def joined(self) -> State:
        """The state of a group that has joined its cluster. Raises ClusterDown before that."""
        if self.state is None or not self.state.cluster:
            raise self._not_joined()
        return self.state

    @property
    def is_joining(self) -> bool:
        """Whether this node is in a group that has yet to join its cluster."""
        return self.gate.router is self and (self.state is None or not self.state.cluster)

    def _not_joined(self) -> ClusterDown:
        reason = f": {self._obstacle}" if self._obstacle else ""
        return ClusterDown(f"this node's group has not joined the cluster yet{reason}")

    def load(self) -> None:
        """Read the state from a snapshot that was just loaded."""
        stored = self.store.databases.enter(STORE).data.get_unpacked(KEY)
        if stored is not None:
            self._follow(decode(stored, State))
        elif self.state is not None:
            self._end()

    def ungroup(self) -> None:
        """Become a cluster without groups again."""
        self.store.databases.change(STORE, ENTRY, lambda store: store.delete(KEY))
        self._end()

    def _end(self) -> None:
        self.state = None
        self.gate.end_routing()
        self.store.changes.filter_expiry(None)
        self.topology.clear()
        self._routes.clear()
        self._on_change()
        self._switched()

    def save(self, state: State) -> None:
        """Store the state that a log entry has changed."""
        self.store.databases.change(STORE, ENTRY, lambda store: store.put(KEY, encode(state)))
        self._follow(state)

    def _follow(self, state: State) -> None:
        before, self.state = self.state, state
        if HALTED not in self.table:
            self._frozen_at = self.gate.clock()

        self.table[:] = bytes([ELSEWHERE]) * SLOTS
        state.owned.mark(self.table, SERVED)
        if state.export is not None:
            move = state.export.move
            move.slots.mark(self.table, HALTED if move.phase == FROZEN else LEAVING)
        if state.incoming is not None:
            state.incoming.attempt.move.slots.mark(self.table, ARRIVING)

        self.topology.follow(state)
        self.gate.keyless.clear()
        if before is None:
            self.gate.begin_routing(self)
            self.store.changes.filter_expiry(self._expired)
            self._switched()
        self._on_change()

    def route(self, name: str) -> Route | None:
        """The route of a built-in command that has keys."""
        if name not in self._routes and self.state is not None and name in SPECS:
            self._routes[name] = make_route(name, self.table) if has_keys(name) else None
        return self._routes.get(name)

    def slot(self, name: str, words: Words) -> int:
        """The slot of a call to a built-in command, NO_SLOT or CROSS_SLOT."""
        route = self.route(name)
        return NO_SLOT if route is None else route.slot(words)

    def route_of(self, spec: CommandSpec) -> Route | None:
        """Like `route`, for a command that may be the program's."""
        return self._handler_route(spec.keys) if is_data_handler(spec) else self.route(spec.name)

    def _handler_route(self, keys: Keys) -> Route | None:
        if self.state is None or keys == NO_KEYS:
            return None
        if keys not in self._handler_routes:
            self._handler_routes[keys] = make_handler_route(keys, self.table)
        return self._handler_routes[keys]

    def slot_of_call(self, command: GatedCommand, words: Words) -> int:
        """Like `slot`, for a command that may be the program's."""
        if command.name == ONCE:
            return self.slot_of_write(inner_command(words))
        route: Route | None = command.route or self.route_of(command.spec)
        return NO_SLOT if route is None else route.slot(words)

    def slot_of_write(self, words: Words) -> int:
        """The slot of any write, as the log would find it now."""
        name = unsigned(words[0]).lower()
        route = self._handler_route(keys_at(agreed_layout(self.store.agreement, name)))
        return self.slot(name, words) if route is None else route.slot(words)

    def common_slot(
        self, commands: Iterable[tuple[GatedCommand, Words]]
    ) -> tuple[int | None, bool]:
        """The slot of a transaction, if any, and whether all its commands have keys.

        Raises CrossSlot.
        """
        common, all_have_keys = None, True
        for command, words in commands:
            slot = self.slot_of_call(command, words)
            if slot == NO_SLOT:
                all_have_keys = False
            elif slot == CROSS_SLOT or common not in (None, slot):
                raise CrossSlot
            else:
                common = slot
        return common, all_have_keys

    # When a command arrives

    def admit(self, caller: Caller, command: GatedCommand, words: Words) -> Verdict:
        """The gate's verdict on a command that is not simply in a served slot."""
        if caller.is_nested:
            return None if self._script_slot is None else self._admit_nested(command.spec, words)
        if caller.is_resuming:
            return None
        if self.state is None or not self.state.cluster:
            return self._admit_early(caller, command)

        name, spec = command.name, command.spec
        slot = self.slot_of_call(command, words)
        if slot == NO_SLOT:
            # If a group stays silent, the map lists it anyway: clients refuse one that has gaps.
            is_early = bool(self.topology.awaited) and _shows_map(name, words)
            if is_early and self._wait(caller, self._not_joined()) is WAIT:
                return WAIT
            if name in self.commands or spec.grouping.keyspace == "flush":
                if caller.is_queueing:
                    return CommandError("Command not allowed inside a transaction")
            elif spec.grouping.refusal is None and self.route_of(spec) is None:
                self.gate.keyless.add(name)
            return unsupported(spec, words)
        if slot == CROSS_SLOT:
            return CrossSlot()

        status = self.table[slot]
        is_held = status == LEAVING and self.holds_clients
        if (status == HALTED or is_held) and not caller.is_queueing:
            # A waiting command holds up its connection. So the wait counts from the start of the
            # freeze, and once that has lasted, each command is refused quickly.
            seconds = WAIT_SECONDS - (self.gate.clock() - self._frozen_at) * (status == HALTED)
            moving = TryAgain(f"slot {slot} is moving to another group")
            return self._wait(caller, moving, max(seconds, BRIEF_WAIT_SECONDS))

        # This node may be behind its own group. Then a redirection would bounce back, so the
        # command goes on to the check that sees current data.
        may_be_ours = status == ARRIVING or self.topology.owners[slot] == self.state.number
        if status < ARRIVING or (
            (may_be_ours or self.gate.startup) and not command.spec.admission.needs_data
        ):
            return None
        error = self.topology.redirect(slot)
        is_awaited = self.topology.owners[slot] in self.topology.awaited
        return self._wait(caller, error) if is_awaited else error

    def _admit_early(self, caller: Caller, command: GatedCommand) -> Verdict:
        uses_data = command.read or command.write
        if not uses_data and (self.gate.startup is not None or not caller.is_client):
            return None  # the gate's rules for a starting node have allowed it
        if command.spec.admission.before_joining:  # the group does not know the cluster's users yet
            return None
        return self._wait(caller, self._not_joined())

    def _wait(self, caller: Caller, error: RaftException, seconds: float = WAIT_SECONDS) -> Verdict:
        if self.gate.closed is not None or not caller.wait_seconds:
            return self.gate.closed or error
        return self.gate.wait(caller, error, seconds)

    def unknown(self, words: Words) -> RaftException | None:
        """The redirection for a command that this node lacks, if group 0 has it."""
        if not words or self.state is None or self.state.number == FIRST:
            return None
        return self.topology.redirect_machine(unpinned(str(words[0]).lower()))

    # When a command runs

    def check(self, slot: int) -> None:
        """Raise RaftException unless commands on this slot may run here now.

        A command that was overtaken by the freeze of its slot is sent to this group's own leader.
        Every cluster client follows that at once, and then waits there for the outcome.
        """
        if slot == CROSS_SLOT:
            raise CrossSlot
        if slot != NO_SLOT and (error := self.refusal(slot)):
            raise error

    def refusal(self, slot: int) -> RaftException | None:
        """The error that `check` would raise for one slot. A cluster of one group has none."""
        is_served = self.state is None or self.table[slot] <= LEAVING
        return None if is_served else self.topology.redirect(slot)

    def serves(self, key: object) -> bool:
        """Whether commands on this key may run here now."""
        return self.table[slot_of(key)] <= LEAVING

    def run_write(self, name: str, run: Handler, node: Context, words: Words) -> object:
        """Run a write, and record what it did if this node is copying its keys."""
        touched = self.touched
        if touched is None:
            return run(node, words)

        keys = [key for key in keys_of(name, words) if self.table[slot_of(key)] == LEAVING]
        if keys and name == ONCE:  # the write that it wraps comes here too
            touched.sessions[session_of(words)] = None
        keys = [key for key in keys if not isinstance(key, (list, dict))]  # those are no keys
        if not keys or name == ONCE:
            return run(node, words)

        for key in keys:  # an undo takes back what we record here
            self.store.journal.on_undo(touched.touch, key)
        given = list(words)
        try:
            result = run(node, words)
        except RaftException as error:
            touched.record(node.store, name, given, keys, error)
            raise
        except BaseException:
            for key in keys:
                touched.touch(key)
            raise
        touched.record(node.store, name, given, keys, result)
        return result

    def run_script(self, name: str, run: Handler, node: Context, words: Words) -> object:
        """Run a script's command, and keep its calls in the slot of its keys."""
        if self.runs_handler:  # it stays in the slot of the handler that has called it
            return run(node, words)
        slot = self.slot(name, words)
        self.check(slot)
        self._confine_script(slot)
        try:
            return run(node, words)
        finally:
            self._confine_script(None)

    def run_handler(
        self, route: Route, writes: bool, run: Handler, node: Any, words: Words
    ) -> object:
        """Run a program's function whose slot has been checked, and keep it in that slot."""
        if self.runs_handler:
            return run(node, words)

        slot, touched = route.slot(words), self.touched
        self._confine_script(slot)
        if writes and touched is not None and self.table[slot] == LEAVING:
            self._guard.begin(slot, touched.touch)
        else:
            self._guard.begin(slot, None)
        self.runs_handler = True

        try:
            result = run(node, words)
            if type(result) is Wait:
                for key in result.keys:
                    self._guard.check(key)
            return result
        finally:
            self.runs_handler = False
            self._guard.end()
            self._confine_script(None)

    def run_function(self, spec: CommandSpec, run: Handler, node: Any, words: Words) -> object:
        """Run a built-in command's function, which a handler has fetched from the table."""
        if self.runs_handler:
            error = self._admit_nested(spec, words)
            if error is not None:
                raise error
        return run(node, words)

    def _confine_script(self, slot: int | None) -> None:
        """Set the slot of the running script: NO_SLOT before its first key, None at its end."""
        before, self._script_slot = self._script_slot, slot
        if before is not None and before != NO_SLOT:
            self._script_table[before] = ELSEWHERE
        if slot is not None and slot != NO_SLOT:
            self._script_table[slot] = self.table[slot]

    def _admit_nested(self, spec: CommandSpec, words: Words) -> RaftException | None:
        """Keep a script or handler in one slot. It can store errors, so they name no address."""
        name = spec.name
        if spec.grouping.keyspace and spec.grouping.refusal is None:
            if self.runs_handler:
                return CrossSlot(f"with several groups, a handler cannot call {name.upper()}")
            return CommandError(f"{name.upper()} is not allowed from scripts in cluster mode")

        error, slot = unsupported(spec, words), self.slot(name, words)
        if error is not None or slot == NO_SLOT:
            return error
        if slot == CROSS_SLOT or self._script_slot not in (NO_SLOT, slot):
            if self.runs_handler:
                return self._stray_key_error(keys_of(name, words))
            return CommandError("Script attempted to access keys that do not hash to the same slot")
        if self.table[slot] > LEAVING:
            return CommandError("Script attempted to access a non local key in a cluster node")

        self._confine_script(slot)
        if name not in self.gate.script_routes and spec.grouping.refusal is None:
            self.gate.script_routes[name] = make_route(name, self._script_table)
        return None

    def _stray_key_error(self, keys: list[object]) -> RaftException:
        """The error that names the first of these keys outside the running handler's slot."""
        try:
            for key in keys:
                self._guard.check(key)
        except CrossSlot as error:
            return error
        return CrossSlot()

    def _expired(self, key: object, database: int = 0, fields: list[Any] | None = None) -> bool:
        """Whether clients must not hear of what has expired, because another group has the key."""
        status = self.table[slot_of(key)]
        touched = self.touched
        if touched is not None and (status == LEAVING or key in touched.followed):
            # Its copy lives a little longer, and must not return.
            touched.expired(key, database, fields)
        return status >= ARRIVING
