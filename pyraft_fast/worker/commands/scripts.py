"""EVAL and its relatives. A script is one command in the log, and runs on every node.

Scripts may call built-in data commands but not a program's own, since nodes may differ in which of
those they have. Loaded scripts are replicated, so EVALSHA works on any node. Beyond
`SCRIPTS_BYTES_MAX` the oldest are dropped.
"""

from __future__ import annotations

import functools
import hashlib
import re
from typing import Any, Final

from pyraft_fast.errors import CommandError, NoScript, NotBusy
from pyraft_fast.limits import SCRIPTS_BYTES_MAX
from pyraft_fast.protocol.replies import Status
from pyraft_fast.worker import growth
from pyraft_fast.worker.acl.acting import may_call
from pyraft_fast.worker.commands import publishing
from pyraft_fast.worker.commands.data_commands import MODULES
from pyraft_fast.worker.data.databases import run_apart, select
from pyraft_fast.worker.data.store import Store
from pyraft_fast.worker.gate import Signature
from pyraft_fast.worker.lua.caller import READER, WRITER, ScriptCaller
from pyraft_fast.worker.lua.costs import COMMAND_STEPS_MAX, GROUP_STEPS, PADDING, PRICES, size_of
from pyraft_fast.worker.lua.engine import FLAGS, METERED_LEVEL, Engine, Journal
from pyraft_fast.worker.lua.repeatable import ScriptScans, check_object, memory_usage
from pyraft_fast.worker.marks import marks_of
from pyraft_fast.worker.records import Command, Commands, level_of
from pyraft_fast.worker.waiting import waits
from pyraft_fast.worker.words import (
    SURE,
    Handler,
    Words,
    arity_error,
    integer,
    option,
    raw,
    subcommand_error,
)

COMMANDS: Final = Commands("scripting")

ENGINE: Final = Engine()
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


class ScriptRun(Journal):
    """Runs the commands of one script, for `redis.call`."""

    def __init__(self, node: Any, may_write: bool) -> None:
        super().__init__(node.store.level)
        self._own = self._node = node  # SELECT changes `_node`
        self._store: Store = node.store
        self._may_write = may_write
        users: Any = self._store.databases.users
        self._user: Any = users.acting  # None if unrestricted
        self._gate: Any = self._store.databases.gate
        self._caller: Any = WRITER if may_write else READER
        if self._user is not None:
            self._caller = ScriptCaller(may_write, users)
        self._is_heard: bool = self._store.changes.is_heard
        router: Any = self._gate.router
        self._is_moving: bool = router is not None and router.touched is not None
        self._scans: dict[int | str, ScriptScans] = {}  # by database

    def _admit(self, words: list[str]) -> Row:
        """Look up a command. Raises RaftException unless this script may run it."""
        row = ROWS.get(words[0]) or ROWS.get(words[0].lower())
        if row is None or row.level > self._store.level:
            raise self._gate.admit(self._caller, None, words)
        verdict = self._gate.admit(self._caller, row.signature, words)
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

    def call(self, words: list[str]) -> Any:
        """Run a command and note its cost in `steps`. Raises RaftException."""
        row = self._admit(words)
        self.steps = row.steps
        if row.pads and self.is_metered:
            before = size_of(self._node, words[1])
            reply = self._run(row, words)
            self._charge(size_of(self._node, words[1]) - before)
            return reply
        if row.price is None or not self.is_metered:
            return self._run(row, words)
        try:
            reply = self._run(row, words)
        except CommandError:
            self._charge(row.price(self._node, words, None))
            raise
        self._charge(row.price(self._node, words, reply))
        return reply

    def _charge(self, steps: int) -> None:
        self.steps += min(steps, COMMAND_STEPS_MAX)

    def _scan(self, node: Any, words: Words) -> Any:
        scans = self._scans.setdefault(self._store.number, ScriptScans(self._store))
        reply = scans.run(ROWS[words[0].lower()].function, node, words)
        self._charge(scans.steps)
        return reply

    def _run(self, row: Row, words: list[str]) -> Any:
        if row.is_outcome:
            self._store.outcome.add(words)
        if row.selects:
            self._node = select(self._node, words[1])
            self._store = self._node.store
        function = row.function
        if row.pages and self._may_write:
            function = self._scan
        if self._is_heard:
            function = self._store.changes.telling(row.name, function)
        if self._is_moving and row.signature.write:
            function = functools.partial(self._gate.router.run_write, row.name, function)
        if self._node is not self._own and self._may_write:
            return run_apart(self._node, function, words)
        return function(self._node, words)

    def may_call(self, words: list[str]) -> bool:
        """See `Journal`."""
        return may_call(self._user, words)

    def end(self) -> None:
        """See `Journal`."""
        super().end()
        self._scans.clear()

    def draw(self) -> int:
        """See `Journal`. Reads use the node's generator too, since no state depends on them."""
        return int(self._node.random.getrandbits(48))


