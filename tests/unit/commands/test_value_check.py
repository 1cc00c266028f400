"""A value that a custom handler stores either survives a snapshot or is refused when stored."""

import datetime
import enum
from collections import OrderedDict, defaultdict, deque
from collections.abc import Callable
from decimal import Decimal
from functools import partial
from random import Random
from typing import Any

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyraft_fast._commands.data import lists, strings
from pyraft_fast._native import _entry, _keyspace
from pyraft_fast._store import rules
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.codes import freeze, thaw
from pyraft_fast._store.store import Store
from pyraft_fast._store.types import RedisList, RedisSet, SetReply, SortedSet, TreeNode
from pyraft_fast._store.value_check import writing
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol._plain import pack_plain
from tests.support.samples import sample

DAY = datetime.date(2026, 1, 2)


class Node:
    """The parts of a node that these handlers use."""

    def __init__(self) -> None:
        self.store = Store()
        self.store.agree(Agreement(level=2))
        self.data = self.store.data


def run(node: Node, handler: Callable[..., Any], *words: Any) -> Any:
    """Run a handler as it would run from the log."""
    return writing(handler, node.store)(node, ["do", *words])


def put(node: Node, words: list[Any]) -> Any:
    node.data[words[1]] = value = words[2]
    return value


def reloaded(value: Any) -> Any:
    """The value after a round trip through a snapshot."""
    code, plain = freeze(value)
    return thaw(code, _entry.unpackb(_entry.packb(plain)))


def nested(levels: int) -> list[Any]:
    value: list[Any] = []
    for _ in range(levels - 1):
        value = [value]
    return value


def looped() -> list[Any]:
    value: list[Any] = []
    value += (value, value)
    return value


def doubled(levels: int) -> list[Any]:
    """A few nested lists that share references, and expand to 2**levels items."""
    value: list[Any] = []
    for _ in range(levels):
        value = [value, value]
    return value


class Color(str, enum.Enum):
    RED = "red"


REFUSED = {
    "date": (DAY, "a value of type date"),
    "decimal": (Decimal("1.5"), "a value of type Decimal"),
    "set": ({"a"}, "a value of type set"),
    "object": (Node(), "a value of type Node"),
    "large int": (2**64, "an int of more than 64 bits"),
    "small int": (-(2**63) - 1, "an int of more than 64 bits"),
    "surrogate": ("\ud800", "a str with a lone surrogate"),
    "inner surrogate": (["ok", "\udcc3\udca9"], r"a str with a lone surrogate .*at \[1\]"),
    "nan key": ({"a": {float("nan"): 1}}, r"a float that is not a number as a key .*at \['a'\]"),
    "object as key": ({("a", DAY): 1}, "a tuple as a key"),
    "deep": (nested(101), "a list that holds itself, or more than 100 inside each other,"),
    "loop": (looped(), "a list that holds itself"),
    "doubled": (doubled(40), "a list that holds itself"),
    "inside": ({"a": [1, {"b": DAY}]}, r"a value of type date cannot .*, at \['a'\]\[1\]\['b'\]"),
    "last of many": ([0] * 1000 + [DAY], r"a value of type date .*, at \[1000\]"),
    "enum": (Color.RED, "a value of type Color"),
    "deque": (deque(), "a value of type deque"),
    "defaultdict": (defaultdict(list), "a value of type defaultdict"),
    "ordered": ({"a": OrderedDict()}, "a value of type OrderedDict"),
    "reply": (SetReply(["a"]), "a value of type SetReply"),
    "set of objects": (RedisSet([DAY]), "a date as a key"),
    "odd score": (SortedSet([("a", Decimal(1))]), "a value of type Decimal"),
}


@pytest.mark.parametrize("name", REFUSED)
def test_a_value_that_no_snapshot_can_hold_is_refused_on_assignment(name: str) -> None:
    value, reason = REFUSED[name]
    node = Node()
    node.data["k"] = "before"
    after: list[str] = []

    def do(node: Node, words: list[Any]) -> None:
        node.data["k"] = value
        after.append("it went on")

    with pytest.raises(TypeError, match=f"^key 'k': {reason}.*; store None, bool"):
        run(node, do)
    assert node.data == {"k": "before"} and not after


