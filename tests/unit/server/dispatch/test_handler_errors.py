"""Errors that a handler causes name that handler."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest

from pyraft_fast._base.limits import NESTING_MAX, REPLY_BYTES_MAX
from pyraft_fast._commands.noop import idle
from pyraft_fast.future import Future
from tests.support.samples import sample
from tests.unit.server.fake import running


class Thing:
    """A value that RESP cannot represent."""


def nested() -> Any:
    value: list[Any] = []
    for _ in range(NESTING_MAX + 1):
        value = [value]
    return value


DEEP = f"reply is nested deeper than {NESTING_MAX}"
ANSWERS: dict[str, tuple[Callable[[], Any], Any]] = {
    "thing": (Thing, "-ERR handler 'thing' returned a Thing, which has no RESP form"),
    "class": (lambda: Thing, "-ERR handler 'class' returned a type, which has no RESP form"),
    "list": (lambda: [1, Thing()], [1, "-ERR handler 'list' returned a Thing, which has no RESP "
                                    "form"]),
    "map": (lambda: {"a": Thing()}, ["a", "-ERR handler 'map' returned a Thing, which has no RESP "
                                          "form"]),
    "deep": (nested, f"-ERR handler 'deep' returned a list that cannot be sent: {DEEP}"),
    "lone": (lambda: "\ud800", "\ufffd"),  # the encoder replaces half an emoji
    "long": (lambda: ["x" * (REPLY_BYTES_MAX // 4)] * 5,
             f"-ERR a reply has at most {REPLY_BYTES_MAX} bytes, and that of 'long' is longer"),
    "last": (lambda: {"quit_after_send": Thing()},
             "-ERR handler 'last' returned a Thing, which has no RESP form"),
    "wrong": (lambda: 1 / 0, "-ERR handler 'wrong' failed: ZeroDivisionError: division by zero"),
}  # fmt: skip


@pytest.mark.parametrize("flags", sample(1, ["we", "r", "a"]))
@pytest.mark.parametrize("name", ANSWERS)
def test_an_answer_without_form_names_its_handler(tmp_path: Path, name: str, flags: str) -> None:
    make, want = ANSWERS[name]
    if flags == "we" and name not in ("wrong", "lone"):
        remark = "; the write has happened"
        want = want + remark if isinstance(want, str) else [want[0], want[1] + remark]
    with running(tmp_path, digests="all") as node, node.client() as client:
        node.worker.handler[name] = [lambda node, words: make(), flags, 0, 0]
        assert client.ask(name) == want
        if name != "last":
            assert client.ask("HELLO 3", name.upper(), "PING")[1:] == [want, "PONG"]


def test_a_read_between_writes_names_its_handler_in_an_encoding_error(tmp_path: Path) -> None:
    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["look"] = [lambda node, words: Thing(), "r", 0, 0]
        node.worker.handler["put"] = [lambda node, words: Thing(), "we", 0, 0]
        told = client.ask("SET k 1", "LOOK", "PUT", "GET k")
        assert [line.split("'")[1] for line in told[1:3]] == ["look", "put"]
        assert [line.endswith("; the write has happened") for line in told[1:3]] == [False, True]
        assert client.ask("MULTI", "PUT", "EXEC")[-1][0].endswith("the write has happened")
        retried = client.ask(f"RAFT.ONCE session 1 {node.log.time_ms + 30_000} PUT")
        assert retried.endswith("the write has happened")
        assert (told[0], told[3]) == ("OK", "1")


def test_a_no_op_write_names_its_handler_in_an_encoding_error(tmp_path: Path) -> None:
    @idle(lambda node, words: Thing())
    def do_take(node: Any, words: Any) -> Any:
        raise AssertionError("it goes through the log")

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["take"] = [do_take, "we", 0, 0]
        client.ask("TAKE")  # the agreement on it clears the cache
        client.ask("TAKE")
        node.in_loop(lambda: setattr(rows(node)["TAKE"], "noop_score", 40))
        assert client.ask("TAKE").startswith("-ERR handler 'take' returned a Thing, which has no")


def rows(node: Any) -> Any:
    return node.engine.thread.service.front.dispatch_table.known


def test_a_deferred_reply_names_its_handler_in_an_encoding_error(tmp_path: Path) -> None:
    futures: list[Future] = []

    def do_later(node: Any, words: Any) -> Future:
        futures.append(Future())
        return futures[-1]

    def do_now(node: Any, words: Any) -> Future:
        done = Future()
        done.set(Thing())
        return done

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["later"] = [do_later, "a", 0, 0]
        node.worker.handler["now"] = [do_now, "a", 0, 0]
        client.send("LATER", "NOW", "PING")
        node.in_loop(lambda: None)
        while not futures:
            node.in_loop(lambda: None)
        futures[0].set(Thing())
        told = [client.reply() for _ in range(3)]
        assert [line.split("'")[1] for line in told[:2]] == ["later", "now"]
        assert told[2] == "PONG"


def test_a_check_for_idleness_cannot_change_the_command(tmp_path: Path) -> None:
    def drop_last_word(node: Any, words: Any) -> Any:
        words.pop()
        return NotImplemented

    @idle(drop_last_word)
    def do_take(node: Any, words: Any) -> Any:
        return words[1:]

    with running(tmp_path) as node, node.client() as client:
        node.worker.handler["take"] = [do_take, "we", 0, 0]
        assert [client.ask("TAKE van") for _ in range(3)] == [["van"]] * 3