def _do_ping(node: Any, words: Words) -> Any:
    return words[1] if len(words) > 1 else Status("PONG")


def _do_time(node: Any, words: Words) -> list[str]:
    seconds, ms = divmod(node.store.wall_ms, 1000)
    return [str(seconds), str(ms * 1000)]


def _publish(handler: Handler) -> Handler:
    """Make PUBLISH return 0 in scripts, since subscriber counts differ from node to node."""

    def publish(node: Any, words: Words) -> int:
        handler(node, words)
        return 0

    return publish


def _at_once(command: Command) -> list[Any]:
    """Return a table entry that refuses the command's BLOCK option."""
    blocks: Any = marks_of(command.function).waits_if

    def run(node: Any, words: Words) -> Any:
        if blocks(words):
            raise CommandError(f"{words[0]} command is not allowed with BLOCK option from scripts")
        return command.function(node, words)

    return [run, *command.entry[1:]]


class Row:
    """A command that scripts may call."""

    def __init__(self, name: str, entry: list[Any]) -> None:
        self.name = name
        self.function: Handler = entry[0]
        self.signature: Any = Signature(name, entry[2] + 1, entry[3] + 1 if entry[3] > 0 else SURE)
        self.signature.read = "r" in entry[1]
        self.signature.write = not self.signature.read
        self.level = METERED_LEVEL if name == "memory" else level_of(name)
        self.steps = GROUP_STEPS.get(DATA[name].group, 0) if name in DATA else 0
        self.pads = name in PADDING
        self.price = PRICES.get(name)
        self.pages = name in DATA and DATA[name].pages
        self.selects = name == "select"
        self.is_outcome = self.selects or "r" not in entry[1]  # it decides what the script changes


DATA: Final = {name: one for module in MODULES for name, one in module.COMMANDS.items()}
_ENTRIES: Final[dict[str, list[Any]]] = {
    **{name: one.entry for name, one in DATA.items() if not waits(one.function)},
    **{name: _at_once(DATA[name]) for name in ("xread", "xreadgroup")},
    "ping": [_do_ping, "r", 0, 1],
    "echo": [lambda node, words: words[1], "r", 1, 1],
    "memory": [memory_usage, "r", 1, 0],
    "time": [_do_time, "r", 0, 0],
    "publish": [_publish(publishing.do_publish), "we", 2, 2],
    "spublish": [_publish(publishing.do_spublish), "we", 2, 2],
    "select": [lambda node, words: Status("OK"), "r", 1, 1],  # see `ScriptRun`
}
ROWS: Final = {name: Row(name, entry) for name, entry in _ENTRIES.items()}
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


def _run(node: Any, sha: str, script: str, words: Words, may_write: bool) -> Any:
    count = integer(words[2])
    text, is_free = _read_shebang(script)
    return run(node, sha, text, count, words, may_write and is_free)


