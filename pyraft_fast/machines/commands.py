"""The machines of one node: their commands as entries of its handler table.

A command is run like this: words become values, the method runs on the state, the answer becomes
plain, and only then is stored what has changed. Whatever raises before that leaves nothing behind.
"""

from __future__ import annotations

import random
from collections.abc import Callable, Iterator
from functools import lru_cache, partial
from typing import Any, Final, Protocol, TypeVar

from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines.feed import Feed
from pyraft_fast.machines.guard import guarding
from pyraft_fast.machines.machine import Machine, NothingYet
from pyraft_fast.machines.purity import check_pure
from pyraft_fast.machines.running import Run
from pyraft_fast.machines.shape import VERSION, Method, Shape, shape_of
from pyraft_fast.machines.state import StoredDict, StoredFields, Work
from pyraft_fast.worker.data.databases import LEVEL
from pyraft_fast.worker.data.store import Store
from pyraft_fast.worker.marks import Stated, mark
from pyraft_fast.worker.waiting import Wait
from pyraft_fast.worker.words import Handler, Words

M = TypeVar("M", bound=Machine)
LOOKS_MAX: Final = 16  # items that a caller waits for; of one with more, any change of its machines


class Place(Protocol):
    """What machines need of the node they are in."""

    @property
    def store(self) -> Store:
        """The data of the node."""

    @property
    def random(self) -> random.Random:
        """Dice of the command that runs."""

    @property
    def worker(self) -> Any:
        """Owner of the handler table."""


def changed_key(kind: type[Machine]) -> tuple[str, str]:
    """What callers wait for until a machine changes; no client's key looks like that."""
    return "machine", kind.machine_name


class Machines:
    """Those of one node. They are added before it starts, the same on every node."""

    def __init__(self, node: Place, is_checked: bool = False) -> None:
        self._node = node
        self._work = Work(node.store)
        self.feed = Feed(self._work)
        node.store.changes.on_replaced = self.feed.replaced
        self._known: dict[type[Machine], Machine] = {}
        self.checks = is_checked  # look at every read, not at one of 16
        self._is_guarded = is_checked  # watch what writes do

    def __contains__(self, kind: type[Machine]) -> bool:
        return kind in self._known

    def __iter__(self) -> Iterator[type[Machine]]:
        return iter(self._known)

    def add(self, *kinds: type[Machine]) -> None:
        """Let the node have these machines. Raises ConfigError for what cannot be one."""
        for kind in kinds:
            if not (isinstance(kind, type) and issubclass(kind, Machine)) or kind is Machine:
                raise ConfigError(f"{kind!r} is no class that extends Machine")
            if kind in self._known:
                continue
            for other in self._known:
                if other.machine_name == kind.machine_name:
                    raise ConfigError(
                        f"{other.__qualname__} and {kind.__qualname__} are both called "
                        f"{kind.machine_name!r}: name one of them otherwise, as in class "
                        f"{kind.__name__}(Machine, name='other')"
                    )
            self._add(kind)

    def _add(self, kind: type[Machine]) -> None:
        shape = shape_of(kind)
        _check_writes(kind)  # type: ignore[arg-type]  # mypy takes a class for no key
        machine = self._known[kind] = self._make(shape)
        older = {one.machine_version or 1: one for one in kind.machine_earlier}
        old = {number: (shape_of(one), self._make(shape_of(one))) for number, one in older.items()}
        table = self._node.worker.handler
        tables = [part for part in vars(machine).values() if isinstance(part, StoredDict)]
        for name, method in shape.methods.items():
            handler = self._handler(shape, machine, method)
            earlier = {
                number: self._handler(one, other, one.methods[name])
                for number, (one, other) in old.items()
                if name in one.methods
            }
            if kind.machine_version and method.is_write:
                mark(handler, stated=Stated(kind.machine_version, earlier))
            flags = "we" if method.is_write else "r"
            table[method.name] = [handler, flags, method.least, method.most]
            if len(tables) == 1:
                self._node.store.databases.first_keys[method.name] = tables[0].data

    def _make(self, shape: Shape) -> Machine:
        """A machine of this node."""
        kind, work = shape.kind, self._work
        machine = kind()
        title, key = kind.machine_name, changed_key(kind)
        fields = StoredFields(title, work, shape.fields, shape.defaults)
        tables = {
            name: StoredDict(f"{title}.{name}", work, *forms)
            for name, forms in shape.tables.items()
        }
        for part in (fields, *tables.values()):
            part.key = key
            self._node.store.changes.on_expired[part.title] = part.expired
        vars(machine).update(
            tables, _work=work, _fields=fields, _others=self.find,
            _random=lambda: self._node.random,
        )  # fmt: skip
        return machine

    def find(self, kind: type[M]) -> M:
        """A machine of this node. Raises ConfigError where it has none of that class."""
        machine = self._known.get(kind)
        if machine is None:
            raise ConfigError(
                f"this node has no machine {kind.__name__}: name it where the node is made, as in "
                f"Node(..., machines=[{kind.__name__}])"
            )
        return machine  # type: ignore[return-value]

    def reading(self, kind: type[M], look: Callable[[M], Any]) -> Callable[[], Any]:
        """What runs `look` on a machine as if it were one of its reads."""
        machine = self.find(kind)
        run = Run(
            self._work, machine, look.__name__, look, [], [], None, lambda value: value,
            lambda words, nothing: _waiting(run, False, words, nothing), True, _migration(machine),
        )  # fmt: skip
        return lambda: run.read([look.__name__], False)

    def _handler(self, shape: Shape, machine: Machine, method: Method) -> Handler:
        """What the handler table gets for a command."""
        function = method.function
        if self._is_guarded and method.is_write:
            function = _guarded(function, method.name)
        run = Run(
            self._work, machine, method.name, function,
            [one.form.kind if one.form.is_simple else None for one in method.parameters],
            [one.read for one in method.parameters],
            None if method.more is None else method.more.read, method.answer.answer,
            lambda words, nothing: _waiting(run, method.is_write, words, nothing), method.waits,
            _migration(machine),
        )  # fmt: skip

        def write(node: Any, words: Words) -> Any:
            self._work.is_early = self._node.store.level < LEVEL
            return run.write(node, words)

        def look(node: Any, words: Words) -> Any:
            return run.look(words)

        def read(node: Any, words: Words) -> Any:
            return run.read(words, self.checks)

        handler = write if method.is_write else read
        handler.__doc__ = method.help
        handler.__module__ = shape.kind.__module__  # a handler of the program
        mark(
            handler, code=lambda: shape.code(method), level=LEVEL, may_wait=method.waits,
            machine=shape.kind.machine_name,
        )  # fmt: skip
        if method.is_write:
            mark(handler, idle=look, grows=method.grows, applied=run.write)
        return handler


