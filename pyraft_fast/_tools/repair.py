"""`pyraft-fast repair`: sets, deletes or copies back items of a machine.

A node first says what each item would become (`machines._repair_preview`). Once the operator has
agreed, we send the items with the stamps of that preview to the machine's hidden write
(`machines._classes.repairs`), which refuses an item that has changed in between.
"""

import argparse
import json
import sys
from base64 import b64decode
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TextIO

import msgspec

from pyraft_fast._config.flags import FlagParser, tool_parser
from pyraft_fast._output.confirmation import confirm
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._output.redaction import MASK
from pyraft_fast._store.timer_holds import with_clock_reset
from pyraft_fast._store.words import raw, syntax_error
from pyraft_fast._tools.data.connection_flags import (
    ADDRESS_HELP,
    DEFAULT_HELP,
    add_client_flags,
    explained,
)
from pyraft_fast._tools.data.stored_machines import (
    SOURCE_HELP,
    StoredMachine,
    add_source_flags,
    connected,
    load_machines,
)
from pyraft_fast.errors import CommandError, ConfigError, RaftException, printable
from pyraft_fast.machines._classes.repairs import ITEMS_MAX, REPAIR, Action, Copy
from pyraft_fast.machines._repair_preview import RepairPlan
from pyraft_fast.machines._values.data.plain import decode, encode
from pyraft_fast.machines._versions.catalog.catalog import CatalogEntry
from pyraft_fast.machines._versions.schemas.schema import TABLE

PAGE_BYTES: Final = 1 << 20  # a request for missing items ends early after this much
LINES_SHOWN: Final = 40  # of missing items
KEYS_SHOWN: Final = 10  # of missing timers
USAGE: Final = """\
%(prog)s set MACHINE FIELD [KEY] VALUE
       %(prog)s delete MACHINE FIELD KEY...
       %(prog)s copy MACHINE FIELD [KEY...] --from SOURCE"""
DESCRIPTION: Final = """\
Change items of a typed machine in a running cluster. The changes are shown first. They are an
ordinary write: types, constraints, unique indexes and the change feed apply, and `log` lists it.
An item that has changed since it was shown is never overwritten.
"""
EPILOG: Final = f"""\
  pyraft-fast repair set shop orders 7 '{{"state": "paid"}}'    other fields keep their values
  pyraft-fast repair set shop last_id 5100                    a field that is not a dict
  pyraft-fast repair delete shop orders 7 8
  pyraft-fast repair copy shop orders --from today.backup     all items that are missing
  pyraft-fast repair copy shop orders 7 --from new            this one, even if it exists
  pyraft-fast repair copy shop timers --from new              missing timers that are not due yet

Parts that you do not name stay, at any depth. In an inner dict, `null` removes a key, unless None
is a valid value there. A list is replaced; to change one element, write {{"2": ...}} in its place.

Write keys and values as a Redis client would, and `null` for None. An item that exists keeps its
deadline. One that is copied back gets the deadline that it had, unless that has passed.

The items that you name, up to {ITEMS_MAX}, change together or not at all. Missing items are copied
in steps, and those that are refused are listed. None of your methods runs, so correct related
items yourself. Ready-made machines and the ZooKeeper tree refuse repairs, and name their own
commands.

The user needs the commands RAFT.STATE and MACHINE.{REPAIR.upper()}, which are in @admin, and
access to the machine's name as a key.

exit status: 0 done; 1 some or all items were not changed; 2 invalid flags.
"""

type Command = Callable[..., Any]


@dataclass
class Change:
    """The change to one item, as a node has described it. `key` and the values are JSON."""

    name: str
    key: str
    word: bytes
    problem: str = ""
    stamp: str = ""
    before: str | None = None
    after: str | None = None
    is_same: bool = False


@dataclass
class Outcome:
    """The progress of a repair. `refused` has a line for each item that is left as it is."""

    changed_count: int = 0
    refused: list[str] = field(default_factory=list)


