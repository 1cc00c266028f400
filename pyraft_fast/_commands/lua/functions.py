"""FUNCTION and FCALL: libraries of Lua functions, which run like scripts.

Each call finds a library as it was just after loading. In Redis its variables persist between
calls, but here a restarted node would lose them and diverge.
"""

import re
from typing import Any, Final

from pyraft_fast._base.limits import LIBRARIES_BYTES_MAX
from pyraft_fast._base.refusals import CompileError
from pyraft_fast._commands import growth
from pyraft_fast._commands.acl.user import User
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.lua.scripts import arguments_of, run
from pyraft_fast._rdb.payload import dump_libraries, refuse_unlisted
from pyraft_fast._store import rules
from pyraft_fast._store.libraries import Function, Libraries, Library
from pyraft_fast._store.store import Context, Store
from pyraft_fast._store.types import RedisSet
from pyraft_fast._store.words import (
    Words,
    cited,
    glob,
    integer,
    option,
    raw,
    text,
)
from pyraft_fast.errors import CommandError, NotBusy, RaftException
from pyraft_fast.protocol.replies import Map, Status

COMMANDS: Final = Commands("scripting")
NAME: Final = re.compile(r"[A-Za-z0-9_]+")
HELP: Final = """\
FUNCTION <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
LOAD [REPLACE] <FUNCTION CODE>
    Create a new library with the given library name and code.
DELETE <LIBRARY NAME>
    Delete the given library.
LIST [LIBRARYNAME PATTERN] [WITHCODE]
    Return all libraries, or those whose name matches, with their functions.
STATS
    Return how many libraries and functions there are.
KILL
    Kill the current running function.
FLUSH [ASYNC|SYNC]
    Delete all the libraries.
DUMP
    Return a serialized payload of all libraries, which RESTORE takes.
RESTORE <PAYLOAD> [FLUSH|APPEND|REPLACE]
    Restore libraries. FLUSH deletes all others first, APPEND (the default) fails on a name
    that exists, and REPLACE overwrites libraries with the same name.
HELP
    Prints this help."""


def _read_code(context: Context, code: str) -> Library:
    """Parse a library's first line and load it to find its functions. Raises CommandError."""
    first, is_more, _ = code.partition("\n")
    if not code.startswith("#!"):
        raise CommandError("Missing library metadata")
    if not is_more:
        raise CommandError("Invalid library metadata")
    engine, _, options = first[2:].partition(" ")
    if engine.lower() != "lua" and (engine or options):
        raise CommandError(f"Engine '{engine:.128}' not found")

    name: str | None = None
    for part in options.split():
        field, _, value = part.partition("=")
        if field.lower() != "name":
            raise CommandError(f"Invalid metadata value given: {part:.128}")
        if name is not None:
            raise CommandError("Invalid metadata value, name argument was given multiple times")
        name = value[1:-1] if value[:1] in ("'", '"') and value[-1:] == value[:1] else value
    if name is None:
        raise CommandError("Library name was not given")
    if not NAME.fullmatch(name):
        raise CommandError(
            "Library names can only contain letters, numbers, or underscores(_) and must be at "
            "least one character long"
        )

    library = Library(name, code)
    library.functions = _functions_of(context, library)
    return library


def _functions_of(context: Context, library: Library) -> tuple[Function, ...]:
    """Return the functions that a library registers."""
    words = ["function", "", "0"]
    try:
        found: Any = run(
            context, context.store, library.script_name, library.code, 0, words, False, None, ""
        )
    except CompileError:
        raise
    except RaftException as error:
        message = error.wire().partition(" script: ")[0]
        raise CommandError(f"Error registering functions: {message}") from None
    if not found:
        raise CommandError("No functions registered")
    context.store.outcome.add(found)
    return tuple(Function(name, message, tuple(flags)) for name, message, flags in found)


def _inspects(context: Context, words: Words) -> object:
    """Answer the read-only subcommands. Return NotImplemented for the others."""
    COMMANDS["function"].subcommand_in(words)
    name = option(words[1])
    libraries: Libraries = context.store.libraries
    if name == "LIST":
        return _list(libraries, words)
    if name == "STATS":
        counts = {
            "libraries_count": len(libraries.known),
            "functions_count": sum(len(library.functions) for library in libraries.known.values()),
        }
        return Map({"running_script": None, "engines": Map({"LUA": Map(counts)})})
    if name == "DUMP":
        return dump_libraries(raw(library.code) for library in libraries.known.values())
    if name == "KILL":
        raise NotBusy("No scripts in execution right now.")
    if name == "HELP":
        return [Status(line) for line in HELP.splitlines()]
    return NotImplemented


def _list(libraries: Libraries, words: Words) -> list[Map]:
    pattern: str | None = None
    has_code = False
    options = iter(words[2:])
    for word in options:
        if option(word) == "WITHCODE" and not has_code:
            has_code = True
        elif option(word) == "LIBRARYNAME" and pattern is None:
            pattern = next(options, None)
            if pattern is None:
                raise CommandError("library name argument was not given")
        else:
            raise CommandError(f"Unknown argument {cited(word):.128}")
    fits = glob("*" if pattern is None else str(pattern))
    return [_shown(library, has_code) for library in libraries.known.values() if fits(library.name)]


