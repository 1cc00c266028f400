"""Each command is described once, by a spec above its handler:

    COMMANDS: Final = Commands("string")

    @COMMANDS.write("SETEX key seconds value", "2.0.0", "Sets a string that expires.")
    def do_setex(context: Context, words: Words) -> bool: ...

The decorator takes the syntax (see `syntax`), the Redis version that introduced the command, a
summary, and any fields of `CommandSpec`. Dispatch, COMMAND, permissions, events and slot checks all
read the spec.
"""

import ast
import inspect
import re
import sys
import textwrap
from collections.abc import Callable, Mapping, Sized
from dataclasses import dataclass, field, replace
from enum import IntEnum
from functools import cached_property, partial, update_wrapper
from types import FunctionType
from typing import Any, Final, NamedTuple, NoReturn
from weakref import WeakKeyDictionary

from pyraft_fast._commands.envelope import ONCE
from pyraft_fast._commands.fingerprint import bare, parse_source, read_source
from pyraft_fast._commands.syntax import NO_KEYS, UNLIMITED, Keys, keys_of, limits_of
from pyraft_fast._native import _keyspace
from pyraft_fast._native._raw_text import TextReplies
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.words import Handler, Words, arity_error, option, subcommand_error
from pyraft_fast.errors import CommandError

WRITE: Final = "write"  # goes through the log
READ: Final = "read"  # runs on current data
LOCAL: Final = "local"  # runs at once on the node that receives it
CONNECTION: Final = "connection"  # likewise, and its handler receives the connection
ADMIN: Final = "admin dangerous"
CUSTOM: Final = "custom"  # the ACL category of a program's handlers; a machine's is its name
READS, CHANGES, BOTH = "R", "W", "RW"
LINEAR: Final = "At most O(N), where N is the size of the values"
LOG_LINEAR: Final = "At most O(N log N), where N is the number of elements in the values"
ALL_KEYS: Final = "O(N), where N is the number of keys"
ITERATION: Final = "O(N) for a full iteration over N elements"
INDIRECT: Final = "Depends on the commands that it runs"
_GROUP_CATEGORIES: Final = {
    "generic": "keyspace", "sorted-set": "sortedset", "transactions": "transaction",
    "tree": "keyspace", "server": "", "cluster": "",
}  # fmt: skip
# Programs get these commands wrapped. Their replies may be raw, or they work on lists and dicts.
_WRAPPED_GROUPS: Final = ("string", "hash", "list", "stream", "scripting", "generic", "tree")
_DOCUMENTED: Final = re.compile(r"(`?[^\s`:]+)(| [^`:]*)`?: *(.+)")

GiveBack = Callable[[Any, Any], list[list[Any]]]


class Source(IntEnum):
    """The origin of a command's code. The numbers are those that digests use."""

    BUILT_IN = _keyspace.BUILT_IN
    HANDLER = _keyspace.HANDLER
    MACHINE = _keyspace.MACHINE


class DeclaredVersion(NamedTuple):
    """The version of a handler, and the functions of earlier ones."""

    number: int
    earlier: Mapping[int, Callable[[Any, Any], Any]]


def unbound(subject: object, words: Words) -> NoReturn:
    """The function of a spec that has no handler of its own."""
    raise subcommand_error(str(words[0]).lower(), words[1])


