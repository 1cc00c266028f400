"""What a refused or delayed command must leave intact, and what ends a connection or its wait."""

from pyraft_fast._server.clients.features import startup_access, subscriptions
from tests.unit.server.fake import eventually, running, service
from tests.unit.server.removal import REFUSED, leave


def test_a_refused_select_of_database_0_leaves_the_client_there(tmp_path):
    with running(tmp_path, password="pw") as node, node.client() as client:
        assert client.ask("SELECT 0").startswith("-NOAUTH")
        assert client.ask("AUTH pw", "SET key 1") == ["OK", "OK"]


def test_client_caching_applies_to_a_read_that_waited_at_the_gate(tmp_path):
    with running(tmp_path) as node, node.client() as client, node.client() as other:
        client.ask("HELLO 3", "CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES")
        other.ask("CLIENT PAUSE 60000")
        client.send("GET key")
        eventually(lambda: service(node).front.held)
        other.ask("CLIENT UNPAUSE")
        assert client.reply() is None
        other.ask("SET key 1")
        assert client.ask("PING") == ["invalidate", ["key"]]


def test_scripts_of_restricted_users_are_tracked(tmp_path):
    with running(tmp_path) as node, node.client() as client, node.client() as other:
        assert other.ask("ACL SETUSER app on >pw ~key +@all") == "OK"
        client.ask("HELLO 3 AUTH app pw", "CLIENT TRACKING ON OPTIN", "CLIENT CACHING YES")
        assert client.ask("EVAL_RO \"return redis.call('get', KEYS[1])\" 1 key") is None
        other.ask("SET key 1")
        assert client.ask("PING") == ["invalidate", ["key"]]


def test_a_monitor_is_not_idle_but_can_be_too_old(tmp_path):
    with running(tmp_path) as node, node.client() as monitor:
        assert monitor.ask("MONITOR") == "OK"
        front = service(node).front
        (connection,) = front.clients.values()
        connection.info.seen = connection.info.born = connection.info.born - 1000
        node.in_loop(lambda: front.second_passed(10))
        assert connection.state.is_open
        with node.client() as other:
            assert other.ask("CLIENT KILL MAXAGE 0") == "-ERR maxage should be greater than 0"
            assert other.ask("CLIENT KILL MAXAGE 2000", "CLIENT KILL MAXAGE 500") == [0, 1]


def test_clients_stop_waiting_when_their_node_is_removed(tmp_path):
    with running(tmp_path) as node, node.client() as client:
        client.send("BLPOP queue 0")
        eventually(lambda: node.in_loop(service(node).waits.count_parked))
        leave(node)
        assert not service(node).waits.waiters
        assert client.ended()
        with node.client() as again:
            assert again.ask("BLPOP queue 0") == REFUSED


def test_a_long_unsubscribe_keeps_its_place_among_the_answers(tmp_path, monkeypatch):
    monkeypatch.setattr(subscriptions, "UNSUBSCRIBES_PER_TURN", 2)
    with running(tmp_path) as node, node.client() as client:
        client.send("SUBSCRIBE 4 3 2 1 0", "UNSUBSCRIBE", "PING")
        confirmations = [["unsubscribe", str(left), left] for left in reversed(range(5))]
        assert [client.reply() for _ in range(11)][5:] == [*confirmations, "PONG"]


def test_outdated_users_are_not_left_on_a_full_disk(tmp_path, monkeypatch):
    with running(tmp_path) as node, node.client() as client:
        client.ask("SET key 1")
        path = service(node).startup_access._path
        assert startup_access.read_small(path)
        monkeypatch.setattr(startup_access, "write_small", lambda *_: False)
        assert client.ask("ACL SETUSER default >pw") == "OK"
        assert startup_access.read_small(path) is None
