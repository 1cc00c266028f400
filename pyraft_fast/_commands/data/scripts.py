"""EVAL and its relatives. A script is one command in the log, and runs on every node.

Scripts may call built-in data commands but not a program's own, since nodes may differ in which of
those they have. Loaded scripts are replicated, so EVALSHA works on any node. Beyond
`SCRIPTS_BYTES_MAX` the oldest are dropped.
"""

from __future__ import annotations

import functools
import hashlib
import re
from collections.abc import Callable
from dataclasses import replace
from typing import Any, Final

from pyraft_fast._commands import growth
from pyraft_fast._commands.acl.run_as import may_call
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data import pubsub
from pyraft_fast._commands.data.data_commands import MODULES
from pyraft_fast._commands.gate import signature_of
from pyraft_fast._commands.lua.caller import READER, UNKNOWN, WRITER, ScriptCaller
from pyraft_fast._commands.lua.costs import COMMAND_STEPS_MAX, GROUP_STEPS, each_argument, size_of
from pyraft_fast._commands.lua.engine import FLAGS, LuaEngine, ReplyJournal
from pyraft_fast._commands.lua.repeatable import ScriptScans, check_object, memory_usage
from pyraft_fast._commands.spec import READ, Commands, CommandSpec, level_of, sub
from pyraft_fast._commands.state import rules
from pyraft_fast._commands.state.databases import run_apart, select
from pyraft_fast._commands.state.store import Context
from pyraft_fast._commands.syntax import ANY
from pyraft_fast._commands.words import (
    Handler,
    Reply,
    Words,
    arity_error,
    integer,
    option,
    raw,
    subcommand_error,
)
from pyraft_fast._limits import SCRIPTS_BYTES_MAX
from pyraft_fast.errors import CommandError, NoScript, NotBusy, RaftException
from pyraft_fast.protocol.replies import Status

COMMANDS: Final = Commands("scripting")

ENGINE: Final = LuaEngine()
SHORT_CHARS_MAX: Final = 4096  # the SHA-1 of scripts up to this length is cached
SHORT_MAX: Final = 256  # entries in that cache
SHEBANG: Final = re.compile(r"#!([^ \n]*)([^\n]*)")
HELP: Final = [
    "SCRIPT <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "EXISTS <sha1> [<sha1> ...]",
    "    Return information about the existence of the scripts in the script cache.",
    "FLUSH [ASYNC|SYNC]",
    "    Flush the Lua scripts cache. Very dangerous on replicas.",
    "LOAD <script>",
    "    Load a script into the scripts cache without executing it.",
    "HELP",
    "    Print this help.",
]


def sha_of(script: str) -> str:
    """Return the SHA-1 that names a script."""
    return _sha_of_short(script) if len(script) <= SHORT_CHARS_MAX else _digest(script)


def _digest(script: str) -> str:
    return hashlib.sha1(raw(script), usedforsecurity=False).hexdigest()


_sha_of_short: Final = functools.lru_cache(SHORT_MAX)(_digest)


