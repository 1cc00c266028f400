"""EVAL and its relatives.

Scripts may call built-in data commands but not a program's own, since nodes may differ in which of
those they have. Loaded scripts are replicated, so EVALSHA works on any node. Beyond
`SCRIPTS_BYTES_MAX` the oldest are dropped.
"""

from collections.abc import Collection
from functools import lru_cache
from typing import Final

from pyraft_fast._base.limits import MIB, SCRIPTS_BYTES_MAX
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.gate import out_of_memory
from pyraft_fast._commands.lua.budgeted_run import BudgetedRun
from pyraft_fast._commands.lua.engine import FLAGS, LuaEngine
from pyraft_fast._commands.lua.script_run import ScriptRun
from pyraft_fast._legacy.commands.scripts import OldRun, old_engines
from pyraft_fast._legacy.rules import ISOLATED_SCRIPTS
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.repairs import SUSPENDED
from pyraft_fast._store.rules import JOURNAL, NATIVE_LIBRARIES, SCRIPT_BUDGETS
from pyraft_fast._store.script_cache import sha_of
from pyraft_fast._store.script_limits import BASE_STEPS, record_stop
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.words import (
    Reply,
    Words,
    arity_error,
    integer,
    option,
    positive,
    subcommand_error,
)
from pyraft_fast.errors import (
    CommandError,
    NoScript,
    NotBusy,
    OutOfMemory,
    RaftException,
    ReplyError,
)
from pyraft_fast.protocol.replies import Status

logger = get_logger("pyraft_fast.scripts")

COMMANDS: Final = Commands("scripting")

ENGINE: Final = LuaEngine()
OLD_ENGINES: Final = old_engines()
CACHED_SHAS_MAX: Final = 256
CACHED_SCRIPT_CHARS_MAX: Final = 4096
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

_RAFT_EXCEPTION: Final = RaftException  # mypyc looks an imported name up at each use
_JOURNAL: Final[int] = JOURNAL
_cached_sha_of: Final = lru_cache(CACHED_SHAS_MAX)(sha_of)


def _sha_for_eval(script: str) -> str:
    """Clients send the same text with every EVAL. The cache keeps it alive, so it must be short."""
    return _cached_sha_of(script) if len(script) <= CACHED_SCRIPT_CHARS_MAX else sha_of(script)


def arguments_of(words: Words) -> slice:
    """The words that become ARGV, or none if the command is malformed."""
    try:
        return slice(3 + positive(words[2]), None)
    except CommandError, IndexError:
        return slice(0)


def _engine(level: int) -> LuaEngine:
    return ENGINE if level >= NATIVE_LIBRARIES else OLD_ENGINES[level]


def _flags_of(script: str) -> Collection[str]:
    """The flags in a script's `#!lua` line, if it has one."""
    if not script.startswith("#!"):
        return ()
    end = script.find("\n")
    line = script[2:] if end < 0 else script[2:end]
    engine, _, options = line.partition(" ")
    if engine != "lua":
        raise CommandError(f"Unexpected engine in script shebang: #!{engine}")
    flags: set[str] = set()
    for part in options.split():
        name, _, value = part.partition("=")
        if name != "flags":
            raise CommandError(f"Unknown lua shebang option: {part}")
        flags.update(value.split(","))
    flags.discard("")
    if not flags <= FLAGS:
        raise CommandError(f"Unexpected flag in script shebang: {min(flags - FLAGS)}")
    return flags


def _run(
    context: Context,
    store: Store,
    sha: str,
    script: str,
    words: Words,
    user: User | None,
    may_write: bool,
) -> object:
    count = integer(words[2])
    allows_oom = False
    if script.startswith("#!"):
        flags = _flags_of(script)
        may_write = may_write and "no-writes" not in flags
        allows_oom = "allow-oom" in flags
    return run(context, store, sha, script, count, words, may_write, user, None, allows_oom)


def run(
    context: Context,
    store: Store,
    sha: str,
    text: str,
    count: int,
    words: Words,
    may_write: bool,
    user: User | None,
    function: str | None = None,
    allows_oom: bool = False,
) -> object:
    """Run a script or library function. `count` is the command's number of keys.

    `store` is that of the context, which is slow to look up. The script's calls are checked against
    the rules of `user`, if there is one (`acl.run_as`).
    """
    if count > len(words) - 3:
        raise CommandError("Number of keys can't be greater than number of args")
    if count < 0:
        raise CommandError("Number of keys can't be negative")

    subject = f"function {function} of {sha}" if function else "script " + sha
    caller: ScriptRun
    if store.level >= SCRIPT_BUDGETS:
        caller = _script_run(context, store)
        caller.begin(context, store, may_write, user, subject, words)
    elif store.level >= ISOLATED_SCRIPTS:
        caller = ScriptRun(context, may_write, user)
    else:
        caller = OldRun(context, may_write, user)

    if caller.is_logged:
        _begin_logged(store, function or sha, subject)
        caller.is_out_of_memory = not allows_oom and store.scripts.full_index == _index_of(store)

    # A script that a handler runs is part of that handler's write.
    is_undoable = caller.is_logged and store.level >= _JOURNAL
    journal = store.journal
    is_outermost = is_undoable and journal.begin()
    try:
        reply = _engine(store.level).run(sha, text, words, count, caller, function)
    except ReplyError as error:
        if caller.is_out_of_memory and error.code == OutOfMemory.code:
            raise out_of_memory() from None  # the class that Python callers catch
        if caller.is_runaway:
            raise ReplyError(f"ERR the script was ended after {caller.steps_max} steps") from None
        raise
    finally:
        caller.end()
        is_stopped = caller.is_runaway or caller.is_too_large
        if is_outermost and is_stopped:
            store.undo()
        elif is_outermost:
            journal.commit()
        elif is_undoable and is_stopped:
            journal.doom(CommandError(f"the handler's {subject} was stopped"))
        if caller.is_logged and caller.is_runaway:
            store.scripts.record_runaway(function or sha, _index_of(store))
        if is_stopped:
            _report_stop(store, subject, caller)

    if type(reply) is not int and type(reply) is not str and isinstance(reply, _RAFT_EXCEPTION):
        raise reply  # so that INFO counts it
    return reply


