"""Monitors that were made for Redis learn of a full disk from the AOF's status."""

from pathlib import Path

from pyraft_fast._commands.admin.info import do_info
from tests.unit.server.fake import running, service


def test_a_full_disk_shows_as_a_failed_aof_write(tmp_path: Path) -> None:
    with running(tmp_path) as node:

        def shown(is_disk_full: bool) -> str:
            service(node).status["is_disk_full"] = is_disk_full
            return do_info(node, ["info", "persistence"])

        assert "aof_last_write_status:ok" in node.in_loop(lambda: shown(False))
        assert "aof_last_write_status:err" in node.in_loop(lambda: shown(True))
