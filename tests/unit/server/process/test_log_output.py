"""Log lines never block a node, and a client's text stays text in the log, INFO and metrics."""

import io
import logging
import os
import pty
import socket
import tty
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._node.log_format import LineFormatter
from pyraft_fast._server.process import log_output
from pyraft_fast._server.web.metrics import expose
from pyraft_fast.errors import RaftException
from tests.unit.server.fake import running


def terminal() -> tuple[int, int]:
    ends = pty.openpty()
    tty.setraw(ends[1])
    return ends


def sockets() -> list[int]:
    return [end.detach() for end in socket.socketpair()]


@pytest.mark.parametrize("make", [os.pipe, sockets, terminal])
def test_a_stalled_reader_costs_only_the_lines_that_do_not_fit(make: Any) -> None:
    reading, writing = make()
    count = 2 * log_output.BACKLOG_BYTES_MAX // 200
    with open(reading, "rb") as reader, io.TextIOWrapper(io.FileIO(writing, "w")) as stream:
        handler = log_output.handler_for(stream)
        for number in range(count):
            handler.handle(logging.makeLogRecord({"msg": f"{number:0199}"}))
        kept = 0
        while (line := reader.readline()) == b"%0199d\n" % kept:
            kept += 1
        assert kept * 200 >= log_output.BACKLOG_BYTES_MAX
        assert line.decode().startswith(f"{count - kept:,} log lines were dropped")
        handler.handle(logging.makeLogRecord({"msg": "back"}))
        assert reader.readline() == b"back\n"


def test_no_text_can_pass_for_a_log_line() -> None:
    text = "a\n[ERROR] b\r[ERROR] c\u2028[ERROR] \x1b[2J\udce9"
    error = ValueError(text)
    record = logging.LogRecord("x", logging.INFO, "", 0, text, (), (ValueError, error, None))
    first, *rest = LineFormatter().format(record).encode().decode().splitlines()
    assert first.startswith("[INFO]") and rest
    assert all(line.startswith("  ") and line.isprintable() for line in rest)


def test_error_codes_make_no_fields_in_info_and_do_not_break_metrics(tmp_path: Path) -> None:
    def refuse(node: Any, words: list[str]) -> None:
        raise type("Refused", (RaftException,), {"code": words[1]})("refused")

    with running(tmp_path) as node:
        node.worker.handler["refuse"] = [refuse, "r", 1, 1]
        for code in ("A\r\nrole:master", "CAF\udcc9", "ann@example.com", "SOLD_OUT"):
            with pytest.raises(RaftException, match="refused"):
                node.engine.calls.submit(["refuse", code]).get()
        _, *lines = str(node.engine.calls.submit(["info", "errorstats"]).get()).splitlines()
        assert lines == ["errorstat_ERR:count=3", "errorstat_SOLD_OUT:count=1"]
        body, _ = expose({**node.engine.status.observe().get(), "age": 0.0}, "")
        assert body.count(b"\npyraft_errors_total{") == 2


def test_a_log_file_that_was_renamed_is_made_again(tmp_path: Path) -> None:
    file = tmp_path / "server.log"
    handler = log_output.file_handler(str(file))
    for text in ("before", "after"):
        handler.emit(logging.makeLogRecord({"msg": text}))
        assert file.rename(tmp_path / text).read_text() == f"{text}\n"
    handler.close()
