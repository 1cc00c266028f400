"""A command's *spec* says all that is known about it. It is built once, and never changes.

Dispatch, COMMAND, permissions, events and slot checks all read the spec. `definitions` builds those
of the built-in commands, and `handlers.specs` those of a program's. Code that wraps a command's
function keeps the wrapper beside the spec (`variants`).
"""

from collections.abc import Callable, Mapping, Sized
from dataclasses import KW_ONLY, dataclass, field
from functools import cached_property
from typing import Any, Final, NoReturn

from pyraft_fast._commands.acl.permissions import ADMIN, CHANGES, CUSTOM, READS, CommandPermissions
from pyraft_fast._commands.admission import Admission
from pyraft_fast._commands.blocking import Blocking
from pyraft_fast._commands.declarations import UNDECLARED, HandlerDeclaration, Source
from pyraft_fast._commands.documentation import Documentation
from pyraft_fast._commands.envelope import ONCE
from pyraft_fast._commands.groups import Grouping
from pyraft_fast._commands.noop import NoOp
from pyraft_fast._commands.pacing import Pacing
from pyraft_fast._commands.script_charges import ScriptCharges
from pyraft_fast._commands.syntax import NO_KEYS, UNLIMITED, Keys, entry_limits
from pyraft_fast._store.words import Handler, Words, arity_error, option, subcommand_error
from pyraft_fast.errors import CommandError

WRITE: Final = "write"  # goes through the log
READ: Final = "read"  # runs on current data
LOCAL: Final = "local"  # runs at once on the node that receives it
CONNECTION: Final = "connection"  # likewise, and its handler receives the connection
_GROUP_CATEGORIES: Final = {
    "generic": "keyspace", "sorted-set": "sortedset", "transactions": "transaction",
    "tree": "keyspace", "server": "", "cluster": "",
}  # fmt: skip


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
    _: KW_ONLY
    keys: Keys = NO_KEYS
    subcommands: Mapping[str, CommandSpec] = field(default_factory=dict)
    # The words that may be a `RawText`, because it only stores, compares or passes them on. An int
    # is the position of a wrapped command. Words for a container go through `Store.edit` or
    # `Keyspace.adapt` first.
    values: slice | Callable[[Words], slice] | int | None = None
    events: Any = None  # its `notifications.events.Rule`

    # Where its code comes from
    source: Source = Source.HANDLER
    level: int = 1  # the agreement level that introduced it
    machine: str = ""  # the typed machine that it belongs to, whose name counts as its key
    alias_of: str = ""  # the built-in command that it is another name for
    is_wrapper: bool = False  # `functools.wraps` a built-in handler; see `as_bound_at`
    for_programs: Callable[..., Any] | None = None  # in place of `function` in a handler table
    applied: Handler | None = None  # runs in its place in the log, and checks what it stores

    # Its parts
    declaration: HandlerDeclaration = UNDECLARED
    docs: Documentation = field(default_factory=Documentation)
    permissions: CommandPermissions = field(default_factory=CommandPermissions)
    admission: Admission = field(default_factory=Admission)
    no_op: NoOp = field(default_factory=NoOp)
    blocking: Blocking = field(default_factory=Blocking)
    pacing: Pacing = field(default_factory=Pacing)
    charges: ScriptCharges = field(default_factory=ScriptCharges)
    grouping: Grouping = field(default_factory=Grouping)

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
        return self.permissions.runs_script or self.source is not Source.BUILT_IN

    @property
    def entry(self) -> list[Any]:
        """Its entry in a handler table."""
        flags = "a" if self.local else "we" if self.write else "r"
        function = self.for_programs or self.function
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
        if self.is_wrapper and self.declaration.in_callers_database is None:
            return not self.local  # for the wrapped function; its `node.data` stays database 0
        return bool(self.declaration.in_callers_database)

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
        blocking = self.blocking
        return blocking.may_wait or blocking.waits_if is not None or blocking.give_back is not None

    @property
    def copies(self) -> bool:
        """Whether it reads its sources and stores a new value, changing nothing in place."""
        return READS in self.accesses and CHANGES in self.accesses

    @property
    def data_keys(self) -> Keys:
        """Its keys without sharded channels, which only have a slot."""
        return NO_KEYS if self.docs.group == "pubsub" else self.keys

    @cached_property
    def accesses(self) -> tuple[str, ...]:
        default = READS if self.kind == READ else CHANGES
        access = self.permissions.access
        return tuple((default if access is None else access).split(" "))

    @cached_property
    def categories(self) -> frozenset[str]:
        """Its ACL categories."""
        found = [*self.subjects(), "fast" if self.permissions.fast else "slow"]
        if self.is_blocking:
            found.append("blocking")
        # The right to call a machine must not include its repairs, which are for admins.
        is_repair = self.machine and self.permissions.acl == ADMIN
        if (self.source is not Source.BUILT_IN or self.is_wrapper) and not is_repair:
            found.append(self.machine or CUSTOM)
        return frozenset(found)

    def subjects(self) -> list[str]:
        """The categories that say what it works on and how, such as @string and @read."""
        if self.permissions.acl is not None:
            return self.permissions.acl.split()
        group = _GROUP_CATEGORIES.get(self.docs.group, self.docs.group)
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
        return self.named_keys_in(words)

    def named_keys_in(self, words: Words) -> list[tuple[str, str]]:
        """Like `keys_in`, but it goes by the words even for a machine's command."""
        permissions = self.permissions
        if permissions.find_keys is not None:
            return permissions.find_keys(words)
        try:
            keys = self.data_keys.of(words)
        except CommandError:  # the handler will report it
            return []
        access = (
            self.accesses if permissions.access_for is None else (permissions.access_for(words),)
        )
        return [(str(key), access[min(at, len(access) - 1)]) for at, key in enumerate(keys)]


SPECS: Final[dict[str, CommandSpec]] = {}  # the built-in commands of all imported modules
UNDESCRIBED: Final = CommandSpec()


def built_in(words: Words) -> CommandSpec:
    """The spec of a call to a built-in command, which is the same on every node."""
    return SPECS[str(words[0]).lower()].chosen_by(words)


def level_of(name: str) -> int:
    """Return the agreement level that introduced a built-in command, or 1 for any other name."""
    return SPECS.get(name, UNDESCRIBED).level
