"""Foreign traffic on the client port, and clients beyond the connection limit."""

from types import SimpleNamespace

import pytest

from pyraft_fast._base.limits import FILES_KEPT
from tests.unit.server.fake import eventually, running


@pytest.mark.parametrize(
    "lines",
    [
        "POST / HTTP/1.1\r\nHost: x\r\n\r\nSET k v\r\n",
        "PUT /k HTTP/1.0\r\n\r\nSET k v\r\n",
        "GET / HTTP/1.1\r\nSET k v\r\n",
        "PING\r\nHost: x\r\nSET k v\r\n",
    ],
)
def test_an_http_request_is_not_executed(tmp_path, lines: str) -> None:
    with running(tmp_path) as node, node.client() as browser, node.client() as client:
        browser.socket.sendall(lines.encode())
        if lines.startswith("PING"):
            assert browser.reply() == "PONG"
        assert browser.reply() == "-ERR this port speaks the Redis protocol, not HTTP"
        assert browser.ended()
        assert client.ask("GET k") is None


def test_clients_leave_files_to_the_node(tmp_path, monkeypatch) -> None:
    limits = SimpleNamespace(RLIMIT_NOFILE=0, getrlimit=lambda which: (FILES_KEPT + 2,) * 2)
    monkeypatch.setattr(
        "pyraft_fast._config.settings.resource", limits
    )  # the port sees the real one
    with running(tmp_path) as node, node.client() as first, node.client() as second:
        assert first.ask("PING") == second.ask("PING") == "PONG"
        with node.client() as third:
            assert third.reply() == "-ERR max number of clients reached"
            assert third.ended()
        first.close()
        eventually(lambda: _is_let_in(node))


def _is_let_in(node) -> bool:
    with node.client() as client:
        return client.ask("PING") == "PONG"
