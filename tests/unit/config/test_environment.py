"""Every setting can come from an environment variable."""

import os
from collections.abc import Callable
from pathlib import Path

import pytest

from pyraft_fast import raft
from pyraft_fast._config.files.environment import SECRETS, VARIABLES
from pyraft_fast._config.flags import FlagParser
from pyraft_fast._config.settings import SETTINGS, Settings
from pyraft_fast._output.development import SOURCES_VARIABLE
from tests.support.setting_values import GOOD, SWITCHES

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
    names = {**VARIABLES, **{variable: name for variable, (name, _) in SECRETS.items()}}
    assert SETTINGS.keys() <= set(names.values())
    start = {"ADDRESS": "127.0.0.1:5010", "TLS_CERT_FILE": "a", "TLS_KEY_FILE": "b"}
    start["TLS_CA_CERT_FILE"] = "c"
    for variable, name in names.items():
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


def test_a_file_still_overrides_the_passwords_variable_and_says_so(
    load: Load, caplog: pytest.LogCaptureFixture
) -> None:
    Path("node.conf").write_text("bind 127.0.0.1\nrequirepass filed")
    assert load(CONFIG="node.conf", REQUIREPASS="other").password == "filed"
    assert "the file overrides PYRAFT_FAST_REQUIREPASS" in caplog.text


def test_the_variables_of_kubernetes_services_are_ignored(
    load: Load, caplog: pytest.LogCaptureFixture
) -> None:
    links = {}
    for service in ("", "TLS_", "ZOOKEEPER_", "NODES_", "HTTP_"):
        links |= {f"{service}{end}": "tcp://127.0.0.7:7000" for end in ("PORT", "PORT_7000_TCP")}
        links |= {f"{service}SERVICE_HOST": "127.0.0.7", f"{service}SERVICE_PORT": "7000"}
    assert load(**links).for_consensus() == load().for_consensus()
    assert not caplog.messages


@pytest.mark.parametrize(
    ("variables", "said"),
    [
        ({"MAXMEMORY": "much"}, "PYRAFT_FAST_MAXMEMORY: argument must be"),
        ({"MEMBERS": ""}, "PYRAFT_FAST_MEMBERS is set but empty"),
        ({"FSYNC": "always", "APPENDFSYNC": "no"}, "set the same thing"),
        ({"REQUIREPASS": "a", "REQUIREPASS_FILE": "b"}, "set the same thing"),
        ({"ADDRESS": "127.0.0.1:5010", "PORT": "5020"}, "has another port"),
    ],
)
def test_a_wrong_variable_is_named(
    load: Load, capsys: pytest.CaptureFixture[str], variables: dict[str, str], said: str
) -> None:
    with pytest.raises(SystemExit):
        load(**variables)
    assert said in capsys.readouterr().err


@pytest.mark.parametrize("name", ["REQUIREPAS", "PASSWORD"])
def test_a_misspelt_variable_gets_a_suggestion(
    load: Load, caplog: pytest.LogCaptureFixture, name: str
) -> None:
    load(**{name: "sesame"})
    (warning,) = caplog.messages
    assert warning.endswith("did you mean PYRAFT_FAST_REQUIREPASS?")
    assert "sesame" not in warning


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
