"""The proxies that `self.other(Stock)` returns, through which one machine calls another.

Both machines share one transaction, but the call behaves like one from outside: its arguments are
checked, a read changes nothing, and a write that raises is undone even if its caller goes on. A
`Savepoint` does the undoing.
"""

import inspect
from collections import Counter
from collections.abc import Iterator, KeysView, ValuesView
from copy import deepcopy
from functools import partial
from typing import Any, Final, NoReturn

from pyraft_fast.machines._classes.machine import Machine, with_fresh_defaults
from pyraft_fast.machines._classes.method import Method, Parameter
from pyraft_fast.machines._classes.savepoints import Savepoint
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.machines._values.class_changes.places import field_paths
from pyraft_fast.machines._values.messages import UNSENDABLE, WrongArgument, misfit

LAZY: Final = (Iterator, KeysView, ValuesView)  # answers that would read the state later


class OtherMachine:
    """The proxy that `self.other(...)` returns.

    Its commands run under a savepoint. All other attributes are the machine's own, and `__class__`
    makes `isinstance` take it for the machine.
    """

    def __init__(self, machine: Machine) -> None:
        vars(self)["_machine"] = machine
        for name, method in shape_of(type(machine)).methods.items():
            function = with_fresh_defaults(method.function)
            vars(self)[name] = partial(_call, machine, method._replace(function=function))

    @property  # type: ignore[misc]
    def __class__(self) -> type[Machine]:  # type: ignore[override]
        return type(self._machine)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._machine, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._machine, name, value)


class EarlierMachine:
    """The proxy for `self.other(...)` while an earlier version of that machine is in charge.

    The caller may mean cents where the running version, `other`, still means euros. So the proxy
    has only the commands that `since` declares unchanged, and whose arguments have no new fields.
    Getting or setting any other attribute raises `refusal`.
    """

    def __init__(self, other: Any, machine_class: type[Machine], refusal: Exception) -> None:
        own = vars(self)
        own["_transaction"], own["_refusal"] = other._work, refusal
        earlier = shape_of(other.__class__).methods
        for name, method in shape_of(machine_class).methods.items():
            # `other` is an `OtherMachine`, so its `vars` hold the running version's commands.
            is_served = method.serves(other.machine_version or 1) and name in vars(other)
            # The earlier version would lose an argument's field that it does not know. `<=` on
            # counters is true if the right one has every entry at least as often as the left.
            if is_served and _fields_of(method) <= _fields_of(earlier.get(name, method)):
                own[name] = vars(other)[name]

    def __getattr__(self, name: str, value: Any = None) -> NoReturn:
        raise self._transaction.uncatchable(self._refusal)

    # The unused parameter `value` lets the same function refuse assignments.
    __setattr__ = __getattr__


def _fields_of(method: Method) -> Counter[tuple[int, str]]:
    """Count the fields of the records in a method's arguments, by position and path."""
    return Counter(
        (position, path)
        for position, form in enumerate(method.forms)
        for path in field_paths(form.codec).elements()
    )


def _call(machine: Machine, method: Method, /, *args: Any, **kwargs: Any) -> Any:
    """Run another machine's command under a savepoint, and return its answer."""
    bound = _checked_arguments(method, args, kwargs)
    transaction = machine._work
    savepoint = transaction.savepoint = Savepoint(transaction, is_read=not method.is_write)
    try:
        # The arguments may be objects of the caller's state, which the call may change.
        savepoint.save_contents([*bound.arguments.values()])
        answer = method.function(machine, *bound.args, **bound.kwargs)
        # A write that has caught the exception of its own `wait` has done only half its work, so we
        # raise that again. A read is undone anyway.
        if savepoint.wait is not None and method.is_write and transaction.enforces_waits():
            raise savepoint.wait

        # A read must store nothing. Undo its changes, and copy its answer, so that the caller
        # cannot change the state through that either.
        if not method.is_write:
            answer = deepcopy([*answer] if isinstance(answer, LAZY) else answer)
            savepoint.roll_back(transaction)
        return answer
    except BaseException:
        savepoint.roll_back(transaction)
        raise
    finally:
        transaction.savepoint = savepoint.outer


def _checked_arguments(
    method: Method, args: tuple[Any, ...], kwargs: dict[str, Any]
) -> inspect.BoundArguments:
    """Bind a call's arguments to the parameters, and check each. Raises if they do not fit."""
    bound = method.bind(args, kwargs)
    given = bound.arguments
    in_order = (*method.parameters, method.more)  # `more` is the `*args` parameter, or None
    parameters = dict(zip(method.signature.parameters, in_order, strict=False))
    for name, value in given.items():
        parameter = parameters[name]
        if parameter is not None:
            check = partial(_checked, parameter)
            given[name] = tuple(map(check, value)) if parameter is method.more else check(value)
    return bound


def _checked(parameter: Parameter, value: Any) -> Any:
    """Validate and convert an argument, as for a call from outside. Raises if it does not fit.

    If that changes nothing, the caller's own object is returned, as in an ordinary Python call.
    """
    # `Any` declares no class to rebuild, so the object itself is passed on, and loses nothing.
    form = parameter.form
    is_untyped = form.kind is Any
    try:
        data = form.plain(value, not is_untyped)
    except UNSENDABLE as error:
        raise misfit(form.title, form.where, value, error, WrongArgument) from None
    checked = parameter.parse_python(data)
    is_same = is_untyped or (type(checked) is type(value) and checked == value)
    return value if is_same else checked
