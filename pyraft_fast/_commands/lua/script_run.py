"""`redis.call`: which commands a script may call, and what they cost."""

import copy
import functools
from collections.abc import Callable
from typing import Any, Final

from pyraft_fast._commands.acl.permissions import CommandPermissions
from pyraft_fast._commands.acl.run_as import may_call
from pyraft_fast._commands.acl.scope import Scope, run_in_scope, scope_signature
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data import pubsub
from pyraft_fast._commands.data.costs import (
    BOUNDED_PRICES,
    COMMAND_STEPS_MAX,
    GROUP_STEPS,
    each_argument,
    size_of,
)
from pyraft_fast._commands.data.data_commands import MODULES
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.gate import GatedCommand, out_of_memory
from pyraft_fast._commands.growth import may_grow
from pyraft_fast._commands.lua.caller import UNKNOWN, ScriptCaller
from pyraft_fast._commands.lua.engine import ReplyJournal
from pyraft_fast._commands.lua.repeatable import ScriptScans, check_object, memory_usage
from pyraft_fast._commands.notifications.observing import with_events, with_uses
from pyraft_fast._commands.spec import READ, CommandSpec, level_of
from pyraft_fast._commands.syntax import NO_KEYS, ONE_KEY, UNLIMITED, Keys
from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._runtime.compiled import mypyc_attr
from pyraft_fast._store import rules
from pyraft_fast._store.selection import run_in_other_database, select
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import (
    Handler,
    Words,
)
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status

_WRITER: Final = ScriptCaller(may_write=True)
_READER: Final = ScriptCaller(may_write=False)
# It tells a handler's scope where the key is.
_USAGE: Final = CommandSpec(
    "memory|usage",
    source=Source.BUILT_IN,
    keys=Keys(2, 2, 1),
    permissions=CommandPermissions(access=""),
)
_EXACT_INT_MAX: Final = 2**53  # in a Lua number
# Which word of a command is an offset in the string at its key.
OFFSET_PLACES: Final = {
    **dict.fromkeys(["getbit", "setbit", "getrange", "substr", "setrange", "bitcount"], 2),
    "bitpos": 3,
    "bitfield": 4,
    "bitfield_ro": 4,
}
_WAIT: Final[type] = Wait  # mypyc looks an imported name up at each use


