"""The gate: the one place that decides whether a command may run now.

Every command passes `Gate.admit`, whether a client, a transaction, a script, a handler or the
program sends it. The senders differ only in their `Caller`.
"""

import time
from collections.abc import Callable
from enum import Enum
from typing import Any, Final, Protocol, TypeAlias

from pyraft_fast._base.refusals import UnknownCommand
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.envelope import is_probe, replace_inner
from pyraft_fast._commands.groups import GroupState, SiblingNodes
from pyraft_fast._commands.spec import CommandSpec
from pyraft_fast._commands.table import unknown_command
from pyraft_fast._native._routing import Route
from pyraft_fast._store.words import Handler, Words, arity_error
from pyraft_fast.errors import (
    SURELY_NOT,
    Ask,
    Loading,
    Moved,
    NoAuth,
    NoPerm,
    OutOfMemory,
    RaftException,
    Uncertain,
    failure_of_handler,
)


class Delay(Enum):
    """The verdict "ask again later"."""

    WAIT = "wait"


WAIT: Final = Delay.WAIT
Verdict: TypeAlias = RaftException | Delay | None  # with None, the command may run now
LOADING_WAIT_SECONDS: Final = 0.5  # a short load goes unnoticed; in a long one, clients move on
EVICTION_WAIT_SECONDS: Final = 4.0  # our clients take five seconds of silence for a dead node


class GatedCommand:
    """A command as the gate sees it.

    Its fields have the names and meanings of the spec's. They are copies of those that the gate
    reads for every call, since a C field is quicker. All others are read from `spec`.
    """

    def __init__(self, name: str, spec: CommandSpec, words_min: int, words_max: int) -> None:
        """A command that is neither a read nor a write, and has no checks of its own."""
        self.name = name
        self.spec = spec
        self.words_min = words_min
        self.words_max = words_max
        self.write = False
        self.read = False
        self.is_internal = False  # only the program may call it
        self.refusal: RaftException | None = None  # for example, some nodes lack the command
        self.grows: Callable[[Words], bool] | None = None  # whether it may take more memory
        # Finds the command that this one wraps. It may raise RaftException.
        self.unwrap: Callable[[Words], tuple[GatedCommand | None, Words]] | None = None
        # Checks the arguments of a write before the log, and completes them in place. It may raise.
        self.prepare: Callable[[list[Any]], None] | None = None
        self.route: Route | None = None  # with several groups, the quick test of its slot

    @staticmethod
    def of(spec: CommandSpec, words_max: int = 0) -> GatedCommand:
        """The command of a sender that runs the spec's function itself, as a script does."""
        command = GatedCommand(spec.name, spec, spec.words_min, words_max or spec.words_max)
        command.write = spec.write
        command.read = spec.read
        command.is_internal = spec.admission.is_internal
        return command


class Caller:
    """The properties of a sender that the gate checks. The defaults describe the program itself."""

    def __init__(
        self, wait_seconds: float = 0.0, is_nested: bool = False, is_resuming: bool = False
    ) -> None:
        self.wait_seconds = wait_seconds  # how long a command waits for the data to load
        self.is_nested = is_nested  # a script or handler, whose own command is already running
        self.is_client = False
        # A client of an additional worker, which calls from its own thread.
        self.is_table_client = False
        self.is_authenticated = True
        self.is_restricted = False  # then `denial` is asked
        self.is_queueing = False  # the caller is between MULTI and EXEC
        self.is_resuming = is_resuming  # its command was admitted before, and has waited for a key
        self.reads_locally = False  # its read level needs no other node
        self.deadline = 0.0  # when the current wait ends; the caller resets this for each request
        self.waits_since = 0.0

    def begin_queueing(self) -> None:
        self.is_queueing = True

    def end_queueing(self) -> None:
        self.is_queueing = False

    def read_level_changed(self, is_local: bool) -> None:
        self.reads_locally = is_local

    def may_wait(self, now: float, seconds: float) -> bool:
        """Begin a wait of so many seconds, unless one has begun. False once it is over."""
        if not self.deadline:
            self.waits_since = now
            self.deadline = now + seconds
        return now < self.deadline

    def malformed(self, command: GatedCommand | None, words: Words) -> RaftException:
        """The error for an unknown command, or for the wrong number of words."""
        if command is not None:
            return arity_error(command.name)
        error = unknown_command(words or [""])
        if self.is_nested or not words:  # a handler must see the same class in every release
            return error
        return UnknownCommand(str(error), str(words[0]))

    def login_error(self) -> RaftException:
        """The error for a command of a caller that has not logged in."""
        return NoAuth("Authentication required.")

    def denial(self, command: GatedCommand, words: Words) -> RaftException | None:
        """The error for a command that a restricted caller may not run."""
        return None


