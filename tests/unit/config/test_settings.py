"""Settings: one rule for each, wherever a value comes from, and one page of them in the docs.

`python -m tests.unit.config.test_settings` updates that page.
"""

import argparse
import logging
import re
from pathlib import Path
from typing import Any

import msgpack
import pytest

from pyraft_fast import RaftNode, raft
from pyraft_fast._commands.admin.config import change_settings, show_settings
from pyraft_fast._config.settings import SETTINGS, Settings
from pyraft_fast._node.arguments import from_flags
from pyraft_fast._node.command_line import add_default_flags
from pyraft_fast.errors import CommandError, ConfigError
from tests import ROOT
from tests.support.setting_values import GOOD, SWITCHES

PAGE = ROOT / "docs" / "settings.md"
HERE = ("1", "127.0.0.1:5010")
BAD: dict[str, list[str]] = {
    "nid": ["two words", ""],
    "addr": ["nonsense", "127.0.0.1:65535"],
    "ensemble": ["a/127.0.0.1", ""],
    "expect": ["0", "33", "x"],
    "folder": [""],
    "dedicated_from": ["shop", "shop:make()"],
    "bind": ["127.0.0.1:5010", "[::1]:5010", ","],
    "unix_socket_mode": ["778", "1777", "rw", ""],
    "reads": ["old", "max-age"],
    "fsync": ["sometimes"],
    "digests": ["some"],
    "priority": ["-1", "1001", "high"],
    "heartbeat_ms": ["9", "60001", "x", "1.5", "9" * 5000],
    "election_ms": ["600000-700000", "300-300", "600-300", "x", "1-2-3", "300-600001", "300001"],
    "log_max": ["0", "-1", "x", "\u0663", "\u00b2", ""],
    "password": ["", "\n"],
    "export_format": ["rdb"],
    "idle_seconds_max": ["-1", "x"],
    "clients_max": ["0", "x"],
    "notify_events": ["a", "KEQ"],
    "memory_bytes_max": ["-1", "5x", "", "1.5gb", "9" * 50],
    "eviction": ["x", "lru"],
    "eviction_samples": ["0", "65", "x"],
    "clients_memory_max": ["101%", "%", "-1"],
    "output_limits": ["pubsub 1 1", "master 0 0 0", "normal x 0 0"],
    "input_bytes_max": ["1kb", "x"],
    "tls_protocols": ["TLSv1.1", "SSLv3 TLSv1.2"],
    "databases": ["0", "10001", "x"],
    "replace_after_seconds": ["-1", "1h"],
    "history_seconds": ["-1", "1h"],
    "failover_wait_seconds": ["-1", "1m"],
    "read_seconds_max": ["-1", "1m"],
    "write_seconds_max": ["0", "1m"],
    "protected": ["maybe"],
    "tls_port": ["-1", "65536", "x"],
    "tls_auth_clients": ["perhaps"],
    "sentinel_name": ["", "my master", "x" * 129, "a\n"],
    "slow_us": ["-2", "x"],
    "slow_log_max": ["-1", "10001"],
    "latency_ms": ["-1", "x"],
    "group_count": ["0", "65"],
    "group_number": ["-1", "64"],
    "group_seeds": ["", "a:1,b"],
    "zookeeper_port": ["0", "65536"],
    "http": ["8010", "127.0.0.1:http", "127.0.0.1:0"],
}


def test_every_setting_is_tried_here() -> None:
    files = {"password_file", "tls_key_pass_file"}  # in test_passwords.py
    paired = {"group_seeds"}  # valid only with a group; in _server/groups/
    assert GOOD.keys() | SWITCHES | files | paired == SETTINGS.keys()


def parse(name: str, text: str) -> argparse.Namespace:
    """Parse one flag as the command line does."""
    parser = argparse.ArgumentParser()
    add_default_flags(parser)
    return from_flags(parser.parse_args(["-a", "127.0.0.1:5010", SETTINGS[name].flag, text]))


def build(name: str, value: object) -> Settings:
    return Settings(**{"nid": "1", "addr": "127.0.0.1:5010", name: value})  # type: ignore[arg-type]


