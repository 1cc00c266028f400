"""A program and its node share a parser, and each keeps its own values."""

import argparse
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast import raft
from pyraft_fast._config.settings import SETTINGS
from pyraft_fast._node.arguments import PUBLISHED, RESERVED, own_arguments
from pyraft_fast._output.development import SOURCES_VARIABLE
from pyraft_fast._server.groups.launcher import launch
from pyraft_fast._storage import names
from pyraft_fast.errors import ConfigError


@pytest.fixture(autouse=True)
def _in_empty_folder(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)


def parser_with(flag: str, **options: Any) -> argparse.ArgumentParser:
    parser = argparse.ArgumentParser()
    parser.add_argument(flag, **options)
    return parser


def test_no_flag_or_name_of_the_program_changes_a_setting() -> None:
    plain = raft.settings_of(raft.parse_default_args(argparse.ArgumentParser(), []))
    flags = {setting.flag for setting in SETTINGS.values()} - {"-i", "-a", "-e"}
    flags |= {"--config", "--version", "-l", "-loglevel", "-logfile"}
    cases = [(flag, "mine") for flag in flags]
    cases += [("--mine", name) for name in PUBLISHED.values() if name not in RESERVED]
    for flag, dest in cases:
        args = raft.parse_default_args(parser_with(flag, dest=dest), [flag, "photos"])
        own = own_arguments(args)
        assert (getattr(args, dest), raft.settings_of(args)) == ("photos", plain), (flag, dest)
        assert (own.load, own.logfile, own.raft_config) == (None, None, None)


@pytest.mark.parametrize("order", [1, -1])
def test_each_flag_keeps_its_value(order: int) -> None:
    node = raft.make_default_node(parser_with("--folder"), ["--folder=photos", "--dir=n1"][::order])
    assert (node.args.folder, Path(node.settings.folder).name) == ("photos", "n1")


def test_a_subcommand_keeps_its_flags_too() -> None:
    parser = argparse.ArgumentParser()
    parser.add_subparsers().add_parser("index").add_argument("--folder")
    node = raft.make_default_node(parser, ["--dir", "n1", "index", "--folder", "photos"])
    assert (node.args.folder, Path(node.settings.folder).name) == ("photos", "n1")


def test_a_setting_whose_flag_is_taken_comes_from_a_variable_or_a_file(
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    Path("node.conf").write_text("bind 127.0.0.1\ntimeout 9")
    monkeypatch.setenv("PYRAFT_FAST_DIR", "n1")
    parser = parser_with("--dir")
    parser.add_argument("--timeout")
    node = raft.make_default_node(parser, ["--dir=public", "--timeout=x", "--config=node.conf"])
    assert (node.args.dir, node.args.timeout) == ("public", "x")
    assert (Path(node.settings.folder).name, node.settings.idle_seconds_max) == ("n1", 9)


def test_a_program_may_change_a_parsed_setting() -> None:
    args = raft.parse_default_args(argparse.ArgumentParser(), ["--dir", "n1"])
    args.folder += "/raft"
    assert raft.settings_of(args)["folder"] == "n1/raft"


@pytest.mark.parametrize(
    ("flag", "said"),
    [
        ("-i", "needs the flag -i; rename"),
        ("--addr", "argument --addr is stored as `addr`"),
        ("--dir", "needs the flag --dir under `dev`"),
    ],
)
def test_a_flag_that_the_node_cannot_spare_is_named(
    monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str], flag: str, said: str
) -> None:
    monkeypatch.setenv(SOURCES_VARIABLE, str(Path("sources").absolute()))
    with pytest.raises(SystemExit):
        raft.parse_default_args(parser_with(flag), [])
    assert said in capsys.readouterr().err


def test_groups_name_a_flag_that_they_cannot_spare() -> None:
    args = raft.parse_default_args(parser_with("--dir"), ["--groups", "2"])
    with pytest.raises(ConfigError, match="--groups needs --dir"):
        launch([], own_arguments(args))


def test_a_node_does_not_start_empty_beside_its_data_in_the_programs_folder(
    capsys: pytest.CaptureFixture[str],
) -> None:
    Path("photos").mkdir()
    Path("photos", names.segment_name("1", 1)).touch()
    flags = ["-i", "1", "--folder", "photos"]
    with pytest.raises(SystemExit):
        raft.parse_default_args(parser_with("--folder"), flags)
    assert "start it with --dir photos" in capsys.readouterr().err
    raft.parse_default_args(parser_with("--folder"), [*flags, "--dir", "photos"])