@dataclass(frozen=True, eq=False, repr=False)
class CommandSpec:
    """Everything that is known about a command, or about a subcommand such as `config|get`."""

    name: str = ""
    function: Callable[..., Any] = unbound
    kind: str = READ
    words_min: int = 1  # words always include the name, so GET has 2
    words_max: int = UNLIMITED
    source: Source = Source.HANDLER
    level: int = 1  # the agreement level that introduced it
    subcommands: Mapping[str, CommandSpec] = field(default_factory=dict)

    # Documentation
    group: str = "generic"
    since: str = "0.1.0"
    syntax: str = ""  # without the name
    summary: str = ""
    complexity: str = ""  # if it is unusual for its group

    # Keys and permissions
    keys: Keys = NO_KEYS
    # The permission that a user needs for each key; the last word covers all remaining keys. The
    # default is "R" for reads and "W" for writes. A write whose reply reveals stored data has "RW".
    # With "", any permission will do: only the existence or length of a value is revealed.
    access: str | None = None
    access_for: Callable[[Words], str] | None = None  # if it depends on the options
    find_keys: Callable[[Words], list[tuple[str, str]]] | None = None  # if options name more keys
    pattern_option: Callable[[Words], str] | None = None  # finds an option that reads any key
    has_any_key: bool = False  # it uses keys that its arguments do not name
    lists_names: bool = False  # of keys or channels, so a user's rules filter it; see `acl.scope`
    keyspace: str = ""  # what it does to a whole database; see `_server.groups.slot_checks`
    key_flags: str = "RW update"  # how it changes each key, as in COMMAND INFO
    channels: slice | None = None  # the words that are channels
    acl: str | None = None  # its categories, if its group and kind do not imply them
    fast: bool = False  # it is in the category @fast

    # When it may run
    at_once: bool = False  # it need not wait for the connection's earlier commands
    in_multi: bool = False  # inside MULTI it runs at once, instead of being queued
    inline: bool = False  # it is local but answers at once, so a transaction may queue it
    before_auth: bool = False  # without a password
    harmless: bool = False  # before the node knows the current users
    leaderless: bool = False  # likewise, but only if the node cannot reach a leader
    before_joining: bool = False  # before the node's group has joined its cluster
    needs_data: bool = False  # not while data are loading, although it is no read or write
    gives_way: bool = False  # to a program's handler of the same name
    is_internal: bool = False  # only the program may call it
    grows: bool | Handler = True  # whether it may need more memory; see `growth`

    # How it runs
    # The words that may be a `RawText`, because it only stores, compares or passes them on. An int
    # is the position of a wrapped command. Words for a container go through `Store.edit` or
    # `Keyspace.adapt` first.
    values: slice | Callable[[Words], slice] | int | None = None
    prepare: Callable[[list[Any]], None] | None = None  # see `gate.GatedCommand`
    noop: Handler | None = None  # answers calls that change nothing; see the module `noop`
    noop_if: Callable[[Words], bool] | None = None  # which calls may be no-ops, if not all
    noop_words_min: int = 0  # calls with fewer words never are; cheaper to test than `noop_if`
    # It changes nothing if its first key is absent, so its own handler answers such calls.
    needs_key: bool = False
    estimate_reply: Callable[[Any, Words], int] | None = None  # in bytes; see `reply_size`
    estimate_words_min: int = 2  # calls with fewer words are not estimated
    may_wait: bool = False  # it may answer with `Wait`; see `blocking`
    waits_if: Callable[[Words], bool] | None = None  # which calls may, if not all
    give_back: GiveBack | None = None  # undoes the command if its caller has disconnected
    is_long: Callable[[Any, Words], bool] | None = None  # which reads to run in steps
    # Which calls of a read are sure to be quick, if it is not `fast`; see `data.quick_reads`.
    quick_if: Callable[[Any, Words], bool] | None = None
    events: Any = None  # its `notifications.events.Rule`
    is_use: bool = True  # eviction counts it as a use of its keys

    # Scripts
    runs_script: bool = False
    pages: bool = False  # it returns pages, which differ from node to node
    price: Callable[[Any, Words, Any], int] | None = None  # for hidden work; see `lua.costs`
    argument_steps: int = 0  # the same, as a price for each argument
    pads: bool = False  # it pads a string up to any offset, which is charged too

    # Several groups
    has_slot: bool = True  # its keys decide which group runs it
    group_refusal: Callable[[Words], str] | None = None  # why a call cannot run there, or ""
    repeatable: bool = False  # it uses one key, and depends only on its value and on the clocks
    effects: Callable[[Words, list[Any], Any], Any] | None = None  # otherwise; see `effects`

    # A program's commands
    alias_of: str = ""  # the built-in command that it is another name for
    is_wrapper: bool = False  # `functools.wraps` a built-in handler; see `as_bound_at`
    is_typed: bool = False  # it takes its arguments one by one; see `handlers.signatures`
    adapts: Callable[..., Any] | None = None  # such a function, which it calls with its words
    machine: str = ""  # the typed machine that it belongs to, whose name counts as its key
    in_callers_database: bool | None = None  # None if it has not said; see `handlers.databases`
    stated: DeclaredVersion | None = None  # see `versions`
    # The same handler without the marks below its program's own decorators, which release 0.10
    # overlooked. It runs the entries of that release.
    former: Handler | None = None
    codes: Callable[[], tuple[int, int]] | None = None  # in place of `fingerprint` and `reach_of`
    former_codes: Callable[[], list[tuple[int, int]]] | None = None  # those on other Pythons
    applied: Handler | None = None  # runs in its place in the log, and checks what it stores

    @property
    def write(self) -> bool:
        return self.kind == WRITE

    @property
    def read(self) -> bool:
        return self.kind == READ

    @property
    def local(self) -> bool:
        return self.kind in (LOCAL, CONNECTION)

    @property
    def runs_program(self) -> bool:
        """Whether it runs a script, a handler or a machine, which may take any time."""
        return self.runs_script or self.source is not Source.BUILT_IN

    @property
    def entry(self) -> list[Any]:
        """Its entry in a handler table."""
        flags = "a" if self.local else "we" if self.write else "r"
        function = _FOR_PROGRAMS.get(self.function, self.function)
        return [function, flags, *entry_limits(self.words_min, self.words_max)]

    @property
    def is_envelope(self) -> bool:
        """Whether it is RAFT.ONCE, which only carries another write."""
        return self.name == ONCE

    @property
    def is_built_in(self) -> bool:
        """Whether it is ours, under its own name."""
        return self.source is Source.BUILT_IN and not (self.alias_of or self.is_wrapper)

    @property
    def follows_select(self) -> bool:
        """Whether it works in the database that its client has selected."""
        if self.source is Source.BUILT_IN:
            return not self.local
        if self.is_wrapper and self.in_callers_database is None:
            return not self.local  # for the wrapped function; its `node.data` stays database 0
        return bool(self.in_callers_database)

    @property
    def parent(self) -> str:
        """The command that this is a subcommand of, or ""."""
        return self.name.rpartition("|")[0] if self.is_built_in else ""

    @property
    def arity(self) -> int:
        """Redis' arity: words with the name, negative for "at least".

        It is -1 for a command without arguments, as in a handler table and in earlier releases.
        """
        return self.words_min if self.words_max == self.words_min > 1 else -self.words_min

    @property
    def is_blocking(self) -> bool:
        return self.may_wait or self.waits_if is not None or self.give_back is not None

    @property
    def copies(self) -> bool:
        """Whether it reads its sources and stores a new value, changing nothing in place."""
        return READS in self.accesses and CHANGES in self.accesses

    @property
    def data_keys(self) -> Keys:
        """Its keys without sharded channels, which only have a slot."""
        return NO_KEYS if self.group == "pubsub" else self.keys

    @cached_property
    def accesses(self) -> tuple[str, ...]:
        default = READS if self.kind == READ else CHANGES
        return tuple((default if self.access is None else self.access).split(" "))

    @cached_property
    def categories(self) -> frozenset[str]:
        """Its ACL categories."""
        found = [*self._subjects(), "fast" if self.fast else "slow"]
        if self.is_blocking:
            found.append("blocking")
        # The right to call a machine must not include its repairs, which are for admins.
        is_repair = self.machine and self.acl == ADMIN
        if (self.source is not Source.BUILT_IN or self.is_wrapper) and not is_repair:
            found.append(self.machine or CUSTOM)
        return frozenset(found)

    def _subjects(self) -> list[str]:
        if self.acl is not None:
            return self.acl.split()
        group = _GROUP_CATEGORIES.get(self.group, self.group)
        uses_data = not self.local and group not in ("pubsub", "scripting")
        return f"{group} {self.kind if uses_data else ''}".split()

    def fits(self, words: Sized) -> bool:
        """Whether it accepts this many words."""
        return self.words_min <= len(words) <= self.words_max

    def chosen_by(self, words: Words) -> CommandSpec:
        """The spec of a call's subcommand. A missing or unknown one counts as its parent."""
        if not self.subcommands or len(words) < 2:
            return self
        return self.subcommands.get(option(words[1]).lower(), self)

    def subcommand_in(self, words: Words) -> CommandSpec:
        """Like `chosen_by`, but raises CommandError for a wrong name or number of words."""
        chosen = self.chosen_by(words)
        if chosen is self:
            raise subcommand_error(self.name, words[1])
        if not chosen.fits(words):
            raise arity_error(chosen.name)
        return chosen

    def keys_in(self, words: Words) -> list[tuple[str, str]]:
        """Return a call's keys, each with the access that it needs."""
        if self.machine:
            return [(self.machine, self.accesses[0])]
        if self.find_keys is not None:
            return self.find_keys(words)
        try:
            keys = self.data_keys.of(words)
        except CommandError:  # the handler will report it
            return []
        access = self.accesses if self.access_for is None else (self.access_for(words),)
        return [(str(key), access[min(at, len(access) - 1)]) for at, key in enumerate(keys)]