def _shown(library: Library, has_code: bool) -> Map:
    functions = [
        Map(
            {
                "name": function.name,
                "description": function.description,
                "flags": RedisSet(function.flags),
            }
        )
        for function in library.functions
    ]
    shown = Map({"library_name": library.name, "engine": "LUA", "functions": functions})
    if has_code:
        shown["library_code"] = library.code
    return shown


SUBCOMMANDS: Final = (
    sub("LOAD [REPLACE] code", "Loads a library.", acl="scripting write"),
    sub("DELETE library", "Deletes a library.", acl="scripting write"),
    sub("FLUSH [ASYNC|SYNC]", "Deletes all libraries.", acl="scripting write", words_max=3),
    sub("RESTORE payload [FLUSH|APPEND|REPLACE]", "Loads a dump.", acl="scripting write",
        words_max=4),
    sub("LIST [LIBRARYNAME pattern] [WITHCODE]", "Describes libraries."),
    sub("STATS", "Counts libraries and functions."),
    sub("DUMP", "Returns all libraries as a payload."),
    sub("KILL", "Refused; functions end at their step limit."),
    sub("HELP", "Lists the subcommands."),
)  # fmt: skip


@COMMANDS.write(
    "FUNCTION subcommand [argument ...]",
    "7.0.0",
    "Manages libraries of functions.",
    level=2,
    noop=_inspects,
    grows=growth.of_verbs("LOAD", "RESTORE"),
    acl="",
    subcommands=SUBCOMMANDS,
)
def do_function(context: Context, words: Words) -> object:
    answer = _inspects(context, words)
    if answer is not NotImplemented:
        return answer

    libraries: Libraries = context.store.libraries
    name = option(words[1])
    if name == "LOAD":
        for word in words[2:-1]:
            if option(word) != "REPLACE":
                raise CommandError(f"Unknown option given: {cited(word):.128}")
        library = _read_code(context, str(words[-1]))
        libraries.put(library, replace=len(words) > 3)
        return library.name
    if name == "DELETE":
        if not libraries.remove(str(words[2])):
            raise CommandError("Library not found")
    elif name == "FLUSH":
        if len(words) == 3 and option(words[2]) not in ("ASYNC", "SYNC"):
            raise CommandError("FUNCTION FLUSH only supports SYNC|ASYNC option")
        libraries.clear()
    else:
        _restore(context, words)
    return Status("OK")


def libraries_of(store: Store, payload: bytes, accepts_newer: bool = True) -> list[bytes]:
    """Decode the payload of FUNCTION RESTORE as all nodes can. Raises CommandError."""
    if store.level < rules.ANY_RDB_VERSION and len(payload) <= 2 * LIBRARIES_BYTES_MAX:
        refuse_unlisted(payload)  # a longer one is refused for its size
    return store.behaviour.libraries_in(payload, accepts_newer)


def _restore(context: Context, words: Words) -> None:
    """Restore all libraries in a payload, or none if any of them fails."""
    policy = option(words[3]) if len(words) == 4 else "APPEND"
    if policy not in ("FLUSH", "APPEND", "REPLACE"):
        raise CommandError(
            "Wrong restore policy given, value should be either FLUSH, APPEND or REPLACE."
        )
    codes = libraries_of(context.store, raw(str(words[2])))
    together = Libraries()
    if policy != "FLUSH":
        together.take(context.store.libraries)
    for code in codes:
        library = _read_code(context, text(code))
        if policy == "APPEND" and library.name in together.known:
            raise CommandError(f"Library {library.name} already exists")
        together.put(library, replace=policy == "REPLACE")
    context.store.libraries.take(together)


def _call(context: Context, words: Words, user: User | None, only_reads: bool) -> object:
    found = context.store.libraries.find(str(words[1]))
    if found is None:
        raise CommandError("Function not found")
    count = integer(words[2], "Bad number of keys provided")
    library, function = found
    may_write = "no-writes" not in function.flags
    if only_reads and may_write:
        raise CommandError("Can not execute a script with write flag using *_ro command.")
    allows_oom = "allow-oom" in function.flags
    name, code = library.script_name, library.code
    return run(
        context, context.store, name, code, count, words, may_write, user, function.name, allows_oom
    )


@COMMANDS.write(
    "FCALL function numkeys [key ...] [arg ...]",
    "7.0.0",
    "Runs a function.",
    level=2,
    grows=False,  # its first write that grows is refused
    access="RW",
    runs_script=True,
    values=arguments_of,
)
def do_fcall(context: Context, words: Words, user: User | None = None) -> object:
    return _call(context, words, user, only_reads=False)


@COMMANDS.read(
    "FCALL_RO function numkeys [key ...] [arg ...]",
    "7.0.0",
    "Runs a function that only reads.",
    runs_script=True,
    values=arguments_of,
)
def do_fcall_ro(context: Context, words: Words, user: User | None = None) -> object:
    return _call(context, words, user, only_reads=True)
