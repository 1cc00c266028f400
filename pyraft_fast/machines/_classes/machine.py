"""Typed state machines: a class whose fields are replicated and whose methods are commands.

    class Orders(Machine):
        orders: dict[str, Order]
        shipped: int = 0

        @write
        def add(self, id: str, item: str, amount: int) -> bool: ...

        @read
        def find(self, id: str) -> Order | None: ...

A Redis client sends `ORDERS.ADD a pen 3`, the program awaits `node[Orders].add("a", "pen", 3)`.

Inside a machine, `self.add(...)` returns a bool. From outside, the call returns an `Answer[bool]`,
a result to wait for. Type checkers cannot rewrite each method's return type for a proxy. So we tell
them that `node[Orders]` is the class itself, and that a `Command` returns an `Answer` when it is
looked up on the class.
"""

import re
from collections.abc import Callable, Hashable, Iterable, Sequence
from copy import deepcopy
from datetime import UTC, datetime, timedelta
from functools import cached_property, lru_cache, partial, wraps
from random import Random
from typing import (
    TYPE_CHECKING,
    Any,
    ClassVar,
    Concatenate,
    Final,
    NoReturn,
    overload,
)

from pyraft_fast._base.limits import NAME_LENGTH_MAX
from pyraft_fast._runtime.signatures import signature_of
from pyraft_fast.errors import ConfigError
from pyraft_fast.machines._classes.converts import converts as converts
from pyraft_fast.machines._state.aliased_tables import AliasedTable
from pyraft_fast.machines._state.assignments import assign_table
from pyraft_fast.machines._state.attributes import assign_attribute
from pyraft_fast.machines._state.fields import Field, StoredFields
from pyraft_fast.machines._state.owner import DeclaredParts
from pyraft_fast.machines._state.transaction import MachineTransaction
from pyraft_fast.machines._values.table import Table

if TYPE_CHECKING:
    from pyraft_fast.machines._values.answer import Answer


EPOCH: Final = datetime(1970, 1, 1, tzinfo=UTC)
MICROSECOND: Final = timedelta(microseconds=1)
_NAME: Final = re.compile(r"[a-z][a-z0-9_-]*")


@lru_cache(maxsize=1)  # a command may ask many times
def _time_at(epoch_us: int) -> datetime:
    return EPOCH + MICROSECOND * epoch_us


class NothingYet(BaseException):
    """Raised by `Machine.wait`, to end a command that has nothing for its caller yet.

    Like `CancelledError`, it passes through the command's own `except Exception`.
    """

    def __init__(self, seconds: float | timedelta | None, otherwise: Any, line: str | None) -> None:
        super().__init__()
        self.seconds = seconds
        self.otherwise = otherwise
        self.line = line


def with_fresh_defaults[R](method: Callable[..., R]) -> Callable[..., R]:
    """Give each call its own copy of a default such as `[]`, which must not outlast the command.

    Python shares one default among all calls. A change to it would be state that is not replicated.
    """
    signature = signature_of(method)
    defaults = {name: one.default for name, one in signature.parameters.items()}
    # As dataclasses do, we take an unhashable value for a mutable one.
    mutable = {name: value for name, value in defaults.items() if not isinstance(value, Hashable)}

    def call(*args: Any, **kwargs: Any) -> R:
        bound = signature.bind(*args, **kwargs)
        for name in mutable.keys() - bound.arguments.keys():
            bound.arguments[name] = deepcopy(mutable[name])
        return method(*bound.args, **bound.kwargs)

    return call if mutable else method


