"""Ordinary Python in a machine's class: attributes, caches, collections, keywords and `except`."""

import copy
import functools
import sys
import threading
from collections import Counter, defaultdict, deque
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from typing import Any, ClassVar

import pytest

from pyraft_fast import Machine, read, write
from pyraft_fast._commands.blocking import Wait
from pyraft_fast.errors import CommandError, ConfigError
from pyraft_fast.machines._classes.shape import shape_of
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine
from tests.unit.machines.library import Library, Stats
from tests.unit.machines.tickets import Tickets


def test_an_attribute_without_an_annotation_is_replicated() -> None:
    run = Bench(Tickets)
    assert run.command("tickets.next", "a") == [1, None]
    with pytest.raises(ValueError):
        run.command("tickets.fail")
    assert Bench(Tickets, before=run).command("tickets.next", "b") == [2, "a"]
    assert (Tickets.issued, Tickets.last) == (0, None)


def test_a_stored_attribute_wins_in_a_release_that_only_reads_it() -> None:
    class Closed(Machine, name="tickets"):
        issued = 0

        @read
        def total(self) -> int:
            return self.issued

    run = Bench(Tickets)
    run.command("tickets.next", "a")
    assert Bench(Closed, before=run).command("tickets.total") == 1


@pytest.mark.parametrize("name", ["issued", "_issued"])
def test_an_attribute_is_stored_whichever_code_assigns_it(name: str) -> None:
    kind = machine({}, {name: 0})
    run = Bench(kind)
    run(lambda m: setattr(m, name, 7))
    assert Bench(kind, before=run)(lambda m: getattr(m, name)) == 7


def test_a_constant_follows_the_code_and_may_have_any_type() -> None:
    run = Bench(machine({}, {"FEE": 3}))
    run(lambda m: m.FEE)
    constants = {"FEE": 4, "LOCK": threading.Lock(), "DAYS": range(7), "SIZES": ("s", object())}
    later = Bench(machine({}, constants), before=run)
    assert later(lambda m: {name: getattr(m, name) for name in constants}) == constants


def test_a_write_cannot_set_an_attribute_that_is_not_replicated() -> None:
    run = Bench(Tickets)
    with pytest.raises(CommandError, match="annotate it in the class, as in last: datetime"):
        run.command("tickets.stamp")
    with pytest.raises(CommandError, match=r"as in _pattern: list; for a cache, use functools"):
        run(lambda m: setattr(m, "_pattern", [1]))


def test_a_read_may_set_only_a_private_attribute_which_lasts_for_that_command() -> None:
    def remember(self: Any, name: str, is_list: bool) -> str:
        before = repr(getattr(self, name))
        setattr(self, name, [1] if is_list else 1)
        return f"{before} {getattr(self, name)}"

    kind = machine({}, {"_seen": None, "seen": None, "remember": read(remember)})
    with Cluster(kind, nodes=1) as cluster:
        assert [cluster[kind].remember("_seen", True) for _ in "ab"] == ["None [1]"] * 2
        with pytest.raises(CommandError, match="make it a @write"):
            cluster[kind].remember("seen", False)
        with pytest.raises(CommandError, match="not replicated"):
            cluster[kind].remember("seen", True)


def test_a_cache_lasts_for_one_command() -> None:
    run = Bench(Tickets)
    assert run.command("tickets.sums") == [0, 0]
    run.command("tickets.next", "a")
    assert run.command("tickets.sums") == [3, 1]


@pytest.mark.parametrize("kind", [list[int], set[int], frozenset[int], tuple[int, ...], deque[int]])
def test_a_collection_begins_empty(kind: Any) -> None:
    made = machine({"items": kind})
    assert Bench(made)(lambda m: m.items) == kind()
    assert not Bench(made, level=3).migrate()(lambda m: hasattr(m, "items"))


def test_a_counter_behaves_like_one() -> None:
    def count(counter: Any) -> Any:
        counter["x"] += 2
        counter.update("abca")
        counter.update({"c": 5}, d=1)
        counter.subtract("b")
        del counter["missing"], counter["d"]
        return (
            counter["missing"], "missing" in counter, counter.most_common(2), counter.total(),
            sorted(counter.elements()), counter - Counter("c"), +counter,
        )  # fmt: skip

    run, model = Bench(machine({"hits": Counter[str]})), Counter[str]()
    for _ in range(2):
        assert run(lambda m: count(m.hits)) == count(model)
    run(lambda m: setattr(m, "hits", m.hits + Counter("z")))
    assert run(lambda m: dict(m.hits.data)) == model + Counter("z")