class ScriptRun(ReplyJournal):
    """Runs the commands of one script, for `redis.call`."""

    def __init__(self, context: Context, may_write: bool, user: User | None) -> None:
        super().__init__(context.store.level)
        self._own = self._context = context  # SELECT changes `_node`
        self._store = context.store
        self._may_write = may_write
        self._user = user  # None if unrestricted
        self._gate: Any = self._store.databases.gate
        self._caller: Any = WRITER if may_write else READER
        if user is not None:
            self._caller = ScriptCaller(may_write, (self._store.databases.users, user, self.level))
        self._has_subscribers: bool = self._store.changes.has_subscribers
        router: Any = self._gate.router
        self._is_moving: bool = router is not None and router.touched is not None
        self._scans: dict[int | str, ScriptScans] = {}  # by database

    def _is_too_new(self, name: str) -> bool:
        """Whether nodes of this level may not know a command. Level 3's were never hidden."""
        return level_of(name.lower()) > max(self._store.level, rules.METERED_SCRIPTS)

    def _admit(self, words: list[str]) -> ScriptRow:
        """Look up a command. Raises RaftException unless this script may run it."""
        row = ROWS.get(words[0]) or ROWS.get(words[0].lower())
        if row is None or row.level > self._store.level:
            if self._is_too_new(words[0]):
                raise CommandError(UNKNOWN)
            raise self._gate.admit(self._caller, None, words)
        checked = words
        if row.has_newer_options and len(words) > 3 and not self._store.allows(rules.NEWER_SCRIPTS):
            if row.name != "set":
                raise self._caller.malformed(row.signature, words)  # before permissions and prices
            checked = [*words[:3], *(word for word in words[3:] if option(word) == "GET")]
        verdict = self._gate.admit(self._caller, row.signature, checked)
        if verdict is not None:
            raise verdict
        if row.pages and self._may_write and not self.is_metered:
            raise CommandError(
                f"{row.name.upper()} gives other pages on other nodes: only EVAL_RO and EVALSHA_RO "
                "may call it"
            )
        if row.name == "object" and self._may_write and self.is_metered:
            check_object(words)
        return row

    def call(self, words: list[str]) -> object:
        """Run a command and note its cost in `steps`. Raises RaftException."""
        row = self._admit(words)
        self.steps = row.steps
        if row.pads and self.is_metered:
            before = size_of(self._context, words[1])
            reply = self._run(row, words)
            self._charge(size_of(self._context, words[1]) - before)
            return reply
        if row.price is None or not self.is_metered:
            return self._run(row, words)
        try:
            reply = self._run(row, words)
        except CommandError:
            self._charge(row.price(self._context, words, None))
            raise
        self._charge(row.price(self._context, words, reply))
        return reply

    def _charge(self, steps: int) -> None:
        self.steps += min(steps, COMMAND_STEPS_MAX)

    def _scan(self, context: Context, words: Words) -> object:
        scans = self._scans.setdefault(self._store.number, ScriptScans(self._store))
        reply = scans.run(ROWS[words[0].lower()].function, context, words)
        self._charge(scans.steps)
        return reply

    def _run(self, row: ScriptRow, words: list[str]) -> object:
        if row.is_outcome:
            self._store.outcome.add(words)
        if row.selects:
            self._context = select(self._context, words[1])
            self._store = self._context.store
        function = row.function
        if row.pages and self._may_write:
            function = self._scan
        if self._has_subscribers:
            function = self._store.changes.with_events(row.spec, function)
        if self._is_moving and row.signature.write:
            function = functools.partial(self._gate.router.run_write, row.name, function)
        if self._context is not self._own and self._may_write:
            reply = run_apart(self._context, function, words)
        else:
            reply = function(self._context, words)
        return reply.at_once if isinstance(reply, Wait) else reply

    def may_call(self, words: list[str]) -> bool:
        """See `ReplyJournal`."""
        if self._is_too_new(words[0]):
            raise ValueError("Invalid command passed to redis.acl_check_cmd()")
        return may_call(self._user, words)

    def end(self) -> None:
        """See `ReplyJournal`."""
        super().end()
        self._scans.clear()

    def draw(self) -> int:
        """See `ReplyJournal`.

        Reads use the node's generator too, since no state depends on them.
        """
        return int(self._context.random.getrandbits(48))


def _do_ping(context: Context, words: Words) -> object:
    return words[1] if len(words) > 1 else Status("PONG")


def _do_time(context: Context, words: Words) -> list[str]:
    seconds, ms = divmod(context.store.wall_ms, 1000)
    return [str(seconds), str(ms * 1000)]


def _publish(handler: Handler) -> Handler:
    """Make PUBLISH return 0 in scripts, since subscriber counts differ from node to node."""

    def publish(context: Context, words: Words) -> int:
        handler(context, words)
        return 0

    return publish


def _at_once(spec: CommandSpec, blocks: Callable[[Words], bool]) -> CommandSpec:
    """The same command, but it refuses its BLOCK option at older levels."""

    def run(context: Context, words: Words) -> object:
        if blocks(words) and not context.store.allows(rules.SCRIPTED_WAITS):
            raise CommandError(f"{words[0]} command is not allowed with BLOCK option from scripts")
        return spec.function(context, words)

    return replace(spec, function=run)