KEYS: dict[str, tuple[Any, str]] = {
    "tuple": (("a", 1), "a tuple"),
    "nan": (float("nan"), "a float that is not a number"),
    "int": (2**70, "an int of more than 64 bits"),
    "surrogate": ("\ud800", "a str with a lone surrogate"),
    "pieces": ("\udcc3\udca9", "a str with a lone surrogate"),
    "object": (DAY, "a date"),
}


@pytest.mark.parametrize("name", KEYS)
def test_a_key_that_no_snapshot_can_hold_is_refused(name: str) -> None:
    key, reason = KEYS[name]
    with pytest.raises(TypeError, match=f"^{reason} cannot be a key of the data; use a str"):
        run(Node(), put, key, 1)


@pytest.mark.parametrize("key", ["k", "café", b"\xff", 7, 1.5, None, True, Color.RED], ids=repr)
def test_other_keys_stay_what_they_were(key: Any) -> None:
    node = Node()
    run(node, put, key, 1)
    assert node.data == {key: 1}


def test_a_member_of_a_string_enum_becomes_the_plain_key_that_a_snapshot_would_have() -> None:
    node = Node()
    run(node, put, enum.Enum("Key", {"BANNER": "banner"}, type=str).BANNER, 1)
    assert [(type(key), key) for key in node.data] == [(str, "banner")]


def test_a_deadline_that_is_no_time_is_refused() -> None:
    node = Node()
    for deadline in (1e300, float("inf"), float("nan"), "soon"):
        with pytest.raises((TypeError, ValueError, OverflowError)):
            run(node, lambda node, words, at=deadline: node.store.set_ttl("k", at))
        assert not node.store.deadlines
    assert node.store.next_deadline_ms() is None


def test_a_text_that_is_put_together_of_pieces_is_the_text() -> None:
    """Clients may split a character in two, and a restart would join the halves."""
    node = Node()
    run(node, put, "k", "\udcc3")
    run(node, lambda node, words: put(node, ["", "k", node.data["k"] + words[1]]), "\udca9!")
    assert node.data["k"] == "é!" == reloaded(node.data["k"])


LEAVES = (
    st.none()
    | st.booleans()
    | st.integers(-(2**65), 2**65)
    | st.floats()
    | st.binary(max_size=4)
    | st.text("aé\u20ac\ud800\udcc3\udca9", max_size=4)
    | st.sampled_from([DAY, Decimal("1.50"), frozenset()])
)
NAMES = LEAVES | st.tuples(LEAVES)
VALUES = st.recursive(
    LEAVES,
    lambda inner: (
        st.lists(inner)
        | st.lists(inner).map(tuple)
        | st.lists(inner).map(RedisList)
        | st.dictionaries(NAMES, inner)
        | st.dictionaries(st.text("abc", max_size=4), inner).map(TreeNode)
        | st.lists(NAMES).map(RedisSet)
        | st.lists(LEAVES, max_size=2).map(SetReply)
        | st.dictionaries(st.text("abc", max_size=4), st.floats(allow_nan=False)).map(
            lambda scores: SortedSet(scores.items())
        )
    ),
    max_leaves=12,
)


@given(VALUES)
def test_a_storable_value_survives_a_snapshot(value: Any) -> None:
    """A value that the check accepts must have the same digest and type after it is reloaded."""
    if _keyspace.storable_with_enums(value):
        assert _keyspace.digest(reloaded(value)) == _keyspace.digest(value)
        assert type(reloaded(value)) is type(value)


@given(VALUES)
def test_a_refused_value_would_not_survive_a_snapshot(value: Any) -> None:
    """The check must not be too strict: reloading a value that it refuses must fail or change the
    value. Values with NaN are exempt."""
    if not _keyspace.storable_with_enums(value):
        try:
            after = reloaded(value)
        except CommandError:
            return
        assert repr(after) != repr(value) or "nan" in repr(value)


def full_digest(value: Any) -> int:
    data = _keyspace.Keyspace()
    data["k"] = value
    return _keyspace.FullCheck(data, "k", 10_000).digest


@given(VALUES)
def test_a_snapshot_does_not_change_the_digest_of_a_full_check(value: Any) -> None:
    if _keyspace.storable_with_enums(value):
        value = [value, {Color.RED: (Size.LARGE, "\udcc3\udca9")}]
        assert full_digest(reloaded(value)) == full_digest(value) != full_digest(value[:1])


def test_a_full_check_ends_on_endless_values() -> None:
    assert full_digest(looped()) == full_digest(doubled(40)) == 0


