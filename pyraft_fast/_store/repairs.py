"""The record of repairs, and the commands that they have suspended. Both are replicated state.

A handler that is not deterministic leaves different data on different nodes. A *repair* ends that:
a log entry declares whose data count, and the other nodes load them (`_server.repair`). Further
calls could cause one repair after another, so the command can be *suspended*: all nodes refuse it
until its code changes, or an operator sends RAFT.REPAIR RESUME. `Repairs.record` decides on that.
The dispatch table and the commands that run scripts ask `refusal`.

A command may differ only because a rolling restart is changing a setting that it reads. So a
suspension records the two *sides* of the difference, with the time at which each node had started:

    nodes 1 and 2    WINDOW=60     they are restarted if the rollout goes on
    node 3           WINDOW=120    it is restarted if the rollout is undone

Once all nodes of either side have been restarted, the settings may agree, and the leader ends the
suspension. Ending it at any restart would cost another repair while node 2 still differs from 3.

Earlier releases also find differences in a full check (`full_checks`), some time after handlers
have used a value. Their entries then name the handlers that may have caused it, as *suspects*.
"""

import json
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Final, NamedTuple, NoReturn, Protocol

from pyraft_fast._store import rules
from pyraft_fast._store.agreement import HandlerVersion
from pyraft_fast._store.full_checks import FULL_CHECK, FullChecks
from pyraft_fast._store.interfaces import Database, NamedDatabases
from pyraft_fast._store.script_limits import clear_stops, stopped_scripts
from pyraft_fast.errors import CommandError

REPAIR: Final = "repair"  # the name of the entry
RESUME: Final = "resume"  # the name of the entry that ends one suspension
RECORD: Final = "repair:record"  # the named store with the count of repairs, and the suspects
SUSPENDED: Final = "repair:suspended"  # the named store with a `Suspension` for each command
SUSPENDED_MAX: Final = 1000  # with more suspensions, the oldest one ends
# A prefix of keys in RECORD: "differed pay" holds the time at which `pay` became a suspect.
SUSPECT: Final = "differed "
RECURS_MS: Final = 3_600_000  # a command that differs twice within this time is suspended
SCRIPTS: Final = ("script ", "function ")  # how the names of Lua code begin
type Side = dict[str, int]  # when each of its nodes had started, in ms by its own clock


class Suspension(NamedTuple):
    """The stored record of a suspended command.

    `code` identifies the version that differed; it is the result of `Repairs._code_of`. `sides` has
    the two sets of nodes that disagreed, and is empty below level 10.
    """

    code: str
    sides: Sequence[Side]

    def encode(self) -> str:
        return f"{self.code}\n{json.dumps(self.sides, sort_keys=True)}" if self.sides else self.code

    @classmethod
    def decode(cls, stored: str) -> Suspension:
        code, _, sides = stored.partition("\n")
        return cls(code, json.loads(sides) if sides else ())


class Declaration(NamedTuple):
    """The words of a REPAIR entry: only the data that node `nid` had at entry `at` count."""

    number: int  # of this repair; of two entries with one number, the first takes effect
    # The entry is ignored after this time, so that a node that was cut off cannot overrule the
    # others an hour later.
    deadline_ms: int
    nid: str
    at: int
    # The running totals of the digests on node `nid` at entry `at`. Each node compares its own
    # totals with them, and must load the declared data if they differ.
    sums: list[int]
    is_majority: bool  # true if a majority of the nodes had those data
    culprit: str  # the handler or script that differed, FULL_CHECK or ""; see `Repairs.record`
    text: str  # what happened, for the operator
    suspects: Sequence[str] = ()  # for FULL_CHECK, the write handlers that had fetched the key
    sides: Sequence[Side] = ()

    def words(self) -> list[Any]:
        """The entry."""
        return [REPAIR, *self]


class RepairedDatabases(NamedDatabases, Protocol):
    """The members of `Databases` that repairs need."""

    full_checks: FullChecks

    def selectable(self) -> Iterator[Database]: ...


def nothing_to_accept() -> NoReturn:
    """Refuse RAFT.ACCEPT, because there is nothing to accept.

    A restarted node applies its log again, and an edited handler may then give other results than
    it did at first. With that command, an operator declares the new results valid.
    """
    raise CommandError("this node has no new results to accept")