SPECS: Final[dict[str, CommandSpec]] = {}  # the built-in commands of all imported modules
UNDESCRIBED: Final = CommandSpec()
# The fields that decorators attach to each handler. Compiled functions take no attributes.
_DECLARED: Final[WeakKeyDictionary[Callable[..., Any], CommandSpec]] = WeakKeyDictionary()
# Handler tables have these in place of the functions, since programs call their entries.
_FOR_PROGRAMS: Final[dict[Callable[..., Any], Callable[..., Any]]] = {}
# `mark` puts the fields of a plain function into this attribute instead. They may refer to a node
# that refers to the function, and then `_DECLARED` would keep that node alive for ever.
_ATTRIBUTE: Final = "_pyraft_fast_declared"
# These are true of a name, so a handler that replaces a built-in command inherits them.
_INHERITED: Final = (
    "subcommands", "group", "since", "syntax", "summary", "keys", "access", "access_for",
    "find_keys", "pattern_option", "has_any_key", "key_flags", "channels", "fast", "inline",
    "is_use", "runs_script",
)  # fmt: skip


def built_in(words: Words) -> CommandSpec:
    """The spec of a call to a built-in command, which is the same on every node."""
    return SPECS[str(words[0]).lower()].chosen_by(words)


def level_of(name: str) -> int:
    """Return the agreement level that introduced a built-in command, or 1 for any other name."""
    return SPECS.get(name, UNDESCRIBED).level