# Enums


class Size(enum.IntEnum):
    LARGE = 3


def enum_node() -> Node:
    node = Node()
    node.store.agree(Agreement(level=rules.STORED_ENUMS))
    return node


SHAPES: dict[str, Callable[[Any, Any], Any]] = {
    "text": lambda color, size: color,
    "number": lambda color, size: size,
    "record": lambda color, size: {"color": color, "sizes": [size]},
    "keys": lambda color, size: {color: 1, "other": 2, (size, "a"): 3},
    "tuples": lambda color, size: (color, (size, [color])),
    "ours": lambda color, size: [RedisList([color]), RedisSet([size]), TreeNode(a=color)],
}


@pytest.mark.parametrize("name", SHAPES)
def test_members_of_enums_are_stored_as_their_values(name: str) -> None:
    node, make = enum_node(), partial(SHAPES[name], Color.RED, Size.LARGE)
    node.data.update(small={}, large={f"n{number}": {} for number in range(500)})

    def do(node: Node, words: list[Any]) -> None:
        node.data["whole"] = make()
        node.data["small"]["in"] = make()
        node.data["large"]["n7"]["in"] = make()
        node.data["large"]["n8"]["in"] = make()

    run(node, do, "n7")
    expected, large = repr(SHAPES[name]("red", 3)), node.data["large"]
    assert repr(node.data["whole"]) == repr(node.data["small"]["in"]) == expected
    assert repr(large["n7"]["in"]) == repr(reloaded(large)["n8"]["in"]) == expected
    node.store.databases.full_checks.run(node.store, ["large"])
    assert repr(large["n8"]["in"]) == expected


def test_a_member_reaches_another_process_as_its_value() -> None:
    assert pack_plain([Color.RED, Size.LARGE]) == pack_plain(["red", 3])


def test_the_programs_own_container_keeps_its_members() -> None:
    node, defaults = enum_node(), {"color": Color.RED}
    run(node, lambda node, words: node.data.update(k=[defaults]))
    assert type(node.data["k"][0]["color"]) is str and defaults["color"] is Color.RED


def test_a_member_that_does_not_equal_its_value_is_refused() -> None:
    with pytest.raises(TypeError, match=r"type Bare cannot be stored, at \[1\]"):
        run(enum_node(), put, "k", [Color.RED, enum.Enum("Bare", {"A": "a"}).A])


# In-place changes


def account() -> Node:
    node = Node()
    node.data["ann"] = {"balance": 5, "log": ["a", "b"], "limits": {"day": 9}}
    return node


def remove_one_and_add_another(ann: Any) -> None:
    ann.pop("log")
    ann.update(at=DAY)


IN_PLACE: dict[str, Callable[[Any], Any]] = {
    "overwritten": lambda ann: ann.update(balance=10**30),
    "appended": lambda ann: ann["log"].append(DAY),
    "inside": lambda ann: ann["limits"].update(day=DAY, night=1),
    "one of several": lambda ann: ann.update(balance=6, at=DAY),
    "removed besides": remove_one_and_add_another,
    "loop": lambda ann: ann.update(me=ann),
}


@pytest.mark.parametrize("name", IN_PLACE)
def test_an_unstorable_change_in_place_is_rolled_back(name: str) -> None:
    node = account()
    with pytest.raises(TypeError, match=r"^key 'ann': .* cannot be stored, at \['"):
        run(node, lambda node, words: IN_PLACE[name](node.data["ann"]))
    assert node.data == account().data
    run(node, lambda node, words: node.data["ann"].update(balance=7))
    assert node.data["ann"]["balance"] == 7


def test_an_unstorable_change_is_rolled_back_when_the_handler_raises() -> None:
    def do(node: Node, words: list[Any]) -> None:
        node.data["ann"]["at"] = DAY
        raise KeyError("bob")

    node = account()
    with pytest.raises(TypeError, match="date") as caught:
        run(node, do)
    assert isinstance(caught.value.__context__, KeyError)
    assert node.data == account().data


def test_a_storable_change_stays_when_the_handler_raises() -> None:
    def do(node: Node, words: list[Any]) -> None:
        node.data["ann"]["balance"] = 6
        raise KeyError("bob")

    node = account()
    with pytest.raises(KeyError):
        run(node, do)
    assert node.data["ann"]["balance"] == 6


