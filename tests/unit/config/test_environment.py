"""Every setting can come from an environment variable, and no variable is skipped."""

import os
import re
import subprocess
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast import cli, raft
from pyraft_fast._config.files.environment import DIRECTIVES, NAMES, refuse_unknown
from pyraft_fast._config.flags import FlagParser
from pyraft_fast._config.settings import SETTINGS, Settings
from pyraft_fast._output.development import SOURCES_VARIABLE
from pyraft_fast._server.process.origin import record_origin
from pyraft_fast._storage import names
from pyraft_fast.errors import ConfigError
from tests import ROOT
from tests.support.setting_values import GOOD, SWITCHES
from tests.unit.server.fake import running

Load = Callable[..., Settings]


@pytest.fixture
def load(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Load:
    """Return the settings that some flags and variables give. The names lack their prefix."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)

    def read(*flags: str, **variables: str) -> Settings:
        with monkeypatch.context() as patch:
            for name, text in variables.items():
                patch.setenv(f"PYRAFT_FAST_{name}", text)
            args = raft.parse_default_args(FlagParser(), flags)
            return Settings(args.nid, args.addr, args.ensemble_map, **raft.settings_of(args))

    return read


def test_every_setting_has_a_variable(load: Load) -> None:
    named = {variable: NAMES[directive] for variable, directive in DIRECTIVES.items()}
    assert SETTINGS.keys() <= set(named.values())
    start = {"ADDRESS": "127.0.0.1:5010", "TLS_CERT_FILE": "a", "TLS_KEY_FILE": "b"}
    start["TLS_CA_CERT_FILE"] = "c"
    for variable, name in named.items():
        for text, value in [("True", True)] if name in SWITCHES else GOOD.get(name, [])[:1]:
            given = {**start, variable.removeprefix("PYRAFT_FAST_"): text}
            assert getattr(load(**given), name) == value, variable


def test_flags_override_variables_which_override_the_file(load: Load) -> None:
    Path("node.conf").write_text("bind 127.0.0.1\nport 7000\ntimeout 1\ndatabases 1\npriority 1")
    variables = {"TIMEOUT": "2", "DATABASES": "2", "PORT": "7010", "PROTECTED_MODE": "no"}
    settings = load("--databases", "3", CONFIG="node.conf", **variables)
    assert (settings.priority, settings.idle_seconds_max, settings.databases) == (1, 2, 3)
    assert (settings.addr, settings.protected) == ("127.0.0.1:7010", False)
    assert settings.binds == ["127.0.0.1"]
    assert load("-a", "127.0.0.1:7020", PORT="7010").port == 7020
    assert load("--requirepass", "word", REQUIREPASS_FILE="missing").password == "word"


@pytest.mark.parametrize("filed", ["requirepass filed", "requirepass-file missing"])
@pytest.mark.parametrize("variable", ["REQUIREPASS", "REQUIREPASS_FILE"])
@pytest.mark.parametrize("flag", ["--requirepass", "--requirepass-file"])
def test_passwords_follow_the_same_order(load: Load, filed: str, variable: str, flag: str) -> None:
    Path("node.conf").write_text(f"bind 127.0.0.1\n{filed}")
    for word in ("spring", "summer"):
        Path(f"{word}.txt").write_text(word)
    variables = {"CONFIG": "node.conf", variable: "spring" + ".txt" * ("FILE" in variable)}
    assert load(**variables).password == "spring"
    assert load(flag, "summer" + ".txt" * ("file" in flag), **variables).password == "summer"


@pytest.mark.parametrize("variable", ["REQUIREPASS", "CLUSTER_SECRET"])
def test_the_path_of_a_mounted_secret_is_no_secret(
    load: Load, capsys: pytest.CaptureFixture[str], tmp_path: Path, variable: str
) -> None:
    (mounted := tmp_path / "mounted").write_text("x" * 16)
    with pytest.raises(SystemExit, match="2"):
        load(**{variable: str(mounted)})
    assert f"PYRAFT_FAST_{variable}_FILE" in capsys.readouterr().err
    settings = load(**{f"{variable}_FILE": str(mounted)})
    assert str(mounted) in (settings.password_file, settings.cluster_secret_file)


def test_the_secret_follows_the_same_order(load: Load) -> None:
    Path("node.conf").write_text("bind 127.0.0.1\ncluster-secret-file filed")
    variables = {"CONFIG": "node.conf", "CLUSTER_SECRET": "x" * 16}
    settings = load(**variables)
    assert (settings.cluster_secret, settings.cluster_secret_file) == ("x" * 16, None)
    settings = load("--cluster-secret-file", "/flagged", **variables)
    assert (settings.cluster_secret, settings.cluster_secret_file) == (None, "/flagged")


def test_restrictions_in_variables_join_and_override_those_of_the_file(
    load: Load, tmp_path: Path
) -> None:
    Path("node.conf").write_text(
        "bind 127.0.0.1\nuser ann on >old +@all\nuser bob on >bob +@all\nrename-command keys list"
    )
    settings = load(
        CONFIG="node.conf",
        USER="default off\nann on >new +@all",
        USER_2="cy on >cy +@all ~*",
        RENAME_COMMAND='FLUSHALL ""',
        RENAME_COMMAND_1="KEYS find",
        ACL_PUBSUB_DEFAULT="allchannels",
    )
    with running(tmp_path, restrictions=settings.restrictions) as node, node.client() as client:
        assert client.ask("GET key").startswith("-NOAUTH")
        logins = ["ann old", "ann new", "bob bob", "cy cy"]
        assert [login for login in logins if client.ask(f"AUTH {login}") == "OK"] == logins[1:]
        assert "unknown command" in client.ask("FLUSHALL")
        assert "unknown command" in client.ask("list *")
        assert (client.ask("find *"), client.ask("PUBLISH news hello")) == ([], 0)


@pytest.mark.parametrize("service", ["", "TLS_", "ZOOKEEPER_", "SENTINEL_", "SHOP_2_HEADLESS_"])
def test_the_variables_of_kubernetes_and_docker_links_are_ignored(load: Load, service: str) -> None:
    links = {
        "SERVICE_HOST": "127.0.0.7", "SERVICE_PORT": "7000", "SERVICE_PORT_REDIS_TLS": "7000",
        "PORT": "tcp://127.0.0.7:7000", "PORT_7000_TCP": "tcp://127.0.0.7:7000",
        "PORT_7000_TCP_PROTO": "tcp", "PORT_7000_TCP_PORT": "7000",
        "PORT_53_UDP_ADDR": "127.0.0.7", "NAME": "/shop/pyraft-fast", "ENV_LANG": "C",
    }  # fmt: skip
    variables = {service + name: text for name, text in links.items()}
    assert load(**variables).for_consensus() == load().for_consensus()


def test_no_variable_that_the_repository_uses_is_refused() -> None:
    command = ["git", "grep", "-IhE", "PYRAFT_FAST_[A-Z]", "--", ":!tests/unit/config", ":!*.md"]
    lines = subprocess.run(command, cwd=ROOT, capture_output=True, text=True).stdout
    if not lines:
        pytest.skip("this is no checkout")
    used = {*re.findall(r"PYRAFT_FAST_\w+", lines)}
    used -= {name for name in used if name.endswith("_H")}  # the guards of C headers
    # The first two are examples in comments. A child removes the last before it reads settings.
    used -= {"PYRAFT_FAST_PASSWORD", "PYRAFT_FAST_ENV_LANG", "PYRAFT_FAST_PATH"}
    refuse_unknown(dict.fromkeys(used, "1"))


@pytest.mark.parametrize(
    ("variables", "said"),
    [
        ({"MAXMEMORY": "much"}, "PYRAFT_FAST_MAXMEMORY: argument must be"),
        ({"MEMBERS": ""}, "PYRAFT_FAST_MEMBERS is set but empty"),
        ({"FSYNC": "always", "APPENDFSYNC": "no"}, "set the same thing"),
        ({"REQUIREPASS": "a", "REQUIREPASS_FILE": "b"}, "set the same thing"),
        ({"ADDRESS": "127.0.0.1:5010", "PORT": "5020"}, "has another port"),
        ({"PORT": "0"}, "PYRAFT_FAST_PORT=0 needs a TLS port"),
        ({"EXPECT": "3"}, "(the environment sets PYRAFT_FAST_EXPECT)"),
        ({"REQUIREPAS": "sesame"}, "did you mean PYRAFT_FAST_REQUIREPASS?"),
        ({"requirepass": "sesame"}, "did you mean PYRAFT_FAST_REQUIREPASS?"),
        ({"PASSWORD": "sesame"}, "did you mean PYRAFT_FAST_REQUIREPASS?"),
        ({"SAVE": "60 1"}, "PYRAFT_FAST_SAVE is a setting of Redis"),
        ({"ENV_FILE": "sesame"}, "PYRAFT_FAST_ENV_FILE is not a setting"),
        ({"USER": "sesame"}, "PYRAFT_FAST_USER, line 1: give the user's rules"),
        ({"USER": "ann on >$SESAME"}, "PYRAFT_FAST_USER, line 1: user: the value has a placeh"),
        ({"ACL_PUBSUB_DEFAULT": "none"}, "is allchannels or resetchannels"),
        ({"DIR": '"/data"'}, "PYRAFT_FAST_DIR: the value still has its quotes"),
        ({"REQUIREPASS": "'sesame'"}, "PYRAFT_FAST_REQUIREPASS: the value still has its quotes"),
        ({"REQUIREPASS": '""'}, "still has its quotes"),
        ({"REQUIREPASS": "${sesame}"}, "PYRAFT_FAST_REQUIREPASS: the value has a placeholder"),
        ({"REQUIREPASS": "$(cat sesame)"}, "placeholder"),
        ({"CLUSTER_SECRET": "{{ .Values.sesame }}"}, "placeholder"),
        ({"DIR": "${DATA:-/data}/n1"}, "placeholder"),
        ({"DIR": "$HOME/data"}, "placeholder"),
        ({"NODE_ID": "node-$(POD_NAME)"}, "placeholder"),
    ],
)
def test_a_wrong_variable_is_named(
    load: Load, capsys: pytest.CaptureFixture[str], variables: dict[str, str], said: str
) -> None:
    with pytest.raises(SystemExit):
        load(**variables)
    error = capsys.readouterr().err
    assert said in error and "sesame" not in error


def test_all_unknown_variables_are_reported_at_once() -> None:
    names = ["PYRAFT_FAST_COLOUR", "PYRAFT_FAST_PASSWORD", "PYRAFT_FAST_SAVE"]
    with pytest.raises(ConfigError, match="{} is not.*{} is not.*{} is a setting".format(*names)):
        refuse_unknown(dict.fromkeys([*names, "PYRAFT_FAST_DIR"], "1"))


def test_the_prefix_counts_in_small_letters_too() -> None:
    with pytest.raises(ConfigError, match="did you mean PYRAFT_FAST_REQUIREPASS"):
        refuse_unknown({"pyraft_fast_requirepass": "sesame"})


@pytest.mark.parametrize("word", ["a$BC{d}", "$ecret", "it's", '"x', "$2b$12$AB", "x$(y)z", "{{7"])
def test_a_generated_password_may_have_any_character(load: Load, word: str) -> None:
    assert load(REQUIREPASS=word).password == load(f"--requirepass={word}").password == word


@pytest.mark.parametrize(("word", "is_real"), [("a${b}c", True), ('"abc"', True), ("${B}", False)])
def test_a_file_is_advised_only_for_a_password_that_it_may_hold(
    load: Load, capsys: pytest.CaptureFixture[str], word: str, is_real: bool
) -> None:
    with pytest.raises(SystemExit):
        load(REQUIREPASS=word)
    assert ("put it into a file" in capsys.readouterr().err) == is_real


def test_keyspace_events_are_no_placeholder(load: Load) -> None:
    assert load(NOTIFY_KEYSPACE_EVENTS="$KE").notify_events == "$KE"


@pytest.mark.parametrize("flag", ["--dir", "--requirepass", "-l", "-logfile", "--config"])
@pytest.mark.parametrize("value", ['"data"', "$(DATA)"])
def test_a_flag_is_judged_like_its_variable(
    load: Load, capsys: pytest.CaptureFixture[str], flag: str, value: str
) -> None:
    Path(value).mkdir()
    with pytest.raises(SystemExit):
        load(flag, value)
    said = capsys.readouterr().err
    assert f"argument {flag}: the value" in said and f"folder {Path(value).absolute()};" in said


@pytest.mark.usefixtures("load")
def test_a_web_servers_flags_must_not_keep_their_quotes(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NODE", '"-i 1 -a 127.0.0.1:5010"')
    with pytest.raises(ConfigError, match="NODE still has its quotes"):
        raft.make_default_node(variable="NODE")


@pytest.mark.parametrize("variables", [{"MEMBERS": "127.0.0.1:5020"}, {"CONFIG": "node.conf"}])
def test_a_node_for_looking_into_a_backup_joins_no_cluster_by_accident(
    load: Load, capsys: pytest.CaptureFixture[str], variables: dict[str, str]
) -> None:
    Path("node.conf").write_text("address 127.0.0.1:5010\nmembers 127.0.0.1:5020")
    flags = ["-i", "1", "-a", "127.0.0.1:6010", "-l", "backup"]
    with pytest.raises(SystemExit):
        load(*flags, **variables)
    assert f"the cluster that PYRAFT_FAST_{next(iter(variables))} names" in capsys.readouterr().err
    assert not load(*flags, "--drill", **variables).ensemble
    assert load(*flags, "-e", "127.0.0.1:5020", **variables).ensemble
    assert load("-l", "backup", ADDRESS="127.0.0.1:5010", **variables).ensemble
    record_origin("backup", Settings("1", "127.0.0.1:6010"))
    Path(names.segment_name("1", 1)).touch()  # a member with a leftover -l
    assert load(*flags, **variables).ensemble


@pytest.mark.usefixtures("load")
def test_check_names_the_variables_and_reads_the_backup(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    monkeypatch.setattr(cli.gc, "set_threshold", lambda *_: None)
    monkeypatch.setenv("PYRAFT_FAST_TIMEOUT", "5")
    assert cli.main(["--check"]) == 0
    assert capsys.readouterr().out.startswith("variables: PYRAFT_FAST_TIMEOUT\n")
    Path("backup").write_text("no backup")
    assert cli.main(["--check", "-l", "backup"]) == 1
    assert "backup is not a snapshot" in capsys.readouterr().err


def test_a_node_of_dev_joins_no_cluster_that_the_environment_names(
    load: Load, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv(SOURCES_VARIABLE, os.path.abspath("sources"))
    assert not load("-a", "127.0.0.1:5010", MEMBERS="127.0.0.1:7000").ensemble
    assert "`dev` ignores PYRAFT_FAST_MEMBERS" in caplog.text


@pytest.mark.usefixtures("load")
def test_a_web_servers_node_needs_no_flags_beside_them(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.delenv("NODE", raising=False)
    monkeypatch.setenv("PYRAFT_FAST_ADDRESS", "127.0.0.1:7000")
    assert raft.make_default_node(variable="NODE").addr == "127.0.0.1:7000"
