"""From the moment a node starts, no client can do more than the latest user rules allow."""

import pytest

from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._ipc.pipe import RoleStatus
from tests.unit.server.fake import FakeLog, eventually, running, service

FOLLOWER = RoleStatus("follower", 1, "2", "127.0.0.1:2", True)
CUT_OFF = RoleStatus("candidate", 1, "", "", False)
LOCK = "acl setuser op on >pw ~* &* +@all", "acl setuser default off"
FORBIDDEN = (
    "set salary 2", "get salary", "client consistency local", "config set timeout 1", "monitor",
    "acl setuser me on nopass +@all", "subscribe news", "shutdown", "info", "ping",
)  # fmt: skip


def locked_log(folder):
    """The log of a cluster that started open and was then locked. `folder` gets a node's files."""
    log = FakeLog()
    with running(folder, log) as node, node.client() as client:
        assert client.ask("set salary 1", *LOCK) == ["OK"] * 3
    return log


def withhold(log, role):
    """Make the next node start without the log. Returns a function that lets it catch up."""
    records, log.records, log.role, log.answer_reads = log.records, [], role, False

    def catch_up(node):
        def deliver():
            log.records, log.answer_reads = records, True
            node.consensus().events.role(FOLLOWER)
            node.consensus().events.resend()

        node.in_loop(deliver)
        assert users_of(node.store).are_current.wait(30)

    return catch_up


def codes(replies):
    return {str(reply).split()[0] for reply in replies}


@pytest.mark.parametrize("folder", ["member", "new"])
def test_strangers_get_nothing_while_a_node_catches_up(tmp_path, folder):
    log = locked_log(tmp_path / "member")
    catch_up = withhold(log, FOLLOWER)
    with running(tmp_path / folder, log) as node, node.client() as stranger:
        assert codes(stranger.ask(*FORBIDDEN)) <= {"-LOADING", "-NOAUTH"}
        status = node.engine.status
        assert not (status.knows_users(["INFO"]) and status.accepts("default", ""))
        catch_up(node)
        assert codes(stranger.ask(*FORBIDDEN)) == {"-NOAUTH"}
        assert stranger.ask("auth op pw", "get salary") == ["OK", "1"]


def test_a_replay_of_a_time_without_a_password_lets_no_stranger_in(tmp_path):
    log = FakeLog()
    with running(tmp_path / "member", log) as node, node.client() as client:
        assert client.ask("set salary 1", "acl setuser default >pw") == ["OK", "OK"]
        first_part = log.records[:]
        for rules in "nopass", ">pw":  # the same again, so that the rules look unchanged
            assert client.ask(f"acl setuser default {rules}") == "OK"
    catch_up = withhold(log, FOLLOWER)
    log.records = first_part
    with running(tmp_path / "new", log) as node:
        eventually(lambda: not users_of(node.store).lets_in)
        with node.client() as stranger:
            assert codes(stranger.ask("get salary", "set salary 2")) <= {"-LOADING", "-NOAUTH"}
            catch_up(node)
            assert codes(stranger.ask(*FORBIDDEN)) == {"-NOAUTH"}


def test_operators_can_inspect_a_node_that_finds_no_majority(tmp_path):
    log = locked_log(tmp_path)
    catch_up = withhold(log, CUT_OFF)
    with running(tmp_path, log) as node, node.client() as client:
        assert codes(client.ask(*FORBIDDEN)) <= {"-LOADING", "-NOAUTH"}
        assert client.ask("auth op pw", "config get timeout") == ["OK", ["timeout", "0"]]
        status = node.engine.status
        assert status.knows_users(["INFO"]) and status.accepts("op", "pw")
        assert not status.knows_users(["SCAN", "0"])  # the password may have been revoked
        catch_up(node)
        assert client.ask("get salary") == "1"


def test_a_password_that_was_revoked_while_the_node_was_down_reaches_no_data(tmp_path):
    log = locked_log(tmp_path / "down")
    with running(tmp_path / "up", log) as node, node.client() as client:
        eventually(lambda: "op" in users_of(node.store).known)
        assert client.ask("auth op pw", "acl setuser op <pw >new") == ["OK", "OK"]
    catch_up = withhold(log, FOLLOWER)
    with running(tmp_path / "down", log) as node, node.client() as client:
        assert client.ask("auth op pw") == "OK"
        assert codes(client.ask("get salary", "set salary 2", "shutdown")) == {"-LOADING"}
        catch_up(node)
        assert client.ended()


def test_a_crash_right_after_a_change_of_users_leaves_no_open_copy(tmp_path, monkeypatch):
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        assert client.ask("ping") == "PONG"
        monkeypatch.setattr(service(node).startup_access, "save", lambda: None)
        assert client.ask(*LOCK) == ["OK", "OK"]
    withhold(log, CUT_OFF)
    with running(tmp_path, log) as node, node.client() as stranger:
        assert codes(stranger.ask(*FORBIDDEN)) == {"-LOADING"}


def test_a_transaction_stays_whole_when_the_node_catches_up_in_its_middle(tmp_path):
    log = FakeLog()
    catch_up = withhold(log, FOLLOWER)
    with running(tmp_path, log) as node, node.client() as client:
        *_, refused, _, _ = client.ask("multi", "incr a", "exec", "multi", "incr a")
        assert refused.startswith("-LOADING")
        catch_up(node)
        assert client.ask("incr b", "exec") == ["QUEUED", [1, 1]]