def many() -> Node:
    node = Node()
    node.data["all"] = {f"u{n}": {"balance": n} for n in range(1000)}
    node.data["by number"] = {n: {"balance": n} for n in range(1000)}
    node.data["queue"] = RedisList(str(n) for n in range(1000))
    node.data["few"] = {f"u{n}": {"balance": n} for n in range(20)}
    return node


@pytest.mark.parametrize(("key", "name"), [("all", "u500"), ("by number", 500), ("few", "u7")])
def test_entries_of_a_large_dict_that_the_command_names_are_checked(key: str, name: Any) -> None:
    node = many()
    with pytest.raises(TypeError, match="more than 64 bits"):
        run(node, lambda n, words: n.data[key][name].update(balance=10**30), str(name))
    assert node.data == many().data


def test_new_entries_of_a_large_collection_are_checked() -> None:
    node = many()
    for do in (
        lambda n, words: n.data["all"].update(new={"at": DAY}),
        lambda n, words: n.data["all"].update(other=DAY),
        lambda n, words: n.data["queue"].append(DAY),
        lambda n, words: n.data["queue"].appendleft(DAY),
    ):
        with pytest.raises(TypeError, match="date"):
            run(node, do, "new")
    assert node.data == many().data


def test_a_rollback_never_removes_an_old_entry() -> None:
    """This holds whatever the handler did to the order, or to the rest of a large dict."""

    def do(node: Node, words: list[Any]) -> None:
        everybody = node.data["all"]
        for number in range(990):
            del everybody[f"u{number}"]
        everybody.popitem()
        everybody["u995"] = everybody.pop("u995")
        everybody["u995"]["at"] = DAY

    node = many()
    with pytest.raises(TypeError, match="date"):
        run(node, do)
    assert {f"u{n}": {"balance": n} for n in range(990, 999)}.items() <= node.data["all"].items()


def test_sets_lose_what_cannot_be_stored() -> None:
    node = Node()
    run(node, put, "s", RedisSet("abc"))
    with pytest.raises(TypeError, match="date"):
        run(node, lambda node, words: node.data["s"].add(DAY))
    assert list(node.data["s"]) == ["a", "b", "c"]


def test_a_handler_that_takes_a_value_out_may_change_it_as_it_likes() -> None:
    def take(node: Node, words: list[Any]) -> Any:
        ann = node.data.pop("ann")
        ann["at"] = DAY
        return ann

    assert run(account(), take)["at"] == DAY


def test_a_list_inside_a_tuple_is_checked() -> None:
    node = Node()
    for value in (([1], "a"), tuple([n] for n in range(100))):
        run(node, put, "t", value)
        with pytest.raises(TypeError, match=r"a value of type date .* at \[0\]\[1\]"):
            run(node, lambda node, words: node.data["t"][0].append(DAY))
        assert node.data["t"] == value


def test_no_command_is_to_blame_for_what_older_nodes_let_in() -> None:
    node = Node()
    old = {"at": DAY, "n": 1}
    large = {f"u{n}": old for n in range(100)}
    node.data.update(old=dict(old), when=DAY, large=large, **{"odd one": {1, 2}})

    def do(node: Node, words: list[Any]) -> Any:
        node.data["old"]["n"] += 1
        node.data["large"]["u7"] = {"n": 7}
        return node.data["when"], node.data.pop("odd one")

    assert run(node, do, "u7") == (DAY, {1, 2})
    assert node.data["old"] == {"at": DAY, "n": 2} and node.data["large"]["u7"] == {"n": 7}


def test_nodes_of_the_release_before_do_as_they_did() -> None:
    node = Node()
    node.store.agree(node.store.agreement._replace(level=1))
    shared: list[int] = []
    run(node, put, "k", DAY)
    run(node, put, "a", shared)
    assert node.data["k"] is DAY and node.data["a"] is shared


# No shared references


def store_default(node: Node, words: list[Any], default: list[Any] = []) -> None:  # noqa: B006
    node.data[words[1]] = default


