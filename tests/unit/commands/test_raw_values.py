"""Whether a long value is a raw text or a str has no visible effect."""

import copy
import json
from collections.abc import Callable, Iterator
from random import Random
from typing import Any

import pytest

from pyraft_fast._commands.blocking import Wait
from pyraft_fast._commands.data.data_commands import MODULES
from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.lua.sizes import weigh
from pyraft_fast._commands.reach import reach_of
from pyraft_fast._commands.spec import SPECS, UNDESCRIBED
from pyraft_fast._native._keyspace import BUILT_IN, FullCheck, OutcomeHandler
from pyraft_fast._native._raw_text import RawText, ValueFilter, decode_raw, has_raw
from pyraft_fast._native._resp import Parser, encode, encode_command
from pyraft_fast._store.agreement import LEVEL, LEVEL_MIN
from pyraft_fast._store.types import LongList, RedisSet, SortedSet, Stream
from pyraft_fast._store.watches import Watch
from tests.support.long_words import BINARY, EMOJI, LONG_WORDS
from tests.support.samples import IS_LONG, sample
from tests.unit.commands.fake_node import FakeNode, at_level, snapshot_of
from tests.unit.commands.random_commands import FAMILIES, KEYS, Dealer, hashes, lists, popping
from tests.unit.commands.random_data_commands import sorting
from tests.unit.commands.syntax_words import filled

FILTER = ValueFilter(lambda name: SPECS.get(name.lower(), UNDESCRIBED).values)
CALL = "return redis.pcall(unpack(ARGV))"
HASH = ["hset", "k", "1", BINARY, EMOJI, EMOJI]
LIST = ["rpush", "k", BINARY, EMOJI, "1", BINARY]
SETUPS = {
    "missing": [],
    "string": [["set", "k", EMOJI]],
    "hash": [HASH],
    "hash, packed": [["hset", "k", "1", EMOJI]],
    "hash, with lifetimes": [HASH, ["hexpire", "k", "99", "fields", "1", "1"]],
    "list": [LIST],
    "list, packed": [["rpush", "k", EMOJI, EMOJI]],
    "stream": [
        ["xadd", "k", "1", "a", BINARY],
        ["xadd", "k", "2", EMOJI, EMOJI],
        ["xgroup", "create", "k", "1", "0"],
        ["xreadgroup", "group", "1", "1", "count", "1", "streams", "k", ">"],
    ],
}
# Every way in which a value gets into a container
ADDITIONS = [
    ("hash", ["hset", "k", "new", BINARY]),
    ("hash", ["hmset", "k", "new", BINARY]),
    ("hash", ["hsetnx", "k", "new", BINARY]),
    ("hash", ["hsetex", "k", "fields", "1", "new", BINARY, "keepttl"]),
    ("hash", ["eval", CALL, "0", "hset", "k", "new", BINARY]),
    *(("list", [name, "k", BINARY]) for name in ("lpush", "rpush", "lpushx", "rpushx")),
    ("list", ["lset", "k", "2", BINARY]),
    ("list", ["linsert", "k", "before", EMOJI, BINARY]),
    ("list", ["lmove", "source", "k", "left", "left"]),
    ("list", ["brpoplpush", "source", "k", "0"]),
    ("stream", ["xadd", "k", "maxlen", "9", "*", "a", BINARY]),
]


def parsed(words: list[str]) -> list[Any]:
    parser = Parser(value_filter=FILTER)
    parser.feed(encode_command(words))
    return parser.take()[0]


def node_with(*commands: list[str]) -> FakeNode:
    node = at_level(LEVEL)
    node.keeps_raw = True
    for words in commands:
        node.run(*parsed(words))
    return node


def holds_raw(value: Any) -> bool:
    if isinstance(value, Stream):
        return has_raw(value.behind(-1))
    return has_raw(value if isinstance(value, dict) else list(value))


def effects(node: FakeNode, words: list[Any]) -> tuple[object, ...]:
    """The reply of a command, and everything about it that nodes compare."""
    store = node.store
    store.tracker.digest.begin()
    handler = OutcomeHandler(
        "", BUILT_IN, lambda _, words: node.ask(*words), store.outcome, store.moments
    )
    reply = handler.call(node, words)
    digest = store.tracker.digest.end("", store.data, store.deadlines)
    assert not has_raw(reply) or SPECS[words[0]].entry[0] is not SPECS[words[0]].function
    reply = None if isinstance(reply, Wait) else reply
    assert encode(decode_raw(reply), 3) == encode(reply, 3)
    return encode(reply, 3), digest, store.outcome.take(), store.watches.dump()