def _callable() -> list[CommandSpec]:
    """The commands that scripts may call. Some differ from those of clients."""
    data = [spec for module in MODULES for spec in module.COMMANDS.values()]
    return [
        *(spec for spec in data if not spec.is_blocking),
        *(
            replace(spec, level=rules.SCRIPTED_WAITS)
            for spec in data
            if spec.is_blocking and spec.waits_if is None
        ),
        *(_at_once(spec, spec.waits_if) for spec in data if spec.waits_if is not None),
        CommandSpec("ping", _do_ping, READ, 0, 1),
        CommandSpec("echo", lambda _, words: words[1], READ, 1, 1),
        CommandSpec("memory", memory_usage, READ, 1, level=rules.METERED_SCRIPTS),
        CommandSpec("time", _do_time, READ),
        CommandSpec("select", lambda _, words: Status("OK"), READ, 1, 1),  # see `ScriptRun`
        *(
            replace(spec, function=_publish(spec.function))
            for spec in pubsub.COMMANDS.values()
            if spec.logged
        ),
    ]


class ScriptRow:
    """The fields of a spec that every `redis.call` reads, in a form that mypyc compiles."""

    def __init__(self, spec: CommandSpec) -> None:
        self.spec, self.name, self.level = spec, spec.name, spec.level
        self.function: Handler = spec.function
        # A script can store an error's text, so those of DBSIZE and RANDOMKEY must not change.
        self.signature: Any = signature_of(spec if spec.most else replace(spec, most=ANY))
        self.steps = GROUP_STEPS.get(spec.group, 0)
        self.price = each_argument(spec.argument_steps) if spec.argument_steps else spec.price
        self.pads, self.pages = spec.pads, spec.pages
        self.selects = spec.name == "select"
        # Below level 4, WITHSCORE and IFEQ must fail with the errors that older nodes give.
        self.has_newer_options = spec.name in ("zrank", "zrevrank", "set")
        self.is_outcome = self.selects or spec.logged  # it decides what the script changes


ROWS: Final = {spec.name: ScriptRow(spec) for spec in _callable()}
ROWS.update({name.upper(): row for name, row in ROWS.items()})  # as most scripts write them


def _read_shebang(script: str) -> tuple[str, bool]:
    """Strip a `#!lua` line. Return the rest, and whether the script may write."""
    found = SHEBANG.match(script) if script.startswith("#!") else None
    if found is None:
        return script, True
    engine, options = found.groups()
    if engine != "lua":
        raise CommandError(f"Unexpected engine in script shebang: #!{engine}")
    flags: set[str] = set()
    for part in options.split():
        name, _, value = part.partition("=")
        if name != "flags":
            raise CommandError(f"Unknown lua shebang option: {part}")
        flags.update(filter(None, value.split(",")))
    for flag in sorted(flags - FLAGS):
        raise CommandError(f"Unexpected flag in script shebang: {flag}")
    return script[found.end() :], "no-writes" not in flags


def _run(
    context: Context, sha: str, script: str, words: Words, user: User | None, may_write: bool
) -> object:
    count = integer(words[2])
    text, is_free = _read_shebang(script)
    return run(context, sha, text, count, words, may_write and is_free, user)


def run(
    context: Context,
    sha: str,
    text: str,
    count: int,
    words: Words,
    may_write: bool,
    user: User | None,
    function: str | None = None,
) -> object:
    """Run a script or library function. `count` is the command's number of keys.

    Its calls are checked against the rules of `user`, if there is one (`acl.run_as`).
    """
    if count > len(words) - 3:
        raise CommandError("Number of keys can't be greater than number of args")
    if count < 0:
        raise CommandError("Number of keys can't be negative")
    keys = [str(words[at]) for at in range(3, 3 + count)]
    arguments = [str(words[at]) for at in range(3 + count, len(words))]
    caller, name = ScriptRun(context, may_write, user), function or sha
    # A pipeline or transaction can put one endless script into a log entry thousands of times.
    # Only the first runs. Read-only scripts take no part, since they may run on one node alone.
    is_logged = may_write and caller.is_metered
    scripts, index = context.store.scripts, context.store.databases.enter(0).version
    if is_logged and scripts.is_runaway(name, index):
        raise CommandError("the script was not run: it has just exceeded its step limit")
    if is_logged:
        subject = f"function {function} of {sha}" if function else f"script {sha}"
        if refusal := context.store.databases.repairs.refusal(subject):
            raise refusal
        context.store.outcome.subject = subject
    try:
        reply = ENGINE.run(sha, text, keys, arguments, caller, function)
    finally:
        caller.end()
        if is_logged and caller.is_runaway:
            scripts.record_runaway(name, index)
    if isinstance(reply, RaftException):
        raise reply  # so that INFO counts it
    return reply