SHARED_ROW = [0, 0]
SHARING: dict[str, Callable[[Node, list[Any]], Any]] = {
    "two keys": lambda node, words: node.data.update(a=(one := []), b=one),
    "default": lambda node, words: [store_default(node, ["", key]) for key in "ab"],
    "a key and a place": lambda node, words: node.data.update(a=(one := [1]), b={"in": one}),
    "another value": lambda node, words: node.data.update(b={"in": node.data["old"]}),
    "its part": lambda node, words: node.data["old"].update(b=node.data["old"]["a"]),
    "rows": lambda node, words: node.data.update(a=[SHARED_ROW] * 100),
    "in a tuple": lambda node, words: node.data.update(a=(one := [1],), b=(one, 2)),
    "in a list of ours": lambda node, words: node.data.update(a=RedisList([SHARED_ROW] * 3)),
}


def every(value: Any) -> list[Any]:
    """All mutable containers in a value, including the value itself."""
    if isinstance(value, dict):
        return [value, *(one for part in value.values() for one in every(part))]
    if isinstance(value, (list, tuple, RedisList)):
        own = [] if isinstance(value, tuple) else [value]
        return [*own, *(one for part in value for one in every(part))]
    return []


@pytest.mark.parametrize("name", SHARING)
def test_a_list_or_dict_is_never_shared_between_two_places(name: str) -> None:
    node = Node()
    node.data["old"] = {"a": [1, 2]}
    run(node, SHARING[name])
    found = every(dict(node.data))
    assert len({id(one) for one in found}) == len(found) > 2
    assert SHARED_ROW not in [one for one in found if one is SHARED_ROW]


def test_a_list_or_dict_is_not_shared_when_the_handler_raises() -> None:
    node = Node()
    node.data["old"] = {"a": [1, 2]}

    def do(node: Node, words: list[Any]) -> None:
        inner = node.data["old"]["a"]
        node.data["old"]["row"] = SHARED_ROW
        node.data["new"] = SHARED_ROW
        try:
            inner.index(3)
        except ValueError:
            raise KeyError("3") from None

    old = node.data["old"]["a"]
    seen = id(old)
    del old
    with pytest.raises(KeyError) as caught:
        run(node, do)
    found = every(dict(node.data))
    assert len({id(one) for one in found}) == len(found) == 5
    assert not any(one is SHARED_ROW for one in found)
    assert id(node.data["old"]["a"]) == seen, "the error's variables are no reason to copy"
    assert caught.value.__traceback__ is not None


def test_values_of_a_handler_are_not_copied_without_need() -> None:
    seen: list[int] = []

    def do(node: Node, words: list[Any]) -> Any:
        node.data["new"] = new = {"in": [1]}
        node.data["word"] = words[1]
        seen[:] = [id(new), id(new["in"]), id(words[1])]
        return new

    node = Node()
    writing(do, node.store)(node, ["do", ["a"]])
    new = node.data["new"]
    assert seen == [id(new), id(new["in"]), id(node.data["word"])]


# Everything together


STEPS: tuple[Callable[[dict[str, Any], Any, Random], Any], ...] = (
    lambda data, word, rng: data.__setitem__(rng.choice("abc"), data.get(rng.choice("abc"), [])),
    lambda data, word, rng: data.__setitem__(rng.choice("abc"), {"x": data.get("a"), "y": [word]}),
    lambda data, word, rng: data.setdefault("c", {}),
    lambda data, word, rng: store_default(type("", (), {"data": data}), ["", word]),
    lambda data, word, rng: data.__setitem__("d", data.pop("c", [])),
    lambda data, word, rng: grown(data.get(rng.choice("abcd")), word, rng),
    lambda data, word, rng: grown(data.get(rng.choice("abcd")), data.get("a"), rng),
    lambda data, word, rng: grown(data.get(rng.choice("abcd")), {word: DAY}, rng),
    lambda data, word, rng: data.__setitem__("b", DAY),
    lambda data, word, rng: data.pop("a", None),
    lambda data, word, rng: [grown(data.get("c"), SHARED_ROW, rng), {}["odd"]],
)


def grown(value: Any, more: Any, rng: Random) -> None:
    """Insert `more` into a container, or into one nested in it."""
    inner = value
    while rng.random() < 0.6 and isinstance(inner, (dict, list)) and inner:
        value = inner
        inner = rng.choice(list(inner.values()) if isinstance(inner, dict) else inner)
    if isinstance(value, dict):
        value[rng.choice("xyz")] = more
    elif isinstance(value, list):
        value.insert(rng.randrange(len(value) + 1), more)