class Repairs:
    """Reads and changes the stores RECORD and SUSPENDED.

    `clear`, `prune` and `resume` carry out the subcommands of RAFT.REPAIR with those names.
    """

    def __init__(self, databases: RepairedDatabases) -> None:
        self._databases = databases
        self.on_entry: Callable[[Declaration], None] = lambda declaration: None
        self.accept: Callable[[], None] = nothing_to_accept  # for RAFT.ACCEPT

    def attach_node(
        self, *, on_entry: Callable[[Declaration], None], accept: Callable[[], None]
    ) -> None:
        """Have `on_entry` called for each repair."""
        self.on_entry = on_entry
        self.accept = accept

    def _get(self, store: str, key: str) -> Any:
        # Test first, since `enter` would create the store.
        return self._databases.enter(store).data.get(key) if store in self._databases else None

    def _put(self, name: str, key: str, value: object) -> None:
        self._databases.change(name, REPAIR, lambda store: store.put(key, str(value)))

    @property
    def count(self) -> int:
        """How many repairs there have been."""
        return int(self._get(RECORD, "count") or 0)

    def record(self, declaration: Declaration) -> None:
        """Count a repair, and suspend the command that caused it or mark it as a suspect.

        If no majority had the same data, the command is suspended at once. Otherwise it becomes a
        suspect, and is suspended if it differs again within `RECURS_MS`. The handlers that a full
        check names get that second chance too, since only one of them may be to blame.

        Below `rules.RECURRING_DIFFERENCES`, any named culprit is suspended at once; the declaring
        node names none there if it has a majority. FULL_CHECK is no command, and is never
        suspended. Nothing reads the time that we note for it, but it is part of the data.
        """
        self._put(RECORD, "count", declaration.number)
        self._put(RECORD, "last", declaration.text)

        culprit, level = declaration.culprit, self._databases.enter(0).level
        gets_second_chance = declaration.is_majority and level >= rules.RECURRING_DIFFERENCES
        is_unattributed = culprit == FULL_CHECK  # it cannot tell which handler is to blame
        if is_unattributed or (culprit and gets_second_chance and not self.is_suspect(culprit)):
            self._suspect(culprit)
        elif culprit:
            self._suspend(culprit, declaration.sides)

        for name in declaration.suspects:
            if self.is_suspect(name):
                self._suspend(name, declaration.sides)
            else:
                self._suspect(name)
        self.on_entry(declaration)

    def _suspend(self, name: str, sides: Sequence[Side]) -> None:
        self._put(SUSPENDED, name, Suspension(self._code_of(name), sides).encode())
        for oldest in list(self._databases.enter(SUSPENDED).data)[:-SUSPENDED_MAX]:
            self._databases.enter(SUSPENDED).delete(oldest)
        self._renew_commands()

    def is_suspect(self, name: str) -> bool:
        """Whether a command has differed so recently that another difference would suspend it."""
        at = self._get(RECORD, SUSPECT + name)
        return at is not None and int(at) > self._databases.enter(0).now_ms - RECURS_MS

    def _suspect(self, name: str) -> None:
        """Note that a command has differed now, and drop the notes that are too old to matter."""
        for key in list(self._databases.enter(RECORD).data):
            if key.startswith(SUSPECT) and not self.is_suspect(key.removeprefix(SUSPECT)):
                self._databases.enter(RECORD).delete(key)
        self._put(RECORD, SUSPECT + name, self._databases.enter(0).now_ms)

    def clear(self) -> None:
        """Mark the repairs so far as seen by the operator, and forget the stopped scripts.

        Those are the scripts whose step budgets were capped after they ran out (`script_limits`).
        """
        self._put(RECORD, "cleared", self.count)
        clear_stops(self._databases)

    def prune(self) -> None:
        """Remove the values that make snapshots fail."""
        for store in self._databases.selectable():
            for key in self._databases.full_checks.prune(store):
                store.touch(key)  # the value has changed, so a WATCH on it must fail

    def resume(self) -> None:
        """Lift all suspensions."""
        self._databases.change(SUSPENDED, REPAIR, lambda store: store.flush())
        self._renew_commands()

    def suspensions(self) -> dict[str, Suspension]:
        """All suspensions by command, including those whose command has other code now."""
        names = self._databases.enter(SUSPENDED).data if SUSPENDED in self._databases else ()
        return {name: Suspension.decode(self._get(SUSPENDED, name)) for name in list(names)}

    def end_suspension(self, name: str, encoded: str) -> None:
        """Lift a suspension if it is still `encoded`. A late entry must not lift a newer one."""
        if self._get(SUSPENDED, name) == encoded:
            self._databases.change(SUSPENDED, REPAIR, lambda store: store.delete(name))
            self._renew_commands()

    def _renew_commands(self) -> None:
        """Apply the same agreement again, so that the dispatch table notices the suspensions."""
        main = self._databases.enter(0)
        main.agree(main.agreement)

    def _code_of(self, name: str, with_source: bool = True) -> str:
        """A text that changes when a handler's agreed version does, in any handler table.

        Without `with_source`, it omits the fingerprint that level 9 added.

        For Lua code it is always "[]". Its names are "script SHA" and "function NAME of SHA", so an
        edit gives it a new name, which is not suspended.
        """
        agreed = self._databases.enter(0).agreement.commands
        versions = []
        for key, meaning in sorted(agreed.items()):
            # The key is "pay", or "1:pay" in a further table.
            if not f":{key}".endswith(f":{name}"):
                continue
            if isinstance(meaning, HandlerVersion):
                versions.append(
                    (meaning if with_source else meaning.without_source()).known_fields()
                )
            else:
                # No version is agreed, and `meaning` has the ids of the nodes that lack it.
                versions.append([*meaning])
        return str(versions)

    def refusal(self, name: str) -> CommandError | None:
        """The error for a handler or script that is suspended, or None if it may run."""
        stored = self._get(SUSPENDED, name)
        if stored is None:
            return None

        code, sides = Suspension.decode(stored)
        # New code ends a suspension. An upgrade from level 8 adds a fingerprint to the same code,
        # and must not end it, so we also compare without that fingerprint.
        if code not in (self._code_of(name), self._code_of(name, False)):
            return None

        restart = "when the nodes have been restarted, " if sides else ""
        return CommandError(
            f"'{name}' is suspended, because it had different results on different nodes; it runs "
            f"again when its code has changed, {restart}or after RAFT.REPAIR RESUME"
        )

    def info(self) -> dict[str, Any]:
        """The fields about repairs in INFO."""
        names = self._databases.enter(SUSPENDED).data if SUSPENDED in self._databases else ()
        uncleared = self.count - int(self._get(RECORD, "cleared") or 0)
        return {
            "repairs_uncleared": uncleared,
            "last_repair": self._get(RECORD, "last") or "",
            "commands_suspended": [name for name in list(names) if self.refusal(name)],
            "values_unstorable": "; ".join([*self._databases.full_checks.faults.values()]),
            "scripts_stopped": stopped_scripts(self._databases),
        }
