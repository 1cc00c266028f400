"""COMMAND describes the handler table for redis-cli and cluster clients.

redis-cli asserts on the shape of these replies. DOCS must be a map of maps with bulk strings, and
its `arguments` an array of maps. Each entry of COMMAND must be an array that starts with the name,
arity, flags and first key.
"""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Map, Status
from pyraft_fast.worker.acl.categories import Catalogue, Facts
from pyraft_fast.worker.admin.complexity import complexity_of
from pyraft_fast.worker.admin.key_specs import BY_OPTION, key_specs, keys_and_flags
from pyraft_fast.worker.commands import scripts
from pyraft_fast.worker.marks import marks_of
from pyraft_fast.worker.records import (
    CONNECTION,
    NO_KEYS,
    OURS,
    Command,
    Commands,
    Keys,
    pieces,
    record_of,
)
from pyraft_fast.worker.table import Row
from pyraft_fast.worker.words import Words, arity_error, glob, option, subcommand_error

COMMANDS: Final = Commands("server")


def all_rows(node: Any) -> list[Row]:
    """List all of the node's commands, including connection commands."""
    rows = {name: Row(name, one.entry) for name, one in OURS.items() if one.kind == CONNECTION}
    rows.update((row.name, row) for row in node.worker.table.all_rows())
    return [rows[name] for name in sorted(rows)]


def _flags(row: Row, record: Command, facts: Facts) -> list[Status]:
    categories = facts.categories
    is_script = "scripting" in categories and bool(facts.keys.count_at)
    flags = {
        "write": "write" in categories,
        "readonly": "read" in categories or (is_script and not row.logged),
        "denyoom": "write" in categories and marks_of(row.function).grows is True,
        "admin": "admin" in categories and "fast" not in categories,  # not ROLE or LASTSAVE
        "pubsub": "pubsub" in categories,
        "noscript": row.name not in scripts.ROWS,
        "blocking": "blocking" in categories,
        "loading": row.local,
        "stale": row.local,
        "fast": "fast" in categories,
        "no_auth": record.before_auth,
        "no_mandatory_keys": is_script,
        # Clients ask COMMAND GETKEYS for the keys of these.
        "movablekeys": facts.keys.count_at or facts.keys.behind or record.name in BY_OPTION,
    }
    return [Status(flag) for flag, is_set in flags.items() if is_set]


def describe(row: Row, catalogue: Catalogue) -> list[Any]:
    """Describe a command and its subcommands for COMMAND INFO."""
    record, found = record_of(row), catalogue.look_up(row.name) or {}

    def entry(facts: Facts, arity: int, keys: Keys, subcommands: list[Any]) -> list[Any]:
        categories = [Status(f"@{one}") for one in sorted(facts.categories)]
        flags = _flags(row, record, facts)
        return [facts.name, arity, flags, *keys[:3], categories, [], key_specs(facts), subcommands]

    # Subcommands count their own arguments, so their arity here is only a lower bound.
    subcommands = [
        entry(one, -3 if one.keys.first else -2, one.keys, [])
        for one in found.values()
        if one.parent
    ]
    return entry(found[""], row.arity, record.keys, subcommands)


def _argument(word: str) -> dict[str, Any] | None:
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


def _token(word: str) -> dict[str, Any]:
    return {"name": word.lower(), "type": "pure-token", "token": word}


def document(row: Row, catalogue: Catalogue) -> Map:
    """One command's value in COMMAND DOCS."""
    record = record_of(row)
    fields: dict[str, Any] = {
        "summary": record.summary, "since": record.since, "group": record.group,
        "complexity": complexity_of(record, catalogue.look_up(row.name) or {}),
    }  # fmt: skip
    arguments: list[Map] = []
    for word in pieces(record.syntax):
        argument = _argument(word)
        if argument is not None:
            arguments.append(Map(argument))
        elif arguments:
            arguments[-1].setdefault("flags", []).append(Status("multiple"))
    if arguments:
        fields["arguments"] = arguments
    return Map(fields)


def _chosen(node: Any, names: Words) -> list[Row | None]:
    rows = {row.name: row for row in all_rows(node)}
    return [rows.get(str(name).lower()) for name in names]


def _info(node: Any, words: Words) -> list[Any]:
    rows = {row.name: row for row in all_rows(node)}
    names = [str(word).lower() for word in words[2:]] or list(rows)
    catalogue = Catalogue(node.worker.table)
    described = {}
    for name in {name.partition("|")[0] for name in names}.union(names) & rows.keys():
        entry = describe(rows[name], catalogue)
        described.update({one[0]: one for one in (entry, *entry[-1])})
    return [described.get(name) for name in names]


def _docs(node: Any, words: Words) -> Map:
    rows = _chosen(node, words[2:]) if len(words) > 2 else all_rows(node)
    catalogue = Catalogue(node.worker.table)
    return Map(
        {row.name: document(row, catalogue) for row in dict.fromkeys(rows) if row is not None}
    )


def _list(node: Any, words: Words) -> list[str]:
    names = [row.name for row in all_rows(node)]
    if len(words) == 2:
        return names
    if len(words) != 5 or option(words[2]) != "FILTERBY":
        raise CommandError("syntax error")
    kind, wanted = option(words[3]), str(words[4])
    if kind == "PATTERN":
        matches = glob(wanted.lower())
        return [name for name in names if matches(name)]
    if kind == "ACLCAT":
        catalogue = Catalogue(node.worker.table)
        return [one.name for one in catalogue.all() if wanted.lower() in one.categories]
    if kind == "MODULE":
        return []
    raise CommandError("syntax error")


def _getkeysandflags(node: Any, words: Words) -> list[Any]:
    if len(words) < 4:
        raise arity_error(f"command|{words[1].lower()}")
    catalogue, command = Catalogue(node.worker.table), words[2:]
    facts = catalogue.find(command)
    if facts is None:
        raise CommandError("Invalid command specified")
    if not catalogue.fits(command):
        raise CommandError("Invalid number of arguments specified for command")
    if facts.keys == NO_KEYS:
        raise CommandError("The command has no key arguments")
    facts.keys.of(command)  # raises for a wrong `numkeys`
    return keys_and_flags(facts._replace(machine=""), command)


def _getkeys(node: Any, words: Words) -> list[Any]:
    return [key for key, _ in _getkeysandflags(node, words)]


@COMMANDS.local("COMMAND [subcommand] [argument ...]", "2.8.13", "Describes the commands.")
def do_command(node: Any, words: Words) -> Any:
    if len(words) == 1:
        return _info(node, ["command", "info"])
    name = option(words[1])
    if name in ("COUNT", "HELP") and len(words) > 2:
        raise arity_error(f"command|{name.lower()}")
    if name == "COUNT":
        return len(all_rows(node))
    if name == "HELP":
        return [Status(f"COMMAND {sub}") for sub in ("", "COUNT", *_SUBCOMMANDS)]
    found = _SUBCOMMANDS.get(name)
    if found is None:
        raise subcommand_error("command", words[1])
    return found(node, words)


_SUBCOMMANDS: Final[dict[str, Any]] = {
    "INFO": _info,
    "DOCS": _docs,
    "LIST": _list,
    "GETKEYS": _getkeys,
    "GETKEYSANDFLAGS": _getkeysandflags,
}