def entry_limits(words_min: int, words_max: int) -> tuple[int, int]:
    """Convert limits for a handler table, which counts arguments, and has 0 for no limit."""
    return words_min - 1, 0 if words_max == UNLIMITED else words_max - 1


def not_in_groups(words: Words) -> str:
    """The `group_refusal` of a command that never works with several groups."""
    return f"{str(words[0]).upper()} is not allowed in cluster mode"


def mark(function: Callable[..., object], /, **fields: Any) -> None:
    """Set fields of the spec that a handler will get in a table. Wrappers do not inherit them.

    Raises TypeError if it is unhashable or does not support weak references.
    """
    spec = replace(_declared_for(function), **fields)
    if isinstance(function, FunctionType):
        setattr(function, _ATTRIBUTE, (function, spec))
    else:
        _DECLARED[function] = spec


def _declared_for(function: Callable[..., object]) -> CommandSpec:
    """Return what was declared about this very object."""
    if isinstance(function, FunctionType):
        marked: tuple[object, CommandSpec] = vars(function).get(_ATTRIBUTE, (None, UNDESCRIBED))
        owner, spec = marked
        if owner is function:  # `functools.wraps` copies attributes
            return spec
    return _DECLARED.get(function, UNDESCRIBED)


def declared(function: Callable[..., object]) -> CommandSpec:
    """Return what was declared about a function or bound method."""
    try:
        return _declared_for(getattr(function, "__func__", function))
    except TypeError:  # nothing can have been declared
        return UNDESCRIBED


