"""A client's requests, choice of node and handling of replies. No connection is involved."""

from typing import Any

import pytest

from pyraft_fast._calling import operation as rules
from pyraft_fast._calling.operation import READ, CommandKind, kind_of
from pyraft_fast._config.address import Address
from pyraft_fast._native._resp import Parser
from pyraft_fast.client._rules import ClusterOperation, ClusterState
from pyraft_fast.errors import (
    ClusterDown,
    CommandError,
    ConfigError,
    Forgotten,
    ReplyError,
    TooLate,
    TryAgain,
    Uncertain,
)
from pyraft_fast.machines._classes.shape import shape_of
from tests.support.sources import PACKAGE, imports
from tests.unit.machines.orders import Stock

ONE, TWO, THREE = (Address("127.0.0.1", 5000 + 10 * at) for at in (1, 2, 3))
WRITE = CommandKind(is_write=True)
WAITS = CommandKind(is_write=True, waits=True)
SLOTS = [[0, 16383, ["127.0.0.1", 5020, "b", []], ["127.0.0.1", 5030, "c", []], ["", 0, "d", []]]]


def greeted(now: float = 100.0, clock_ms: int = 7_000_000, **options: Any) -> ClusterState:
    """A client that was given one address, and has learned of all three members."""
    cluster = ClusterState(str(ONE), **options)
    cluster.finish_handshake(
        cluster.current, [{}, "OK", clock_ms, "OK", SLOTS, "OK", "OK", "lease", {}], now, now
    )
    return cluster


def words(frame: bytes) -> list[str]:
    parser = Parser()
    parser.feed(frame)
    (found,) = parser.take()
    return found


def took(operation: ClusterOperation, reply: ReplyError, member: Address, now: float) -> float:
    """The pause after an error reply."""
    operation.member = member
    return operation.pause_after(operation.read(reply), now)


def test_the_rules_know_no_io_and_no_clock() -> None:
    modules = "_calling/operation _calling/sessions _calling/failures client/_rules client/_typed"
    for module in modules.split():
        path = PACKAGE / f"{module}.py"
        found = {name.partition(".")[0] for name, _ in imports(path)}
        if module == "_calling/sessions":
            found.remove("os")  # for the id of its process
        assert found.isdisjoint({"asyncio", "os", "select", "socket", "threading", "time"})


def test_a_client_learns_the_others_and_goes_around() -> None:
    cluster = greeted()
    assert cluster.members == [ONE, TWO, THREE]
    for member in (TWO, THREE, ONE):
        cluster.leave(cluster.current)
        assert cluster.current == member
    cluster.leave(TWO)
    assert cluster.current == ONE, "somebody else has left it already"
    with pytest.raises(ConfigError, match="at least one member"):
        ClusterState([])


def test_a_write_keeps_its_number_and_its_time() -> None:
    cluster = greeted()
    operation = ClusterOperation(cluster, ("INCR", "n"), WRITE, 110.0, 20.0)
    frame = words(operation.frame(110.0))
    assert frame[0] == "RAFT.ONCE" and frame[4:] == ["INCR", "n"]
    assert int(frame[3]) - (7_000_000 + 10_000 + 15_000) in range(3), "three quarters of its time"
    assert operation.pause_after(OSError(), 112.0, is_lost=True) == 0
    assert words(operation.frame(112.0)) == frame
    assert operation.read(1) == 1
    operation.end()
    after = words(ClusterOperation(cluster, ("INCR", "n"), WRITE, 113.0, 20.0).frame(113.0))
    assert after[1] == frame[1] and int(after[2]) == int(frame[2]) + 1
    beside = words(ClusterOperation(cluster, ("INCR", "n"), WRITE, 113.0, 20.0).frame(113.0))
    assert beside[1] != frame[1] and beside[2] == "1"
    assert words(ClusterOperation(cluster, ("GET", "n"), READ, 113.0, 20.0).frame(113.0)) == [
        "GET",
        "n",
    ]