def run(
    node: Any,
    sha: str,
    text: str,
    count: int,
    words: Words,
    may_write: bool,
    function: str | None = None,
) -> Any:
    """Run a script or library function. `count` is the command's number of keys."""
    if count > len(words) - 3:
        raise CommandError("Number of keys can't be greater than number of args")
    if count < 0:
        raise CommandError("Number of keys can't be negative")
    keys = [str(words[at]) for at in range(3, 3 + count)]
    arguments = [str(words[at]) for at in range(3 + count, len(words))]
    caller, name = ScriptRun(node, may_write), function or sha
    # A pipeline or transaction can put one endless script into a log entry thousands of times.
    # Only the first runs. Read-only scripts take no part, since they may run on one node alone.
    is_logged = may_write and caller.is_metered
    scripts, index = node.store.scripts, node.store.databases.enter(0).version
    if is_logged and scripts.is_runaway(name, index):
        raise CommandError("the script was not run: it has just exceeded its step limit")
    try:
        return ENGINE.run(sha, text, keys, arguments, caller, function)
    finally:
        caller.end()
        if is_logged and caller.is_runaway:
            scripts.note_runaway(name, index)


def _keep(node: Any, sha: str, script: str) -> None:
    scripts = node.store.scripts
    if sha in scripts:
        return
    size = len(script)
    if size > SCRIPTS_BYTES_MAX:
        raise CommandError(f"a script may have {SCRIPTS_BYTES_MAX} characters, this has {size}")
    scripts[sha] = script
    scripts.trim(SCRIPTS_BYTES_MAX)


@COMMANDS.write(
    "EVAL script numkeys [key ...] [arg ...]",
    "2.6.0",
    "Runs a script.",
    level=2,
    grows=growth.of_script,
    access="RW",
)
def do_eval(node: Any, words: Words) -> Any:
    script = str(words[1])
    sha = sha_of(script)
    if sha not in node.store.scripts:
        ENGINE.check(sha, _read_shebang(script)[0], node.store.level)
        _keep(node, sha, script)
    return _run(node, sha, script, words, may_write=True)


@COMMANDS.read(
    "EVAL_RO script numkeys [key ...] [arg ...]", "7.0.0", "Runs a script that only reads."
)
def do_eval_ro(node: Any, words: Words) -> Any:
    script = str(words[1])
    return _run(node, sha_of(script), script, words, may_write=False)


def _found(node: Any, words: Words) -> tuple[str, str]:
    sha = str(words[1]).lower()
    script = node.store.scripts.get(sha)
    if script is None:
        raise NoScript("No matching script. Please use EVAL.")
    return sha, script


@COMMANDS.write(
    "EVALSHA sha1 numkeys [key ...] [arg ...]",
    "2.6.0",
    "Runs a loaded script.",
    level=2,
    grows=growth.of_loaded,
    access="RW",
)
def do_evalsha(node: Any, words: Words) -> Any:
    return _run(node, *_found(node, words), words, may_write=True)


@COMMANDS.read(
    "EVALSHA_RO sha1 numkeys [key ...] [arg ...]", "7.0.0", "Runs a loaded script that only reads."
)
def do_evalsha_ro(node: Any, words: Words) -> Any:
    return _run(node, *_found(node, words), words, may_write=False)


@COMMANDS.write(
    "SCRIPT <LOAD|EXISTS|FLUSH|KILL|HELP> [argument ...]",
    "2.6.0",
    "Manages loaded scripts.",
    level=2,
    grows=False,
)
def do_script(node: Any, words: Words) -> Any:
    scripts, name, count = node.store.scripts, option(words[1]), len(words)
    if name == "LOAD" and count == 3:
        script = str(words[2])
        sha = sha_of(script)
        ENGINE.check(sha, _read_shebang(script)[0], node.store.level)
        _keep(node, sha, script)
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