def spec_for(
    name: str, function: Callable[..., object], kind: str, words_min: int, words_max: int
) -> CommandSpec:
    """The spec of a handler that runs under this name.

    A program's handler is documented by the first line of its docstring: either "`NAME syntax`:
    summary" or just a summary.
    """
    ours, own = SPECS.get(name), declared(function)
    fields: dict[str, Any] = {
        "name": name,
        "function": function,
        "kind": kind,
        "words_min": words_min,
        "words_max": words_max,
    }
    if ours is not None and ours.function is bare(function):
        fields["function"] = ours.function
        ours_max = UNLIMITED if ours.words_max == 1 else ours.words_max  # as its entry has it
        is_same = (ours.kind, ours.words_min, ours_max) == (kind, words_min, words_max)
        return ours if is_same else replace(ours, **fields)
    if own.name:
        return replace(own, alias_of=own.name, level=1, events=None, subcommands={}, **fields)
    if ours is not None:
        fields |= {field: getattr(ours, field) for field in _INHERITED}
        fields["acl"] = " ".join(ours._subjects())
    else:
        words = [f"argument{at}" for at in range(1, min(words_min, 9))]
        fields["syntax"] = " ".join(words if words_max == words_min else [*words, "[argument ...]"])
        fields["summary"] = "A handler of this program."
        fields["acl"] = own.acl or ("" if kind == LOCAL else kind)
    fields |= _documented(name, own.adapts or function)
    if own.adapts is not None:
        fields["syntax"] = own.syntax
        if own.keys != NO_KEYS:
            fields["keys"] = own.keys
    if not own.machine and declared(inspect.unwrap(function)).name:
        fields["is_wrapper"] = True
    if ours is None and not own.machine and fields.get("keys", NO_KEYS) == NO_KEYS:
        fields["has_any_key"] = True
    return replace(own, **fields)


def _docstring(name: str, function: Callable[..., object]) -> str:
    """Permissions and slot checks depend on it, so under `python -OO` it comes from the source."""
    text = getattr(function, "__doc__", None)
    if text or sys.flags.optimize < 2:
        return str(text or "")
    try:
        source: Any = parse_source(textwrap.dedent(read_source(function))).body[0]
        return ast.get_docstring(source) or ""
    except TypeError:  # a lambda, or another callable that has none
        return ""
    except OSError, SyntaxError:
        get_logger(__name__).warning(
            "the keys of handler %r are unknown, because Python has dropped its docstring and its "
            "source cannot be read; use -O instead of -OO, or PYTHONOPTIMIZE=1",
            name,
        )
        return ""


def _documented(name: str, function: Callable[..., Any]) -> dict[str, Any]:
    function = function.func if isinstance(function, partial) else function
    text = _docstring(name, function).strip().partition("\n")[0]
    found = _DOCUMENTED.match(text)
    if found is None or not (found[1][0] == "`" or found[1].lower() == name):
        return {"summary": text} if text else {}
    syntax, summary = found[2].strip(), found[3]
    return {"keys": keys_of(syntax), "syntax": syntax, "summary": summary[0].upper() + summary[1:]}


