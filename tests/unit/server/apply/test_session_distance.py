"""The stage keeps a batch only for as long as its session can still take it."""

from pyraft_fast._server.writes.sessions import Sessions


def test_no_batch_of_an_ended_session_is_waited_for() -> None:
    sessions = Sessions()
    sessions.judge(7, 6, 1)
    assert sessions.distance(7, 6, 2) == 1
    assert sessions.distance(7, 5, 1) < 1
