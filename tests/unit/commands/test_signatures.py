"""A decorated function's signature gives its entry in the handler table."""

import functools
from decimal import Decimal
from enum import Enum
from operator import attrgetter
from types import FunctionType
from typing import TYPE_CHECKING, NewType

import pytest

from pyraft_fast import raft
from pyraft_fast._commands.declarations import declared
from pyraft_fast._commands.handlers.signatures import adapted
from pyraft_fast._commands.table import checked_entry, spec_of, table_of
from pyraft_fast._server.upgrades.programs import Functions, handler_version_of
from pyraft_fast.errors import CommandError
from pyraft_fast.testing import Cluster
from pyraft_fast.worker.growth import no_growth
from pyraft_fast.worker.idle import idle
from pyraft_fast.worker.waiting import may_wait
from tests.support.workers import new_worker
from tests.unit.server.fake import running

if TYPE_CHECKING:
    from pyraft_fast import Node


@raft.write_handler
def show(
    node: Node,
    key: raft.Key,
    data: bytes,
    count: int = 1,
    price: Decimal | None = None,
    *weights: float,
) -> list[object]:
    """Shows its arguments."""
    return [node.call("incr", key), repr((data, count, weights)), price]


def spec(function):
    return spec_of("name", checked_entry("name", function))


def defined(parameters):
    names = {"Key": raft.Key}
    exec(f"def handler({parameters}): ...", names)
    return raft.write_handler(names["handler"])


def test_arguments_are_converted_or_refused_before_the_function_runs():
    with Cluster(handlers=[show]) as cluster:
        for words, message in [
            ((), "wrong number"),
            (("", "many"), "count must be an integer of 64 bits, not 'many'"),
            (("", 1.5), "count must be an integer"),
            (("", 1, "NaN"), "price must be a number"),
            (("", 1, "1e99999999"), "price must be a number"),
            (("", 1, 1, 1, "nan"), "weights must be a number"),
        ]:
            with pytest.raises(CommandError, match=message):
                cluster.send("show", "n", *words)
        assert cluster.send("show", "n", b"\xff") == [1, r"(b'\xff', 1, ())", None]
        assert cluster.send("SHOW", "n", 1, 2, "3.50", 4) == [2, "(b'1', 2, (4.0,))", "3.50"]
        assert cluster.command("show", "n", 1, 2, 3) == [3, "(b'1', 2, ())", Decimal(3)]
        assert cluster.send("command", "docs", "show")["show"]["summary"] == "Shows its arguments."


@pytest.mark.parametrize(
    ("parameters", "keys"),
    [
        ("node, key, b, c", ""),
        ("node, a, b: Key, c", "b"),
        ("node, a: Key, b: int, c: Key", "ac"),
        ("node, a, *rest: Key", "bc"),
        ("node, a: Key, *rest", "a"),
        ("node, a, b, c: Key, d: Key | None = None", "c"),
    ],
)
def test_the_keys_are_those_that_are_annotated(parameters, keys):
    described = spec(defined(parameters))
    assert [key for key, _ in described.keys_in(["name", *"abc"])] == list(keys)
    assert described.keys.last < described.words_min, "cluster clients look up every position"
    assert described.permissions.has_any_key == (not keys)


@pytest.mark.parametrize(
    ("parameters", "message"),
    [
        ("", "must be the node"),
        ("node, words", r"write \*words"),
        ("node, tags: list[str]", "write a machine"),
        ("node, names: list", "write a machine"),
        ("node, price: Decimal", "must be imported"),
        ("node, *, count: int = 1", "by keyword"),
        ("node, count=1", "write count: int"),
        ("node, key: Key = 'secret'", "cannot have the default"),
        ("node, a: Key | None = None, b=None", "must be its last"),
        ("node, a: Key, b, *c: Key", "next to each other"),
    ],
)
def test_a_signature_that_no_command_can_have_is_refused(parameters, message):
    with pytest.raises(TypeError, match=message):
        spec(defined(parameters))


def test_a_function_without_arguments_takes_none():
    with pytest.raises(CommandError, match="wrong number"):
        adapted(defined("node"))(None, ["name", "surplus"])


