"""Checks the Dockerfile by reading it and by repeating the steps of its build stage.

No container engine is needed.
"""

import io
import json
import shlex
import subprocess
from contextlib import redirect_stdout
from pathlib import Path

import pytest

from pyraft_fast import cli
from pyraft_fast._config.files.directives import read_configuration
from pyraft_fast.errors import ConfigError
from tests import ROOT
from tests.support.deployment import steps


def test_the_image_has_two_slim_stages_a_non_root_user_and_a_volume() -> None:
    kinds = [kind for kind, _ in steps()]
    bases = [rest for kind, rest in steps() if kind == "FROM"]
    assert len(bases) == 2
    assert all("-slim" in base for base in bases)
    last = kinds[len(kinds) - 1 - kinds[::-1].index("FROM") :]
    assert "USER" in last
    assert ("VOLUME", "/data") in steps()
    assert dict(steps())["USER"] == "raft"
    assert last.index("USER") < last.index("ENTRYPOINT")


def through_entrypoint(words: list[str], folder: Path) -> list[str]:
    """The arguments that `pyraft-fast` gets when a container runs with `words`."""
    (folder / "pyraft-fast").write_text("#!/bin/sh\nprintf '%s\\n' \"$@\"\n")
    (folder / "pyraft-fast").chmod(0o755)
    command = [*json.loads(dict(steps())["ENTRYPOINT"]), *words]
    return subprocess.check_output(command, env={"PATH": f"{folder}:/bin"}, text=True).splitlines()


@pytest.mark.parametrize("words", [["status"], ["state", "orders", "a b"], ["backup", "-h"]])
def test_entrypoint_passes_commands_on_unchanged(words: list[str], tmp_path: Path) -> None:
    assert through_entrypoint(words, tmp_path) == words


@pytest.mark.parametrize("words", [[], ["/redis.conf"], ["redis.conf", "-i", "a b"], ["-i", "2"]])
def test_entrypoint_starts_nodes_in_the_volume(words: list[str], tmp_path: Path) -> None:
    assert through_entrypoint(words, tmp_path) == [
        "--default-dir",
        "/data",
        "--default-address",
        ":5010",
        *words,
    ]


def test_entrypoint_takes_the_same_flags_as_the_command(tmp_path: Path) -> None:
    words = through_entrypoint(json.loads(dict(steps())["CMD"]), tmp_path)
    assert str(tmp_path / "data") in check(words, tmp_path)


def check(words: list[str], folder: Path) -> str:
    """What `--check` says of an entry point's arguments, with /data moved into `folder`."""
    moved = [str(folder / "data") if word == "/data" else word for word in words]
    with redirect_stdout(io.StringIO()) as out:
        assert cli.main([*moved, "--check"]) == 0
    return out.getvalue()


@pytest.mark.parametrize(
    ("line", "existing", "chosen", "warning"),
    [
        ("", "data/other", "data", ""),
        ("dir ./", "data/raft_1_0000000001.log", "data", ""),
        ("dir {}/volume", "data/other", "volume", ""),
        ("dir {}/volume", "volume/raft_1_0000000001.log", "volume", ""),
        ("dir {}/volume", "data/raft_1_0000000001.log", "data", "data are in"),
        ("dir {}/volume", "data/group-1/raft_1_0000000001.log", "data", "data are in"),
        ("dir /not-mounted/redis", "data/other", "data", "no volume is mounted"),
    ],
)
def test_the_files_dir_is_used_unless_that_would_lose_data(
    tmp_path: Path, line: str, existing: str, chosen: str, warning: str
) -> None:
    for name in ("data/group-1", "volume"):
        (tmp_path / name).mkdir(parents=True)
    (tmp_path / existing).touch()
    (file := tmp_path / "redis.conf").write_text(f"bind 127.0.0.1\n{line.format(tmp_path)}")
    found = read_configuration(str(file), {}, str(tmp_path / "data"))
    assert found.values["folder"] == str(tmp_path / chosen)
    assert [warning in text for text in found.warnings] == [True] * bool(warning)


def test_data_that_are_not_on_the_mounted_volume_must_move(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr("os.path.ismount", lambda path: path.name == "volume")
    (tmp_path / "data").mkdir()
    (tmp_path / "data" / "raft_1_0000000001.log").touch()
    (file := tmp_path / "redis.conf").write_text(f"bind 127.0.0.1\ndir {tmp_path}/volume/redis")
    with pytest.raises(ConfigError, match="Move them there"):
        read_configuration(str(file), {}, str(tmp_path / "data"))


def test_data_in_both_folders_need_a_flag(
    tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    for name in ("data", "volume"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "raft_1_0000000001.log").touch()
    (file := tmp_path / "redis.conf").write_text(f"bind 127.0.0.1\ndir {tmp_path}/volume")
    words = through_entrypoint([str(file)], tmp_path)
    with pytest.raises(SystemExit):
        check(words, tmp_path)
    assert f"both {tmp_path}/volume and {tmp_path}/data" in capsys.readouterr().err
    assert f"{tmp_path}/volume" in check([*words, "--dir", f"{tmp_path}/volume"], tmp_path)


def test_another_container_with_the_same_volume_is_the_same_node(tmp_path: Path) -> None:
    words = through_entrypoint(json.loads(dict(steps())["CMD"]), tmp_path)
    assert "ok: node 1 at " in check(words, tmp_path)


def test_variables_override_the_default_command(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    words = through_entrypoint(json.loads(dict(steps())["CMD"]), tmp_path)
    monkeypatch.setenv("PYRAFT_FAST_ADDRESS", "127.0.0.1:5020")
    monkeypatch.setenv("PYRAFT_FAST_MEMBERS", "127.0.0.1:5010")
    assert "ok: node 127.0.0.1:5020 at 127.0.0.1:5020" in check(words, tmp_path)


def test_copied_files_are_not_hidden_by_dockerignore() -> None:
    allowed = {
        line[1:] for line in (ROOT / ".dockerignore").read_text().split() if line.startswith("!")
    }
    for kind, rest in steps():
        words = shlex.split(rest)
        if kind == "COPY" and not words[0].startswith("--from"):
            for name in words[:-1]:
                assert name in allowed, name
