"""The pure rules for what nodes agree on."""

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from pyraft_fast._server.upgrades.agreement import (
    Offers,
    Program,
    agree,
    can,
    common,
    decode,
    encode,
    next_agreement,
)
from pyraft_fast._store.agreement import LEVEL, Agreement, HandlerVersion, read_agreement
from tests.support.samples import examples

OLD, NEW = HandlerVersion(1, 7, False), HandlerVersion(1, 8, False)
FIRST, SECOND = HandlerVersion(1, 7, True), HandlerVersion(2, 9, True)


def programs(**offers: Offers) -> dict[str, Offers]:
    return offers


def test_a_rolling_upgrade_of_changed_code_refuses_it_until_all_have_it() -> None:
    now = {"price": OLD}
    stages = [
        (programs(a={"price": (OLD,)}, b={"price": (OLD,)}, c={"price": (OLD,)}), OLD),
        (programs(a={"price": (NEW,)}, b={"price": (OLD,)}, c={"price": (OLD,)}), ("a",)),
        (programs(a={"price": (NEW,)}, b={"price": (NEW,)}, c={"price": (OLD,)}), ("c",)),
        (programs(a={"price": (NEW,)}, b={"price": (NEW,)}, c={"price": (NEW,)}), NEW),
    ]
    for known, wanted in stages:
        now = agree(now, known, (), "b")
        assert now == {"price": wanted}


def test_with_the_earlier_version_kept_nothing_is_refused() -> None:
    old, both = {"price": (FIRST,)}, {"price": (SECOND, FIRST)}
    now = {"price": FIRST}
    for known in (programs(a=both, b=old, c=old), programs(a=both, b=both, c=old)):
        now = agree(now, known, (), "a")
        assert now == {"price": FIRST}
    assert agree(now, programs(a=both, b=both, c=both), (), "a") == {"price": SECOND}


def test_new_and_removed_commands_are_tracked_until_all_nodes_agree() -> None:
    old, new = {"leave": (OLD,)}, {"offer": (OLD,)}
    now = agree({"leave": OLD}, programs(a=new, b=old, c=old), (), "b")
    assert now == {"leave": ("a",), "offer": ("b", "c")}
    assert agree(now, programs(a=new, b=new, c=new), (), "b") == {"offer": OLD}


def test_nothing_new_is_possible_before_everybody_spoke() -> None:
    known = programs(a={"price": (NEW,), "offer": (OLD,)}, b={"price": (NEW,), "offer": (OLD,)})
    assert agree({"price": OLD, "gone": OLD}, known, ("c",), "a") == {"price": ("c",), "gone": OLD}
    same = programs(a={"price": (OLD,)}, b={"price": (OLD,)})
    assert agree({"price": OLD}, same, ("c",), "a") == {"price": OLD}


MEANINGS = st.builds(
    HandlerVersion,
    st.integers(1, 3),
    st.integers(0, 3),
    st.booleans(),
    st.integers(0, 2),
    st.sampled_from([(), (1, 1, 1, 0, 1), (2, -1, 2, 0, 1)]),
    st.integers(0, 3),
    st.integers(0, 3),
)
OFFERS = st.dictionaries(
    st.sampled_from("xy"), st.lists(MEANINGS, min_size=1, max_size=3).map(tuple)
)
KNOWN = st.dictionaries(st.sampled_from("abc"), OFFERS, min_size=1)


@settings(max_examples=examples(300))
@given(KNOWN, st.sampled_from("abc"))
def test_an_agreement_is_stable_and_every_node_can_run_it(
    offers: dict[str, dict[str, tuple[HandlerVersion, ...]]], me: str
) -> None:
    """Every node must be able to run each version that is agreed on. Agreeing again on the same
    offers must change nothing."""
    known = programs(**offers)
    now = agree({}, known, (), me)
    for name, said in now.items():
        if isinstance(said, HandlerVersion):
            assert all(can(program.get(name, ()), said) for program in known.values())
        else:
            assert said and set(said) <= known.keys()
    assert agree(now, known, (), me) == now