def test_defaultdicts_counters_and_deques_are_state() -> None:
    with Cluster(Library) as cluster:
        library = cluster[Library]
        assert [library.add("b", word, line=at) for at, word in enumerate("xyx")] == [9, 8, 7]
        stats = library.stats("b")
        assert stats == Stats(Counter("xyx"), {"x": [0, 2], "y": [1]}, deque([1, 2]))
        assert (stats.words["z"], stats.lines["z"]) == (0, [])
        assert library.stats("other") == Stats()
        for _ in range(20):  # looking up a missing key is no change
            assert library.lines("b", "z", limit=1) == []
        assert cluster.command("library.summary") == (["b"], ["y", "x"])


def test_a_default_that_would_not_come_back_is_refused() -> None:
    run = Bench(machine({"t": dict[str, defaultdict[str, int]]}))
    with pytest.raises(CommandError, match="would come back with 0 for missing keys"):
        run(lambda m: m.t.update(a=defaultdict(lambda: 5)))
    with pytest.raises(ConfigError, match=r"M.t: say what a missing key has"):
        Bench(machine({"t": defaultdict[str, int | None]}))


def test_keyword_only_parameters_follow_the_others_in_a_command() -> None:
    cluster = Cluster(Library, nodes=1)
    assert cluster[Library].add("b", "the", cost=3, line=7) == 7
    assert cluster.command("library.add", "b", "the", "8") == 6
    assert cluster[Library].lines("b", limit=1) == [7]
    assert cluster.command("library.lines", "b", "the", "2") == [7, 8]
    with pytest.raises(CommandError, match="wrong number of arguments"):
        cluster.command("library.lines", "b", "the")
    with pytest.raises(TypeError, match="too many positional arguments"):
        cluster[Library].add("b", "the", 9)


def test_a_call_sends_no_defaults_after_its_last_argument() -> None:
    def claim(self: Any, lease: int = 60, wait: int = 0, newer: int = 1, *, last: int = 2) -> int:
        return lease + wait + newer + last

    kind = machine({}, {"claim": write(claim)})
    method = shape_of(kind).methods["claim"]
    assert method.words((), {"wait": 5}) == ["m.claim", 60, 5]
    assert method.words((), {"last": 5}) == ["m.claim", 60, 0, 1, 5]
    assert Bench(kind).command(*method.words((), {"wait": 5})) == 68


class Careful(Machine):
    jobs: dict[str, int]

    @write(waits=True)
    def take(self) -> int | None:
        try:
            return self.jobs.pop("a") if self.jobs else self.wait()
        except Exception:
            return -1


def test_except_exception_does_not_swallow_a_wait() -> None:
    assert isinstance(Bench(Careful).command("careful.take"), Wait)
    assert Bench(Careful, level=3).command("careful.take") == -1


def test_threads_may_use_a_class_for_the_first_time_together() -> None:
    class Tickets(Machine):
        issued = 0
        sold: int = 0

        @write
        def next(self) -> None:
            self.issued += 1

    start = threading.Barrier(4)

    def inspect(_: int) -> int:
        start.wait()
        return id(shape_of(Tickets))

    interval = sys.getswitchinterval()
    sys.setswitchinterval(1e-6)
    try:
        with ThreadPoolExecutor(4) as pool:
            assert len(set(pool.map(inspect, range(4)))) == 1
    finally:
        sys.setswitchinterval(interval)


