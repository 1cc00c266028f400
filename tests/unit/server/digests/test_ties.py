"""Whose data may count when no majority agrees. A node's history is one letter for each entry."""

from types import SimpleNamespace
from typing import Any
from zlib import crc32

import pytest

from pyraft_fast._base.limits import NOTE_BYTES_MAX
from pyraft_fast._server.digests import ties
from pyraft_fast._server.digests.peers import Peers, Stuck


def witness(history: str, settled: int = 0, first: int = 0, **absent: int) -> ties.Testimony:
    totals = [(index, crc32(history[:index].encode())) for index in range(len(history) + 1)]
    last = len(history)
    return ties.Testimony(last, last, settled, [totals[settled][1]], totals[first:], absent)


def verdicts(voters: str, **heard: ties.Testimony) -> dict[str, object]:
    """By node: whether its data may count, or else the nodes that it waits for."""
    found: dict[str, object] = {}
    for nid, mine in heard.items():
        digest: Any = SimpleNamespace(matches=lambda at, sums, own=mine: [own.total_at(at)] == sums)
        verdict = ties.judge(mine, digest, [other for other in voters if other != nid], heard)
        found[nid] = "".join(sorted(verdict.awaited)) or verdict.may_count
    return found


def test_any_node_may_count_if_all_differ_at_the_same_entry() -> None:
    found = verdicts("abc", a=witness("xa"), b=witness("xb"), c=witness("xc"))
    assert found == {"a": True, "b": True, "c": True}


def test_a_majoritys_result_stays_although_no_node_knows_of_that_majority() -> None:
    found = verdicts("abc", a=witness("ya"), b=witness("xb"), c=witness("xc"))
    assert found == {"a": False, "b": True, "c": True}


def test_a_confirmed_result_stays_although_it_is_older_than_the_testimonies() -> None:
    b, c = witness("xbb", settled=1, first=2), witness("xcc", first=2)
    assert verdicts("abc", a=witness("yaa"), b=b, c=c)["a"] is False


def test_two_nodes_wait_for_a_third_that_may_have_confirmed_the_others_result() -> None:
    assert verdicts("abc", a=witness("xa"), b=witness("xb")) == {"a": "c", "b": "c"}
    found = verdicts("abc", a=witness("xa", c=1), b=witness("xb", c=2))
    assert found == {"a": "c", "b": True}


def test_nobody_waits_for_a_node_that_was_down_before() -> None:
    found = verdicts("abc", a=witness("xa", c=1), b=witness("xb", c=1))
    assert found == {"a": True, "b": True}


def test_a_node_that_is_behind_does_not_count() -> None:
    assert verdicts("abc", a=witness("a"), b=witness("bx"), c=witness("cx"))["a"] is False


@pytest.mark.parametrize(("third", "expected"), [("c", True), ("b", "e")])
def test_of_five_voters_a_silent_one_matters_only_if_it_could_complete_a_majority(
    third: str, expected: object
) -> None:
    heard = {"a": witness("a"), "b": witness("b"), "c": witness(third), "d": witness("d")}
    assert verdicts("abcde", **heard)["a"] == expected


def test_the_longest_testimony_fits_into_a_note() -> None:
    longest = witness("x")._replace(totals=[(2**62, 2**64 - 1)] * ties.ROWS_MAX)
    note, peers = Stuck().encode(longest), Peers(lambda: 0.0)
    peers.receive("2", note)
    assert len(note) < NOTE_BYTES_MAX and peers.testimonies(["2"]) == {"2": longest}
