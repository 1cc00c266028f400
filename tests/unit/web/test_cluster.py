"""What the page says about the cluster: its health, and the links to other members."""

from typing import Any

import pytest

from pyraft_fast._server.web.health import health_of
from pyraft_fast._server.web.members import page_url


def figures(voters: str, down: str = "", unready: str = "", serving: bool = True) -> dict[str, Any]:
    """The figures of node 1. Each character is a node id, and node 9 is an observer."""
    members = [{"nid": nid, "ready": nid not in down + unready} for nid in f"{voters}9"]
    return {
        "nid": "1", "role": "follower", "unready": "", "serving": serving, "members": members,
        "voters": [*voters], "members_down": [*down], "members_awaited": [],
        "is_catching_up": False,
    }  # fmt: skip


@pytest.mark.parametrize(
    ("info", "state", "spare", "text"),
    [
        (figures("12"), "healthy", 0, "No node may fail"),
        (figures("1234"), "healthy", 1, "Any 1 of the 4"),
        (figures("12345"), "healthy", 2, "Any 2 of the 5"),
        (figures("12345", down="5"), "degraded", 1, "1 further node may fail"),
        (figures("12345", down="45"), "degraded", 0, "Nodes 4 and 5 are down"),
        (figures("123", down="9"), "degraded", 1, "Node 9 is down"),
        (figures("123", unready="3"), "degraded", 0, "Node 3 is not ready"),
        (figures("12345", down="345"), "degraded", 0, "Writes go on"),  # it reaches the leader
        (figures("123", down="3", serving=False), "electing", 0, "No leader"),
        (figures("1234", down="34", serving=False), "stopped", 0, "3 are needed"),
        (figures("", serving=False), "joining", 0, "not a member"),
        (figures("", serving=False) | {"is_catching_up": True}, "starting", 0, "Catching up"),
        (figures("123") | {"members_awaited": ["3"]}, "starting", 0, "Node 3 is not connected"),
    ],
)
def test_health_counts_the_voters_that_may_fail(
    info: dict[str, Any], state: str, spare: int, text: str
) -> None:
    health = health_of(info)
    assert (health.state, health.spare) == (state, spare)
    assert text in f"{health.headline} {health.detail}"


@pytest.mark.parametrize(
    ("http", "member", "url"),
    [
        ("0.0.0.0:8010", "db2:5010", "http://db2:8010/"),
        ("[::]:8010", "[fd00::2]:5010", "http://[fd00::2]:8010/"),
        ("10.0.0.2:8010", "db2:5010", "http://10.0.0.2:8010/"),
        ("127.0.0.1:8020", "db1:5020", "http://127.0.0.1:8020/"),  # on the same host as this node
        ("127.0.0.1:8010", "db2:5010", ""),
        ("db2/path?:8010", "db2:5010", ""),
        ("", "db2:5010", ""),
    ],
)
def test_a_link_leads_to_the_members_own_host(http: str, member: str, url: str) -> None:
    assert page_url(http, False, member, "db1:5010") == url
    secure = url.replace("http:", "https:")
    assert page_url(http, True, member, "db1:5010") == secure