def _script_run(context: Context, store: Store) -> BudgetedRun:
    """The database's object for running scripts. They hold the data lock, and cannot nest."""
    if store.script_run is None:
        store.script_run = BudgetedRun(context)
    kept: BudgetedRun = store.script_run
    return kept


def _report_stop(store: Store, subject: str, caller: ScriptRun) -> None:
    """Log that a limit has stopped a script, and record it if its work may be half done."""
    if caller.is_runaway:
        text = f"{subject} was stopped after {caller.steps_max} steps."
    else:
        text = f"{subject} was stopped at {caller.memory_bytes_max // MIB} MiB of memory."
    has_kept_writes = caller.has_written and store.level < JOURNAL
    if has_kept_writes:
        text += f" Its writes in log entry {_index_of(store)} were kept, so check its keys."
    if caller.is_runaway and store.level >= SCRIPT_BUDGETS:
        text += f" If it is not endless, allow more with CONFIG SET {BASE_STEPS}."
    logger.warning("%s", text)
    if isinstance(caller, BudgetedRun) and has_kept_writes:
        record_stop(store.databases, subject, caller.extra_steps)


def _index_of(store: Store) -> int:
    """The index of the log entry that is being applied, which database 0 knows."""
    if store.number:
        store = store.databases.enter(0)
    return store.version


def _begin_logged(store: Store, name: str, subject: str) -> None:
    """Name a script that runs on every node in its entry's outcome, or raise if it must not run."""
    # A pipeline or transaction can put one endless script into a log entry thousands of times.
    # Only the first runs. Read-only scripts take no part, since they may run on one node alone.
    if store.scripts.runaway_index == _index_of(store) and name in store.scripts.runaways:
        raise CommandError("the script was not run: it has just exceeded its step limit")
    if store.has_database(SUSPENDED) and (refusal := store.databases.repairs.refusal(subject)):
        raise refusal
    store.outcome.subject = subject


def _load(store: Store, sha: str, script: str) -> None:
    """Keep a script for EVALSHA. Raises CommandError if it is invalid or too long."""
    _flags_of(script)
    _engine(store.level).check(sha, script)
    scripts = store.scripts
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
    grows=False,  # its first write that grows is refused
    access="RW",
    runs_script=True,
    values=arguments_of,
)
def do_eval(context: Context, words: Words, user: User | None = None) -> object:
    script = str(words[1])
    sha = _sha_for_eval(script)
    store = context.store
    if sha not in store.scripts:
        _load(store, sha, script)
    return _run(context, store, sha, script, words, user, may_write=True)


@COMMANDS.read(
    "EVAL_RO script numkeys [key ...] [arg ...]",
    "7.0.0",
    "Runs a script that only reads.",
    runs_script=True,
    values=arguments_of,
)
def do_eval_ro(context: Context, words: Words, user: User | None = None) -> object:
    script = str(words[1])
    return _run(context, context.store, _sha_for_eval(script), script, words, user, may_write=False)


def _found(store: Store, words: Words) -> tuple[str, str]:
    sha = str(words[1])
    script = store.scripts.get(sha)
    if script is None:
        sha = sha.lower()
        script = store.scripts.get(sha)
    if script is None:
        raise NoScript("No matching script. Please use EVAL.")
    return sha, script


@COMMANDS.write(
    "EVALSHA sha1 numkeys [key ...] [arg ...]",
    "2.6.0",
    "Runs a loaded script.",
    level=2,
    grows=False,  # its first write that grows is refused
    access="RW",
    runs_script=True,
    values=arguments_of,
)
def do_evalsha(context: Context, words: Words, user: User | None = None) -> object:
    store = context.store
    sha, script = _found(store, words)
    return _run(context, store, sha, script, words, user, may_write=True)


@COMMANDS.read(
    "EVALSHA_RO sha1 numkeys [key ...] [arg ...]",
    "7.0.0",
    "Runs a loaded script that only reads.",
    runs_script=True,
    values=arguments_of,
)
def do_evalsha_ro(context: Context, words: Words, user: User | None = None) -> object:
    store = context.store
    sha, script = _found(store, words)
    return _run(context, store, sha, script, words, user, may_write=False)


SUBCOMMANDS: Final = (
    sub("LOAD script", "Loads a script, and returns its SHA-1."),
    sub("EXISTS sha1 ...", "Tells which scripts are loaded."),
    sub("FLUSH [ASYNC|SYNC]", "Forgets all scripts."),
    sub("KILL", "Refused; scripts end at their step limit."),
    sub("HELP", "Lists the subcommands."),
)  # fmt: skip


@COMMANDS.write(
    "SCRIPT <LOAD|EXISTS|FLUSH|KILL|HELP> [argument ...]",
    "2.6.0",
    "Manages loaded scripts.",
    level=2,
    grows=False,
    acl="",
    subcommands=SUBCOMMANDS,
)
def do_script(context: Context, words: Words) -> Reply:
    scripts, name, count = context.store.scripts, option(words[1]), len(words)
    if name == "LOAD" and count == 3:
        script = str(words[2])
        sha = sha_of(script)
        _load(context.store, sha, script)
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
