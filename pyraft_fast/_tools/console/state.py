"""`pyraft-fast state`: prints the state of a typed machine."""

import json
import re
import sys
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, Final, TextIO

import msgspec

from pyraft_fast._calling.snapshots import read_stores, spooled
from pyraft_fast._config.flags import FlagParser, tool_parser
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools.data.connection_flags import ADDRESS_HELP, DEFAULT_HELP, add_client_flags
from pyraft_fast._tools.data.query import ask, ask_any, in_one_cluster, read_cluster
from pyraft_fast.client._backups import download
from pyraft_fast.errors import RaftException
from pyraft_fast.machines._values.data import plain
from pyraft_fast.machines._versions.catalog.catalog import entry_of

NAMED_ZONE: Final = re.compile(rb"\d\[\S+ [01]\]")  # ends a stored datetime, as in [Asia/Tokyo 0]
to_json: Final = json.JSONEncoder(ensure_ascii=False).encode  # quicker than `json.dumps`
EPILOG: Final = """\
  pyraft-fast state orders                  all fields, with the first items of each dict
  pyraft-fast state orders items            all items of one dict
  pyraft-fast state orders items a          one item

`pyraft-fast status` lists the machines. With several groups, name a node of group 0.
The user needs the command RAFT.STATE, and read access to the machine's name as a key. With --json,
a whole dict is taken from a backup if the user may make one and the values need no program.

A long listing is read in pages, so it can miss items while others are removed. It masks a
SecretStr, but not a password in a plain str.

exit status: 0 done; 1 no such machine, field or item, or no answer; 2 invalid flags.
"""


def run(argv: Sequence[str], out: TextIO) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = _parser().parse_args(argv)
    named = in_one_cluster(read_cluster(args.address, args))
    words = ["RAFT.STATE", args.machine]
    words += [] if args.field is None else [args.field]
    words += [] if args.key is None else ["ITEM", args.key]
    member, text = ask_any(named, *words)
    state = json.loads(text)
    field = state["fields"].get(args.field, {})
    if (stored := field.pop("stored", None)) and args.json:
        with suppress(RaftException):  # such as a user who may not make backups
            field |= _from_backup(partial(ask, named, member), state["machine"], field, stored)
    while field.get("next"):
        page = json.loads(ask(named, member, *words, "FROM", field["next"]))["fields"][args.field]
        field["items"] += page["items"]
        field["next"] = page["next"]
    if args.key is not None and not field["items"]:
        raise RaftException(f"{state['machine']}.{args.field} has no item {args.key!r}")
    shown = [json.dumps(state, indent=2)] if args.json else _lines(state)
    out.writelines(f"{line}\n" for line in shown)
    return 0


def _from_backup(
    command: Callable[..., Any], machine: str, field: dict[str, Any], stored: dict[str, Any]
) -> dict[str, Any]:
    """A whole dict at one moment, which costs the node far less than its pages do."""
    with ProgressLine(sys.stderr) as progress:
        pieces = download(command, command("RAFT.BACKUP"), progress)
        with spooled(pieces) as path:
            databases = read_stores(path, stored["title"].__eq__).databases
    if entry_of(databases, machine).serial != stored["serial"]:
        return {}  # its type may have changed
    table, kind = databases.enter(stored["title"]), type(field["items"][0][0])
    items = []
    for name in table.live_keys():
        value = table.data.get(name)
        if type(value) is bytes and NAMED_ZONE.search(value):
            return {}  # only its type can tell it from text
        data = plain.decode(value) if type(value) is bytes and not stored["is_raw"] else value
        items.append([kind(name), data])
    return {"count": len(items), "items": json.loads(msgspec.json.encode(items)), "next": 0}


def _parser() -> FlagParser:
    parser = tool_parser("state", "Show the state of a typed machine in a running cluster.", EPILOG)
    parser.add_argument("machine", metavar="MACHINE", help="the machine's name")
    parser.add_argument("field", nargs="?", metavar="FIELD", help="one of its fields")
    parser.add_argument("key", nargs="?", metavar="KEY", help="a key, if the field is a dict")
    where = f"{ADDRESS_HELP} {DEFAULT_HELP}"
    parser.add_argument("-a", dest="address", metavar="ADDRESS", help=where)
    parser.add_argument("--json", action="store_true", help="print JSON")
    add_client_flags(parser)
    return parser


def _lines(state: dict[str, Any]) -> Iterator[str]:
    for name, field in state["fields"].items():
        title = f"{name}: {field['type']}"
        if "items" not in field:
            yield f"{title} = {_text(field['value'])}" if "value" in field else f"{title}, not set"
            continue
        yield f"{title}, {field['count']:,} item" + ("" if field["count"] == 1 else "s")
        yield from (f"  {_text(key)}: {_text(value)}" for key, value in field["items"])
        if field["next"]:
            yield f"  ... for all of them: pyraft-fast state {state['machine']} {name}"


def _text(value: object) -> str:
    """A value as JSON, with everything escaped that a terminal might act on."""
    text = to_json(value)
    return text if text.isprintable() else json.dumps(value)