def test_common_prefers_the_newest_version() -> None:
    assert common({"a": (SECOND, FIRST), "b": (FIRST, SECOND)}, "b") == SECOND


def test_a_stated_version_does_not_make_different_handlers_alike() -> None:
    known = programs(a={"price": (SECOND, FIRST)}, b={"price": (OLD,)}, c={"price": (NEW,)})
    for now in ({}, {"price": OLD}, {"price": FIRST}):
        assert agree(now, known, (), "a") == {"price": ("c",)}
    del known["c"]
    assert agree({}, known, (), "a") == {"price": OLD}


@given(KNOWN, st.none() | st.integers(-(2**60), 2**60))
def test_notes_come_back_as_they_were(
    offers: dict[str, dict[str, tuple[HandlerVersion, ...]]], shift_ms: int | None
) -> None:
    for offer in offers.values():
        program = Program(5, offer, shift_ms, started_ms=abs(shift_ms or 0))
        assert decode(encode(program)) == program
        agreement = Agreement(2, agree({}, {"a": offer}, (), "a"), -5, 77)
        assert read_agreement(agreement.encode()) == agreement


def agreed(before: HandlerVersion, *offered: HandlerVersion) -> object:
    current = Agreement(8, {"price": before})
    known = {str(nid): Program(LEVEL, {"price": (one,)}) for nid, one in enumerate(offered)}
    assert all(decode(encode(program)) == program for program in known.values())
    changed = next_agreement(current, LEVEL, known, (), "0") or current
    return read_agreement(changed.encode()).commands["price"]


@pytest.mark.parametrize("layout", [(), (1, 1, 1, 0, 1)])
def test_sources_count_once_all_nodes_have_had_the_same(
    layout: tuple[int, ...],
) -> None:
    released = HandlerVersion(1, 7, False, 70, layout)
    counted, edited = released._replace(source=1), released._replace(source=2)
    assert agreed(released, counted, counted, edited) == released
    assert agreed(released, counted, counted) == counted
    assert agreed(counted, counted, counted, edited) == ("2",)


def test_the_older_fingerprints_follow_a_change_of_python() -> None:
    older, newer = (
        HandlerVersion(1, 7, False, 70, source=1),
        HandlerVersion(1, 8, False, 80, source=1),
    )
    assert agreed(older, newer, older) == older
    assert agreed(older, newer, newer) == newer


def test_the_names_of_definitions_count() -> None:
    nameless = HandlerVersion(1, 7, False, 7, (), 7)
    named, twin = nameless._replace(named_source=1), nameless._replace(named_source=2)
    assert agreed(nameless, named, named, named) == named
    assert agreed(nameless, named, named, twin) == ("2",)
    assert named.known_fields() == [1, 7, False, 7, (), 7], "suspensions store these"


def test_the_full_source_counts_once_release_0_11_has_left() -> None:
    released = HandlerVersion(1, 7, False, 7, (), 7, named_source=7)
    full, edited = released.with_full_source(2**32 - 1), released.with_full_source(8)
    assert isinstance(agreed(released, full, released, released), HandlerVersion)
    assert agreed(released, full, full, full) == full
    assert agreed(full, released, full, full) == full, "a node may go back"
    assert agreed(full, full, full, edited) == ("2",)

    agreement = Agreement(11, {"price": full})
    assert read_agreement(agreement.encode()) == agreement
    assert decode(encode(Program(11, {"price": (full,)}))).offers == {"price": (full,)}


def test_a_full_source_that_adds_nothing_leaves_the_agreement_alone() -> None:
    released = HandlerVersion(1, 7, False, 7, (), 7, named_source=7)
    full, edited = released.with_full_source(7), released.with_full_source(8)
    assert agreed(released, full, full, full) == released
    assert agreed(released, full, full, edited) == ("2",)
