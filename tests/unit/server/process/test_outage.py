"""Losing the majority is a warning, and an ordinary election is not."""

from unittest.mock import Mock

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.process.outage import Outage


def test_only_a_long_time_without_a_leader_is_reported() -> None:
    host = Mock()
    outage = Outage(host, Settings("1", "127.0.0.1:5010"), Mock())
    for is_serving, now in (
        (False, 0),
        (False, 50),
        (True, 51),
        (False, 60),
        (False, 61),
        (True, 62),
    ):
        outage.check(is_serving, now)
    assert not host.mock_calls
    for now in range(100, 170):
        outage.check(False, now)
    outage.check(True, 170)
    assert [(name, text.partition(":")[0]) for name, (text,), _ in host.mock_calls] == [
        ("log_warn", "no leader for 2 s"),
        ("log_warn", "no leader for 62 s"),
        ("log_info", "the majority is back after 70 s"),
    ]


def test_the_warning_names_peers_whose_links_are_open_but_silent() -> None:
    host, peer = Mock(), {"nid": "2", "addr": "10.0.0.2:5010", "up": True, "contact_ms": 9000}
    outage = Outage(host, Settings("1", "127.0.0.1:5010"), Mock())
    for is_serving, now in ((True, 0), (False, 1), (False, 9)):
        outage.check(is_serving, now, [peer])
    assert host.log_warn.call_args[0][0].endswith("node 2 at 10.0.0.2:5010: last heard 9.0 s ago")
