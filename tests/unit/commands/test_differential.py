"""Random command sequences against redis-server: the same replies, command by command.

Scores and floats are compared as numbers. Where Redis promises no order, replies are compared
as multisets. Random picks are checked by what they leave behind, so both sides stay in step.
"""

import random
from typing import Any

import pytest

from tests.support.samples import sample
from tests.unit.commands.random_commands import (
    FAMILIES,
    Command,
    Dealer,
    generic,
)
from tests.unit.commands.redis_replies import (
    compared,
    of_redis,
    ours,
    plain,
)
from tests.unit.commands.redis_versions import node_like


@pytest.mark.parametrize("seed", sample(2, range(6)))
@pytest.mark.parametrize("family", [*FAMILIES, None], ids=lambda f: getattr(f, "__name__", "all"))
@pytest.mark.usefixtures("low_thresholds")
def test_replies_match_those_of_redis(reference: Any, family: Any, seed: int) -> None:
    dealer = Dealer(seed)
    node = node_like(reference)
    node.clock_ms = reference.time()[0] * 1000
    reference.flushall()
    history: list[Command] = []
    for turn in range(700):
        deal = family or dealer.rng.choice(FAMILIES)
        if family not in (None, generic) and dealer.rng.random() < 0.06:
            deal = generic
        command = deal(dealer)
        history.append(command)
        theirs = compared(command, of_redis(reference, command))
        mine = compared(command, ours(node, command))
        assert mine == theirs, f"turn {turn}: {command}\nbefore: {history[-12:-1]}"
    assert sorted(node.data) == sorted(plain(reference.keys("*")))


@pytest.mark.parametrize("name", ["spop", "srandmember", "hrandfield", "zrandmember", "randomkey"])
def test_random_picks_have_the_shape_of_redis(reference: Any, name: str) -> None:
    """Counts and membership must agree, but each side may pick different elements."""
    node = node_like(reference)
    reference.flushall()
    fill = {"s": "sadd", "h": "hset", "z": "zadd"}.get(name[0], "sadd")
    words = {"sadd": list("abcdef"), "hset": list("a1b2c3d4e5f6"), "zadd": list("1a2b3c4d5e6f")}
    for side in (lambda c: of_redis(reference, c), lambda c: ours(node, c)):
        side([fill, "k", *words[fill]])
    for count in (["2"], ["-3"], ["9"], ["-9"], []):
        command = [name, "k", *count] if name != "randomkey" else [name]
        theirs, mine = of_redis(reference, command), ours(node, command)
        assert type(mine) is type(theirs)
        if isinstance(theirs, list):
            assert len(mine) == len(theirs)
            assert set(mine) <= set("abcdef")
            if int(count[0]) > 0:
                assert len(set(mine)) == len(mine)


def test_limits_and_key_places_are_those_of_redis(reference: Any) -> None:
    theirs = reference.execute_command("COMMAND")
    known = [row for row in node_like(reference).run("command") if row[0] in theirs]
    assert len(known) > 110
    for name, arity, _, first, last, step, *_ in known:
        twin = theirs[name]
        assert abs(arity) == abs(twin["arity"]), name
        if name not in ("object", "xgroup", "xinfo"):  # Redis describes their subcommands
            places = twin["first_key_pos"], twin["last_key_pos"], twin["step_count"]
            assert (first, last, step) == places, name


def test_float_sums_are_those_of_redis_digit_by_digit(reference: Any) -> None:
    """Redis adds 80 bit long doubles and prints 17 digits; ours are exact integers."""
    rng, node = random.Random(5), node_like(reference)
    reference.flushall()
    for turn in range(600):
        digits = rng.choice([1, 3, 9, 17, 25])
        word = f"{rng.uniform(-1, 1) * 10 ** rng.randint(-12, 17):.{digits}f}"
        if turn % 7 == 0:
            word = f"{rng.uniform(-9, 9):.17g}e{rng.randint(-20, 25)}"
        for command in (["incrbyfloat", f"k{turn % 9}", word], ["hincrbyfloat", "h", "f", word]):
            assert ours(node, command) == of_redis(reference, command), (turn, command)


def test_patterns_match_what_redis_matches(reference: Any) -> None:
    rng, node = random.Random(6), node_like(reference)
    reference.flushall()
    keys = ["".join(rng.choices("ab-]^\\*\u00e9", k=rng.randint(0, 4))) for _ in range(150)]
    for command in (["mset", *[word for key in keys for word in (key, "v")]],):
        assert ours(node, command) == plain(of_redis(reference, command))
    for _ in range(1500):
        pattern = "".join(rng.choices("ab*?[]^-\\\u00e9", k=rng.randint(0, 7)))
        command = ["keys", pattern]
        theirs = compared(command, of_redis(reference, command))
        assert compared(command, ours(node, command)) == theirs, pattern


def test_scores_are_read_as_redis_reads_them(reference: Any) -> None:
    rng, node = random.Random(7), node_like(reference)
    reference.flushall()
    words = [
        "1",
        "+1",
        "-0",
        "1e5",
        "1E-3",
        ".5",
        "5.",
        "0x1F",
        "0x.8p1",
        "infinity",
        "+inf",
        "nan",
    ]
    words += [
        "1e400",
        "1e-400",
        "-1e400",
        "",
        " 1",
        "1 ",
        "1_000",
        "1e",
        "e1",
        "--1",
        "\u0661",
        "i",
    ]
    for word in words + ["".join(rng.choices("0159.e-+xp_ ", k=5)) for _ in range(800)]:
        for command in (["zadd", "z", word, "m"], ["zscore", "z", "m"], ["zcount", "z", word, "9"]):
            theirs = compared(command, of_redis(reference, command))
            assert compared(command, ours(node, command)) == theirs, command