def _keep(context: Context, sha: str, script: str) -> None:
    scripts = context.store.scripts
    if sha in scripts:
        return
    size = len(script)
    if size > SCRIPTS_BYTES_MAX:
        raise CommandError(f"a script may have {SCRIPTS_BYTES_MAX} characters, this has {size}")
    scripts[sha] = script
    scripts.trim(SCRIPTS_BYTES_MAX)


@COMMANDS.write(
    "EVAL script numkeys [key ...] [arg ...]", "2.6.0", "Runs a script.", level=2,
    grows=growth.of_script, access="RW", runs_script=True,
)  # fmt: skip
def do_eval(context: Context, words: Words, user: User | None = None) -> object:
    script = str(words[1])
    sha = sha_of(script)
    if sha not in context.store.scripts:
        ENGINE.check(sha, _read_shebang(script)[0], context.store.level)
        _keep(context, sha, script)
    return _run(context, sha, script, words, user, may_write=True)


@COMMANDS.read(
    "EVAL_RO script numkeys [key ...] [arg ...]", "7.0.0", "Runs a script that only reads.",
    runs_script=True,
)  # fmt: skip
def do_eval_ro(context: Context, words: Words, user: User | None = None) -> object:
    script = str(words[1])
    return _run(context, sha_of(script), script, words, user, may_write=False)


def _found(context: Context, words: Words) -> tuple[str, str]:
    sha = str(words[1]).lower()
    script = context.store.scripts.get(sha)
    if script is None:
        raise NoScript("No matching script. Please use EVAL.")
    return sha, script


@COMMANDS.write(
    "EVALSHA sha1 numkeys [key ...] [arg ...]", "2.6.0", "Runs a loaded script.", level=2,
    grows=growth.of_loaded, access="RW", runs_script=True,
)  # fmt: skip
def do_evalsha(context: Context, words: Words, user: User | None = None) -> object:
    return _run(context, *_found(context, words), words, user, may_write=True)


@COMMANDS.read(
    "EVALSHA_RO sha1 numkeys [key ...] [arg ...]", "7.0.0", "Runs a loaded script that only reads.",
    runs_script=True,
)  # fmt: skip
def do_evalsha_ro(context: Context, words: Words, user: User | None = None) -> object:
    return _run(context, *_found(context, words), words, user, may_write=False)


SUBCOMMANDS: Final = (
    sub("LOAD script", "Loads a script, and returns its SHA-1."),
    sub("EXISTS sha1 ...", "Tells which scripts are loaded."),
    sub("FLUSH [ASYNC|SYNC]", "Forgets all scripts."),
    sub("KILL", "Refused; scripts end at their step limit."),
    sub("HELP", "Lists the subcommands."),
)  # fmt: skip


@COMMANDS.write(
    "SCRIPT <LOAD|EXISTS|FLUSH|KILL|HELP> [argument ...]", "2.6.0", "Manages loaded scripts.",
    level=2, grows=False, acl="", subcommands=SUBCOMMANDS,
)  # fmt: skip
def do_script(context: Context, words: Words) -> Reply:
    scripts, name, count = context.store.scripts, option(words[1]), len(words)
    if name == "LOAD" and count == 3:
        script = str(words[2])
        sha = sha_of(script)
        ENGINE.check(sha, _read_shebang(script)[0], context.store.level)
        _keep(context, sha, script)
        return sha
    if name == "EXISTS" and count >= 3:
        return [int(str(sha).lower() in scripts) for sha in words[2:]]
    if name == "FLUSH" and count <= 3:
        if count == 3 and option(words[2]) not in ("ASYNC", "SYNC"):
            raise CommandError("SCRIPT FLUSH only support SYNC|ASYNC option")
        scripts.clear()
        return Status("OK")
    if name == "KILL" and count == 2:
        raise NotBusy("No scripts in execution right now.")
    if name == "HELP" and count == 2:
        return HELP
    if name in ("LOAD", "EXISTS", "FLUSH", "KILL", "HELP"):
        raise arity_error(f"script|{name.lower()}")
    raise subcommand_error("script", words[1])
