"""An exception of a command keeps its class, attributes and traceback, whoever the caller is."""

import asyncio
import errno
import json
import pickle
import sys
import traceback
from collections.abc import Callable, Iterator
from decimal import Decimal
from typing import Any

import pytest

from pyraft_fast import Node, errors
from pyraft_fast._calling.failures import OURS, failure_of, failures_with
from pyraft_fast._config.address import parse_address
from pyraft_fast._native._resp import encode_command
from pyraft_fast.client import Client
from pyraft_fast.client._rules import DETAILS
from pyraft_fast.client._server_connection import ServerConnection
from pyraft_fast.errors import CommandError, HandlerError, ReplyError, Unavailable
from pyraft_fast.protocol._failures import CODE, details_of
from pyraft_fast.testing import Cluster
from tests.e2e.cluster import free_port
from tests.unit.client.raising import Closed, Final, Frozen, Full, Overdrawn, Raiser, fail
from tests.unit.client.ways import WAYS, second_worker

Call = Callable[[str], Any]


@pytest.fixture(scope="module")
def node(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Node]:
    folder = tmp_path_factory.mktemp("raiser")
    made = Node("1", f"127.0.0.1:{free_port()}", folder=folder, machines=[Raiser])
    made.is_shared = True
    with made as running:
        yield running


@pytest.fixture(
    scope="module",
    params=[
        f"{way} {name}"
        for way in ("sync", "await", "retrying", "test", "worker", *WAYS)
        for name in ("change", "look")
    ],
)
def call(node: Node, request: pytest.FixtureRequest) -> Iterator[Call]:
    way, name = request.param.split()
    if way in WAYS:
        with WAYS[way](node.addr) as client:
            yield lambda how: client.call(Raiser, name, how)
    elif way == "worker":
        with second_worker(node) as worker:
            yield getattr(worker.sync[Raiser], name)
    elif way == "await":
        yield lambda how: asyncio.run(getattr(node[Raiser], name)(how))
    elif way == "test":
        yield getattr(Cluster(nodes=1)[Raiser], name)
    else:
        yield getattr((node if way == "sync" else node.retrying()).sync[Raiser], name)


def caught(call: Call, how: str) -> Any:
    with pytest.raises(errors.RaftException) as raised:
        call(how)
    return raised.value


def printed(error: BaseException) -> str:
    return "".join(traceback.format_exception(error))


def test_an_exception_is_caught_as_itself_and_as_a_handler_error(call: Call) -> None:
    kinds = {
        "value": ValueError, "key": KeyError, "own": Overdrawn, "file": FileNotFoundError,
        "timeout": TimeoutError, "frozen": Frozen, "json": json.JSONDecodeError,
        "long": ValueError,
    }  # fmt: skip
    for how, kind in kinds.items():
        error = caught(call, how)
        assert isinstance(error, kind) and isinstance(error, HandlerError), how
        assert not isinstance(error, Unavailable) and error
        assert error.wire().startswith("ERR handler 'raiser.")
        assert f"' failed: {kind.__name__}: " in error.wire()
        assert error.__notes__[-1].startswith("raised by handler 'raiser.")


@pytest.mark.parametrize("how", ["value", "key", "own", "file", "frozen"])
def test_an_exception_reads_as_its_author_wrote_it(call: Call, how: str) -> None:
    with pytest.raises(Exception) as raised:
        fail(how)
    error = caught(call, how)
    for one in (error, pickle.loads(pickle.dumps(error))):
        assert isinstance(one, raised.type) and isinstance(one, HandlerError)
        assert (str(one), one.args) == (str(raised.value), raised.value.args)
        assert repr(one) == BaseException.__repr__(raised.value)


def test_only_foreign_exceptions_count_as_failures(node: Node, caplog: Any) -> None:
    failures = node.engine.thread.service.replica.agreement.dispatch_table.failures
    failures.clear()
    caught(node.sync[Raiser].change, "own")
    assert not failures and "failed" not in caplog.text
    caught(node.sync[Raiser].change, "key")
    assert failures == {"raiser.change": 1}


def test_an_exception_keeps_its_attributes(call: Call) -> None:
    assert caught(call, "value").args == ("too much", 5)
    assert caught(call, "key").args == ("ann",)
    own = caught(call, "own")
    assert (own.account, own.missing, own.code) == ("ann", Decimal("1.50"), 402)
    assert own.tried == {"at": (1, 2), "with": [b"\xff", None]}
    missing = caught(call, "file")
    assert (missing.errno, missing.filename) == (errno.ENOENT, "a.txt")
    assert caught(call, "frozen").days == 3
    assert caught(call, "full").seats == 7


def test_the_traceback_leads_to_the_line(call: Call) -> None:
    for how in ("value", "own", "full", "closed"):
        assert 'raising.py", line' in printed(caught(call, how)), how
        assert "in fail" in printed(caught(call, how)), how


def test_our_own_kind_of_error_keeps_its_class_without_a_code(call: Call) -> None:
    error = caught(call, "closed")
    assert isinstance(error, Closed) and str(error) == "on Sundays"
    assert type(caught(call, "full")) is Full


def test_a_class_that_cannot_be_raised_gives_way_to_its_base(call: Call) -> None:
    final = caught(call, "final")
    assert isinstance(final, LookupError) and not isinstance(final, Final)
    for how in ("stop", "exit"):  # they would end the caller's generator, or its process
        error = caught(call, how)
        assert isinstance(error, HandlerError)
        assert not isinstance(error, (StopIteration, SystemExit))