class Repair:
    """A repair of one field, through `command`. Its methods raise RaftException."""

    def __init__(self, command: Command, action: Action, machine: str, attribute: str) -> None:
        self._command, self._action = command, action
        self._machine, self._attribute = machine, attribute
        self.outcome = Outcome()
        reply = self._ask(RepairPlan(action, []))
        self.is_dict: bool = reply["is_dict"]
        self._stored_name: str = reply["stored_name"]

    def _ask(self, plan: RepairPlan) -> dict[str, Any]:
        try:
            words = self._machine, self._attribute, "REPAIR", msgspec.msgpack.encode(plan)
            reply: dict[str, Any] = json.loads(self._command("RAFT.STATE", *words))
        except CommandError as error:
            if str(syntax_error()) in str(error):
                raise CommandError("the node's release has no repairs: upgrade it") from None
            raise
        return reply

    def preview(self, plan: RepairPlan) -> list[Change]:
        """Ask what a plan would change."""
        items = self._ask(plan)["items"]
        return [Change(word=plan.items[item.pop("at")][1], **item) for item in items]

    def preview_named(self, keys: Sequence[str], source: StoredMachine) -> list[Change]:
        """Ask what copying the items with these keys would change, or else the single value."""
        described, field = self._types_in(source), self._stored_name
        if not self.is_dict:
            if (stored := source.value_of(field)) is None:
                raise RaftException(f"the source has no value for {self._attribute}")
            return self.preview(
                RepairPlan(Action.COPY, [(b"", encode(Copy(stored, None)))], described)
            )

        # Only a node can turn keys into names, which it does for any plan.
        named = self.preview(RepairPlan(Action.DELETE, [(raw(key), b"") for key in keys]))
        items = self._items_in(source)
        if absent := [change.key for change in named if change.name not in items]:
            raise RaftException(f"the source has no item {printable(', '.join(absent))}")
        copies = [self._copy(source, change.name, items[change.name]) for change in named]
        return self.preview(RepairPlan(Action.COPY, copies, described))

    def preview_missing(self, source: StoredMachine) -> list[Change]:
        """Ask which of the source's items the cluster lacks."""
        described, items = self._types_in(source), self._items_in(source)
        copies = (self._copy(source, name, stored) for name, stored in items.items())
        changes, done = [], 0
        with ProgressLine(sys.stderr) as progress:
            for page in _in_pages(copies, lambda copy: len(copy[1])):
                changes += self.preview(
                    RepairPlan(Action.COPY, page, described, is_for_missing=True)
                )
                done += len(page)
                progress.show(f"comparing: {len(changes):,} items are missing", done, len(items))
        return changes

    def _types_in(self, source: StoredMachine) -> CatalogEntry:
        entry, field = source.entry, self._stored_name
        if field not in source.schema:
            raise RaftException(f"the source has no field {self._machine}.{self._attribute}")
        return CatalogEntry(
            entry.version,
            {field: source.schema[field]},
            labels={field: entry.labels.get(field, {})},
            texts={field: entry.texts.get(field, {})},
            has_exact_types=entry.has_exact_types,
        )

    def _items_in(self, source: StoredMachine) -> dict[str, Any]:
        """The source's items by name. Release 0.11 has stored an aliased dict as one value."""
        described, field = self._types_in(source), self._stored_name
        if TABLE in described.schema[field]:
            return source.items_of(field)
        whole = source.value_of(field)
        if not isinstance(whole, bytes):  # then it is no dict either, and the node refuses its type
            whole = encode({})
        reply = self._ask(RepairPlan(Action.COPY, [], described, whole=whole))
        items: dict[str, Any] = decode(b64decode(reply["split"]))
        return items

    def _copy(self, source: StoredMachine, name: str, stored: Any) -> tuple[bytes, bytes]:
        if self._stored_name in source.timer_fields:
            stored = with_clock_reset(stored, source.shift_ms)
        return raw(name), encode(Copy(stored, source.end_ms_of(self._stored_name, name)))

    def write(self, changes: Sequence[Change]) -> None:
        """Make these changes together, or none of them."""
        items = [word for one in changes for word in (raw(one.name), one.word, one.stamp)]
        self._command(f"{self._machine}.{REPAIR}", self._action.value, self._attribute, *items)
        self.outcome.changed_count += len(changes)

    def write_each(self, changes: Sequence[Change]) -> None:
        """Make these changes in steps, and leave out those that are refused."""
        with ProgressLine(sys.stderr) as progress:
            for page in _in_pages(changes, lambda change: len(change.word)):
                self._write_or_split(page)
                count = self.outcome.changed_count
                progress.show(f"copying: {count:,} items", count, len(changes))

    def _write_or_split(self, changes: Sequence[Change]) -> None:
        try:
            self.write(changes)
        except CommandError as error:
            if len(changes) == 1:
                self.outcome.refused.append(_problem_line(changes[0].key, str(error)))
                return
            self._write_or_split(changes[: len(changes) // 2])
            self._write_or_split(changes[len(changes) // 2 :])


def _in_pages[T](items: Iterable[T], size_of: Callable[[T], int]) -> Iterator[list[T]]:
    page: list[T] = []
    size_bytes = 0
    for item in items:
        page.append(item)
        size_bytes += size_of(item)
        if len(page) == ITEMS_MAX or size_bytes > PAGE_BYTES:
            yield page
            page, size_bytes = [], 0
    if page:
        yield page


def run(argv: Sequence[str], out: TextIO, terminal: TextIO | None) -> int:
    """Run the command and return its exit status. Raises RaftException."""
    args = parser().parse_args(argv)
    if (args.action == Action.COPY) != (args.source is not None):
        raise ConfigError("`copy` needs --from, and the other actions do not take it")
    source = None
    if args.source is not None:
        machines = load_machines(args.source, args)
        if (source := machines.get(args.machine)) is None:
            known = ", ".join(machines) or "none"
            raise RaftException(f"the source has no machine {args.machine!r}; it has {known}")
    rules = f"~{args.machine} +@connection +raft.state +{args.machine}.{REPAIR}"
    with explained(rules), connected(args.address, args) as client:
        return carry_out(client.command, args, source, out, terminal)


def carry_out(
    command: Command,
    args: argparse.Namespace,
    source: StoredMachine | None,
    out: TextIO,
    terminal: TextIO | None,
) -> int:
    """Show a repair, ask, and make it. Returns the exit status, or raises RaftException."""
    repair = Repair(command, Action(args.action), args.machine, args.field)
    is_for_missing = source is not None and repair.is_dict and not args.words
    previewed = _preview(repair, Action(args.action), args.words, source)
    outcome = repair.outcome
    outcome.refused += [_problem_line(one.key, one.problem) for one in previewed if one.problem]
    if outcome.refused and not is_for_missing:
        raise RaftException(f"nothing was changed: {'; '.join(outcome.refused)}")

    changes = [change for change in previewed if not (change.problem or change.is_same)]
    shown = changes[:LINES_SHOWN] if is_for_missing and not args.dry_run else changes
    out.write(f"{args.machine}.{args.field}: {_items(len(changes))} to change\n")
    out.writelines(f"  {line}\n" for change in shown for line in _lines(change, source is not None))
    if len(shown) < len(changes):
        out.write(f"  ... and {len(changes) - len(shown):,} more, which --dry-run lists\n")

    try:
        if changes and not args.dry_run:
            if not args.yes:
                confirm("yes", "yes", out, terminal)
            _write(repair, changes, is_for_missing, out)
    finally:
        out.writelines(f"left out {line}\n" for line in outcome.refused)
    if source is not None:
        out.writelines(_missing_timers(command, args, source))
    return int(bool(outcome.refused))


def _missing_timers(
    command: Command, args: argparse.Namespace, source: StoredMachine
) -> Iterator[str]:
    """Yield lines about the source's timers that the cluster lacks, which items may rely on."""
    for stored_name in source.timer_fields:
        attribute = source.display.attributes.get(stored_name, stored_name)
        if attribute == args.field or not source.count_of(stored_name):
            continue
        title = f"{args.machine}.{attribute}"
        try:
            missing = Repair(command, Action.COPY, args.machine, attribute).preview_missing(source)
        except CommandError as error:
            yield f"the source has timers in {title}, which cannot be compared: {error}\n"
            continue
        if missing:
            keys = ", ".join(change.key for change in missing[:KEYS_SHOWN])
            more = ", ..." * (len(missing) > KEYS_SHOWN)
            yield printable(f"{title} lacks {len(missing):,} of the source's timers: {keys}{more}")
            yield f"\nto copy them back, repeat this with `{attribute}` as the field and no keys\n"


def _preview(
    repair: Repair, action: Action, words: list[str], source: StoredMachine | None
) -> list[Change]:
    if action is Action.SET:
        if len(words) != 1 + repair.is_dict:
            wanted = "a key and a value" if repair.is_dict else "a value and no key"
            raise ConfigError(f"for this field, `set` takes {wanted}")
        key, value = words if repair.is_dict else ("", words[0])
        return repair.preview(RepairPlan(action, [(raw(key), raw(value))]))

    if not repair.is_dict and (words or action is Action.DELETE):
        raise ConfigError("this field is not a dict, so it can only be set or copied as a whole")
    if source is not None and repair.is_dict and not words:
        return repair.preview_missing(source)
    if source is not None:
        changes = repair.preview_named(words, source)
    elif words:
        changes = repair.preview(RepairPlan(action, [(raw(key), b"") for key in words]))
    else:
        raise ConfigError("name the keys to delete")
    return [*{change.name: change for change in changes}.values()]  # a key may be given twice


def _write(repair: Repair, changes: list[Change], is_for_missing: bool, out: TextIO) -> None:
    try:
        (repair.write_each if is_for_missing else repair.write)(changes)
    except CommandError as error:
        raise RaftException(f"nothing was changed: {error}") from None
    finally:
        if repair.outcome.changed_count:
            out.write(f"changed {_items(repair.outcome.changed_count)}\n")


def _items(count: int) -> str:
    return f"{count:,} item{'s' * (count != 1)}"


def _problem_line(key: str, problem: str) -> str:
    return printable(f"{key}: {problem}" if key else problem)


def _lines(change: Change, is_copy: bool) -> Iterator[str]:
    """Show a change as a diff. If a record replaces a record, only the differing fields appear.

    A copy replaces secrets too, which may differ behind their masks.
    """
    values = {"-": change.before, "+": change.after}
    shown = {sign: json.loads(value) for sign, value in values.items() if value is not None}
    before, after = shown.get("-"), shown.get("+")
    if isinstance(before, dict) and isinstance(after, dict) and before != after:
        same = {name for name in before.keys() & after.keys() if before[name] == after[name]}
        same -= {name for name in same if is_copy and MASK in str(after[name])}
        shown["-"], shown["+"] = _without(same, before), _without(same, after)
    key = f"{change.key}: " if change.key else ""
    for sign, value in shown.items():
        yield printable(f"{sign} {key}{json.dumps(value, ensure_ascii=False)}")


def _without(names: set[str], record: dict[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in record.items() if name not in names}


def parser() -> FlagParser:
    """The parser of the command's arguments."""
    parser = tool_parser("repair", DESCRIPTION, EPILOG, USAGE)
    add = parser.add_argument
    add("action", choices=[action.value for action in Action], help=argparse.SUPPRESS)
    add("machine", metavar="MACHINE", help="the machine's name")
    add("field", metavar="FIELD", help="one of its fields")
    add("words", nargs="*", help=argparse.SUPPRESS)
    add("-a", dest="address", metavar="ADDRESS", help=f"{ADDRESS_HELP} {DEFAULT_HELP}")
    add("--from", dest="source", metavar="SOURCE", help=SOURCE_HELP)
    add_source_flags(parser)
    add("--dry-run", action="store_true", help="only show the changes")
    add("--yes", action="store_true", help="do not ask")
    add_client_flags(parser)
    return parser
