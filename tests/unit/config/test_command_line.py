"""What the command line says to a mistake, and what `status` makes of INFO."""

import socket
import ssl
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pyraft_fast import cli, raft
from pyraft_fast._base.refusals import NodePortInUse
from pyraft_fast._config.address import parse_address, read_address
from pyraft_fast._config.flags import USUAL_FLAGS
from pyraft_fast._tools.console import status
from pyraft_fast._tools.data import query
from pyraft_fast._tools.data.connection_flags import DEV_PORTS
from pyraft_fast.errors import Denied, NoAnswer, RaftException, WrongPass
from pyraft_fast.node import RaftNode
from tests.unit.server.fake import eventually, running


class Clock:
    """Stands in for the module `time`, so that no test has to wait."""

    now = 0.0

    def monotonic(self) -> float:
        return self.now

    def sleep(self, seconds: float) -> None:
        self.now += seconds


@pytest.fixture(autouse=True)
def clock(monkeypatch: pytest.MonkeyPatch) -> Clock:
    clock = Clock()
    monkeypatch.setattr(status, "time", clock)
    return clock


def said(words: str, capsys: pytest.CaptureFixture[str]) -> tuple[object, str]:
    try:
        code: object = cli.main(words.split())
    except SystemExit as ended:
        code = ended.code
    return code, "".join(capsys.readouterr())


@pytest.mark.parametrize(
    ("words", "advice"),
    [
        ("stauts", "did you mean status?"),
        ("start", "did you mean dev?"),
        ("orders.py", "pyraft-fast dev orders.py"),
        ("redis.conf", "cannot read redis.conf: No such file"),
        ("redis://:sesame@host", "pyraft-fast status ADDRESS"),
        ("-a redis://:sesame", "not HOST:PORT"),
        ("--bind 127.0.0.1 -::1 host:1", "the port belongs in -a"),
        ("--dir /data redis.conf", "cannot read redis.conf: No such file"),
        ("--fsnyc never", "did you mean --fsync?"),
        ("--port 6379", "give the address with -a"),
        ("--appendfsync=no", "use --fsync"),
        ("--replicaof host 6379", "join a cluster with -e"),
        ("--masterauth sesame", "--cluster-secret-file"),
        ("--tls-cluster yes", "--tls-cluster takes no value"),
        ("-e 127.0.0.1:5020", "give the node an address"),
        ("status --jsno", "did you mean --json?"),
        ("status host:1 sesame", "unexpected argument"),
        ("status host:1 -sesame", "unexpected argument"),
        ("dev --nodes 0", "--nodes must be 1 to 9"),
        ("dev -m", "-m needs the name"),
        ("dev .", "pyraft-fast dev -m "),
    ],
)
def test_a_mistake_gets_one_line_with_advice(
    words: str, advice: str, capsys: pytest.CaptureFixture[str]
) -> None:
    code, text = said(words, capsys)
    assert code == 2 and advice in text and text.count("\n") == 1
    assert "sesame" not in text


def test_help_lists_every_command_before_the_flags(capsys: pytest.CaptureFixture[str]) -> None:
    commands, flags = said("--help-all", capsys)[1].split("--help  ")
    assert all(f"\n  {name} " in commands for name in cli.COMMANDS)
    assert flags.index("security:") < flags.index("  --tls-port") < flags.index("several groups:")


def test_the_short_help_has_all_commands_and_real_flags(capsys: pytest.CaptureFixture[str]) -> None:
    code, short = said("--help", capsys)
    assert code == 0 and len(short.splitlines()) <= 50
    assert all(f"\n  {name} " in short for name in [*cli.COMMANDS, "--help-all"])
    whole = said("--help-all", capsys)[1]
    assert all(f"\n  {flag}" in whole for flag in USUAL_FLAGS)
    assert "--tls-port" in short.split()


def test_status_misses_only_nodes_that_the_user_has_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        if member.port != 5010:
            raise NoAnswer("connection refused")
        fields = ("ready", "node_id", "voters", "leader_id", "cluster_id", "term")
        return "raft_role:leader\nraft_leader_addr:\n" + "".join(f"raft_{f}:1\n" for f in fields)

    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(query, "ask", ask)
    assert said("status", capsys)[0] == 0
    assert said(f"status {DEV_PORTS}", capsys)[0] == 3


