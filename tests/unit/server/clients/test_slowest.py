"""The slowest commands of the last minutes, which the status page shows."""

from pyraft_fast._server.clients.slow_log import SLOWEST_MAX, Slowest, SlowLogEntry


def test_the_slowest_stays_for_a_quarter_of_an_hour_whatever_follows() -> None:
    slowest = Slowest()
    for seconds in range(1000):
        took_us = 1_700_000 if seconds == 30 else 30_000 + seconds
        slowest.add(SlowLogEntry(seconds, seconds, took_us, ["get"], "", ""))
        if seconds == 930:
            assert [entry.seconds for entry in slowest.at(seconds)[:3]] == [30, 930, 929]
    assert [entry.seconds for entry in slowest.at(1000)] == [*range(999, 999 - SLOWEST_MAX, -1)]
    assert slowest.at(2000) == []
