"""The leaders of groups are spread only where priorities would leave them."""

from types import SimpleNamespace
from typing import Any

import pytest

from pyraft_fast._server.groups.agent import Agent


@pytest.mark.parametrize(
    ("priorities", "fit", "is_moved"),
    [
        ((1, 1, 1), "23", True), ((1, 1, 1), "3", False), ((2, 1, 1), "23", False),
        ((1, 1, 2), "23", False), ((1, 1, 2), "2", True),
    ],
)  # fmt: skip
def test_group_1_moves_to_the_second_voter_if_that_is_among_the_best(
    priorities: tuple[int, ...], fit: str, is_moved: bool
) -> None:
    members = [
        {"nid": nid, "role": "voter", "priority": priority, "fit": nid in fit}
        for nid, priority in zip("123", priorities, strict=True)
    ]
    moves: list[str] = []
    agent: Any = Agent.__new__(Agent)
    agent._voters, agent._hand_over_at = [*"123"], 1.0
    agent.local_node = SimpleNamespace(
        leader="1",
        is_leading=True,
        members=lambda: members,
        transfer=moves.append,
        loop=SimpleNamespace(time=lambda: 2.0),
        settings=SimpleNamespace(group_count=2, priority=priorities[0]),
    )
    agent._spread_leaders(SimpleNamespace(number=1, token="t", unfinished=False), [])
    assert moves == ["2"] * is_moved
