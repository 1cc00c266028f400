"""Each command is described once, by a record above its handler:

    COMMANDS: Final = Commands("string")

    @COMMANDS.write("SETEX key seconds value", "2.0.0", "Sets a string that expires.")
    def do_setex(node, words): ...

The handler table, COMMAND, key positions and the commands available to scripts all derive from
these records.

A record starts with the syntax as in a manual: UPPER CASE tokens, `[optional]` parts, alternatives
`a|b` inside `<>` or `[]`, and `...` to repeat the previous part. The syntax determines the number
of arguments and where the keys are. It is followed by the Redis version that introduced the
command, and a summary.
"""

from __future__ import annotations

import re
from collections.abc import Callable
from functools import partial
from typing import Any, Final, NamedTuple, TypeVar

from pyraft_fast.errors import CommandError
from pyraft_fast.worker.marks import GiveBack, Weigher, mark
from pyraft_fast.worker.table import Row
from pyraft_fast.worker.words import Handler, Words, integer

ANY: Final = -1  # number of words
WRITE, READ, LOCAL, CONNECTION = "write", "read", "local", "connection"
_FLAGS: Final = {WRITE: "we", READ: "r", LOCAL: "a", CONNECTION: "a"}  # as in handler tables
KEY_WORDS: Final = frozenset({"key", "newkey", "source", "destination", "shardchannel"})
_PIECE: Final = re.compile(r"\[[^\]]*\]|<[^>]*>|\S+")
HandlerT = TypeVar("HandlerT", bound=Callable[..., Any])


