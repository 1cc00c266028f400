"""Values that an in-process caller passes or receives never alias the stored data."""

import threading
from collections import OrderedDict, defaultdict, namedtuple
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._store.copies import copied
from pyraft_fast._store.types import Pairs, RedisList, RedisSet, SortedSet, TreeNode
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import Map, Status
from tests.support.samples import sample
from tests.unit.server.fake import FakeNode, eventually, first_level_log, running


def put(node: Any, words: Any) -> Any:
    node.data[words[1]] = words[2]
    return node.data[words[1]]


def look(node: Any, words: Any) -> Any:
    return node.data[words[1]]


def later(node: Any, words: Any) -> Future:
    answer = Future()
    threading.Thread(target=lambda: answer.set(node.data[words[1]])).start()
    return answer


def wrapped(node: Any, words: Any) -> Any:
    return {"it": (node.data[words[1]],)}


HANDLERS = {
    "put": [put, "we", 2, 2],
    "change": [look, "we", 1, 1],
    "look": [look, "r", 1, 1],
    "local": [look, "a", 1, 1],
    "later": [later, "a", 1, 1],
    "wrapped": [wrapped, "r", 1, 1],
}


def ask(node: FakeNode, *words: Any) -> Any:
    return node.engine.calls.submit(words).get(5)


@pytest.mark.parametrize("name", ["change", "look", "local", "later", "wrapped"])
@pytest.mark.parametrize("digests", sample(1, ["sampled", "all"]))
def test_an_answer_can_be_changed_without_harm(tmp_path: Path, name: str, digests: str) -> None:
    with running(tmp_path, digests=digests) as node:
        node.worker.handler.update(HANDLERS)
        ask(node, "put", "ann", {"name": "ann", "tags": ["a"]}).update(name="bob")
        told = ask(node, name, "ann")
        told = told["it"][0] if name == "wrapped" else told
        assert told == {"name": "ann", "tags": ["a"]}
        told["name"] = "bob"
        told["tags"].append("b")
        assert node.data["ann"] == {"name": "ann", "tags": ["a"]}


def test_an_answer_is_as_it_was_when_it_was_given(tmp_path: Path) -> None:
    """Commands of one turn are answered together at its end."""

    def grow(node: Any, words: Any) -> Any:
        node.data["list"].append(len(node.data["list"]))
        return node.data["list"]

    with running(tmp_path) as node:
        node.worker.handler.update(HANDLERS, grow=[grow, "we", 0, 0])
        ask(node, "put", "list", [])
        futures = node.in_loop(lambda: [node.engine.calls.submit(["grow"]) for _ in range(3)])
        assert [future.get(5) for future in futures] == [[0], [0, 1], [0, 1, 2]]


def test_words_are_taken_as_they_are_at_the_call(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        node.worker.handler.update(HANDLERS)
        names, command = ["ann"], ["put", "names"]
        command.append(names)  # type: ignore[arg-type]
        held = threading.Event()
        node.engine.thread.loop.call_soon_threadsafe(held.wait, 5)  # type: ignore[union-attr]
        future = node.engine.calls.submit(command)
        names.append("bob")
        command[1] = "others"
        held.set()
        assert future.get(5) == ["ann"]
        assert node.data == {"names": ["ann"]}


@pytest.mark.parametrize(("level", "stored"), [(5, ["a"]), (1, ["a", "b"])])
def test_replies_inside_a_handler_are_copies_except_at_level_1(
    tmp_path: Path, level: int, stored: list[str]
) -> None:
    def do(node: Any, words: Any) -> None:
        node.request_async("look", "tags").get().append("b")

    with running(tmp_path, first_level_log() if level == 1 else None) as node:
        node.worker.handler.update(HANDLERS, do=[do, "we", 0, 0])
        if level == 1:
            node.in_loop(lambda: node.log.append_commands(["put", "tags", ["a"]], ["do"]))
            node.in_loop(node.consensus().pump)
            eventually(lambda: node.engine.status.applied_index == len(node.log.records))
        else:
            ask(node, "put", "tags", ["a"])
            ask(node, "do")
        assert node.data["tags"] == stored


def test_a_value_that_cannot_be_copied_is_an_error(tmp_path: Path) -> None:
    loop: list[Any] = []
    loop.append(loop)
    with running(tmp_path) as node:
        node.worker.handler["loop"] = [lambda node, words: loop, "r", 0, 9]
        with pytest.raises(CommandError, match="a list cannot be handed out: RecursionError"):
            ask(node, "loop")
        with pytest.raises(CommandError, match="the words cannot be copied: RecursionError"):
            ask(node, "loop", loop)
        assert ask(node, "ping") == "PONG"


Point = namedtuple("Point", "x y")
INNER = [1]
VALUES: tuple[Any, ...] = (
    [INNER], (INNER, 2), {"a": INNER}, Point(INNER, 2), Map(a=INNER), TreeNode(a=INNER),
    RedisList([INNER]), Pairs(["a", INNER]), OrderedDict(a=INNER),
    defaultdict(list, {"a": INNER}), [[[INNER]]], {"a": {"b": (INNER,)}},
)  # fmt: skip


def contents(value: Any) -> list[Any]:
    """A value and everything nested in it."""
    inner = value.values() if isinstance(value, dict) else value
    parts = list(inner) if isinstance(value, (dict, list, tuple, RedisList)) else []
    return [value, *(one for part in parts for one in contents(part))]


@pytest.mark.parametrize("value", VALUES, ids=lambda value: type(value).__name__)
def test_a_copy_has_the_type_and_nothing_of_the_value(value: Any) -> None:
    made = copied(value)
    assert made == value and type(made) is type(value) and repr(made) == repr(value)
    assert not any(one is INNER for one in contents(made))


@pytest.mark.parametrize(
    "value", [RedisSet("ab"), SortedSet([("a", 1)]), {"a"}, bytearray(b"a")], ids=repr
)
def test_a_copy_of_a_set_is_equal_and_has_its_type(value: Any) -> None:
    made = copied(value)
    assert made == value and type(made) is type(value) and made is not value


VIEWS: tuple[Callable[[dict[str, Any]], Any], ...] = (dict.keys, dict.values, dict.items)


@pytest.mark.parametrize("view", VIEWS)
def test_a_view_shows_no_later_change(view: Callable[[dict[str, Any]], Any]) -> None:
    stored = {"a": [1]}
    made = copied(view(stored))
    stored["a"].append(2)
    stored["b"] = [3]
    assert list(made) == list(view({"a": [1]})) and type(made) is type(view(stored))


def test_immutable_values_and_objects_of_a_program_are_not_copied() -> None:
    for value in ("text", 2**70, 1.5, None, True, b"x", Status("OK"), object(), Future(), print):
        assert copied(value) is value
