"""The replies to requests for a membership change or a leadership transfer."""

import asyncio
from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._consensus.membership import control
from pyraft_fast._consensus.membership.control import Control
from pyraft_fast.errors import TryAgain


def leader(voters: int) -> Any:
    """The core of a leader whose peers are silent."""
    transfers: list[str | None] = []
    return SimpleNamespace(
        is_leader=True,
        leader="1",
        membership=SimpleNamespace(voters=range(voters)),
        transfers=transfers,
        transfer=transfers.append,
    )


def control_of(raft: Any) -> Control:
    driver: Any = SimpleNamespace(raft=raft, wake=lambda: None, changed=asyncio.Event().wait)
    host: Any = SimpleNamespace(identity=SimpleNamespace(cluster=7), auth=None)
    return Control(driver, host, lambda nid, address: None)


def test_a_transfer_that_no_node_takes_up_times_out() -> None:
    raft = leader(2)
    with pytest.raises(TryAgain, match="took over leadership in time"):
        asyncio.run(control_of(raft).hand_over(0.01))
    assert raft.transfers == [None]


def test_a_node_alone_hands_nothing_over() -> None:
    asyncio.run(control_of(leader(1)).hand_over(0.01))


def test_a_transfer_waits_briefly_for_its_target_to_become_ready(monkeypatch: Any) -> None:
    def transfer(nid: str) -> None:
        raft.is_leader, raft.leader = False, nid

    raft, unready = leader(2), [False, True, True]
    raft.transfer = transfer
    monkeypatch.setattr(control, "is_unready", lambda raft, nid: unready.pop())
    with monkeypatch.context() as impatient:
        impatient.setattr(control, "READY_SECONDS_MAX", 0)
        with pytest.raises(TryAgain, match="node 2 is not ready"):
            asyncio.run(control_of(raft).transfer("2"))
    assert raft.is_leader
    asyncio.run(control_of(raft).transfer("2"))
    assert (raft.leader, unready) == ("2", [])