def test_a_bare_command_takes_port_5010_and_tells_of_the_next_port(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    def run(node: RaftNode) -> int:
        raise NodePortInUse(f"port 5011 (for other nodes) on {node.settings.addr} is in use")

    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(RaftNode, "run", run)
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)
    for name in ("freeze", "set_threshold"):
        monkeypatch.setattr(cli.gc, name, lambda *_: None)
    text = said("", capsys)[1]
    assert "127.0.0.1:5010" in text and "port + 1" in text


def test_a_program_without_flags_has_the_address_of_the_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)
    assert raft.make_default_node(argv=[]).settings.addr == "127.0.0.1:5010"


def test_a_check_does_not_call_a_closed_port_open(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(cli.gc, "set_threshold", lambda *_: None)
    file = tmp_path / "redis.conf"
    file.write_text(f"bind 0.0.0.0\nrequirepass sesame\ndir {tmp_path}\n")
    text = said(f"--check {file} -a 127.0.0.1:5010", capsys)[1]
    assert text.startswith("ok: ")


def test_listed_nodes_on_neighbouring_ports_are_warned_of(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)
    raft.make_default_node(argv=["-a", "127.0.0.1:5010", "-e", "127.0.0.2:5011"])
    assert not caplog.text
    raft.make_default_node(argv=["-a", "127.0.0.1:5010", "-e", "127.0.0.1:5011"])
    assert "also uses its port + 1" in caplog.text


WELL = "up=True,contact_ms=20,ready=True,lag=0"


@pytest.mark.parametrize(
    ("second", "third", "groups", "health"),
    [
        (WELL, WELL, [], "healthy"),
        (WELL, "up=True,contact_ms=20,ready=False,lag=9000", [], "degraded"),
        (WELL, "up=True,contact_ms=9000,ready=True", [], "degraded"),  # frozen, with its link open
        ("up=False,contact_ms=20", "up=False,contact_ms=-1", [], "unavailable"),
        (WELL, WELL, [{"slots": 9, "leader": "a:1", "down": ["b:1"]}], "degraded"),
        (WELL, WELL, [{"slots": 9, "leader": None, "down": []}], "unavailable"),
        (WELL, WELL, [{"slots": 0, "leader": None, "down": []}], "degraded"),
    ],
)
def test_health_follows_from_members_and_groups(
    second: str, third: str, groups: list[dict[str, Any]], health: str
) -> None:
    info = {
        "raft_node_id": "1", "raft_role": "leader", "raft_leader_id": "1", "raft_ready": "1",
        "raft_term": "2", "raft_voters": "1,2,3",
        "raft_peer0": f"nid=2,addr=b:1,role=voter,{second}",
        "raft_peer1": f"nid=3,addr=c:1,role=voter,{third}",
    }  # fmt: skip
    assert status.summarize(info, "a:1", groups)["health"] == health


FULL = {"raft_writes_refused": "its disk is full"}


def timers(failing: int, held: int, all_held: int) -> dict[str, str]:
    counts = f"field=a.b,waiting=3,failing={failing},held={held},all_held={all_held}"
    return {"raft_timers0": counts}


@pytest.mark.parametrize(
    ("first", "second", "health", "said"),
    [
        ({"raft_writes_refused": ""}, {}, "healthy", ""),
        ({}, FULL, "degraded", "b:1 cannot answer writes: its disk is full"),
        (FULL, FULL, "unavailable", "a:1 cannot answer writes"),
        ({}, {"raft_machines_refused": "why"}, "degraded", "program of b:1 does not fit the data"),
        ({"raft_commands_refused": "orders.add"}, {}, "degraded", "same code: orders.add"),
        ({}, {"raft_digests_late": "3"}, "degraded", "has run a handler's write: 3"),
        ({}, {"raft_leader_busy_with": "photos.shrink"}, "degraded", "leader: photos.shrink"),
        ({}, {"raft_commands_isolated": "photos.shrink"}, "degraded", "they run: photos.shrink"),
        ({}, {"raft_commands_suspended": "up"}, "degraded", "results differed: up"),
        ({}, {"raft_values_unstorable": "key 7"}, "degraded", "fix the handler: key 7"),
        ({}, {"raft_scripts_stopped": "script 1f"}, "degraded", "RAFT.REPAIR CLEAR: script 1f"),
        (
            {"raft_repairs_uncleared": "1", "raft_last_repair": "why"},
            {},
            "degraded",
            "repaired: why",
        ),
        ({}, {"raft_last_snapshot_failed": "1"}, "degraded", "b:1 could not write its last snap"),
        ({}, {"raft_files_refused": "password"}, "degraded", "its log says why: password"),
        ({}, {"raft_unready": "why"}, "degraded", "b:1 is not ready: why"),
        (*[{"raft_unready": "why", "raft_replaying": "1"}] * 2, "unavailable", "not ready: why"),
        ({}, {"raft_processors": "aarch64,x86_64"}, "healthy", "differ: aarch64,x86_64"),
        ({}, timers(0, 0, 0), "healthy", ""),
        ({}, timers(2, 0, 0), "degraded", "2 timers are failing; see RAFT.TIMERS a.b FAILING"),
        ({}, timers(0, 1, 0), "degraded", "1 timer is held; see RAFT.TIMERS a.b HELD"),
        ({}, timers(0, 0, 1), "degraded", "all timers are held; RAFT.TIMER RELEASE"),
    ],
)
def test_healthy_means_that_writes_work(first: Any, second: Any, health: str, said: str) -> None:
    found: dict[str, Any] = {"health": "healthy", "problems": [], "members": []}
    status.add_problems(found, {"a:1": first, "b:1": second})
    assert found["health"] == health and said in "".join(found["problems"])


def test_a_node_says_why_it_takes_no_writes(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        assert node.engine.status.info()["writes_refused"] == ""
        client.ask("CLIENT PAUSE 60000 WRITE")
        assert "clients are paused" in node.engine.status.info()["writes_refused"]
        client.ask("CLIENT UNPAUSE", "CONFIG SET maxmemory 1")
        eventually(lambda: "its memory has reached" in node.engine.status.info()["writes_refused"])


def test_status_tries_each_node_that_it_is_given(capsys: pytest.CaptureFixture[str]) -> None:
    first, second = (read_address("127.0.0.1:0").rpartition(":")[2] for _ in "12")
    code, text = said(f"status {first},{second}", capsys)
    assert code == 1 and f"127.0.0.1:{first}" in text and f"127.0.0.1:{second}" in text


def test_status_goes_past_a_node_that_refuses(monkeypatch: pytest.MonkeyPatch) -> None:
    named = SimpleNamespace(members=[parse_address(f"127.0.0.1:{port}") for port in (1, 2)])
    refusal = RaftException("CLUSTERDOWN")
    monkeypatch.setattr(query, "ask", Mock(side_effect=[refusal, "text", refusal, NoAnswer()]))
    assert query.ask_any(named, "INFO") == (named.members[1], "text")
    with pytest.raises(RaftException, match="CLUSTERDOWN"):
        query.ask_any(named, "INFO")


def test_status_prefers_a_listed_node_that_is_ready(monkeypatch: pytest.MonkeyPatch) -> None:
    """Node 1 has been removed, and node 2 goes on alone."""

    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        is_removed = member.port == 1
        return (
            f"raft_node_id:{member.port}\nraft_ready:{int(not is_removed)}\nraft_term:2\n"
            "raft_cluster_id:7\n"
            f"raft_role:{'removed' if is_removed else 'leader'}\nraft_voters:2\n"
            f"raft_leader_id:{'' if is_removed else 2}\nraft_leader_addr:"
        )

    named = SimpleNamespace(members=[parse_address(f"127.0.0.1:{port}") for port in (1, 2)])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    assert status.fetch(named)["health"] == "healthy"


def test_status_prefers_a_member_to_an_empty_node(monkeypatch: pytest.MonkeyPatch) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        term = 7 * (member.port == 2)
        return (
            f"raft_node_id:{member.port}\nraft_ready:0\nraft_term:{term}\nraft_cluster_id:{term}\n"
            "raft_role:follower\nraft_voters:\nraft_leader_id:\nraft_leader_addr:"
        )

    named = SimpleNamespace(members=[parse_address(f"127.0.0.1:{port}") for port in (1, 2)])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    assert status.fetch(named)["term"] == 7


@pytest.mark.parametrize(
    ("cause", "said"),
    [
        (WrongPass("rejected the password"), "cannot be asked: rejected the password"),
        (ssl.SSLError(1, "expired"), "cannot be asked: expired"),
        (Denied("protected mode"), ""),  # the leader says that it is ready
    ],
)
def test_status_says_why_a_running_node_cannot_be_asked(monkeypatch: Any, cause, said) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        if member.port != 1:
            (silence := NoAnswer()).__context__ = cause
            raise silence if isinstance(cause, OSError) else cause
        return (
            "raft_node_id:1\nraft_ready:1\nraft_term:2\nraft_cluster_id:7\nraft_role:leader\n"
            "raft_voters:1,2\nraft_leader_id:1\nraft_leader_addr:\n"
            "raft_peer0:nid=2,addr=127.0.0.1:2,role=voter,up=True,ready=True"
        )

    named = SimpleNamespace(members=[parse_address("127.0.0.1:1")])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    found = status.fetch(named)
    assert found["problems"] == [f"127.0.0.1:2 is running, but {said}"] * bool(said)
    assert found["health"] == ("degraded" if said else "healthy")


@pytest.mark.parametrize("is_listed", [False, True])
@pytest.mark.parametrize("is_in_reach", [False, True])
def test_status_names_a_node_that_does_not_answer(monkeypatch: Any, is_listed, is_in_reach) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        if member.port != 1:
            raise NoAnswer
        return (
            "raft_node_id:1\nraft_ready:1\nraft_term:2\nraft_cluster_id:7\nraft_role:leader\n"
            "raft_voters:1,2\nraft_leader_id:1\nraft_leader_addr:\n"
            f"raft_peer0:nid=2,addr={silent},role=voter,up=True,ready=True"
        )

    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    with socket.socket() as port:
        port.bind(("127.0.0.1", 0))
        if is_in_reach:
            port.listen()
        silent = f"127.0.0.1:{port.getsockname()[1]}"
        listed = ["127.0.0.1:1", *[silent] * is_listed]
        named = SimpleNamespace(members=[*map(parse_address, listed)])
        found = status.fetch(named)
    assert found["health"] == ("degraded" if is_listed or is_in_reach else "healthy")
    assert found["problems"] == [f"{silent} {status.UNANSWERED}"] * (is_listed or is_in_reach)


def test_status_does_not_trust_the_view_of_a_node_that_is_not_ready(monkeypatch: Any) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        if member.port == 3:
            raise NoAnswer
        return (
            f"raft_node_id:{member.port}\nraft_ready:0\nraft_term:2\nraft_cluster_id:7\n"
            "raft_role:follower\nraft_voters:1,2,3\nraft_leader_id:\nraft_leader_addr:\n"
            "raft_peer0:nid=2,addr=127.0.0.1:2,role=voter,up=False,ready=True\n"
            "raft_peer1:nid=3,addr=127.0.0.1:3,role=voter,up=True,ready=True"
        )

    named = SimpleNamespace(members=[parse_address(f"127.0.0.1:{port}") for port in (1, 2, 3)])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    monkeypatch.setattr(status, "_is_in_reach", lambda address: False)
    states = [member["state"] for member in status.fetch(named)["members"]]
    assert states == ["not ready", "not ready", "down"]


@pytest.mark.parametrize("why", [status.DISK_STUCK, status.DISK_FULL])
def test_status_asks_the_members_of_a_group_that_seem_down(monkeypatch: Any, why: str) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        if member.port == 3:
            raise NoAnswer
        nid, is_stuck = member.port, member.port == 2
        return (
            f"raft_node_id:{nid}\nraft_ready:{int(not is_stuck)}\nraft_term:2\nraft_cluster_id:7\n"
            f"raft_role:leader\nraft_voters:{nid}\nraft_leader_id:{nid}\nraft_leader_addr:\n"
            f"cluster_enabled:1\nraft_unready:{why * is_stuck}"
        )

    addresses = ["127.0.0.1:2", "127.0.0.1:3"]
    group = {"slots": 1, "leader": addresses[0], "members": addresses, "down": addresses}
    group["group"] = 1
    named = SimpleNamespace(members=[parse_address("127.0.0.1:1")])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    monkeypatch.setattr(status, "_groups", lambda *_: [group])
    found = status.fetch(named)
    assert (found["health"], group["down"]) == ("unavailable", ["127.0.0.1:3"])
    assert found["problems"] == [f"127.0.0.1:2 is not ready: {why}"]


@pytest.mark.parametrize(
    ("voters", "slots", "health", "spare", "said"),
    [
        ((1, 1), 9, "healthy", [0, 0], ""),
        ((5, 3), 9, "healthy", [2, 1], ""),
        ((3, 2), 9, "degraded", [1, 0], "group 1 has 2 voters, while another has 3, so it"),
        ((1, 3), 9, "degraded", [0, 1], "group 0 has 1 voter, while another has 3, so it"),
        ((3, 1), 0, "healthy", [1, 0], "add nodes to it before it gets slots"),
    ],
)
def test_status_names_a_group_that_is_weaker_than_the_others(
    monkeypatch: Any, voters: tuple[int, int], slots: int, health: str, spare: list[int], said: str
) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        group, nid = divmod(member.port, 10)  # the node 127.0.0.1:12 is the second of group 1
        nids = range(1, voters[group] + 1)
        peers = [
            f"raft_peer{peer}:nid={peer},addr=127.0.0.1:{10 * group + peer},role=voter,{WELL}"
            for peer in nids
            if peer != nid
        ]
        return (
            f"raft_node_id:{nid}\nraft_ready:1\nraft_term:2\nraft_cluster_id:{group + 1}\n"
            f"raft_role:{'leader' if nid == 1 else 'follower'}\nraft_leader_id:1\n"
            f"raft_leader_addr:\ncluster_enabled:1\nraft_voters:{','.join(map(str, nids))}\n"
        ) + "\n".join(peers)

    groups = []
    for number, count in enumerate(voters):
        members = [f"127.0.0.1:{10 * number + nid}" for nid in range(1, count + 1)]
        groups.append(
            {"group": number, "slots": slots, "leader": members[0], "members": members, "down": []}
        )
    named = SimpleNamespace(members=[parse_address("127.0.0.1:1")])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    monkeypatch.setattr(status, "_groups", lambda *_: groups)
    found = status.fetch(named)
    assert (found["health"], [group["spare"] for group in groups]) == (health, spare)
    assert [said in problem for problem in found["problems"]] == [True] * bool(said)


def test_status_asks_the_peers_of_a_node_that_is_cut_off(monkeypatch: Any) -> None:
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        is_ready, peer = member.port == 2, 3 - member.port
        return (
            f"raft_node_id:{member.port}\nraft_ready:{int(is_ready)}\nraft_term:2\n"
            f"raft_cluster_id:7\nraft_role:{'leader' if is_ready else 'follower'}\n"
            f"raft_voters:2\nraft_leader_id:{2 if is_ready else ''}\nraft_leader_addr:\n"
            f"raft_unready:{'' if is_ready else 'no leader'}\n"
            f"raft_peer0:nid={peer},addr=127.0.0.1:{peer},role=voter,up=False"
        )

    named = SimpleNamespace(members=[parse_address("127.0.0.1:1")])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    found = status.fetch(named)
    assert found["health"] == "degraded"
    assert found["problems"] == ["127.0.0.1:1 is not ready: no leader"]


@pytest.mark.parametrize("ports", [(1,), (1, 2), (2, 1)])
def test_status_hears_a_restarted_node_that_the_leader_still_takes_for_down(monkeypatch, ports):
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        leads, peer = member.port == 2, 3 - member.port
        return (
            f"raft_node_id:{member.port}\nraft_ready:1\nraft_term:2\nraft_cluster_id:7\n"
            f"raft_role:{'leader' if leads else 'follower'}\nraft_voters:1,2\n"
            "raft_leader_id:2\nraft_leader_addr:127.0.0.1:2\n"
            f"raft_machines_refused:{'' if leads else 'renamed'}\n"
            f"raft_peer0:nid={peer},addr=127.0.0.1:{peer},role=voter,up={not leads}"
        )

    named = SimpleNamespace(members=[parse_address(f"127.0.0.1:{port}") for port in ports])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    found = status.fetch(named)
    assert [member["state"] for member in found["members"]] == ["not ready", "ready"]
    assert found["problems"] == ["the program of 127.0.0.1:1 does not fit the data: renamed"]


@pytest.mark.parametrize("view", ["up=False", "up=True,ready=False"])
@pytest.mark.parametrize(
    ("is_ready", "stale_seconds", "health", "waited_seconds"),
    [
        (True, 0.9, "healthy", 0.9),  # it has just restarted
        (True, 60, "degraded", status.REFRESH_SECONDS_MAX),  # the leader does not hear it
        (False, 0.9, "degraded", 0),
    ],
)
def test_status_lets_the_leader_notice_a_node_that_says_it_is_ready(
    monkeypatch, clock, view, is_ready, stale_seconds, health, waited_seconds
):
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        if member.port == 3:
            return f"raft_ready:{int(is_ready)}"
        return (
            "raft_node_id:1\nraft_ready:1\nraft_term:2\nraft_cluster_id:7\nraft_role:leader\n"
            "raft_voters:1\nraft_leader_id:1\nraft_leader_addr:\n"
            "raft_peer0:nid=3,addr=127.0.0.1:3,role=observer,"
        ) + (view if clock.now < stale_seconds else "up=True,ready=True")

    named = SimpleNamespace(members=[parse_address("127.0.0.1:1")])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    assert status.fetch(named)["health"] == health
    assert clock.now == pytest.approx(waited_seconds, abs=2 * status.POLL_SECONDS)


@pytest.mark.parametrize(
    ("ready", "up", "problem"),
    [
        ({1, 2}, {1, 2}, "belongs to another cluster, and has other data"),
        ({1}, {1, 2}, "belongs to another cluster, and has other data"),
        ({1}, {1}, "does not answer, and is no member: 127.0.0.1:1 is a cluster of its own"),
    ],
)
def test_status_notices_that_the_listed_nodes_are_two_clusters(monkeypatch, ready, up, problem):
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        if member.port not in up:
            raise RaftException("connection refused")
        fields = ("node_id", "voters", "leader_id", "cluster_id", "term")
        lines = [f"raft_ready:{int(member.port in ready)}", "raft_role:leader", "raft_leader_addr:"]
        return "\n".join(lines + [f"raft_{name}:{member.port}" for name in fields])

    named = SimpleNamespace(members=[parse_address(f"127.0.0.1:{port}") for port in (1, 2)])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    found = status.fetch(named)
    assert found["health"] == "degraded"
    assert found["problems"] == [f"127.0.0.1:2 {problem}"]


@pytest.mark.parametrize("ports", [(1, 2), (2, 1)])
def test_status_finds_the_cluster_through_a_removed_node_beside_an_empty_one(monkeypatch, ports):
    def ask(named: Any, member: Any, *words: Any, **options: Any) -> str:
        port = member.port  # 1 is empty, 2 was removed, and 3 leads
        fields = {
            "node_id": port, "node_addr": member, "voters": 3, "term": 1, "leader_addr": "",
            "ready": int(port == 3), "role": "leader" if port == 3 else "joining",
            "leader_id": 3 if port == 3 else "", "cluster_id": int(port > 1),
        }  # fmt: skip
        fields |= {"peer0": "nid=3,addr=127.0.0.1:3,role=voter,up=False"} if port == 2 else {}
        return "\n".join(f"raft_{name}:{value}" for name, value in fields.items())

    named = SimpleNamespace(members=[parse_address(f"127.0.0.1:{port}") for port in ports])
    monkeypatch.setattr(status, "ask", ask)
    monkeypatch.setattr(status, "ask_any", lambda *_: (one := named.members[0], ask(named, one)))
    assert status.fetch(named)["leader"] == "3"


def test_the_advice_for_a_password_with_a_dash_works(capsys: pytest.CaptureFixture[str]) -> None:
    text = said("--check --requirepass -Xk3_9fQ2", capsys)[1]
    assert "write --requirepass=VALUE" in text and "Xk3" not in text
    assert said("--check --requirepass=-Xk3_9fQ2", capsys)[1].startswith("ok: ")