def test_a_blocked_call_gets_a_new_deadline_and_keeps_its_number() -> None:
    operation = ClusterOperation(greeted(), ("BLPOP", "q", 0), WAITS, 100.0, 20.0)
    first = words(operation.frame(100.0))
    operation.restart_timeout(500.0)
    operation.pause_after(OSError(), 501.0, is_lost=True)
    again = words(operation.frame(501.0))
    assert (again[1], again[2]) == (first[1], first[2]) and int(again[3]) - int(first[3]) > 390_000
    assert took(operation, ReplyError("TOOLATE by a day"), TWO, 502.0) == 0


def test_pauses_grow_when_all_members_have_failed() -> None:
    cluster = greeted()
    operation = ClusterOperation(cluster, ("INCR", "n"), WRITE, 0.0, 1e9)
    down = ReplyError("CLUSTERDOWN no leader")
    pauses = [took(operation, down, cluster.current, 0.0) or 0.0 for _ in range(20)]
    assert pauses[:2] == [0, 0]
    for at, pause in enumerate(pauses[2:]):
        longest = min(rules.PAUSE_SECONDS_MAX, rules.PAUSE_SECONDS * 2**at)
        assert longest / 2 <= pause <= longest


@pytest.mark.parametrize(
    ("kind", "failures", "wanted", "text"),
    [
        (WRITE, ["TRYAGAIN full"], TryAgain, r"^INCR did not happen: no member .*:5010: full\)$"),
        (WRITE, ["CLUSTERDOWN x"], ClusterDown, "did not happen"),
        (WRITE, [ConnectionRefusedError("refused")], ClusterDown, "did not happen.*refused"),
        (WRITE, ["UNCERTAIN x", "TRYAGAIN full"], Uncertain, "may have happened, but it will not"),
        (READ, ["UNCERTAIN x"], ClusterDown, "no member"),
        (CommandKind(), ["UNCERTAIN x"], Uncertain, r"may have happened \("),
    ],
)
def test_the_error_at_the_deadline_follows_from_the_failures_before_it(
    kind: CommandKind, failures: list[Any], wanted: type[Exception], text: str
) -> None:
    operation = ClusterOperation(greeted(), ("INCR", "n"), kind, 0.0, 10.0)
    *first, last = failures
    for failure in first:
        took(operation, ReplyError(failure), ONE, 1.0)
    with pytest.raises(wanted, match=text) as caught:
        if isinstance(last, str):
            took(operation, ReplyError(last), ONE, 10.0)
        else:
            operation.pause_after(last, 10.0)
    assert type(caught.value) is wanted


def test_an_error_that_no_retry_can_fix_is_raised_at_once() -> None:
    for text, wanted in {
        "ERR syntax": CommandError,
        "TOOLATE x": TooLate,
        "FORGOTTEN x": Forgotten,
        "MINE x": ReplyError,
    }.items():
        operation = ClusterOperation(greeted(), ("INCR", "n"), WRITE, 0.0, 10.0)
        with pytest.raises(wanted):
            took(operation, ReplyError(text), ONE, 1.0)


def test_a_user_who_may_not_ask_for_the_others_has_those_that_were_given() -> None:
    cluster = ClusterState([str(ONE), str(TWO)])
    cluster.finish_handshake(
        cluster.current,
        [{}, "OK", 7, "OK", ReplyError("NOPERM this user has no"), "OK", "OK", "lease", {}],
        0.0,
        0.0,
    )
    assert cluster.members == [ONE, TWO]


def test_such_a_user_with_one_address_is_warned_once(caplog: pytest.LogCaptureFixture) -> None:
    cluster = ClusterState(str(ONE))
    for _ in range(2):
        cluster.finish_handshake(
            cluster.current,
            [{}, "OK", 7, "OK", ReplyError("NOPERM no"), "OK", "OK", "lease", {}],
            0.0,
            0.0,
        )
    assert caplog.text.count("+cluster|slots") == 1