@mypyc_attr(allow_interpreted_subclasses=True)
class ScriptRun(ReplyJournal):
    """Runs the commands of one script, for `redis.call`."""

    def __init__(self, context: Context, may_write: bool, user: User | None) -> None:
        store = context.store
        super().__init__(store.level)
        self._gate: Any = context.command_gate
        self._admit_at_gate: Any = self._gate.admit
        self._reset_run(context, store, may_write, user)

    def _reset_run(
        self, context: Context, store: Store, may_write: bool, user: User | None
    ) -> None:
        """Set all that belongs to one script, or that may have changed since the previous one."""
        self._store = store
        self._own = self._context = context  # SELECT changes `_context`
        self._may_write = may_write
        self.is_logged = may_write  # its outcome is compared, and it can be suspended
        self.is_out_of_memory = False  # its node is full, and it has not written yet
        self.has_written = False
        self._user = user  # None if unrestricted
        self._caller: Any = _WRITER if may_write else _READER
        if user is not None:
            self._caller = ScriptCaller(may_write, (users_of(store), user, self.level))

        self._has_subscribers = store.channels.has_event_subscribers  # the quicker test first
        if self._has_subscribers:
            self._has_subscribers = store.changes.has_subscribers
        self._tracks_uses: bool = store.changes.tracks_uses
        self._on_read: Any = store.changes.on_read
        self._is_moving = False
        if may_write:
            router: Any = self._gate.router  # a `_server.groups.router.Router`, or None
            self._is_moving = router is not None and router.touched is not None
        self._scans: dict[int | str, ScriptScans] | None = None  # by database, from the first scan

    def _is_too_new(self, name: str) -> bool:
        """Whether nodes of this level may not know a command."""
        return level_of(name.lower()) > self.level

    def _admit(self, words: list[str]) -> ScriptCommand:
        """Look up a command. Raises RaftException unless this script may run it."""
        command = SCRIPT_COMMANDS.get(words[0]) or SCRIPT_COMMANDS.get(words[0].lower())
        if command is None or command.level > self._store.level:
            if self._is_too_new(words[0]):
                raise CommandError(UNKNOWN)
            raise self._gate.admit(self._caller, None, words)
        self._check_permission(command, words)
        if self._may_write:
            self._check_repeatable(command, words)
        if self.is_out_of_memory and command.is_write:
            self._check_memory(command, words)
        return command

    def _check_memory(self, command: ScriptCommand, words: list[str]) -> None:
        if may_grow(command.spec, self._context, words):
            raise out_of_memory()
        if command.spec.docs.group != "pubsub":
            self.is_out_of_memory = False  # a later refusal would leave its work half done

    def _check_permission(self, command: ScriptCommand, words: list[str]) -> None:
        # Without a user's rules, only a write can be denied.
        caller = self._caller if command.is_write or self._user is not None else _WRITER
        verdict = self._admit_at_gate(caller, command.gated, words)
        if verdict is not None:
            raise verdict

    def _check_repeatable(self, command: ScriptCommand, words: list[str]) -> None:
        if command.name == "object":
            check_object(words)

    def call(self, words: list[str]) -> object:
        """Run a command and note its cost in `steps`. Raises RaftException."""
        command = self._admit(words)
        return self._without_rounding(command, self._run_priced(command, words))

    def _without_rounding(self, command: ScriptCommand, reply: object) -> object:
        if command.returns_elements and _has_long_int(reply) and self.level >= rules.TYPED_NUMBERS:
            return _with_digits(reply)
        return reply

    def _run_priced(self, command: ScriptCommand, words: list[str]) -> object:
        self.steps = 0
        if command.steps:
            self._charge(command, command.steps)
        if command.pads:
            before = size_of(self._context, words[1])
            reply = self._run(command, words)
            self._charge(command, size_of(self._context, words[1]) - before)
            return reply
        if command.price is None:
            return self._run(command, words)
        try:
            reply = self._run(command, words)
        except CommandError:
            self._charge(command, command.price(self._context, words, None))
            raise
        self._charge(command, command.price(self._context, words, reply))
        return reply

    def _charge(self, command: ScriptCommand, steps: int) -> None:
        self.steps += min(steps, COMMAND_STEPS_MAX)

    def _scan(self, context: Context, words: Words) -> object:
        if self._scans is None:
            self._scans = {}
        scans = self._scans.setdefault(self._store.number, ScriptScans(self._store))
        command = SCRIPT_COMMANDS[words[0].lower()]
        reply = scans.run(command.function, context, words)
        self._charge(command, scans.steps)
        return reply

    def _in_scope_of(
        self, user: User, spec: CommandSpec, words: list[str], function: Handler
    ) -> Handler:
        """Make a command that lists keys leave out those that the user may not read."""
        signature = scope_signature(user, spec, words)
        if not signature or not entry_allows(rules.SCOPED_KEYS):
            return function
        scope = Scope(signature, users_of(self._store).denied_to_script)
        return functools.partial(run_in_scope, self._context, scope, False, function)

    def _run(self, command: ScriptCommand, words: list[str]) -> object:
        if command.is_outcome and self.level >= rules.DIGESTED_BYTES:
            self._store.outcome.add_words(words)
        elif command.is_outcome:
            self._store.outcome.add(words)
        if command.selects:
            self._context = select(self._context, words[1])
            self._store = self._context.store

        function = command.function
        if command.pages and self._may_write:
            function = self._scan
        if self._user is not None and command.spec.permissions.lists_names:
            function = self._in_scope_of(self._user, command.spec, words, function)
        if self._has_subscribers:
            function = with_events(self._store.changes, command.spec, function)
        if self._tracks_uses:  # many scripts build their keys instead of naming them in KEYS
            function = with_uses(self._store.changes, command.spec, function)
        if self._on_read is not None and not command.is_write:
            self._on_read(command.spec, words)
        # A slot move must copy what the script writes, and only its calls show what that is.
        if self._is_moving and command.is_write:
            function = functools.partial(self._gate.router.run_write, command.name, function)

        if self._context is not self._own and self._may_write:
            reply: Any = run_in_other_database(self._context, function, words)
        else:
            reply = function(self._context, words)
        if command.changes_data:
            self.has_written = True
        # A script cannot wait, so a blocking command answers at once.
        is_wait = type(reply) is _WAIT
        return reply.at_once if is_wait else reply

    def may_call(self, words: list[str]) -> bool:
        """See `ReplyJournal`."""
        if self._is_too_new(words[0]):
            raise ValueError("Invalid command passed to redis.acl_check_cmd()")
        return may_call(self._user, words)

    def end(self) -> None:
        """Release what may be large, since this object stays until the next script."""
        self._scans = None

    def draw(self) -> int:
        """See `ReplyJournal`.

        Reads use the node's generator too, since no state depends on them.
        """
        return int(self._context.random.getrandbits(48))


def _has_long_int(reply: object) -> bool:
    """Whether Lua would round a number that a handler has stored, such as a time in nanoseconds."""
    if isinstance(reply, list):
        return any(type(part) is not str and _has_long_int(part) for part in reply)
    return type(reply) is int and not -_EXACT_INT_MAX <= reply <= _EXACT_INT_MAX


def _with_digits(reply: object) -> object:
    """A copy of a reply that has such numbers as text, which is how Redis would have them."""
    if isinstance(reply, list):
        twin = copy.copy(reply)  # its class may say that it is a map
        twin[:] = [_with_digits(part) for part in reply]
        return twin
    return str(reply) if _has_long_int(reply) else reply