class Twins:
    """One node gets raw words, and the other gets and stores only str."""

    def __init__(self, level: int = LEVEL) -> None:
        self.raw = at_level(level)
        self.raw.keeps_raw = True
        self.plain = at_level(level)
        self.plain.data.pack(-1)
        self.plain.data.keeps_raw = False

    def run(self, words: list[str]) -> None:
        is_same = effects(self.raw, parsed(words)) == effects(self.plain, words)
        assert is_same, [word[:20] for word in words]

    def run_undigested(self, words: list[str]) -> None:
        """Only such commands work on views of packed values."""
        replies = self.raw.ask(*parsed(words)), self.plain.ask(*words)
        assert encode(replies[0], 3) == encode(replies[1], 3), [word[:20] for word in words]

    def compare_data(self) -> None:
        assert snapshot_of(self.raw.store) == snapshot_of(self.plain.store)
        assert not has_raw(list(self.raw.data))
        for value in dict.values(self.raw.data):
            if isinstance(value, (dict, RedisSet, SortedSet)):
                assert not has_raw(list(value)), "fields and members are str"

    def compare_measures(self) -> None:
        assert not has_raw(list(self.raw.store.dump_items()))
        for key in self.plain.data:
            one, other = (FullCheck(node.data, key, 10**6) for node in (self.raw, self.plain))
            assert (one.digest, one.values) == (other.digest, other.values)
            assert not one.has_unstorable
            assert weigh(self.raw.store.peek(key)) == weigh(self.plain.store.peek(key))
            self.run(["eval", CALL, "0", "memory", "usage", key])
            self.run(["dump", key])


def with_long_words(name: str, rng: Random) -> Iterator[list[str]]:
    """A call, and the same with a long word in each position."""
    words = [name, *filled(SPECS[name].docs.syntax, rng, is_huge=False)]
    yield words
    for at in range(1, len(words) + 1):
        yield [*words[:at], rng.choice(LONG_WORDS if IS_LONG else [EMOJI]), *words[at + 1 :]]


@pytest.mark.parametrize("seed", sample(1, range(6)))
@pytest.mark.parametrize("setup", SETUPS)
def test_every_command_does_the_same_with_a_long_word_anywhere(setup: str, seed: int) -> None:
    """The oracle is a node that gets and stores only str; see `Twins`."""
    rng = Random(f"{setup} {seed}")
    twins = Twins()
    names = [name for module in MODULES for name in module.COMMANDS]
    for name in [*names, "eval", "evalsha", "fcall", "publish", "spublish"]:
        if not (IS_LONG or setup == "missing" or SPECS[name].docs.group in f"generic {setup}"):
            continue
        for words in with_long_words(name, rng):
            for command in [["flushall"], *SETUPS[setup]]:
                twins.run_undigested(command)
            run = rng.choice([twins.run, twins.run_undigested])
            run(["eval", CALL, "0", *words] if rng.random() < 0.3 else words)
            twins.compare_data()


class LongDealer(Dealer):
    def member(self) -> str:
        return self.rng.choice(LONG_WORDS) if self.rng.random() < 0.7 else super().member()


def streams(dealer: Dealer) -> list[str]:
    key = dealer.key()
    if dealer.rng.random() < 0.3:
        return ["xrange", key, "-", "+"]
    return ["xadd", key, "maxlen", "~", "3", "*", *dealer.pairs(dealer.member, dealer.member)]


@pytest.mark.parametrize("seed", sample(1, range(30)))
@pytest.mark.parametrize("level", [LEVEL_MIN, LEVEL])
def test_random_histories_do_the_same(level: int, seed: int) -> None:
    """The oracle is a node that gets and stores only str; see `Twins`."""
    dealer = LongDealer(seed)
    rng = dealer.rng
    twins = Twins(level)
    for turn in range(400):
        family = rng.choice([*FAMILIES, hashes, lists, lists, popping, sorting, streams])
        words = [*map(str, family(dealer))]
        key = rng.choice(KEYS)
        if rng.random() < 0.1:
            for node in (twins.raw, twins.plain):
                node.store.watches.add(Watch(1, 1, turn), [key], True)
        elif rng.random() < 0.1:
            assert not holds_raw(twins.raw.data.get(key, ()))
            twins.plain.data.get(key)
        run = rng.choice([twins.run, twins.run_undigested])
        run(["eval", CALL, "0", *words] if rng.random() < 0.3 else words)
        twins.compare_data()
        if turn % 50 == 0:
            twins.compare_measures()


@pytest.mark.parametrize("setup", SETUPS)
def test_both_forms_are_measured_and_paged_alike(setup: str) -> None:
    twins = Twins()
    for words in SETUPS[setup]:
        twins.run(words)
    twins.compare_measures()
    twins.run(["object", "encoding", "k"])
    twins.run(["xinfo", "stream", "k", "full"])
    twins.run(["hset", "k", "b", BINARY, "c", BINARY * 4])
    twins.run(["hdel", "k", EMOJI])
    twins.run(["eval", CALL, "0", "hscan", "k", "0", "count", "1"])


FETCHES: dict[str, Callable[[Any], Any]] = {
    "index": lambda data: data["k"],
    "get": lambda data: data.get("k"),
    "pop": lambda data: data.pop("k"),
    "popitem": lambda data: data.popitem()[1],
    "setdefault": lambda data: data.setdefault("k"),
    "values": lambda data: next(iter(data.values())),
    "items": lambda data: next(reversed(data.items()))[1],
    "copy": lambda data: data.copy()["k"],
    "copy.copy": lambda data: copy.copy(data)["k"],
}


