"""The replies to requests for a membership change or a leadership transfer."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._consensus.membership.control import Control
from pyraft_fast.errors import TryAgain


def leader(voters: int) -> Any:
    """A leader whose peers are silent."""
    return SimpleNamespace(
        is_leader=True,
        leader_nid="1",
        membership=SimpleNamespace(voters=range(voters)),
        transfers=[],
        changed=asyncio.Event().wait,
    )


def test_a_transfer_that_no_node_takes_up_times_out() -> None:
    async def hand_over() -> None:
        member = leader(2)
        member.begin_transfer = member.transfers.append
        with pytest.raises(TryAgain, match="took over leadership in time"):
            await Control(member).hand_over(0.01)
        assert member.transfers == [""]

    asyncio.run(hand_over())


def test_a_node_alone_hands_nothing_over() -> None:
    asyncio.run(Control(leader(1)).hand_over(0.01))


def test_a_transfer_waits_briefly_for_its_target_to_become_ready(monkeypatch: Any) -> None:
    def begin_transfer(nid: str) -> None:
        member.is_leader, member.leader_nid = False, nid

    member, unready = leader(2), [False, True, True]
    member.cluster, member.begin_transfer = 7, begin_transfer
    member.is_unready = lambda nid: unready.pop()
    monkeypatch.setattr("pyraft_fast._consensus.membership.control.READY_SECONDS_MAX", 0)
    with pytest.raises(TryAgain, match="node 2 is not ready"):
        asyncio.run(Control(member).transfer("2"))
    assert member.is_leader
    monkeypatch.undo()
    asyncio.run(Control(member).transfer("2"))
    assert (member.leader_nid, unready) == ("2", [])