def test_the_most_precise_clock_sample_counts_until_another_contradicts_it() -> None:
    cluster = ClusterState(str(ONE))
    looks = [
        (1000, 0.0, 3.0, 1000),
        (5000, 4.0, 4.1, 5000),
        (9000, 8.0, 9.0, 9000),
        (90_000, 10.0, 12.0, 90_000),
    ]
    for clock_ms, sent, received, wanted_ms in looks:
        cluster.finish_handshake(
            cluster.current,
            [{}, "OK", clock_ms, "OK", SLOTS, "OK", "OK", "lease", {}],
            sent,
            received,
        )
        assert cluster.clock.time_ms(sent) == wanted_ms + 1
    cluster.finish_handshake(
        cluster.current, [{}, "OK", 93_500, "OK", SLOTS, "OK", "OK", "lease", {}], 13.0, 14.0
    )
    assert cluster.clock.time_ms(13.0) == 93_501, "it took less time"
    cluster.finish_handshake(
        cluster.current, [{}, "OK", 96_000, "OK", SLOTS, "OK", "OK", "lease", {}], 15.0, 17.0
    )
    assert cluster.clock.time_ms(15.0) == 95_501, "what is known fits, and is better"


def test_a_farewell_names_all_sessions() -> None:
    cluster = greeted()
    operations = [ClusterOperation(cluster, ("INCR", "n"), WRITE, 100.0, 20.0) for _ in range(1001)]
    names = {words(operation.frame(100.0))[1] for operation in operations}
    for operation in operations:
        operation.end()
    ends = [words(frame) for _, frame in cluster.end_session_commands()]
    assert [end[0] for end in ends] == ["RAFT.END"] * 2
    assert {name for end in ends for name in end[2:]} == names and len(names) == 1001
    assert cluster.end_session_commands() == []


def test_a_write_that_is_too_late_only_by_a_wrong_clock_gets_a_new_deadline() -> None:
    cluster = greeted()
    operation = ClusterOperation(cluster, ("INCR", "n"), WRITE, 100.0, 20.0)
    first = words(operation.frame(100.0))
    assert took(operation, ReplyError("TOOLATE by an hour"), ONE, 101.0) == 0
    assert not cluster.may_reuse(cluster.current), "a new connection samples the clock"
    cluster.finish_handshake(
        cluster.current, [{}, "OK", 10_601_000, "OK", SLOTS, "OK", "OK", "lease", {}], 101.0, 101.0
    )
    again = words(operation.frame(101.0))
    assert again[:3] == first[:3] and int(again[3]) - int(first[3]) == 3_600_000


def test_a_write_whose_time_is_up_says_what_its_attempts_got() -> None:
    operation = ClusterOperation(greeted(), ["set", "k", "v"], WRITE, 100.0, 10.0)
    took(operation, ReplyError("TRYAGAIN shop has version 1"), ONE, 101.0)
    with pytest.raises(TooLate, match="the attempt before it got: shop has version 1"):
        took(operation, ReplyError("TOOLATE by 3 ms"), TWO, 109.0)


def test_a_refused_retry_goes_on_while_no_answer_is_stored() -> None:
    operation = ClusterOperation(greeted(), ["INCR", "n"], WRITE, 100.0, 10.0)
    first = words(operation.frame(100.0))
    took(operation, ReplyError("UNCERTAIN the leader has gone"), ONE, 100.0)
    for reply in ("TOOLATE", "FORGOTTEN"):
        assert words(operation.frame(101.0)) == first
        took(operation, ReplyError("OOM full"), ONE, 101.0)
        assert words(operation.frame(101.0)) == [*first[:3], "0", *first[4:]]
        took(operation, ReplyError(reply), ONE, 101.0)
    with pytest.raises(Uncertain, match=r"may have happened.*full"):
        took(operation, ReplyError("OOM full"), ONE, 110.0)


def test_a_machines_write_carries_one_hash_of_its_name_and_arguments() -> None:
    kind = kind_of(Stock, shape_of(Stock).methods["put"])

    def number_of(*call: Any) -> str:
        operation = ClusterOperation(greeted(), call, kind, 110.0, 20.0)
        number = words(operation.frame(110.0))[2]
        operation.pause_after(OSError(), 111.0, is_lost=True)
        operation.pause_after(CommandError("may hide a success"), 111.0)
        probe = words(operation.frame(111.0))
        assert probe[2:4] == [number, "0"]
        return number

    assert number_of("stock.put@1", "pen").startswith("1:")
    calls = ("stock.put@1", "pen"), ("stock.put@1", "ink"), ("stock.take@1", "pen")
    assert len({number_of(*call) for call in calls}) == 3
