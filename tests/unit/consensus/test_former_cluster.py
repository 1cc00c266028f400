"""The rules for a node without a list that other nodes take for a member."""

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._consensus.membership.former_cluster import (
    have_started_over,
    led_cluster,
    may_be_accident,
)
from pyraft_fast._consensus.membership.founding import Join
from pyraft_fast._consensus.membership.probes import ProbeReply
from pyraft_fast._raft.membership import VOTER, Member, Membership

OWN, CALLER, LEADER = (f"127.0.0.1:{port}" for port in (5010, 5020, 5030))
ALONE = Membership(9, (Member("1", OWN, 1, VOTER),))


def answer(cluster: int = 7, leader: str = "", removed: bool = False) -> ProbeReply:
    return ProbeReply("2", CALLER, 2, cluster, False, removed, (), leader)


def test_only_a_cluster_with_another_leader_is_joined() -> None:
    assert led_cluster(OWN, [None, answer(), answer(leader=LEADER)]) == Join(7, (LEADER, CALLER))
    assert not led_cluster(OWN, [None, answer(), answer(leader=OWN), answer(7, LEADER, True)])


def test_silence_is_no_reason_to_found_a_cluster() -> None:
    assert have_started_over([answer(0), answer(removed=True)])
    assert not have_started_over([answer(0), None])
    assert not have_started_over([answer(0), answer()])


@pytest.mark.parametrize(
    "changes",
    [
        {"ancestors": (7,)},
        {"removed": (5,)},
        {"members": (*ALONE.members, Member("2", CALLER, 2, VOTER))},
    ],
)
def test_a_cluster_with_a_past_or_a_second_member_is_never_stopped(changes: dict) -> None:
    assert may_be_accident(Settings("1", OWN), ALONE)
    assert not may_be_accident(Settings("1", OWN), ALONE._replace(**changes))


def test_nor_is_one_that_was_asked_for() -> None:
    assert not may_be_accident(Settings("1", OWN, expect=1), ALONE)