class Command[M: Machine, **P, R]:
    """A method that is a command of its machine.

    `@write` and `@read` put this descriptor in the method's place, with their options. Through
    `self`, it is an ordinary method that runs as part of the current command.
    """

    def __init__(
        self,
        method: Callable[Concatenate[M, P], R],
        is_write: bool,
        waits: bool,
        grows: bool = False,
        since: int | None = None,
        is_internal: bool = False,
        is_idle: bool = False,
    ) -> None:
        self.method = method
        self.is_write = is_write
        self.waits = waits
        self.grows = grows
        self.since = since
        self.is_internal = is_internal
        self.is_idle = is_idle
        self.__doc__ = method.__doc__
        self.__name__ = method.__name__

    @overload
    def __get__(self, machine: None, kind: type[M]) -> Callable[P, Answer[R]]: ...

    @overload
    def __get__(self, machine: M, kind: type[M]) -> Callable[P, R]: ...

    def __get__(self, machine: M | None, kind: type[M]) -> Any:
        if machine is None:
            return self
        if "_work" not in machine.__dict__:  # only an instance that a node has made has this
            return self._without_node(machine)
        return self._inner.__get__(machine, kind)

    def _without_node(self, machine: M) -> Callable[..., Any]:
        """Bind the method to an instance that the program has made itself, as in `Orders()`.

        That is usually a mistake, but a unit test may have given it attributes. So the method runs,
        and we explain the mistake only if it misses one.
        """
        kind = type(machine)

        @wraps(self.method.__get__(machine, kind))
        def call(*args: Any, **kwargs: Any) -> Any:
            try:
                return self._inner(machine, *args, **kwargs)
            except AttributeError as error:
                if error.obj is not machine:
                    raise
                raise AttributeError(
                    f"{kind.__name__}() has no state, because a node keeps that: call "
                    f"node[{kind.__name__}].{self.__name__}(...), or use cluster[{kind.__name__}] "
                    "in a test"
                ) from error

        return call

    @cached_property
    def _inner(self) -> Any:
        """The method, for calls through `self`."""
        return with_fresh_defaults(self.method)

    def __call__(self, *args: Any, **kwargs: Any) -> NoReturn:
        kind = self.method.__qualname__.rpartition(".")[0]
        raise TypeError(f"call it on a node: node[{kind}].{self.__name__}(...)")


@overload
def write[M: Machine, **P, R](method: Callable[Concatenate[M, P], R], /) -> Command[M, P, R]: ...


@overload
def write[M: Machine, **P, R](
    *,
    waits: bool = False,
    grows: bool = True,
    since: int | None = None,
    internal: bool = False,
    idle: bool = False,
) -> Callable[[Callable[Concatenate[M, P], R]], Command[M, P, R]]: ...


def write(
    method: Any = None,
    /,
    *,
    waits: bool = False,
    grows: bool = True,
    since: int | None = None,
    internal: bool = False,
    idle: bool = False,
) -> Any:
    """A command that changes its machine. It takes effect once, and every node stores its changes.

    The leader runs it, so it may be any Python. It may run more than once, and only one result
    counts. An exception undoes its changes. With `waits`, it may call `self.wait`. Pass
    `grows=False` if it needs no more memory than it frees, so that it still runs at `maxmemory`.

    Pass `idle=True` if most calls change nothing. Such a write, like one with `waits`, may be tried
    on its caller's node first, and skips the log if it changes nothing there. Otherwise it runs
    again on the leader, so chance must not decide whether it changes anything.

    `since=1` promises that its arguments and answer have meant the same since version 1. Callers of
    any of those versions are then served throughout a rollout. A class can state it for all its
    commands.

    An `internal` command can be called only by timers and the node's own program, and not by
    clients.

    A write can neither read nor change Redis keys.
    """
    command = partial(
        Command,
        is_write=True,
        waits=waits,
        grows=grows,
        since=since,
        is_internal=internal,
        is_idle=idle,
    )
    return command if method is None else command(method)


@overload
def read[M: Machine, **P, R](method: Callable[Concatenate[M, P], R], /) -> Command[M, P, R]: ...


@overload
def read[M: Machine, **P, R](
    *, waits: bool = False, since: int | None = None, internal: bool = False
) -> Callable[[Callable[Concatenate[M, P], R]], Command[M, P, R]]: ...


def read(
    method: Any = None, /, *, waits: bool = False, since: int | None = None, internal: bool = False
) -> Any:
    """A read-only command. It runs on the node that was asked.

    By default it is linearizable: it sees every write that was acknowledged before it began. The
    options mean the same as for `write`.

    It stores nothing, even if a write calls it through `self.other`. So looking up a missing key of
    a `defaultdict` does not add it.
    """
    command = partial(Command, is_write=False, waits=waits, since=since, is_internal=internal)
    return command if method is None else command(method)


