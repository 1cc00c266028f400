"""The runtime guard refuses impure calls that the static check of a write did not find."""

from __future__ import annotations

import contextlib
import datetime
import functools
import gc
import logging
import os
import pathlib
import random
import secrets
import socket
import subprocess
import sys
import tempfile
import threading
import time
import uuid
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from time import time as imported
from zoneinfo import ZoneInfo

import pytest

import pyraft_fast
from pyraft_fast.errors import RaftException
from pyraft_fast.machines.guard import ImpureWrite, guarding, uninstall
from pyraft_fast.machines.purity import pure

HERE = pathlib.Path(__file__).name


@pytest.fixture(autouse=True)
def listening() -> Iterator[None]:
    """Remove the call hooks when a test is over."""
    yield
    uninstall()
    assert sys.getprofile() is None


@dataclass
class Parcel:
    id: uuid.UUID = field(default_factory=uuid.uuid4)


@dataclass
class Letter:
    sent: datetime.datetime = field(default_factory=datetime.datetime.now)


USES: dict[str, tuple[Callable[[], object], str]] = {
    "clock": (lambda: time.time(), "time.time(): the time differs between nodes"),
    "clock, imported by name": (lambda: imported(), "time.time()"),
    "monotonic clock": (lambda: time.monotonic(), "time.monotonic()"),
    "datetime": (lambda: datetime.datetime.now(), "datetime.datetime.now()"),
    "date": (lambda: datetime.date.today(), "datetime.date.today()"),
    "sleep": (lambda: time.sleep(0), "time.sleep(): it would block every node"),
    "dice": (lambda: random.random(), "random.random(): each node would draw a different number"),
    "more dice": (lambda: random.shuffle([1, 2, 3]), "random.shuffle()"),
    "unseeded dice": (lambda: random.Random(), "random.Random()"),
    "secret": (lambda: secrets.token_hex(), "secrets.token_hex()"),
    "uuid4": (lambda: uuid.uuid4(), "uuid.uuid4(): each node would generate a different id"),
    "uuid1": (lambda: uuid.uuid1(), "uuid.uuid1()"),
    "urandom": (lambda: os.urandom(4), "os.urandom()"),
    "default of a field": (Parcel, "uuid.uuid4()"),
    "default that is written in C": (Letter, "datetime.datetime.now()"),
    "environment": (lambda: os.environ["PATH"], "os.environ: the environment differs"),
    "getenv": (lambda: os.getenv("PATH"), "os.getenv()"),
    "process": (lambda: os.getpid(), "os.getpid()"),
    "file": (functools.partial(open, __file__), "open(): files differ between nodes"),
    "path": (lambda: os.path.exists(__file__), "os.path.exists()"),
    "folder": (lambda: os.listdir("."), "os.listdir()"),
    "temporary file": (lambda: tempfile.mkdtemp(), "tempfile.mkdtemp()"),
    "socket": (lambda: socket.socket(), "socket.socket(): every node would do that"),
    "command": (lambda: subprocess.run(["true"]), "subprocess.run()"),
    "system": (lambda: os.system("true"), "os.system()"),
    "thread": (lambda: threading.Thread(target=list).start(), "threading.Thread.start()"),
    "print": (lambda: print("sent"), "print(): every node would print it"),
    "input": (lambda: input(), "input(): every node would ask"),
}


@pytest.mark.parametrize("what", USES)
def test_a_refusal_names_the_command_the_place_and_the_remedy(what: str) -> None:
    use, said = USES[what]
    with pytest.raises(ImpureWrite) as refused, guarding("orders.add"):
        use()
    name, _, why = said.partition(":")
    text = str(refused.value)
    assert text.startswith(f"orders.add uses {name} ({HERE}:"), text
    assert why in text and "; " in text
    assert isinstance(refused.value, RaftException)


@pytest.mark.parametrize("what", USES)
def test_a_call_site_is_refused_every_time(what: str) -> None:
    """A call site that has run once, inside or outside a write, is still checked the next time."""
    use = USES[what][0]
    for _ in range(3):
        with pytest.raises(ImpureWrite), guarding("orders.add"):
            use()


def test_the_code_around_a_write_may_do_what_it_likes() -> None:
    def read() -> float:
        return time.time()

    for _ in range(3):
        assert read() and uuid.uuid4() and random.random() >= 0 and os.environ["PATH"]
        with pytest.raises(ImpureWrite), guarding("orders.add"):
            read()
        with guarding("orders.add"):
            pass
    assert read()


def test_other_threads_may_do_what_they_like() -> None:
    is_inside, is_done = threading.Event(), threading.Event()
    read: list[object] = []

    def work() -> None:
        is_inside.wait(60)
        read.extend([time.time(), random.random(), uuid.uuid4(), os.environ["PATH"]])
        with open(__file__) as file:
            read.append(file.readline())
        is_done.set()

    thread = threading.Thread(target=work)
    thread.start()
    with guarding("orders.add"):
        is_inside.set()
        is_there = is_done.wait(60)
    thread.join()
    assert is_there and len(read) == 5


class Closing:
    """An object whose finalizer may run at any time."""

    def __del__(self) -> None:
        self.at = time.time()
        with open(os.devnull):
            pass


@pure(reason="the data never see it")
def took() -> float:
    return plain()


def plain() -> float:
    return time.perf_counter()


def log() -> None:
    logging.getLogger("orders").warning("sold %s", 1)