@pytest.mark.parametrize(("name", "text", "value"), [(n, *v) for n, vs in GOOD.items() for v in vs])
def test_a_text_and_its_value_mean_the_same(name: str, text: str, value: object) -> None:
    args = parse(name, text)
    if name == "ensemble":
        assert args.ensemble == text
    elif name not in ("nid", "addr"):
        assert getattr(args, name) == value
    for given in (text, value):
        settings = build(name, given)
        assert getattr(settings, name) == value
        sent = msgpack.unpackb(msgpack.packb(settings.for_consensus()))
        if not SETTINGS[name].secret:
            assert getattr(Settings.from_serving(sent), name) == value


@pytest.mark.parametrize(("name", "text"), [(n, t) for n, ts in BAD.items() for t in ts])
def test_a_bad_value_is_refused_in_the_same_words_everywhere(
    name: str, text: str, capsys: pytest.CaptureFixture[str]
) -> None:
    with pytest.raises(ConfigError) as refused:
        SETTINGS[name].read(text)
    reason = str(refused.value)
    with pytest.raises(ConfigError) as refused:
        build(name, text)
    assert str(refused.value) == f"{name}: {reason}"
    with pytest.raises(SystemExit) as ended:
        parse(name, text)
    assert ended.value.code == 2
    assert capsys.readouterr().err.endswith(f"argument {SETTINGS[name].flag}: {reason}\n")
    config = SETTINGS[name].config
    if config and name != "password":  # which may be set to its current value
        with pytest.raises(CommandError) as told:
            change_settings(Settings(*HERE), {config: text})
        assert str(told.value).endswith(f"argument '{config}') - {reason}")


@pytest.mark.parametrize(
    ("given", "reason"),
    [
        ({"heartbeat_ms": 150}, "must be longer than two heartbeat"),
        ({"expect": 2}, "no other one is listed"),
        ({"peer": True}, "get_peers"),
        ({"ensemble": ["2"]}, "must be a dict"),
        ({"ensemble": {str(n): f"127.0.0.1:{n}" for n in range(2, 40)}}, "at most 32 members"),
        ({"reads": None}, "reads: None is not a string"),
        ({"tls_port": 5011}, "port 5011 is for nodes"),
        ({"tls_cluster": True}, "TLS needs --tls-cert-file"),
        ({"tls_port": 5010, "tls_cert_file": "a", "tls_key_file": "b"}, "needs --tls-ca-cert-file"),
        ({"cluster_secret": "a", "cluster_secret_file": "b"}, "not both"),
    ],
)
def test_conflicting_settings_are_refused(given: dict[str, Any], reason: str) -> None:
    with pytest.raises(ConfigError, match=reason):
        RaftNode(*HERE, **given)


def test_consensus_learns_what_nodes_share_and_no_password_of_clients() -> None:
    given = Settings(*HERE, password="of clients", cluster_secret="of nodes")
    sent = msgpack.unpackb(msgpack.packb(given.for_consensus()))
    assert "of clients" not in sent.values()
    assert Settings.from_serving(sent).cluster_secret == "of nodes"


def test_flags_that_do_not_fit_together_are_errors_of_usage(
    capsys: pytest.CaptureFixture[str],
) -> None:
    with pytest.raises(SystemExit):
        raft.parse_default_args(argparse.ArgumentParser(), ["-a", HERE[1], "--expect", "2"])
    assert "no other one is listed" in capsys.readouterr().err


def test_a_program_keeps_a_flag_that_a_later_setting_has(tmp_path: Path) -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("--expect")
    parser.add_argument("--timeout", type=float)
    node = raft.make_default_node(parser, ["-a", HERE[1], "--expect", "rain", "--timeout", "0.5"])
    assert (node.args.expect, node.args.timeout) == ("rain", 0.5)
    assert (node.settings.expect, node.settings.idle_seconds_max) == (None, 0)