class Machine:
    """Base of typed state machines.

    Annotated names are the state. `dict[K, V]` stores each item by itself, and every other type as
    one value, which may have a default. Methods marked `@write` and `@read` are the commands,
    called NAME.METHOD by Redis clients. NAME is the class in lower case, or `name=`.

    A dict field acts like a `dict`, but is not one, so pass `self.orders.copy()` to `json.dumps`.
    Items share no objects: if a write gives two orders the same address, each has its own copy
    afterwards. `cached_property` and `functools.cache` on a method start afresh in each command, so
    keep a result in a field that your writes update.

    Only the declared type of a value is stored, so a subclass of `str` or `float` comes back as its
    base class, and an `Iterable` as a list. When a dataclass is loaded, its `__post_init__` cannot
    change the stored fields, and does not run at all if it needs an `InitVar`.

    Redis clients may use pydantic's aliases in their JSON, but replies have the fields' own names.
    If an argument's text fits several members of a union, it is read as the first of them.

    A class may state its `version`, and name the classes of its `earlier` versions. While a cluster
    is upgraded, those go on serving until `converts` and `migrate` have carried their state over.
    `drops` names fields of the previous version whose data are to be deleted, or removed fields of
    records, as in "tickets[].legacy". A record keeps its removed fields when a write copies it, so
    name every dict that holds such records. A waiting timer's arguments keep them until it has run.
    A later release can leave out the path once `pyraft-fast versions` no longer lists it. If that
    release declares the field again, do not roll back to the one that drops it.

    Until the switch, the earlier class runs all commands. So callers cannot use new commands or
    parameters yet, and get the earlier class's exceptions: define those in a module that both
    versions import. Do not copy converters, `migrate` or `drops` into the next version, where they
    would run again. A subclass does not repeat them, provided that `earlier` lists its parent.

    `since` is the default for all commands of the class, including inherited ones; see `write`. A
    command whose meaning has changed later states its own.

    `accepts` lists the differences from the stored data that you know to be harmless, such as
    "old values of orders[].discount". The refusal of a release quotes the text to put there.
    """

    machine_name: ClassVar[str]
    machine_version: ClassVar[int]
    machine_since: ClassVar[int | None]
    machine_earlier: ClassVar[Sequence[type[Machine]]]
    machine_drops: ClassVar[Sequence[str]]
    machine_accepts: ClassVar[Sequence[str]]

    # The node sets these on the instance that it makes. `_work` is the running command's
    # transaction, and `_fields` holds the fields that are not dicts. `_random` and `_others`
    # implement `random` and `other`.
    _work: MachineTransaction
    _fields: StoredFields
    if TYPE_CHECKING:
        _shape: ClassVar[DeclaredParts]  # `shape_of` sets it
    _random: Callable[[], Random]
    _others: Callable[[type[Machine]], Machine]
    _is_drill: bool  # the node has `--drill`, so ready-made machines hand out no work

    # These are attributes so that `_legacy` can replace them on an instance, to replay old logs.
    __assign_table, __assign_attribute, __waiting = assign_table, assign_attribute, NothingYet

    def __init_subclass__(
        cls,
        name: str | None = None,
        version: int = 0,
        earlier: Sequence[type[Machine]] = (),
        drops: Sequence[str] = (),
        since: int | None = None,
        accepts: Sequence[str] = (),
        **kwargs: Any,
    ) -> None:
        super().__init_subclass__(**kwargs)
        check_names(cls, cls.__dict__)
        cls.machine_name = cls.__name__.lower() if name is None else name
        cls.machine_version = version
        cls.machine_since = since
        cls.machine_earlier = tuple(earlier)
        cls.machine_drops = (drops,) if isinstance(drops, str) else tuple(drops)
        cls.machine_accepts = (accepts,) if isinstance(accepts, str) else tuple(accepts)
        # Half of the limit is left for the method's part of a command's name, as in "orders.add".
        if not _NAME.fullmatch(cls.machine_name) or len(cls.machine_name) > NAME_LENGTH_MAX // 2:
            raise ConfigError(
                f"{cls.__name__}: {cls.machine_name!r} cannot be a machine's name: use lowercase "
                "letters, digits, - and _, as in class Orders(Machine, name='orders')"
            )

    def __setattr__(self, name: str, value: Any) -> None:
        """Send an assignment to the replicated state. Refuses a name that the class lacks."""
        # A single value is a `Field` descriptor in the class, and a table is a view in the
        # instance. An assigned dict replaces the table's items when the command has returned.
        field = getattr(type(self), name, None)
        if type(field) is Field:
            self._fields.set_field(field.name, value)
            return
        if type(field) is AliasedTable and field.is_one_value(self):
            field.__set__(self, value)
        elif isinstance(self.__dict__.get(name), Table):
            self.__assign_table(name, value)
        elif hasattr(type(self), name):
            # A write stores this if it is a field without an annotation, such as `count = 0`. It
            # may set no other attribute, which would change on only one node. A private one that a
            # read sets lasts until the command ends. Properties work as usual.
            self.__assign_attribute(name, value)
        else:
            raise AttributeError(
                f"{type(self).__name__} has no field {name!r}, and a variable of one process would "
                f"be lost: annotate it in the class, as in {name}: {type(value).__name__}"
            )

    def __delattr__(self, name: str) -> None:
        if isinstance(self.__dict__.get(name), Table):
            raise AttributeError(f"{name} is a field and cannot be deleted: use {name}.clear()")
        if type(getattr(type(self), name, None)) is Field:
            raise AttributeError(f"{name} is a field and cannot be deleted: assign another value")
        super().__delattr__(name)

    def __copy__(self) -> NoReturn:
        raise TypeError("a copy of a machine would change the same state: copy its fields instead")

    @property
    def now(self) -> datetime:
        """The time of the command by the cluster's clock. No two machine writes get the same."""
        return _time_at(self._work.moment_us())

    @property
    def random(self) -> Random:
        """A random generator. In a test cluster, it gives the same numbers in every run."""
        return self._random()

    def other[M: Machine](self, machine: type[M]) -> M:
        """Another machine of this node. Its changes are part of the running command.

        A call to one of its commands is checked like one from outside, and undone if it raises.
        To keep its changes, such as a count of failed logins, let it return False instead.
        """
        return self._others(machine)  # type: ignore[return-value]

    def wait(
        self,
        seconds: float | timedelta | None = None,
        otherwise: Any = None,
        line: str | None = None,
    ) -> NoReturn:
        """Undo this command, and run it again when an item that it looked at changes.

        After `seconds` (None means no limit) the caller gets `otherwise`. Inside MULTI and scripts
        that happens at once.

        Calls of one write take turns if they have the same arguments, or name the same `line`.
        The oldest on each node runs again first, and the next one only if that succeeded. There is
        no order between different writes.
        """
        nothing = self.__waiting(seconds, otherwise, line)

        # If a bare `except` swallowed the wait, half a write would be stored. So we note it, and it
        # is raised again when a write returns (see `enforces_waits` for earlier levels). In a call
        # through `other`, the note concerns only that call. Its savepoint undoes it, so the calling
        # machine may catch the wait and go on.
        if self._work.savepoint is None:
            self._work.pending_exception = nothing
        else:
            self._work.savepoint.wait = nothing
        raise nothing

    def migrate(self, version: int) -> None:
        """Carry over the state of `version`. It sees the results of `converts`.

        It takes effect once, but may run several times, for example in a rehearsal. So it should
        change nothing outside the machines.

        It runs before `drops` deletes anything, so keep a dropped field declared if you need to
        read it here. A copied item has no expiry: carry that over with `seconds_left` and `expire`.

        If it walks a dict of more than 2,000 items or uses its index, the machine's writes get
        TRYAGAIN until it is done, and the rehearsal stops at that dict. It must then finish within
        an hour, cannot change other machines, and needs memory for a second copy of the machine.
        """


_RESERVED: Final = frozenset(dir(Machine)) | set(Machine.__annotations__)


def check_class(kind: object) -> None:
    """Raise ConfigError unless this can stand in the brackets of `node[Orders]`."""
    if isinstance(kind, type) and issubclass(kind, Machine):
        return
    if isinstance(kind, Machine):
        name = type(kind).__name__
        raise ConfigError(f"a node makes the machine's object itself: write {name}, not {name}()")
    if isinstance(kind, str):
        raise ConfigError(
            f"a machine is named by its class, not by the text {kind!r:.100}: import the class, "
            "and put it in the brackets without quotes"
        )
    raise ConfigError(f"{kind!r} is not a subclass of Machine")


def check_names(kind: type[Machine], names: Iterable[str]) -> None:
    """Raise ConfigError for state or commands with names that a machine itself needs."""
    for name in names:
        # A program may override `migrate` and special methods such as `__repr__`.
        if name in _RESERVED and name != "migrate" and not name.startswith("__"):
            raise ConfigError(
                f"{kind.__name__}.{name}: Machine already uses that name; choose another"
            )