def load() -> None:
    sys.modules.pop("colorsys", None)
    import colorsys

    assert colorsys


def collect() -> None:
    """Garbage collection callbacks are allowed to read the clock."""
    seen: list[float] = []

    def note(_: str, __: object) -> None:
        seen.append(time.perf_counter())

    gc.callbacks.append(note)
    try:
        gc.collect()
    finally:
        gc.callbacks.remove(note)
    assert seen


INNOCENT: dict[str, Callable[[], object]] = {
    "seeded dice": lambda: random.Random(3).sample(range(9), 3),
    "an id of seeded dice": lambda: uuid.UUID(int=random.Random(3).getrandbits(128), version=4),
    "logging": log,
    "an import": load,
    "a garbage collection": collect,
    "a finalizer": lambda: Closing() and None,
    "a time zone": lambda: ZoneInfo.no_cache("Europe/Berlin"),
    "a marked function": took,
    "a path": lambda: pathlib.Path("a") / "b" and os.path.join("a", "b"),
    "a hash": lambda: (id(took), hash("a"), functools.reduce(max, [1, 2])),
    "a given time": lambda: datetime.datetime.fromtimestamp(0, datetime.timezone.utc),
}


@pytest.mark.parametrize("what", INNOCENT)
def test_harmless_calls_are_allowed_in_a_write(what: str) -> None:
    for _ in range(2):
        with guarding("orders.add"):
            INNOCENT[what]()


def test_a_refusal_that_the_write_catches_is_raised_at_its_end() -> None:
    with pytest.raises(ImpureWrite, match=r"orders.add uses time.time\(\)"), guarding("orders.add"):
        try:
            time.time()
        except Exception:
            late = 0
    assert late == 0


def test_a_refusal_wins_over_what_the_write_makes_of_it() -> None:
    with pytest.raises(ImpureWrite) as refused, guarding("orders.add"):
        try:
            os.urandom(1)
        except RaftException:
            raise ValueError("no dice") from None
    assert isinstance(refused.value.__cause__, ValueError)


def test_errors_of_the_write_pass() -> None:
    with pytest.raises(KeyError), guarding("orders.add"):
        {}["id"]
    assert time.time()


def test_a_write_inside_another_has_its_own_name() -> None:
    with pytest.raises(ImpureWrite, match=r"^orders.add uses"), guarding("orders.add"):
        with guarding("stock.take"):
            pass
        time.time()


def test_a_write_is_refused_with_the_one_inside() -> None:
    with pytest.raises(ImpureWrite, match=r"^stock.take uses"), guarding("orders.add"):
        with contextlib.suppress(RaftException), guarding("stock.take"):
            time.time()
        len("")


def test_code_of_this_package_may_read_the_clock_inside() -> None:
    ours = {"__name__": "pyraft_fast._commands.state.store", "time": time}
    theirs = {"__name__": "shop.store", "time": time}
    for names in (ours, theirs):
        exec(compile("def read(): return time.time()", "store.py", "exec"), names)
    with guarding("orders.add"):
        assert ours["read"]()
    with pytest.raises(ImpureWrite, match=r"time.time\(\) \(store.py:1\)"), guarding("orders.add"):
        theirs["read"]()


def test_a_write_may_use_the_seeded_random_generator() -> None:
    from pyraft_fast._commands.state.rng import SeededRandom

    with guarding("orders.add"):
        dice = SeededRandom(3)
        assert 0 <= dice.random() < 1 and dice.randint(1, 6) and dice.choice("ab")


def test_compiled_code_of_this_package_may_read_its_files() -> None:
    """The script engine does so when the first script runs inside a write."""
    package = pathlib.Path(pyraft_fast.__file__).parent
    with guarding("orders.add", calls=False), open(package / "py.typed") as file:
        assert file.read() == ""
    with pytest.raises(ImpureWrite), guarding("orders.add", calls=False):
        open(package / "py.typed", "a").close()


def test_a_keyboard_interrupt_is_not_replaced_by_a_refusal() -> None:
    with pytest.raises(KeyboardInterrupt), guarding("orders.add"):
        try:
            time.time()
        except ImpureWrite:
            raise KeyboardInterrupt from None


def test_the_guard_runs_no_hash_or_comparison_of_the_program() -> None:
    """Checking whether a function is forbidden must not run any of the program's code."""

    class Sly:
        def __hash__(self) -> int:
            raise OSError("hashed")

        def __eq__(self, other: object) -> bool:
            raise OSError("compared")

        def __call__(self) -> int:
            return 3

    with guarding("orders.add"):
        assert Sly()() == 3


def test_only_effects_are_refused_when_calls_are_not_traced() -> None:
    with guarding("orders.add", calls=False):
        assert sys.getprofile() is None
        assert time.time() and os.environ["PATH"] and random.random() >= 0 and random.Random()
    with pytest.raises(ImpureWrite), guarding("orders.add", calls=False):
        os.listdir(".")


def test_a_profiler_that_runs_goes_on() -> None:
    seen: list[str] = []

    def profiler(_: object, event: str, __: object) -> None:
        seen.append(event)

    sys.setprofile(profiler)
    try:
        with guarding("orders.add"):
            len(seen)
        assert sys.getprofile() is profiler
        with pytest.raises(ImpureWrite), guarding("orders.add"):
            os.listdir(".")
    finally:
        sys.setprofile(None)
    assert seen