def test_mistakes_in_registering_are_refused():
    @raft.write_handler
    def move(node): ...

    @raft.write_handler
    async def later(node): ...

    def undecorated(node, page: raft.Key): ...

    for mistake, message in [
        (lambda: table_of([move]), "already a command 'move'"),
        (lambda: table_of([show, show]), "already a command 'show'"),
        (lambda: table_of([functools.wraps(show)(lambda: 0)]), "above any decorators"),
        (lambda: spec([show, "we", 2, 0]), "assign the function itself"),
        (lambda: spec(later), "coroutine"),
        (lambda: raft.version(2, earlier={1: undecorated}), "needs @raft.write_handler"),
    ]:
        with pytest.raises(TypeError, match=message):
            mistake()


def test_other_decorators_stand_on_either_side_and_earlier_versions_keep_their_arguments():
    @raft.version(2, earlier={1: defined("node, a")})
    @raft.write_handler
    @no_growth
    def newer(node, a, b): ...

    described = spec(newer)
    assert (described.words_min, described.words_max, described.admission.grows) == (2, 3, False)
    with pytest.raises(CommandError, match="wrong number"):
        described.declaration.stated.earlier[1](None, ["name", "a", "b"])


def test_aliases_and_enums_are_arguments_too():
    type Maybe[T] = T | None
    cents = NewType("Cents", int)
    size = Enum("Size", {"SMALL": 1, "LARGE": 2})

    def handler(node, amount, chosen=size.SMALL):
        return amount, chosen

    handler.__annotations__.update(amount=Maybe[cents], chosen=size)
    run = adapted(raft.write_handler(handler))
    assert run(None, ["name", "5"]) == (5, size.SMALL)
    assert run(None, ["name", "5", "2"]) == run(None, ["name", 5, size.LARGE]) == (5, size.LARGE)
    with pytest.raises(CommandError, match="chosen must be one of 1, 2, not 'LARGE'"):
        run(None, ["name", "5", "LARGE"])


def test_another_type_or_default_is_other_code():
    def meaning(kind, default):
        def handler(node, amount=default): ...

        handler.__annotations__["amount"] = kind
        return handler_version_of(adapted(raft.write_handler(handler)), 1, False)

    assert meaning(int, 1).is_same(meaning(int, 1))
    assert not meaning(int, 1).is_same(meaning(int, 2))
    assert not meaning(int, 1).is_same(meaning(float, 1))
    one, same, swapped = (Enum("Size", names) for names in ("S L", "S L", "L S"))
    assert meaning(one, None).is_same(meaning(same, None))
    assert not meaning(one, None).is_same(meaning(swapped, None))


def logged(function):
    @functools.wraps(function)
    def wrapper(node, *arguments):
        return function(node, *arguments)

    return wrapper


def price_1(node, words):
    return 1


def price(node, key: raft.Key, cents: int):
    return node.call("set", key, cents)


def fresh(function):
    """A copy without marks."""
    return functools.update_wrapper(
        FunctionType(function.__code__, globals()), function, updated=()
    )


@pytest.mark.parametrize(
    ("decorator", "field"),
    [
        (raft.callers_database, "declaration.in_callers_database"),
        (raft.database_0, "declaration.in_callers_database"),
        (raft.version(2, earlier={1: price_1}), "declaration.stated"),
        (no_growth, "admission.grows"),
        (may_wait, "blocking.may_wait"),
        (idle(price_1), "no_op.answer"),
    ],
)
def test_a_mark_counts_below_the_programs_own_decorators(decorator, field):
    above = spec(raft.write_handler(decorator(logged(fresh(price)))))
    below = spec(raft.write_handler(logged(logged(decorator(fresh(price))))))
    unmarked = spec(raft.write_handler(logged(fresh(price))))
    field_of = attrgetter(field)
    assert field_of(below) == field_of(above) != field_of(unmarked)


@pytest.mark.parametrize("decorator", [raft.callers_database, raft.version(2, {1: price_1})])
def test_entries_of_a_release_that_overlooked_a_mark_run_without_it(decorator):
    def functions_of(handler):
        worker = new_worker()
        worker.handler["price"] = raft.write_handler(logged(handler))
        functions = Functions({0: worker})
        return functions, functions.scan()["price"]

    _, (overlooked,) = functions_of(fresh(price))
    functions, offers = functions_of(decorator(fresh(price)))
    assert offers[0] != overlooked == offers[-1]
    found = declared(functions.find("price", overlooked))
    assert found.adapter and not (found.in_callers_database or found.stated)


@pytest.mark.parametrize("name", ["quit", "quit_after_send", "bypass"])
def test_a_result_is_data_and_no_order_to_the_connection(tmp_path, name):
    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["usage"] = raft.read_handler(lambda node: {name: "1"})
        assert client.ask("USAGE", "PING") == [[name, "1"], "PONG"]
