"""A job that sends SAVE and copies Redis' last file must not seem to work."""

from pathlib import Path

import pytest

from pyraft_fast import raft
from tests.unit.server.fake import running


@pytest.mark.parametrize(
    ("command", "directive"),
    [("SAVE", "dbfilename"), ("BGSAVE", "dbfilename"), ("BGREWRITEAOF", "appenddirname")],
)
def test_saving_is_refused_until_the_file_of_redis_is_moved(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, directive: str
) -> None:
    monkeypatch.setattr("pyraft_fast._node.command_line.configure_logging", lambda *_: None)
    (file := tmp_path / "redis.conf").write_text(f"bind 127.0.0.1\n{directive} shop")
    (stale := tmp_path / "shop").touch()
    configured = raft.make_default_node(argv=["--config", str(file), "--dir", str(tmp_path)])
    with running(tmp_path) as node, node.client() as client:
        node.settings.redis_files = configured.settings.redis_files
        assert client.ask(command).startswith(f"-ERR {command} does not update {stale},")
        assert not client.ask("SET a 1", "CHECKPOINT")[1].startswith("-")
        stale.rename(tmp_path / "moved")
        assert not client.ask("SET a 2", command)[1].startswith("-")


def test_a_dump_that_no_configuration_names_gets_a_warning(tmp_path: Path) -> None:
    (tmp_path / "dump.rdb").touch()
    with running(tmp_path) as node, node.client() as client:
        assert not client.ask("SET a 1", "SAVE")[1].startswith("-")
        assert any("SAVE does not update" in line for line in node.lines)