@pytest.mark.parametrize("seed", sample(15, range(60)))
def test_a_node_that_restarts_all_the_time_has_the_data_of_one_that_never_does(seed: int) -> None:
    """The oracle is a node that keeps its objects. The other node reloads every value after each
    command, so anything that a snapshot loses shows as a difference."""
    steady, restarting = Node(), Node()
    chooser = Random(seed)
    for number in range(60):
        step, word = chooser.choice(STEPS), chooser.choice(["a", "x", "7"])
        answers = [answer(node, step, word, number) for node in (steady, restarting)]
        assert answers[0] == answers[1], number
        assert repr(steady.data) == repr(restarting.data), number
        after = {key: reloaded(value) for key, value in restarting.data.items()}
        restarting = Node()
        restarting.data.update(after)


def answer(node: Node, step: Callable[..., Any], word: str, number: int) -> str:
    """Run this step as a command, and return its error message, or "" if it succeeds."""
    rng = Random(number)

    def handler(node: Node, words: list[str]) -> None:
        step(node.data, words[1], rng)

    try:
        run(node, handler, word)
    except (TypeError, KeyError) as error:
        return str(error)
    return ""


def over(node: Node, words: list[Any]) -> None:
    node.data[words[1]] = "new"


def out_and_in(node: Node, words: list[Any]) -> None:
    del node.data[words[1]]
    node.data[words[1]] = "new"


def popped(node: Node, words: list[Any]) -> None:
    node.data.update({words[1]: node.data.pop(words[1]) + "!"})


def cleared(node: Node, words: list[Any]) -> None:
    node.data.clear()
    node.data.setdefault(words[1], "new")


@pytest.mark.parametrize("handler", [over, out_and_in, popped, cleared])
def test_a_deadline_goes_with_its_value(handler: Callable[..., Any]) -> None:
    node = Node()
    node.store.put("k", "old")
    node.store.set_deadline("k", 100)
    run(node, handler, "k")
    node.store.begin(200)
    assert "k" in node.data
    assert node.store.next_deadline_ms() is None


def appended(node: Node, words: list[Any]) -> None:
    node.data[words[1]].append("x")


def set_again(node: Node, words: list[Any]) -> None:
    value = node.data[words[1]]
    value.append("x")
    node.data[words[1]] = value


def pushed(node: Node, words: list[Any]) -> None:
    strings.do_append(node, ["append", "text", "x"])
    lists.do_rpush(node, ["rpush", words[1], "x"])


@pytest.mark.parametrize("handler", [appended, set_again, pushed])
def test_a_value_that_is_changed_in_place_keeps_its_deadline(handler: Callable[..., Any]) -> None:
    node = Node()
    for key, value in (("k", RedisList(["a"])), ("text", "a")):
        node.store.put(key, value)
        node.store.set_deadline(key, 100)
    run(node, handler, "k")
    assert list(node.data["k"]) == ["a", "x"]
    node.store.begin(200)
    assert not node.data


def test_a_handler_finds_no_key_that_is_due() -> None:
    """An entry removes only some expired keys. The rest go before a handler sees the data."""
    node = Node()
    for number in range(3000):
        node.store.put(str(number), "v")
        node.store.set_deadline(str(number), 100)
    node.store.begin(200)
    assert len(node.data) > 1000
    assert run(node, lambda node, words: len(node.data)) == 0


def test_a_new_list_that_was_put_into_itself_is_taken_out_again() -> None:
    def do(node: Node, words: list[Any]) -> None:
        items = node.data.setdefault("k", ["a"])
        items.append(items)

    node = Node()
    node.store.agree(Agreement(level=6))
    with pytest.raises(TypeError, match="holds itself"):
        run(node, do)
    assert node.data["k"] == ["a"]


@pytest.mark.parametrize("level", [5, 6])
@pytest.mark.parametrize("kind", [dict, list])
def test_entries_that_are_added_in_bulk_are_not_shared(kind: type, level: int) -> None:
    def add(node: Node, words: list[Any]) -> None:
        (dict.update if kind is dict else list.extend)(node.data["tue"], node.data["mon"])

    node = Node()
    node.store.agree(Agreement(level=level))
    node.data["mon"] = {at: [] for at in range(200)} if kind is dict else [[] for _ in range(200)]
    node.data["tue"] = kind()
    run(node, add)
    node.data["mon"][100].append("ann")
    assert node.data["tue"][100] == ([] if level == 6 else ["ann"])