def _do_ping(context: Context, words: Words) -> object:
    return words[1] if len(words) > 1 else Status("PONG")


def _do_time(context: Context, words: Words) -> list[str]:
    seconds, microseconds = divmod(context.store.moment_us, 1_000_000)
    return [str(seconds), str(microseconds)]


def _publish(handler: Handler) -> Handler:
    """Make PUBLISH return 0 in scripts, since subscriber counts differ from node to node."""

    def publish(context: Context, words: Words) -> int:
        handler(context, words)
        return 0

    return publish


def _at_once(spec: CommandSpec, blocks: Callable[[Words], bool]) -> Handler:
    """The command's function, but it refuses its BLOCK option at older levels."""

    def run(context: Context, words: Words) -> object:
        if blocks(words) and not context.store.allows(rules.SCRIPTED_WAITS):
            raise CommandError(f"{words[0]} command is not allowed with BLOCK option from scripts")
        return spec.function(context, words)

    return run


def _callable() -> list[ScriptCommand]:
    """The commands that scripts may call. Some differ from those of clients."""
    commands = []
    for spec in [spec for module in MODULES for spec in module.COMMANDS.values()]:
        if spec.blocking.waits_if is not None:
            commands.append(ScriptCommand(spec, _at_once(spec, spec.blocking.waits_if), spec.level))
        else:
            level = rules.SCRIPTED_WAITS if spec.is_blocking else spec.level
            commands.append(ScriptCommand(spec, spec.function, level))
    for spec in pubsub.COMMANDS.values():
        if spec.write:
            commands.append(ScriptCommand(spec, _publish(spec.function), spec.level))
    own = [
        CommandSpec("ping", _do_ping, READ, 1, 2),
        CommandSpec("echo", lambda _, words: words[1], READ, 2, 2),
        CommandSpec("memory", memory_usage, READ, 2, level=3, subcommands={"usage": _USAGE}),
        CommandSpec("time", _do_time, READ),
        CommandSpec("select", lambda _, words: Status("OK"), READ, 2, 2),  # see `ScriptRun`
    ]
    return commands + [ScriptCommand(spec, spec.function, spec.level) for spec in own]


class ScriptCommand:
    """The fields of a spec that every `redis.call` reads, in a form that mypyc compiles."""

    def __init__(self, spec: CommandSpec, function: Handler, level: int) -> None:
        """`function` runs the command in a script, which may call it from `level` on."""
        self.spec, self.name, self.level = spec, spec.name, level
        self.function: Handler = function
        # A script can store an error's text, so those of DBSIZE and RANDOMKEY must not change.
        words_max = spec.words_max if spec.words_max > 1 else UNLIMITED
        self.gated: Any = GatedCommand.of(spec, words_max)
        self.is_write: bool = spec.write

        charges, find_keys = spec.charges, spec.permissions.find_keys
        self.steps = GROUP_STEPS.get(spec.docs.group, 0)
        steps = charges.argument_steps
        self.price = each_argument(steps) if steps else charges.price
        self.is_bounded = bool(steps) or charges.price in BOUNDED_PRICES
        self.pads, self.pages = charges.pads, charges.pages
        self.edits_at_match = spec.name in ("lrem", "linsert")
        self.offset_place = OFFSET_PLACES.get(spec.name, 0)
        self.selects = spec.name == "select"

        self.changes_data: bool = self.is_write and spec.docs.group != "pubsub"
        self.has_keys = spec.data_keys != NO_KEYS or find_keys is not None
        self.has_one_key = spec.data_keys == ONE_KEY and find_keys is None
        self.has_only_keys = spec.data_keys == Keys(1, -1, 1) and find_keys is None
        self.reads_unnamed_keys = bool(
            spec.permissions.has_any_key or spec.permissions.pattern_option
        )
        self.may_create: bool = self.changes_data and spec.name not in ("del", "unlink")
        self.returns_elements: bool = spec.docs.group in ("list", "hash") and spec.name != "hincrby"
        self.may_convert: bool = self.is_write and spec.docs.group in ("list", "hash")
        self.lists_keys = spec.grouping.keyspace in ("list", "page")
        self.moves_keys = spec.name in ("rename", "renamenx", "move", "copy", "swapdb")
        self.is_outcome = self.selects or spec.write  # it decides what the script changes

    def keys_in(self, words: list[str]) -> list[str]:
        """The keys that a call names. If its arguments are invalid, the handler reports that."""
        find_keys = self.spec.permissions.find_keys
        try:
            if find_keys is None:
                return self.spec.keys.of(words)
            return [key for key, _ in find_keys(words)]
        except CommandError:
            return []


SCRIPT_COMMANDS: Final = {command.name: command for command in _callable()}
SCRIPT_COMMANDS.update(
    {name.upper(): command for name, command in SCRIPT_COMMANDS.items()}
)  # as most scripts write them