def _migration(machine: Machine) -> Callable[[], bool] | None:
    return partial(_migrate, machine) if machine.machine_version else None


@lru_cache(maxsize=256)
def _check_writes(kind: type[Machine]) -> None:
    """Raise ConfigError with all that writes of a machine do and that differs between nodes."""
    writes = {one.name: one.function for one in shape_of(kind).methods.values() if one.is_write}
    writes[f"{kind.machine_name}.migrate"] = kind.migrate
    found = []
    for name, function in writes.items():
        try:
            check_pure(function, name, kind)
        except ConfigError as error:
            found.append(str(error))
    if found:
        raise ConfigError("\n".join(found))


def _guarded(function: Callable[..., Any], command: str) -> Callable[..., Any]:
    """A write that is refused when it does what differs between nodes."""

    def run(*args: Any) -> Any:
        with guarding(command):
            return function(*args)

    return run


def _migrate(machine: Machine) -> bool:
    """Make the state that of the machine's version, if it is of an earlier one."""
    fields, now = machine._fields, machine.machine_version
    before = fields.before(VERSION)
    if before is None:  # of a machine that stated none, or there is no state yet
        parts = [part for part in vars(machine).values() if isinstance(part, StoredDict)]
        before = 1 if any(part.store.data for part in (fields, *parts)) else now
    elif before == now:
        return False
    if before < now:
        machine.migrate(before)
    fields.assign(VERSION, now)
    return True


def _waiting(run: Run, is_write: bool, words: Words, nothing: NothingYet) -> Wait:
    """Let the caller wait until something changes that the command has looked at.

    Of writes that wait in one line, or are the same, the first is next. Whether there is something
    for it is seen on the data of this node, before anything is sent.
    """
    work = run.work
    if work.looks is None:
        kind = "write" if is_write else "read"
        raise CommandError(f"{run.name} has to wait: mark it @{kind}(waits=True)")
    keys = set(work.looks)
    if len(keys) > LOOKS_MAX:
        keys = {part.key for part in work.parts}
    share = str(words) if nothing.line is None else (run.name, nothing.line)
    return Wait(
        keys, nothing.seconds, run.answer(nothing.otherwise), takes=is_write,
        room=lambda key, value: int(_finds(run, is_write, words)), share=share,
    )  # fmt: skip


def _finds(run: Run, is_write: bool, words: Words) -> bool:
    """Whether a command would not have to wait now."""
    try:
        answer = run.look(words) if is_write else run.read(words, False)
    except Exception:  # its caller shall hear of it
        return True
    return not isinstance(answer, Wait)