@pytest.mark.parametrize("fetch", FETCHES)
def test_a_program_finds_only_str_in_the_data(fetch: str) -> None:
    for setup in filter(None, SETUPS.values()):
        assert not holds_raw(FETCHES[fetch](node_with(*setup).data))


def test_a_program_is_told_when_its_fetches_multiply_the_memory(caplog: Any) -> None:
    body = BINARY * (1_000_000 // len(BINARY))
    node = node_with(*(["HSET", str(key), "etag", "abc", "body", body] for key in range(10)))
    assert [node.run("HGET", str(key), "etag") for key in range(10)] == ["abc"] * 10
    assert holds_raw(node.data.live("0"))
    assert node.data["0"]["etag"] == "abc" and not caplog.text
    assert [node.data[str(key)]["etag"] for key in range(10)] == ["abc"] * 10
    assert caplog.text.count("node.call('hget', key, field)") == 1


def test_a_program_finds_only_str_in_all_parts_of_a_long_list() -> None:
    node = node_with(["rpush", "k", *[EMOJI] * 700])
    node.data["k"] = LongList(node.data.live("k"))
    node.run(*parsed(["lpush", "k", BINARY]))
    assert {*map(type, node.data.live("k"))} == {RawText}
    assert node.run(*parsed(["lrem", "k", "300", EMOJI])) == 300
    assert json.dumps(list(node.data["k"])) == json.dumps([BINARY, *[EMOJI] * 400])


@pytest.mark.parametrize(("setup", "words"), ADDITIONS, ids=[words[0] for _, words in ADDITIONS])
@pytest.mark.parametrize("is_held", [False, True])
def test_a_container_gets_raw_texts_unless_a_program_holds_it(
    setup: str, words: list[str], is_held: bool
) -> None:
    node = node_with(*SETUPS[setup], ["rpush", "source", BINARY])
    held = [node.data["k"]]
    if not is_held:
        held.clear()
    node.run(*parsed(words))
    is_encoded = words[0] == "xadd"  # a stream stores bytes, and decodes them for a program
    assert holds_raw(node.data.live("k")) is not (is_held or is_encoded)


def test_each_command_that_stores_values_in_a_container_is_among_the_additions() -> None:
    specs = [spec for spec in SPECS.values() if spec.docs.group in ("hash", "list", "stream")]
    storing = {spec.name for spec in specs if spec.values and spec.write and spec.admission.grows}
    assert storing <= {words[0] for _, words in ADDITIONS}


@pytest.mark.parametrize(
    "replacement",
    [
        [["rename", "other", "k"]],
        [["copy", "other", "k", "replace"]],
        [["del", "k"], ["hset", "k", "a", EMOJI], ["hset", "k", "b", BINARY]],
        [["copy", "other", "k", "db", "1"], ["swapdb", "0", "1"]],
    ],
)
def test_a_large_hash_is_decoded_once_until_it_is_replaced(replacement: list[list[str]]) -> None:
    fields = [word for number in range(100) for word in (str(number), EMOJI)]
    node = node_with(["hset", "k", *fields], ["hset", "other", *fields])
    assert not holds_raw(node.data["k"])
    node.run(*parsed(["hset", "k", "new", BINARY]))
    assert not holds_raw(node.data.live("k"))
    for words in replacement:
        node.run(*parsed(words))
    assert holds_raw(node.data.live("k"))
    assert not holds_raw(node.data["k"])


@pytest.mark.parametrize("setup", ["hash", "hash, with lifetimes", "list", "stream"])
def test_restored_values_are_raw(setup: str) -> None:
    node = node_with(*SETUPS[setup])
    node.run(*parsed(["restore", "copy", "0", node.run("dump", "k")]))
    if setup == "stream":
        assert has_raw(node.run("xrange", "copy", "-", "+"))
    else:
        assert holds_raw(node.data.live("copy"))
    assert node.run("dump", "copy") == node.run("dump", "k")


def test_a_reply_keeps_its_bytes_when_the_string_changes_in_place() -> None:
    node = node_with(["set", "k", BINARY])
    reply = node.run("get", "k")
    node.run("setrange", "k", "0", "changed")
    node.run("append", "k", BINARY)
    assert type(reply) is RawText
    assert reply == BINARY


@pytest.mark.parametrize("name", ["get", "blpop"])
def test_a_table_entry_has_the_fingerprints_of_its_function(name: str) -> None:
    """Logs have those of programs that wrap a built-in command, or give it another name."""

    def around(original: Any) -> Any:
        return lambda node, words: original(node, words)

    spec = SPECS[name]
    for code_of in (fingerprint, reach_of):
        assert code_of(spec.entry[0]) == code_of(spec.function)
        assert code_of(around(spec.entry[0])) == code_of(around(spec.function))


ORIGINAL = SPECS["blpop"].function


def test_so_does_one_in_a_global_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    def handler(node: Any, words: Any) -> object:
        return ORIGINAL(node, words)

    before = reach_of(handler)
    monkeypatch.setitem(globals(), "ORIGINAL", SPECS["blpop"].entry[0])
    assert reach_of(handler) == before