def test_the_flags_may_stand_in_a_variable(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("sys.argv", ["uvicorn", "orders:app", "--port", "8001"])
    monkeypatch.setenv("NODE", f"-i {HERE[0]} -a {HERE[1]} --dir 'my data'")
    node = raft.make_default_node(variable="NODE")
    assert (node.nid, node.addr, Path(node.settings.folder).name) == (*HERE, "my data")


@pytest.mark.parametrize(
    ("flags", "said"),
    [("", 'NODE="-i 1 -a 127.0.0.1:5010"'), ("--dir 'data", "NODE .* No closing quotation")],
)
def test_a_variable_without_flags_is_named(
    monkeypatch: pytest.MonkeyPatch, flags: str, said: str
) -> None:
    monkeypatch.setenv("NODE", flags)
    with pytest.raises(ConfigError, match=said):
        raft.make_default_node(variable="NODE").start()


def test_a_variable_may_be_set_after_the_import(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.delenv("NODE", raising=False)
    node = raft.make_default_node(variable="NODE")
    for nid in "ab":
        monkeypatch.setenv("NODE", f"-i {nid} -a 127.0.0.1:0 --dir {tmp_path / nid}")
        with node:
            assert (node.leader, node.request("incr", "n")) == (nid, 1)


def test_config_set_changes_what_is_logged(caplog: pytest.LogCaptureFixture) -> None:
    settings, logger = Settings(*HERE), logging.getLogger("pyraft_fast._server")
    caplog.set_level(logging.INFO, "pyraft_fast")
    for wanted in ({"loglevel": "loud"}, {"loglevel": "debug", "timeout": "x"}):
        with pytest.raises(CommandError):
            change_settings(settings, wanted)
    assert show_settings(settings)["loglevel"] == "notice"
    for name in ("debug", "verbose", "nothing", "notice", "warning"):
        change_settings(settings, {"loglevel": name.upper()})
        assert show_settings(settings)["loglevel"] == name
        logger.info(name)
    assert caplog.messages == ["debug", "verbose", "notice"]


def test_arguments_that_do_not_exist_are_named() -> None:
    with pytest.raises(TypeError, match="fodler"):
        RaftNode(*HERE, fodler="data")  # type: ignore[call-arg]


def page_as_it_should_be() -> str:
    """The page, with a table of flags for each section of --help."""
    parser = argparse.ArgumentParser(add_help=False)
    add_default_flags(parser)
    lines = [PAGE.read_text().partition("\n\n## The node and its cluster")[0]]
    for section in parser._action_groups:
        if section._group_actions:
            lines += ["", f"## {section.title.capitalize()}", ""]
            lines += ["| flag | meaning | in `RaftNode` | `CONFIG SET` |", "| --- " * 4 + "|"]
            lines += map(row_of, section._group_actions)
    return "\n".join(lines) + "\n"


def row_of(action: argparse.Action) -> str:
    """A flag's row. It has the first clause of the help text, and any default but 0."""
    (flag,) = action.option_strings
    name = next((name for name, one in SETTINGS.items() if one.flag == flag), "")
    config = SETTINGS[name].config if name and SETTINGS[name].changes else ""
    config = "loglevel" if flag == "-loglevel" else config
    written = f"{flag} {action.metavar or ''}".rstrip()
    text = action.help % ()
    meaning = re.split(r"[.;] | \(default: ", text)[0]
    if default := re.search(r" \(default: (?!0\)).{1,20}\)$", text):  # long ones need the details
        meaning += default[0]
    cells = (f"`{written}`", meaning, name and f"`{name}`", config and f"`{config}`")
    return ("| " + " | ".join(str(cell) for cell in cells) + " |").replace("  ", " ")


def test_the_docs_list_all_flags_and_settings() -> None:
    """If this fails, run `python -m tests.unit.config.test_settings`."""
    assert PAGE.read_text() == page_as_it_should_be()


if __name__ == "__main__":
    PAGE.write_text(page_as_it_should_be())


def test_a_memory_size_with_a_unit_cannot_exceed_the_largest_number() -> None:
    largest = Settings("1", "127.0.0.1:5010", memory_bytes_max=f"{2**33 - 1}gb")
    assert largest.memory_bytes_max == 2**63 - 2**30
    with pytest.raises(ConfigError, match="must be a memory value"):
        Settings("1", "127.0.0.1:5010", memory_bytes_max=f"{2**33}gb")