def sub(
    syntax: str, summary: str, function: Callable[..., object] = unbound, **fields: object
) -> tuple[str, str, dict[str, object]]:
    """Describe a subcommand, for the `subcommands` of a decorator."""
    return syntax, summary, {"function": function, **fields}


def _parsed(syntax: str, summary: str, fields: dict[str, Any], parent: str = "") -> CommandSpec:
    name, _, rest = syntax.partition(" ")
    arguments = syntax if parent else rest  # a subcommand's name is its parent's first argument
    name = f"{parent}|{name}".lower() if parent else name.lower()
    words_min, words_max = limits_of(arguments)
    implied = {"words_min": words_min, "words_max": words_max, "keys": keys_of(arguments)}
    fields = {**implied, "source": Source.BUILT_IN, **fields}
    passed_on = ("kind", "group", "since", "access", "inline", "harmless", "leaderless")
    shared = {field: fields[field] for field in passed_on if field in fields}
    shared["acl"] = fields.get("acl") or None
    subcommands = {
        usage.partition(" ")[0].lower(): _parsed(usage, text, shared | more, name)
        for usage, text, more in fields.pop("subcommands", ())
    }
    return CommandSpec(name=name, syntax=rest, summary=summary, subcommands=subcommands, **fields)


def _answer_if_absent(handler: Handler, noop: Handler | None, context: Any, words: Words) -> object:
    """The `noop` of a command that `needs_key`. The given `noop` is for keys that exist."""
    if context.store.is_absent(words[1]):
        return handler(context, words)
    return NotImplemented if noop is None else noop(context, words)


class Commands(dict[str, CommandSpec]):
    """The commands of one module, by name. COMMAND lists them under `group`."""

    def __init__(self, group: str) -> None:
        super().__init__()
        self._group = group

    def table(self) -> dict[str, list[Any]]:
        """The commands as a handler table."""
        return {name: spec.entry for name, spec in self.items()}

    def read[HandlerT: Callable[..., Any]](
        self, syntax: str, since: str, summary: str, **fields: object
    ) -> Callable[[HandlerT], HandlerT]:
        return self._add(READ, syntax, since, summary, fields)

    def write[HandlerT: Callable[..., Any]](
        self, syntax: str, since: str, summary: str, **fields: object
    ) -> Callable[[HandlerT], HandlerT]:
        return self._add(WRITE, syntax, since, summary, fields)

    def local[HandlerT: Callable[..., Any]](
        self, syntax: str, since: str, summary: str, **fields: object
    ) -> Callable[[HandlerT], HandlerT]:
        return self._add(LOCAL, syntax, since, summary, fields)

    def connection[HandlerT: Callable[..., Any]](
        self, syntax: str, since: str, summary: str, **fields: object
    ) -> Callable[[HandlerT], HandlerT]:
        return self._add(CONNECTION, syntax, since, summary, fields)

    def _add[HandlerT: Callable[..., Any]](
        self, kind: str, syntax: str, since: str, summary: str, fields: dict[str, object]
    ) -> Callable[[HandlerT], HandlerT]:
        fields = {"kind": kind, "group": self._group, "since": since, **fields}

        def add(handler: HandlerT) -> HandlerT:
            spec = _parsed(syntax, summary, {"function": handler, **fields})
            if spec.needs_key:
                spec = replace(spec, noop=partial(_answer_if_absent, handler, spec.noop))
            self[spec.name] = SPECS[spec.name] = _DECLARED[handler] = spec
            if spec.group in _WRAPPED_GROUPS:
                wrapper = update_wrapper(
                    TextReplies(handler, _keyspace.run_built_in), handler, updated=()
                )
                _DECLARED[_FOR_PROGRAMS.setdefault(handler, wrapper)] = spec
            return handler

        return add