def test_the_traceback_of_a_call_inside_the_node_ends_in_the_command(node: Node) -> None:
    error = caught(node.sync[Raiser].change, "key")
    assert [one.name for one in traceback.extract_tb(error.__traceback__)[-2:]] == [
        "change",
        "fail",
    ]
    assert type(error.__cause__) is KeyError
    returned = node.request("raiser.change", "key")
    assert isinstance(returned, KeyError) and not returned


def test_a_handler_sees_a_plain_handler_error_as_on_earlier_releases(node: Node) -> None:
    def peek(node: Node, words: list[str]) -> str:
        return type(node.request("raiser.look", "key")).__name__

    node.worker.handler["peek"] = [peek, "r", 0, 0]
    assert node.request("peek") == "HandlerError"


def test_a_client_still_raises_a_command_error(node: Node) -> None:
    with Client(node.addr) as client:
        for how in ("key", "closed"):
            assert isinstance(caught(client[Raiser].change, how), CommandError)


def ask(node: Node, *commands: list[Any]) -> Any:
    """The last reply on a new connection."""
    line = ServerConnection(parse_address(node.addr), 30)
    try:
        line.send(b"".join(map(encode_command, [["HELLO", 3], *commands])))
        return line.receive(len(commands) + 1)[-1]
    finally:
        line.close()


def test_a_repeated_write_has_details_only_for_those_who_ask(node: Node) -> None:
    once = ["RAFT.ONCE", "s", 1, node.request("raft.clock") + 60_000, "raiser.change", "own"]
    line = "ERR handler 'raiser.change' failed: Overdrawn: ann lacks 1.50"
    assert str(ask(node, once)) == str(ask(node, once)) == line
    error: Any = failure_of(ask(node, DETAILS, once), OURS)
    assert isinstance(error, Overdrawn) and error.missing == Decimal("1.50")
    assert node.store.databases.enter("sessions.answers").data["s"] == f"-{line}\r\n".encode()


@pytest.mark.parametrize("command", ["look", "change"])
@pytest.mark.parametrize("is_typed", [False, True])
def test_a_restricted_user_gets_all_but_the_traceback(node: Node, command, is_typed) -> None:
    assert ask(node, ["ACL", "SETUSER", "ann", "on", ">pw", "+@all", "-@admin", "~*"]) == "OK"

    def raised(**login: str) -> Exception:
        with (
            Client(f"127.0.0.1:{node.engine.port}", **login) as client,
            pytest.raises(Overdrawn) as caught,
        ):
            if is_typed:
                getattr(client[Raiser], command)("own")
            else:
                client.command(f"raiser.{command}", "own")
        return caught.value

    full, restricted = raised(), raised(user="ann", password="pw")
    assert (restricted.args, vars(restricted)) == (full.args, vars(full))
    assert "raising.py" in str(full.__cause__)
    assert restricted.__cause__ is None


def test_without_details_the_class_is_found_by_its_name() -> None:
    def read(name: str, *own: type[Exception], module: str = "") -> Any:
        return failure_of(
            ReplyError(f"ERR handler 'x' failed: {name}: no"), failures_with(own), module
        )

    assert isinstance(read("KeyError"), KeyError)
    assert isinstance(read("Overdrawn", module=Raiser.__module__), Overdrawn)
    assert isinstance(read("Overdrawn", Overdrawn), Overdrawn)
    for name in ("Overdrawn", "KeyboardInterrupt", "open", "dict"):
        assert type(read(name)).__mro__[1:3] == (HandlerError, CommandError)


@pytest.mark.parametrize(
    "classes", [[["this", "Zen"]], [["os", "system"]], [["builtins", "SystemExit"]]]
)
def test_details_import_and_call_nothing(classes: Any) -> None:
    details = {
        "line": "ERR handler 'x' failed: Zen: no", "classes": classes, "args": ["tuple", []],
        "attributes": {"__class__": ["", 1], "wire": ["", 1]}, "frames": [],
    }  # fmt: skip
    error = failure_of(ReplyError(f"{CODE} {json.dumps(details)}"), OURS)
    assert type(error).__name__ == "HandlerFailed" and error.wire() == details["line"]
    assert "this" not in sys.modules


class Refused(errors.RaftException):
    code = "TWICE"


class RefusedEarlier(errors.RaftException):
    code = "TWICE"


@pytest.mark.parametrize("kind", [Refused, RefusedEarlier])
def test_details_tell_two_classes_with_one_code_apart(kind: Any) -> None:
    error = failure_of(ReplyError(details_of(kind("no"))), OURS, is_own_program=True)
    assert isinstance(error, kind)


@pytest.mark.parametrize("text", ["", "{", "[]", '{"line": 1}', "[" * 5000])
def test_malformed_details_stay_a_reply_error(text: str) -> None:
    assert type(failure_of(ReplyError(f"{CODE} {text}"), OURS)) is ReplyError


def test_only_errors_of_the_cluster_mean_that_it_is_unavailable() -> None:
    codes = {code for code, kind in OURS.items() if issubclass(kind, Unavailable)}
    assert codes == {
        "CLUSTERDOWN", "FORGOTTEN", "LOADING", "NOQUORUM", "OOM", "TOOLATE", "TRYAGAIN",
        "UNCERTAIN",
    }  # fmt: skip