class Startup(Protocol):
    """The rules for clients while the node's users may be out of date."""

    def allows(self, words: Words, is_local_read: bool) -> bool:
        """Whether a command that needs no other node may run."""

    def refusal(self) -> tuple[RaftException, float]:
        """The error for all other commands, and how many seconds they wait before they get it."""


class RoutingRules(Protocol):
    """The rules of a cluster with several groups; see `_server.groups.router`."""

    @property
    def state(self) -> GroupState | None:
        """None in a cluster of one group."""

    @property
    def siblings(self) -> SiblingNodes | None:
        """None without `--groups`."""

    def admit(self, caller: Caller, command: GatedCommand, words: Words) -> Verdict: ...
    def unknown(self, words: Words) -> RaftException | None: ...
    def run_function(self, spec: CommandSpec, run: Handler, node: Any, words: Words) -> object: ...


class Gate:
    """The state of a node that commands depend on. Only the serving loop changes it."""

    def __init__(self) -> None:
        self.reset(time.monotonic)

    def reset(self, clock: Callable[[], float]) -> None:
        """Begin with no obstacle, as a node does at each start."""
        self.clock = clock
        self.startup: Startup | None = None
        self.router: RoutingRules | None = None
        self.scope: Any = None  # an `acl.scope.Scope`, while a signed command runs
        # The router fills these two, so that frequent commands need not ask it again.
        self.keyless: set[str] = set()  # commands that any group runs, except in a script
        self.script_routes: dict[str, Route] = {}  # these serve only the running script's slot
        self.closed: RaftException | None = None  # the node stops, or has left the cluster
        self.loading = False  # the data are incomplete
        self.is_full = False  # `maxmemory` is reached
        self.is_making_room = False  # it is reached, but the leader is evicting keys
        self.is_eviction_late = False  # a write has waited for that in vain
        self.paused_until = 0.0  # by CLIENT PAUSE
        self.pauses_all = False  # CLIENT PAUSE holds reads as well as writes
        self.holds_handlers = False

    def begin_startup(self, rules: Startup) -> None:
        self.startup = rules

    def end_startup(self) -> None:
        self.startup = None

    def begin_routing(self, router: RoutingRules) -> None:
        self.router = router

    def end_routing(self) -> None:
        self.router = None
        self.script_routes.clear()
        self.keyless.clear()

    def swap_scope(self, scope: Any) -> Any:
        """Judge nested commands by these rules, and return the former ones."""
        former, self.scope = self.scope, scope
        return former

    def close(self, error: RaftException) -> None:
        """Refuse the commands that need the cluster with this error, until `reopen`."""
        self.closed = error

    def set_memory(self, is_full: bool, is_making_room: bool) -> None:
        """Say whether memory is full here or on the leader, and whether eviction will mend that."""
        self.is_full = is_full
        self.is_making_room = is_making_room
        if not is_making_room:
            self.is_eviction_late = False

    def set_loading(self, is_loading: bool) -> None:
        """Hold the commands that need the data, or admit them again."""
        self.loading = is_loading

    def reopen(self) -> None:
        """Undo `close`."""
        self.closed = None

    def hold_handlers(self, holds: bool) -> None:
        """Make the writes of the program's handlers wait, whoever sends them, or let them pass."""
        self.holds_handlers = holds

    def admit(self, caller: Caller, command: GatedCommand | None, words: Any) -> Verdict:
        """Return None if the command may run now, WAIT, or the error that refuses it.

        `command` is None for an unknown name. A refused command has had no effect.
        """
        if self.startup is not None and caller.is_client:
            verdict = self._check_startup(self.startup, caller, command, words)
            if verdict is not None:
                return verdict
        if not caller.is_authenticated and (
            command is None or not command.spec.admission.before_auth
        ):
            return caller.login_error()
        # Most commands need none of the steps, so each is called only if it could object.
        if command is None or not command.words_min <= len(words) <= command.words_max:
            return self._malformed(caller, command, words)
        if command.refusal is not None or command.is_internal or caller.is_restricted:
            verdict = self._check_permission(caller, command, words)
            if verdict is not None:
                return verdict
        if command.unwrap is not None:
            return self._admit_wrapped(caller, command, words)
        if self.router is not None:
            route = command.route
            if caller.is_nested:
                route = self.script_routes.get(command.name)
            if route is not None:
                is_served = route.is_served(words)
            else:
                is_served = not caller.is_nested and command.name in self.keyless
            if not is_served:
                verdict = self.router.admit(caller, command, words)
                if verdict is not None:
                    return verdict
        # A script in the log runs on every node. If node 2 refused its SET for lack of memory
        # and node 1 did not, their data would differ. So one node's state counts only below.
        if caller.is_nested:
            return None if self.scope is None else self.scope.denial(command.spec, words)
        if self.closed is not None or self.loading or self.paused_until or self.holds_handlers:
            verdict = self._check_availability(caller, command, words)
            if verdict is not None:
                return verdict
        if (self.is_full or command.prepare is not None) and not caller.is_resuming:
            return self._check_memory_and_arguments(caller, command, words)
        return None

    def _malformed(self, caller: Caller, command: GatedCommand | None, words: Words) -> Verdict:
        if command is None and self.router is not None and caller.is_client:
            return self.router.unknown(words) or caller.malformed(command, words)
        return caller.malformed(command, words)

    def _check_permission(self, caller: Caller, command: GatedCommand, words: Words) -> Verdict:
        if command.refusal is not None:
            return command.refusal
        if command.is_internal and caller.is_client:
            return NoPerm(f"'{command.name}' is internal: only the node's own program may call it")
        if caller.is_restricted and command.unwrap is None:  # only the inner command needs it
            return caller.denial(command, words)
        return None

    def _check_availability(self, caller: Caller, command: GatedCommand, words: Words) -> Verdict:
        if caller.is_queueing:  # EXEC brings each command here again
            return None
        if command.write or command.read or command.spec.admission.needs_data:
            if self.closed is not None:
                return self.closed
            if self.loading:
                return self.wait(caller, still_loading(), caller.wait_seconds)
        if self.holds_handlers and command.write and command.spec.source is Source.HANDLER:
            return WAIT
        if self.paused_until and self._is_paused(caller, command, words):
            return WAIT
        return None

    def _check_memory_and_arguments(
        self, caller: Caller, command: GatedCommand, words: Words
    ) -> Verdict:
        """The last step, which a command takes only before its first run."""
        if self.is_full:
            verdict = self._check_memory(caller, command, words)
            if verdict is not None:
                return verdict
        if command.prepare is None or caller.is_queueing:
            return None
        return _prepare(command, words)

    def _check_memory(self, caller: Caller, command: GatedCommand, words: Words) -> Verdict:
        """All writes wait for eviction, since only running a script shows whether it grows."""
        if self.is_making_room and command.write:
            if caller.is_queueing:  # its EXEC waits
                return None
            if self.wait(caller, out_of_memory(), EVICTION_WAIT_SECONDS) is WAIT:
                return WAIT
            self.is_eviction_late = True
        return out_of_memory() if _may_grow(command, words) else None

    def _admit_wrapped(self, caller: Caller, wrapper: Any, words: Any) -> Verdict:
        """Judge RAFT.ONCE by the write inside it."""
        if is_probe(words) and not caller.is_nested:
            return self._admit_probe(caller, wrapper, words)
        try:
            command, inner = wrapper.unwrap(words)
        except RaftException as error:
            return error
        verdict = self.admit(caller, command, inner)
        if verdict is not None or caller.is_nested or caller.is_resuming:
            return verdict
        wrapper.prepare(words)  # while they still have the arguments that the caller has sent
        if command.prepare is not None:
            replace_inner(words, inner)
        return None

    def _admit_probe(self, caller: Caller, wrapper: Any, words: Any) -> Verdict:
        """With the deadline 0, RAFT.ONCE only asks for the answer to an earlier attempt.

        No refusal may pass for that answer: "unknown command" from this node says nothing about an
        attempt on another.
        """
        try:
            command, inner = wrapper.unwrap(words)
            verdict = self._check_probed(caller, command, inner)
        except RaftException as error:
            verdict = error
        if verdict is WAIT or isinstance(verdict, (*SURELY_NOT, Moved, Ask)):
            return verdict
        if verdict is not None:
            return Uncertain(f"the answer to this write cannot be looked up: {verdict.wire()}")
        wrapper.prepare(words)
        if command.prepare is not None:  # the log takes only prepared arguments
            blanks = [""] * (len(inner) - 1)
            replace_inner(words, [inner[0], *blanks])
        return None

    def _check_probed(self, caller: Caller, command: GatedCommand | None, words: Words) -> Verdict:
        """The write cannot run, so memory and arguments do not matter. The log checks its slot."""
        if command is None or not command.words_min <= len(words) <= command.words_max:
            return self._malformed(caller, command, words)
        verdict = self._check_permission(caller, command, words)
        if verdict is not None:
            return verdict
        return self._check_availability(caller, command, words)

    @property
    def mode(self) -> str:
        """The kind of server that clients should expect, as in HELLO."""
        return "standalone" if self.router is None else "cluster"

    def pause(self, seconds: float, pauses_all: bool) -> None:
        """Hold clients' writes, or all their commands. A pause in force is never weakened."""
        now = self.clock()
        self.pauses_all = pauses_all or (self.pauses_all and now < self.paused_until)
        self.paused_until = max(self.paused_until, now + seconds)

    def unpause(self) -> None:
        """End a pause."""
        self.paused_until = 0.0

    def unavailable(self) -> RaftException | None:
        """The reason why no command can use the data now, if there is one."""
        return self.closed or (still_loading() if self.loading else None)

    def _check_startup(
        self, startup: Startup, caller: Caller, command: GatedCommand | None, words: Words
    ) -> Verdict:
        is_read = command is not None and command.read
        needs_cluster = command is None or command.write or (is_read and not caller.reads_locally)
        if not needs_cluster and startup.allows(words, is_read):
            return None
        verdict = self.closed or self.wait(caller, *startup.refusal())
        # A transaction is refused as a whole, at EXEC. If we refused MULTI and caught up a moment
        # later, the commands behind it would run one by one.
        is_deferred = caller.is_queueing or (command is not None and command.name == "multi")
        return None if is_deferred and verdict is not WAIT else verdict

    def wait(self, caller: Caller, error: RaftException, seconds: float) -> Verdict:
        """Return WAIT until the caller has waited for `seconds`, and then `error`."""
        return WAIT if caller.may_wait(self.clock(), seconds) else error

    def _is_paused(self, caller: Caller, command: GatedCommand, words: Words) -> bool:
        if not (caller.is_client or caller.is_table_client):
            return False
        if self.clock() >= self.paused_until or self.closed is not None:
            if caller.is_client:
                self.unpause()
            return False
        is_unpause = command.spec.chosen_by(words).name == "client|unpause"
        return command.write or (
            self.pauses_all and not (is_unpause or command.spec.admission.before_auth)
        )


def _prepare(command: Any, words: Any) -> RaftException | None:
    try:
        command.prepare(words)
    except RaftException as error:
        return error
    except BaseException as error:  # a validator or a default factory may raise even SystemExit
        return failure_of_handler(command.name, error)
    return None


def _may_grow(command: GatedCommand, words: Words) -> bool:
    try:
        return command.grows is not None and command.grows(words)
    except RaftException:
        return False  # its handler will say what is wrong with the words


def still_loading() -> Loading:
    """The error for a command that needs the data before they are complete."""
    return Loading("the node is loading the data; try again soon")


def out_of_memory() -> OutOfMemory:
    """Redis' error for a command that may need more memory than is left."""
    return OutOfMemory("command not allowed when used memory > 'maxmemory'.")
