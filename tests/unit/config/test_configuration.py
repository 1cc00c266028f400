"""Configuration files: the syntax of Redis, a directive for each flag, and unsafe directives."""

import argparse
import hashlib
import os
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast import cli, raft
from pyraft_fast._config.files.directives import OWN, SHORT_FLAGS
from pyraft_fast._config.flags import FlagParser
from pyraft_fast._config.settings import SETTINGS, Settings
from pyraft_fast._config.syntax import read_directives
from pyraft_fast._node.arguments import own_arguments
from pyraft_fast._node.command_line import add_default_flags
from pyraft_fast._server.groups.launcher import flags_of
from pyraft_fast.errors import ConfigError
from tests.support.setting_values import GOOD, SWITCHES

Load = Callable[..., Settings]
DEBIAN = Path("/etc/redis/redis.conf")
TLS = "tls-cert-file a\ntls-key-file b\ntls-ca-cert-file c\n"
HASH = hashlib.sha256(b"sesame").hexdigest()


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Load:
    """Return the settings that a file and some flags give. No node is started."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)

    def read(text: str | bytes, *flags: str) -> Settings:
        Path("node.conf").write_bytes(text.encode() if isinstance(text, str) else text)
        args = raft.parse_default_args(FlagParser(), ["--config", "node.conf", *flags])
        return Settings(args.nid, args.addr, args.ensemble_map, **raft.settings_of(args))

    return read


@pytest.mark.parametrize(
    ("typed", "password"),
    [
        ('"a long password"', "a long password"),
        (r'"a\"b\\c\x41\xc3\xa9\td"', 'a"b\\cAé\td'),
        (r"'it\'s \n'", "it's \\n"),
        ("#hash", "#hash"),
        ('""', None),
    ],
)
def test_quotes_mean_what_they_mean_in_redis(load: Load, typed: str, password: str) -> None:
    assert load(f"bind 127.0.0.1\n  RequirePass\t{typed}  ").password == password


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
@pytest.mark.parametrize("end", ["\n", "\r\n", "\r"])
def test_files_from_other_editors_mean_the_same(load: Load, encoding: str, end: str) -> None:
    text = end.join(["bind 127.0.0.1", "# café's", "", "port 7000", "maxmemory 100MB"])
    settings = load(text.encode(encoding))
    assert (settings.addr, settings.memory_bytes_max) == ("127.0.0.1:7000", 100 << 20)


@pytest.mark.parametrize(("encoding", "line"), [("latin-1", 2), ("utf-16", 1), ("utf-16-le", 1)])
def test_a_file_in_another_encoding_is_refused(tmp_path: Path, encoding: str, line: int) -> None:
    (tmp_path / "main.conf").write_text("include more.conf")
    (tmp_path / "more.conf").write_text("port 7000\nrequirepass sésame\n", encoding)
    said = rf"more.conf is not UTF-8 text \(line {line}\); save the file as UTF-8"
    for name in ("main.conf", "more.conf"):
        with pytest.raises(ConfigError, match=said):
            read_directives(str(tmp_path / name))


def test_every_flag_has_a_directive(load: Load) -> None:
    parser = argparse.ArgumentParser(add_help=False)
    add_default_flags(parser)
    flags = {action.option_strings[0] for action in parser._actions} - {"--config", "--version"}
    assert {SHORT_FLAGS.get(flag, flag[2:]) for flag in flags} <= OWN.keys()
    start = f"address 127.0.0.1:5010\nprotected-mode no\n{TLS}"
    for directive, name in OWN.items():
        cases = [("yes", True)] if name in SWITCHES else GOOD.get(name, [])
        for text, value in cases:
            assert getattr(load(f'{start}{directive} "{text}"'), name) == value, directive
    assert SETTINGS.keys() <= set(OWN.values())


def test_flags_override_later_lines_which_override_earlier_ones(load: Load) -> None:
    Path("password").write_text("from a file")
    text = "bind 127.0.0.1\ntimeout 1\ntimeout 2\ndatabases 4\nrequirepass word\nport 7000"
    flags = "--databases", "16", "--requirepass-file", "password", "-a", "127.0.0.1:7010"
    settings = load(text, *flags)
    assert (settings.idle_seconds_max, settings.databases, settings.port) == (2, 16, 7010)
    assert settings.password == "from a file"


def test_repeated_members_lines_add_up(load: Load) -> None:
    """If only the last one counted, the node that it names would found a cluster alone."""
    lines = [f"members {n}/127.0.0.1:50{n}0" for n in (1, 2, 2, 3)]
    text = "\n".join(["address 127.0.0.1:5030", "node-id 3", *lines])
    assert load(text).ensemble == {"1": "127.0.0.1:5010", "2": "127.0.0.1:5020"}
    assert load(text, "-e", "4/127.0.0.1:5040").ensemble == {"4": "127.0.0.1:5040"}
    assert not load(f'{text}\nmembers ""').ensemble


def test_included_files_are_read_in_place(tmp_path: Path) -> None:
    (tmp_path / "conf.d").mkdir()
    for name, text in {
        "main.conf": "hz 1\ninclude conf.d/*.conf\ninclude none/*.conf\nhz 4",
        "conf.d/b.conf": "hz 3",
        "conf.d/a.conf": "hz 2",
    }.items():
        (tmp_path / name).write_text(text)
    main = str(tmp_path / "main.conf")
    assert [one.value() for one in read_directives(main)] == ["1", "2", "3", "4"]
    (tmp_path / "conf.d" / "b.conf").write_text(f"include {main}")
    with pytest.raises(ConfigError, match=r"b.conf, line 1: .* includes itself"):
        read_directives(main)


@pytest.mark.parametrize(
    ("text", "address", "bind"),
    [
        ("bind 127.0.0.1 -::1", "127.0.0.1:6379", "127.0.0.1 -::1"),
        ("bind 127.0.0.1 10.0.0.1\nport 7000", "10.0.0.1:7000", "127.0.0.1 10.0.0.1"),
        ("bind ::1", "[::1]:6379", "::1"),
        ("", "10.0.0.9:6379", "0.0.0.0 -::"),
        ("address node-1:5010", "node-1:5010", None),
        (f"{TLS}bind 127.0.0.1\nport 0\ntls-port 6380", "127.0.0.1:6380", "127.0.0.1"),
    ],
)
def test_the_address_follows_from_bind_and_port(
    load: Load, monkeypatch: pytest.MonkeyPatch, text: str, address: str, bind: str
) -> None:
    monkeypatch.setattr("pyraft_fast._config.address.own_host", lambda: "10.0.0.9")
    settings = load(text)
    assert (settings.addr, settings.bind, settings.protected) == (address, bind, True)


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("requirpass sesame", "line 1: unknown directive; did you mean `requirepass VALUE`?"),
        ("requirepass=sesame", "did you mean `requirepass VALUE`?"),
        ("cluster-secret-fil a", "did you mean `cluster-secret-file VALUE`?"),
        ("\nsesame", "line 2: this is not a directive"),
        ("requirepass open sesame", "put quotes around"),
        ('requirepass "sesame', "a quote is not closed"),
        ("requirepass \u201csesame\u201d", "typographic quotes"),
        ("requirepass sesame\xa0", "line 1: the line has the invisible character U+00A0"),
        ("requirepass sesame\x1a", "U+001A"),
        ("port 7000\n\ufeffrequirepass sesame", "line 2: the line has the invisible character"),
        ("port 6379 # the usual one", "comments on lines of their own"),
        ("maxmemory lots", "line 1: maxmemory: argument must be a memory value"),
        ("include missing.conf", "line 1: cannot read missing.conf"),
        ("address 127.0.0.1:5010\nport 6379", "line 2: the address has another port"),
        ("REDIS0011\0\0", "pyraft-fast import"),
        # Skipping any of these would leave the node less protected than the file asks.
        ("require-password sesame", "did you mean `requirepass VALUE`?"),
        ("client-auth-token sesame", "unknown directive client-auth-token"),
        ("password sesame", "unknown directive"),
        ('rename-comand FLUSHALL ""', "did you mean `rename-command VALUE`?"),
        ("user shop on >${sesame}", "line 1: user: the value has a placeholder"),
        ("requirepass ${sesame}", "line 1: requirepass: the value has a placeholder"),
        (f"{TLS}tls-port 6390\ntls-ciphersuites TLS_AES_256_GCM_SHA384", "not safe to ignore"),
        ("replicaof 10.0.0.1 6379", "not safe to ignore"),
        ("port 0", "port 0 needs a tls-port or a unixsocket"),
        ("port 0\nunixsocket redis.sock\nmembers 127.0.0.1:5020", "over TCP"),
        ("unixsocket redis.sock\nunixsocketperm 778", "from 0 to 777"),
        (f"{TLS}port 0\ntls-port 6390\naddress 127.0.0.1:5010", "allows only TLS"),
    ],
)
def test_a_bad_line_is_named_without_its_password(
    load: Load, capsys: pytest.CaptureFixture[str], text: str, reason: str
) -> None:
    with pytest.raises(SystemExit, match="2"):
        load(text)
    said = capsys.readouterr().err
    assert reason in said and "sesame" not in said and said.count("\n") == 1


@pytest.mark.parametrize(
    "text",
    [
        "user default on nopass sanitize-payload ~* &* +@all",
        f"requirepass sesame\nuser default on #{HASH} ~* &* +@all",
        'tls-protocols "TLSv1.2 TLSv1.3"\naclfile ""\nreplicaof no one',
        "tls-ciphersuites TLS_AES_256_GCM_SHA384",
    ],
)
def test_lines_that_restrict_nothing_are_accepted(load: Load, text: str) -> None:
    assert load(f"bind 127.0.0.1\n{text}").port == 6379


def test_a_directive_of_a_newer_release_is_named(
    load: Load, caplog: pytest.LogCaptureFixture
) -> None:
    load("bind 127.0.0.1\nmatrix-tile-size 4")
    assert "line 2: matrix-tile-size is unknown, and is ignored" in caplog.text


def test_each_class_of_clients_has_its_own_line(load: Load) -> None:
    text = "client-output-buffer-limit normal 1k 0 0\nclient-output-buffer-limit pubsub 3k 2k 5"
    assert load(text).output_limits == "normal 1000 0 0 slave 0 0 0 pubsub 3000 2000 5"


def test_a_relative_logfile_is_in_the_folder(load: Load) -> None:
    load("dir data\nlogfile server.log")
    args = raft.parse_default_args(FlagParser(), ["--config", "node.conf"])
    assert args.logfile == "data/server.log" and Path("data").is_dir()


def test_check_reports_and_changes_nothing(load: Load, capsys: pytest.CaptureFixture[str]) -> None:
    Path("users.acl").write_text("user shop on >sesame +get\n")
    Path("my.conf").write_text("bind 127.0.0.1\ndir data\nlogfile a\nhz 1\naclfile users.acl")
    assert cli.main(["my.conf", "--check"]) == cli.main(["--check", "my.conf"]) == 0
    said = capsys.readouterr().out
    assert "do not apply to a node: hz" in said and "users: shop\nok: node 127.0.0.1:6379" in said
    assert sorted(os.listdir()) == ["my.conf", "users.acl"]
    Path("users.acl").write_text("\nuser shop on >sesame -flushal\n")
    assert cli.main(["my.conf", "--check"]) == 2
    assert "users.acl, line 2: rule 3 (-flushal) is wrong" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("user shop on '>\"\"'", "line 1: rule 2 has empty quotes or a placeholder"),
        ("user shop on sesame", "line 1: rule 2 is wrong"),
        ("user default off\nmembers 127.0.0.1:5020", "--cluster-secret-file"),
        ("requirepass sesame\nmembers 127.0.0.1:5020", "join as a node at port 6380"),
    ],
)
def test_a_check_finds_bad_users_and_a_missing_secret(
    load: Load, capsys: pytest.CaptureFixture[str], text: str, reason: str
) -> None:
    load(text)
    assert cli.main(["node.conf", "--check"]) == 2
    said = capsys.readouterr().err
    assert reason in said and "sesame" not in said


def test_tls_for_replicas_turns_on_tls_between_nodes(load: Load) -> None:
    assert load(f"{TLS}bind 127.0.0.1\ntls-replication yes\ntls-cluster no").tls_cluster


def test_ignored_directives_are_named_once(load: Load, caplog: pytest.LogCaptureFixture) -> None:
    text = "bind 127.0.0.1\nsave 1 1\nsave 2 2\ndaemonize yes\nappendonly no\nappendfsync everysec"
    assert load(text).fsync == "always"
    foreground, ignored = caplog.messages
    assert "daemonize is ignored: a node stays in the foreground" in foreground
    assert ignored.endswith("do not apply to a node: appendfsync, appendonly, save")
    assert load(text + "\nappendonly yes").fsync == "everysec"


def test_each_group_listens_where_the_file_says(load: Load) -> None:
    load("groups 2\nprotected-mode no\nport 7000")
    args = raft.parse_default_args(FlagParser(), ["--config", "node.conf"])
    settings = load(Path("node.conf").read_text(), *flags_of(own_arguments(args), 1))
    assert (settings.bind, settings.port, settings.group_number) == ("0.0.0.0 -::", 7002, 1)


def test_the_file_of_debian_is_accepted(load: Load) -> None:
    try:
        text = DEBIAN.read_text()
    except OSError:
        pytest.skip(f"{DEBIAN} cannot be read")
    assert load(text).protected
