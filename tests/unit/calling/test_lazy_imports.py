"""A lazy import runs when a node starts if a command needs it, and when a reply names its class."""

import importlib
import sys

import pytest

from pyraft_fast import Node
from pyraft_fast._calling.failures import OURS, failure_of
from pyraft_fast._commands.sources.names import LOADED_EARLY
from pyraft_fast.errors import ReplyError, failure_of_handler
from pyraft_fast.machines._execution.raised import pack_object
from pyraft_fast.protocol._failures import details_of
from tests.e2e.cluster import free_port

PROGRAM = """
from pyraft_fast import Machine, raft, write
lazy import late.for_handler, late.unused
lazy from late.for_helper import FEE
lazy from late.for_read import RATE
lazy from late.missing import OPTIONAL

@raft.write_handler
def pay(node): return late.for_handler.fee() or OPTIONAL

@raft.read_handler
def rate(node): return RATE

def report(): return late.unused

class Wallet(Machine):
    def fee(self): return FEE

    @write
    def pay(self) -> int: return self.fee()
"""
MODULES = {
    "for_handler": "lazy from late.further import FEE\ndef fee(): return FEE",
    "further": "FEE = 1",
    "for_helper": "FEE = 2",
    "for_read": "RATE = 3",
    "unused": "",
}
ERRORS = """
from enum import Enum
from pyraft_fast.errors import RaftException

class Reason(Enum):
    EMPTY = 1

class TooLittle(Exception): ...

class SoldOut(RaftException):
    code = "SOLDOUT_%s"
"""


@pytest.fixture
def late(tmp_path, monkeypatch):
    """Returns a function that writes modules of the package `late`."""
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    monkeypatch.syspath_prepend(tmp_path)
    (tmp_path / "late").mkdir()

    def write(**texts):
        for name, text in {"__init__": "", **texts}.items():
            (tmp_path / "late" / f"{name}.py").write_text(text)
        importlib.invalidate_caches()

    yield write
    forget()
    LOADED_EARLY.clear()


def of_late(names):
    return {name for name in names if name.partition(".")[0] == "late"}


def forget():
    for name in of_late([*sys.modules]):
        del sys.modules[name]
    sys.lazy_modules.difference_update(of_late(sys.lazy_modules))


def test_a_node_starts_by_loading_what_its_commands_use(late, tmp_path):
    late(program=PROGRAM, **MODULES)
    program = importlib.import_module("late.program")
    address, handlers = f"127.0.0.1:{free_port()}", [program.pay, program.rate]
    with Node("1", address, folder=tmp_path / "1", machines=[program.Wallet], handlers=handlers):
        loaded = {name for name in MODULES if f"late.{name}" in sys.modules}
    assert loaded == MODULES.keys() - {"unused"}


def reply_with(name):
    """The reply for an exception of `late.errors`, which is not imported afterwards."""
    errors = importlib.import_module("late.errors")
    raised = getattr(errors, name)("none left")
    raised.reason = errors.Reason.EMPTY
    error = raised
    if name == "TooLittle":
        error = failure_of_handler("pay", raised)
    reply = ReplyError(details_of(error, pack_object))
    errors.SoldOut.code = "FORGOTTEN"  # the class outlives its module
    forget()
    return reply


@pytest.mark.parametrize("name", ["TooLittle", "SoldOut"])
@pytest.mark.parametrize(
    "caller",
    [
        "lazy from late.errors import NAME as Caught",
        "lazy from late.public import NAME as Caught",
        "lazy import late.errors\ndef __getattr__(_): return late.errors.NAME",
    ],
)
def test_the_first_exception_has_its_lazily_imported_class(late, tmp_path, name, caller):
    late(
        errors=ERRORS % tmp_path.name.upper(),
        public="from late.errors import SoldOut, TooLittle",
        caller=caller.replace("NAME", name),
    )
    reply = reply_with(name)
    module = importlib.import_module("late.caller")
    error = failure_of(reply, OURS)
    assert isinstance(error, module.Caught)
    assert error.reason is sys.modules["late.errors"].Reason.EMPTY


def test_a_reply_imports_nothing_that_the_program_has_not_asked_for(late):
    late(errors=ERRORS % "UNASKED")
    failure_of(reply_with("TooLittle"), OURS)
    assert not of_late(sys.modules)