class Keys(NamedTuple):
    """The positions of a command's keys: first, first + step ... last. Its name is word 0.

    A negative `last` counts from the end. If `count_at` is set, that word is the number of keys
    that follow it, and any other keys come before it. If `behind` is set, it finds a keyword, and
    the keys are the first half of the words after that.
    """

    first: int = 0  # 0: no keys at fixed positions
    last: int = 0
    step: int = 0
    count_at: int = 0
    behind: Callable[[Words], int] | None = None

    def of(self, words: Words) -> list[Any]:
        """Return a command's keys. Raises CommandError for an invalid key count."""
        if self.count_at:
            first, count = self.count_at + 1, integer(words[self.count_at])
            if not 0 <= count <= len(words) - first:
                raise CommandError("Invalid arguments specified for command")
            before = words[self.first : self.last + 1] if self.first else []
            return [*before, *words[first : first + count]]
        if self.behind is not None:
            first = self.behind(words) + 1
            return list(words[first : first + (len(words) - first) // 2])
        if not self.step:
            return []
        last = self.last if self.last >= 0 else len(words) + self.last
        return list(words[self.first : last + 1 : self.step])


NO_KEYS: Final = Keys()
PAIRS: Final = Keys(1, -1, 2)  # each key is followed by its value


class Command(NamedTuple):
    """The record of one command. `least` and `most` count arguments, without the name."""

    name: str
    function: Callable[..., Any]
    kind: str
    least: int
    most: int
    keys: Keys
    group: str
    since: str
    syntax: str  # without the name
    summary: str
    level: int = 1  # the agreement level that introduced it
    access: str | None = None  # to its keys (see `Commands`); None: implied by `kind`
    pages: bool = False  # it returns pages, which differ from node to node
    at_once: bool = False  # connection commands: need not wait for earlier commands
    before_auth: bool = False  # connection commands: allowed without a password
    in_multi: bool = False  # connection commands: runs at once inside MULTI

    @property
    def entry(self) -> list[Any]:
        """Its entry in a handler table, where 0 sets no limit."""
        return [self.function, _FLAGS[self.kind], self.least, max(0, self.most)]

    @property
    def copies(self) -> bool:
        """Whether it reads its sources and stores a new value, changing nothing in place."""
        return {"R", "W"} <= set((self.access or "").split())


def pieces(syntax: str) -> list[str]:
    """The parts of a syntax: words, `[...]` and `<...>`."""
    return _PIECE.findall(syntax)


def limits_of(syntax: str) -> tuple[int, int]:
    """Return the fewest and most arguments of a syntax. Optional parts lift the upper limit."""
    needed = [piece for piece in pieces(syntax) if piece != "..." and piece[0] != "["]
    ways = [[len(way.split()) for way in piece.strip("<>").split("|")] for piece in needed]
    least, most = sum(map(min, ways)), sum(map(max, ways))
    return least, most if needed == pieces(syntax) else ANY


def keys_of(syntax: str) -> Keys:
    """Find the keys in a syntax by the names of its arguments."""
    words = [piece.strip("[]") for piece in pieces(syntax)]
    if "numkeys" in words:
        count_at = words.index("numkeys") + 1
        return Keys(1, 1, 1, count_at) if words[0] == "destination" else Keys(count_at=count_at)
    places = [at for at, word in enumerate(words, 1) if word in KEY_WORDS]
    if not places:
        return NO_KEYS
    behind = words[places[-1] :]
    return Keys(places[0], -len(behind) if behind[:1] == ["..."] else places[-1], 1)


OURS: Final[dict[str, Command]] = {}  # the built-in commands of all imported modules, by name


def level_of(name: str) -> int:
    """Return the agreement level that introduced a built-in command, or 1 for any other name."""
    ours = OURS.get(name)
    return 1 if ours is None else ours.level


class Commands(dict[str, Command]):
    """The commands of one module, by name. COMMAND lists them under `group`.

    `most` (the maximum number of arguments, or ANY) and `keys` override what the syntax implies.

    `access` is the permission that a user needs for the keys:

    - "R" or "W": the default for reads and for writes.
    - "RW": a write whose reply reveals stored data.
    - "": any permission will do, since only the existence or length of a value is revealed.
    - "W R": it writes the first key and reads the others.
    """

    def __init__(self, group: str) -> None:
        super().__init__()
        self._group = group

    def table(self) -> dict[str, list[Any]]:
        """The commands as a handler table."""
        return {name: command.entry for name, command in self.items()}

    def read(
        self,
        syntax: str,
        since: str,
        summary: str,
        *,
        most: int | None = None,
        keys: Keys | None = None,
        group: str | None = None,
        access: str | None = None,
        pages: bool = False,
    ) -> Callable[[HandlerT], HandlerT]:
        """Register a read. Set `pages` if it returns pages that differ from node to node."""
        return self._add(
            READ, syntax, since, summary, most, keys, group, access=access, pages=pages
        )

    def write(
        self,
        syntax: str,
        since: str,
        summary: str,
        *,
        most: int | None = None,
        keys: Keys | None = None,
        group: str | None = None,
        level: int = 1,
        access: str | None = None,
        idle: Handler | None = None,
        idle_if: Callable[[Words], bool] | None = None,
        idle_least: int | None = None,
        weigh: Weigher | None = None,
        weigh_least: int | None = None,
        may_wait: bool = False,
        give_back: GiveBack | None = None,
        grows: bool | Handler = True,
    ) -> Callable[[HandlerT], HandlerT]:
        """Register a write, which goes through the log.

        `level` is the `agreement.LEVEL` of the release that introduced it. See `marks` for the
        options from `idle` on.
        """
        marks = {
            "idle": idle, "idle_if": idle_if, "idle_least": idle_least,
            "weigh": weigh, "weigh_least": weigh_least, "give_back": give_back,
            "may_wait": may_wait or give_back is not None or None, "grows": grows,
        }  # fmt: skip
        add = self._add(
            WRITE, syntax, since, summary, most, keys, group, level=level, access=access
        )

        def add_marked(handler: HandlerT) -> HandlerT:
            mark(handler, **{name: said for name, said in marks.items() if said is not None})
            add(handler)
            return handler

        return add_marked

    def local(
        self,
        syntax: str,
        since: str,
        summary: str,
        *,
        most: int | None = None,
        group: str | None = None,
    ) -> Callable[[HandlerT], HandlerT]:
        """Register a command that runs at once on the node that receives it."""
        return self._add(LOCAL, syntax, since, summary, most, None, group)

    def connection(
        self,
        syntax: str,
        since: str,
        summary: str,
        *,
        most: int | None = None,
        group: str | None = None,
        access: str | None = None,
        at_once: bool = False,
        before_auth: bool = False,
        in_multi: bool = False,
    ) -> Callable[[HandlerT], HandlerT]:
        """Register a command whose handler receives the connection instead of the node.

        See `Command` for `at_once`, `before_auth` and `in_multi`.
        """
        more = {"at_once": at_once, "before_auth": before_auth, "in_multi": in_multi}
        return self._add(
            CONNECTION, syntax, since, summary, most, None, group, access=access, **more
        )

    def _add(
        self,
        kind: str,
        syntax: str,
        since: str,
        summary: str,
        most: int | None,
        keys: Keys | None,
        group: str | None,
        **more: Any,
    ) -> Callable[[HandlerT], HandlerT]:
        name, _, rest = syntax.partition(" ")
        name = name.lower()
        least, limit = limits_of(rest)
        limit = limit if most is None else most
        about = (keys or keys_of(rest), group or self._group, since, rest, summary)

        def add(handler: HandlerT) -> HandlerT:
            self[name] = OURS[name] = Command(name, handler, kind, least, limit, *about, **more)
            return handler

        return add


def record_of(row: Row) -> Command:
    """Return the record of any command in a handler table.

    For a program's own command it comes from the first line of the docstring: either "`NAME
    syntax`: summary" or just a summary. A handler that replaces a built-in command inherits the
    remaining fields.
    """
    named = OURS.get(row.name)
    for ours in (named, *OURS.values()):  # it may be ours under another name
        if ours is not None and ours.function is row.function:
            return ours
    named = named or _unknown(row)
    function = row.function.func if isinstance(row.function, partial) else row.function
    text = (getattr(function, "__doc__", None) or "").strip().partition("\n")[0]
    stated = re.match(rf"(?:`\S+|{re.escape(row.name)})(| [^`:]*)`?: *(.+)", text, re.IGNORECASE)
    if stated is None:
        return named._replace(function=row.function, summary=text or named.summary)
    syntax, summary = stated[1].strip(), stated[2]
    return named._replace(
        function=row.function,
        keys=keys_of(syntax),
        syntax=syntax,
        summary=summary[0].upper() + summary[1:],
    )


def _unknown(row: Row) -> Command:
    """Build a record for an undocumented handler from the argument counts in its table entry."""
    kind = LOCAL if row.local else WRITE if row.logged else READ
    words = [f"argument{at}" for at in range(1, min(row.min, 8) + 1)]
    more = [] if row.max == row.min > 0 else ["[argument ...]"]
    summary, syntax = "A handler of this program.", " ".join(words + more)
    return Command(
        row.name, row.function, kind, row.min, row.max or ANY, NO_KEYS, "generic", "0.1.0", syntax,
        summary,
    )  # fmt: skip
