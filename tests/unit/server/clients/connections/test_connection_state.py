"""The states of a connection: what each allows, and what ends it."""

import pytest

from pyraft_fast._server.clients.connections.connection_state import (
    READ_AHEAD_BYTES,
    ConnectionPhase,
    ConnectionState,
    WaitReason,
)
from pyraft_fast._server.clients.connections.parked import ParkedReply
from pyraft_fast.errors import InvariantError

RETRIED = [WaitReason.ANSWERS, WaitReason.WINDOW, WaitReason.GATE, WaitReason.PROPOSER]


@pytest.mark.parametrize("reason", RETRIED)
def test_a_waiting_command_may_be_tried_again_and_stops_the_input_meanwhile(reason):
    state = ConnectionState()
    state.wait_for(reason)
    assert state.may_dispatch()
    assert state.wants_input(True, 0) is (reason is WaitReason.WINDOW)
    assert not state.wants_input(True, READ_AHEAD_BYTES)

    state.retry()
    assert state.wait is WaitReason.NOTHING and state.wants_input(True, READ_AHEAD_BYTES)


@pytest.mark.parametrize("is_parked", [False, True])
def test_only_its_answer_ends_a_blocked_command(is_parked):
    state = ConnectionState()
    state.block(ParkedReply.__new__(ParkedReply) if is_parked else None)
    state.fall_behind()
    state.catch_up()
    assert not state.may_dispatch()
    assert state.wants_input(True, 0) is is_parked
    with pytest.raises(InvariantError):
        state.retry()

    state.unblock()
    assert state.may_dispatch() and state.parked is None


def test_a_client_that_is_behind_may_go_on_sending_once_it_has_logged_in():
    state = ConnectionState()
    state.fall_behind()
    assert not state.may_dispatch()
    assert state.wants_input(True, 0) and not state.wants_input(False, 0)


def test_discarding_lasts_until_the_announced_input_has_arrived():
    state = ConnectionState()
    state.begin_discarding(10)
    state.discarded(9)
    assert state.awaits_input() and not state.may_dispatch()
    state.discarded(2)
    assert not state.awaits_input()


def test_a_phase_never_goes_back():
    state = ConnectionState()
    state.begin_closing()
    state.begin_discarding(10)
    assert state.phase is ConnectionPhase.CLOSING
    state.closed()
    state.begin_closing()
    assert state.phase is ConnectionPhase.CLOSED and not state.is_open
