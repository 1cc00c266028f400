"""COMMAND describes the handler table for redis-cli and cluster clients.

redis-cli asserts on the shape of these replies. DOCS must be a map of maps with bulk strings, and
its `arguments` an array of maps. Each entry of COMMAND must be an array that starts with the name,
arity, flags and first key.
"""

from typing import Any, Final

from pyraft_fast._commands.acl.catalogue import Catalogue
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.admin.key_specs import key_specs, keys_and_flags
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.lua.interface import is_callable_from_script
from pyraft_fast._commands.spec import SPECS, CommandSpec
from pyraft_fast._commands.syntax import NO_KEYS, pieces
from pyraft_fast._store.words import Words, glob, option
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Map, Status

COMMANDS: Final = Commands("server")
_CONSTANT: Final = "O(1) for each argument and each element returned or removed"
_ORDERED: Final = "O(log N) for each argument, plus O(1) for each element returned or removed"


def _commands(node: AdminHost) -> dict[str, CommandSpec]:
    return Catalogue(node.worker.table).commands()


def _chosen(node: AdminHost, names: Words) -> list[CommandSpec | None]:
    """The commands or subcommands with these names. Without names, all commands."""
    commands = _commands(node)
    known = {
        subcommand.name: subcommand
        for spec in commands.values()
        for subcommand in spec.subcommands.values()
    }
    known |= commands
    return [known.get(str(name).lower()) for name in names or commands]


def _flags(spec: CommandSpec, whole: CommandSpec) -> list[Status]:
    categories = spec.categories
    flags = {
        # A repair is not in @write, but our clients need the flag to send it only once.
        "write": "write" in categories or (spec.machine and spec.write),
        "readonly": "read" in categories or (spec.permissions.runs_script and not spec.write),
        "denyoom": "write" in categories and whole.admission.grows is True,
        "admin": "admin" in categories and "fast" not in categories,  # not ROLE or LASTSAVE
        "pubsub": "pubsub" in categories,
        "noscript": not is_callable_from_script(whole.name),
        "blocking": "blocking" in categories,
        "loading": spec.local,
        "stale": spec.local,
        "fast": "fast" in categories,
        "no_auth": spec.admission.before_auth,
        "no_mandatory_keys": spec.permissions.runs_script,
        # Clients ask COMMAND GETKEYS for the keys of these.
        "movablekeys": spec.keys.count_at or spec.keys.behind or spec.permissions.find_keys,
    }
    return [Status(flag) for flag, is_set in flags.items() if is_set]


def describe(spec: CommandSpec) -> list[object]:
    """Describe a command and its subcommands for COMMAND INFO."""
    return [
        spec.name,
        spec.arity,
        _flags(spec, SPECS.get(spec.parent, spec)),
        *spec.keys[:3],
        [Status(f"@{category}") for category in sorted(spec.categories)],
        [],
        key_specs(spec),
        [describe(subcommand) for subcommand in spec.subcommands.values()],
    ]


def _argument(word: str) -> dict[str, object] | None:
    """Describe one part of a syntax for COMMAND DOCS. Return None for a bare `...`."""
    optional = word.startswith("[")
    inner = word.strip("[]<>").strip()
    multiple = inner.endswith("...")
    inner = inner.removesuffix("...").strip()
    if not inner:
        return None
    flags = [Status(name) for name, on in (("optional", optional), ("multiple", multiple)) if on]
    argument: dict[str, Any] = {"name": inner.lower().replace(" ", "-"), "type": "string"}
    if "|" in inner:
        argument["type"] = "oneof"
        argument["arguments"] = [Map(_token(choice)) for choice in inner.split("|")]
    elif inner.isupper():
        argument = _token(inner)
    elif inner.split(" ")[0].isupper():
        token, *names = inner.split(" ")
        argument = {"name": names[0].lower() if names else token.lower(), "type": "string"}
        if len(names) > 1:
            argument = {"name": token.lower(), "type": "block"}
            argument["arguments"] = [Map({"name": name, "type": "string"}) for name in names]
        argument["token"] = token
    elif inner == "key":
        argument["type"] = "key"
        argument["key_spec_index"] = 0
    if flags:
        argument["flags"] = flags
    return argument


def _token(word: str) -> dict[str, str]:
    return {"name": word.lower(), "type": "pure-token", "token": word}