@pytest.mark.from_source
@pytest.mark.parametrize("call", ["write", "dry_run"])
def test_a_command_whose_end_fails_leaves_nothing_to_the_next(
    call: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    def out_of_memory(_: Any) -> None:
        raise MemoryError

    run = Bench(Tickets)
    words = ["tickets.next", "a"]
    command = run.versions.executor.writes["tickets.next"](words)
    with monkeypatch.context() as patch, pytest.raises(MemoryError):
        patch.setattr(type(run.lineage.transaction), "end", out_of_memory)
        command.write(run.node, words) if call == "write" else command.dry_run(words)
    assert run.command("tickets.next", "b") == ([2, "a"] if call == "write" else [1, None])


def test_a_cache_below_another_decorator_starts_afresh_too() -> None:
    def logged(method):
        return functools.wraps(method)(lambda *args: method(*args))

    class Bank(Machine):
        deposits: dict[str, list[int]]

        @logged
        @functools.cache  # noqa: B019
        def account(self, name):
            return self.deposits.setdefault(name, [])

        @write
        def deposit(self, cents: int) -> None:
            self.account("ann").append(cents)

        @read
        def all(self) -> list[int]:
            return self.deposits["ann"]

    with Cluster(Bank, nodes=1) as cluster:
        for cents in (1, 2):
            cluster[Bank].deposit(cents)
        assert cluster[Bank].all() == [1, 2]


@pytest.mark.parametrize("name", ["items", "history"])
@pytest.mark.parametrize("through", ["class", "dict"])
def test_a_field_cannot_be_set_behind_the_machines_back(name: str, through: str) -> None:
    class Shop(Machine):
        items: dict[str, int]
        history: list[str]

        @write
        def reset(self) -> None:
            value = {"items": {}, "history": []}[name]
            if through == "class":
                setattr(type(self), name, value)
            else:
                vars(self)[name] = value

        @write
        def add(self, item: str) -> list[str]:
            self.items[item] = 1
            self.history.append(item)
            return [*self.items, *self.history]

    with Cluster(Shop, nodes=1) as cluster:
        cluster[Shop].add("a")
        with pytest.raises(CommandError, match=f"write self.{name} = "):
            cluster[Shop].reset()
        assert cluster[Shop].add("b") == ["a", "b", "a", "b"]


def test_common_slips_with_fields_get_advice() -> None:
    run = Bench(machine({"n": int, "t": dict[str, int]}, {"n": 1}))
    run(lambda m: m.t.update(a=1))
    with pytest.raises(AttributeError, match="assign another value"):
        run(lambda m: delattr(m, "n"))
    with pytest.raises(TypeError, match="total_seconds"):
        run(lambda m: m.t.expire("a", timedelta(seconds=1)))


def test_a_machine_cannot_be_copied_or_set_up_in_init() -> None:
    with pytest.raises(TypeError, match="copy its fields"):
        Bench(Tickets)(copy.copy)
    with pytest.raises(ConfigError, match="give the fields their defaults"):
        Bench(machine({"n": int}, {"__init__": lambda self: setattr(self, "n", 1)}))


def test_only_a_command_may_not_set_an_unannotated_attribute_through_the_class() -> None:
    class Ferry(Machine):
        issued = 0
        fee = 3
        calls: ClassVar[int] = 0

        @write
        def book(self, is_wrong: bool) -> int:
            Ferry.calls += 1
            if is_wrong:
                Ferry.issued += 1
            else:
                self.issued += 1
            return self.issued * self.fee

    with Cluster(Ferry, nodes=1) as cluster:
        assert cluster[Ferry].book(False) == 3
        with pytest.raises(CommandError, match=r"write self.issued = \.\.\., or annotate it with"):
            cluster[Ferry].book(True)
        Ferry.fee = 5
        assert cluster[Ferry].book(False) == 10


@pytest.mark.parametrize("mistake", ["peek", "fail"])
def test_a_field_that_is_set_through_the_class_outlasts_no_command(mistake: str) -> None:
    class Shop(Machine):
        price: int = 100

        @read
        def peek(self) -> None:
            Shop.price = 7

        @write
        def fail(self) -> None:
            Shop.price = 7
            raise CommandError("through the class")

        @write
        def rise(self) -> int:
            self.price += 1
            return self.price

    with Cluster(Shop, nodes=1) as cluster:
        with pytest.raises(CommandError, match="through the class"):
            getattr(cluster[Shop], mistake)()
        assert cluster[Shop].rise() == 101


def test_a_migration_that_sets_a_field_through_the_class_is_refused() -> None:
    first = Bench(machine({"price": int})).migrate()
    first(lambda m: setattr(m, "price", 12))
    body = {"migrate": classmethod(lambda cls, version: setattr(cls, "price", 1200))}
    with pytest.raises(CommandError, match="through the class"):
        Bench(machine({"price": int}, body, version=2), before=first).migrate()