def _complexity(spec: CommandSpec) -> str:
    """The growth of a command's running time. Some clients require this field."""
    if spec.subcommands:
        return "Depends on the subcommand"
    if spec.source is not Source.BUILT_IN or spec.docs.group == "scripting":
        return "Depends on the code that runs"
    is_ordered = spec.docs.group in ("sorted-set", "geo", "stream")
    return spec.docs.complexity or (_ORDERED if is_ordered else _CONSTANT)


def document(spec: CommandSpec) -> Map:
    """One command's value in COMMAND DOCS."""
    fields: dict[str, Any] = {
        "summary": spec.docs.summary,
        "since": spec.docs.since,
        "group": spec.docs.group,
        "complexity": _complexity(spec),
    }
    arguments: list[Map] = []
    for word in pieces(spec.docs.syntax):
        argument = _argument(word)
        if argument is not None:
            arguments.append(Map(argument))
        elif arguments:
            arguments[-1].setdefault("flags", []).append(Status("multiple"))
    if spec.subcommands:
        fields["subcommands"] = Map(
            {subcommand.name: document(subcommand) for subcommand in spec.subcommands.values()}
        )
    elif arguments:
        fields["arguments"] = arguments
    return Map(fields)


def _info(node: AdminHost, words: Words) -> list[object]:
    specs = _chosen(node, words[2:])
    described = {spec: describe(spec) for spec in set(specs) if spec is not None}
    return [spec and described[spec] for spec in specs]


def _docs(node: AdminHost, words: Words) -> Map:
    specs = dict.fromkeys(_chosen(node, words[2:]))
    return Map({spec.name: document(spec) for spec in specs if spec is not None})


def _list(node: AdminHost, words: Words) -> list[str]:
    specs = list(Catalogue(node.worker.table).all())
    names = [spec.name for spec in specs]
    if len(words) == 2:
        return names
    if len(words) != 5 or option(words[2]) != "FILTERBY":
        raise CommandError("syntax error")
    kind, wanted = option(words[3]), str(words[4])
    if kind == "PATTERN":
        matches = glob(wanted.lower())
        return [name for name in names if matches(name)]
    if kind == "ACLCAT":
        return [spec.name for spec in specs if wanted.lower() in spec.categories]
    if kind == "MODULE":
        return []
    raise CommandError("syntax error")


def _getkeysandflags(node: AdminHost, words: Words) -> list[list[object]]:
    catalogue, command = Catalogue(node.worker.table), words[2:]
    spec = catalogue.find(command)
    if spec is None:
        raise CommandError("Invalid command specified")
    if not catalogue.fits(command):
        raise CommandError("Invalid number of arguments specified for command")
    if spec.data_keys == NO_KEYS:
        raise CommandError("The command has no key arguments")
    spec.keys.of(command)  # raises for a wrong `numkeys`
    return keys_and_flags(spec, command)


def _getkeys(node: AdminHost, words: Words) -> list[object]:
    return [key for key, _ in _getkeysandflags(node, words)]


def _help(node: AdminHost, words: Words) -> list[Status]:
    return [Status(f"COMMAND {name.upper()}") for name in ("", *COMMANDS["command"].subcommands)]


SUBCOMMANDS: Final = (
    sub("COUNT", "Counts the commands.", lambda node, words: len(_commands(node))),
    sub("INFO [command ...]", "Returns the flags and keys of commands.", _info),
    sub("DOCS [command ...]", "Returns the syntax of commands.", _docs),
    sub("LIST [FILTERBY kind value]", "Lists the names of commands.", _list),
    sub("GETKEYS command [argument ...]", "Returns the keys of a call.", _getkeys),
    sub("GETKEYSANDFLAGS command [argument ...]", "Also returns their use.", _getkeysandflags),
    sub("HELP", "Lists the subcommands.", _help),
)  # fmt: skip


@COMMANDS.local(
    "COMMAND [subcommand] [argument ...]",
    "2.8.13",
    "Describes the commands.",
    acl="connection",
    harmless=True,
    inline=True,
    subcommands=SUBCOMMANDS,
)
def do_command(node: AdminHost, words: Words) -> object:
    if len(words) == 1:
        return _info(node, words)
    return COMMANDS["command"].subcommand_in(words).function(node, words)
