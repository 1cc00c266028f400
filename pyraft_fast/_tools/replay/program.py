"""Runs a user's program in a child process, where its node becomes a `Player`.

The only way to get a program's handlers is to run it. A process of its own lets two versions of the
same modules run side by side, and lets us kill a program that hangs.

We fork, so the child inherits the `History` with its open files. That is safe because this process
has neither threads nor a node. The program's output is kept, and shown if it exits too early.
"""

import contextlib
import os
import pkgutil
import re
import runpy
import shlex
import signal
import sys
import tempfile
import traceback
from collections.abc import Iterator, Sequence
from importlib import import_module
from importlib.machinery import PathFinder
from importlib.util import find_spec
from multiprocessing import Pipe
from typing import Any, Final, NoReturn

from pyraft_fast import node, raft
from pyraft_fast._base.serialization import packb, unpackb
from pyraft_fast._config.files.environment import PREFIX, SECRETS, given_in, meant_for_a_node
from pyraft_fast._runtime.platform import signal_when_orphaned
from pyraft_fast._tools.replay.differences import Held, PlainBytes
from pyraft_fast._tools.replay.history import History
from pyraft_fast._tools.replay.player import Player
from pyraft_fast.errors import ConfigError

START_SECONDS: Final = 60.0  # for a program to reach the start of its node
LINES_SHOWN: Final = 12
OUTPUT_BYTES_SHOWN: Final = 4096
FLAGS_HINT: Final = " (flags of its own go into the same quotes: --program 'my_node.py --every 5')"
OURS: Final = (__file__, runpy.run_path.__code__.co_filename)  # left out of tracebacks
IMPORT_PATH: Final = re.compile(r"[\w.]+:[\w.]+")  # as in shop.state:node
# The modules in which a package without a `__main__` usually has its node.
NODE_MODULES: Final = ("app", "main", "asgi", "wsgi")
WRITING: Final = os.O_WRONLY | os.O_CREAT | os.O_APPEND


class ReplayProgram:
    """The tool's handle on a child process that replays `history`.

    `line` is a file, a package or `-m module`, followed by the program's flags, or else
    `module:node`. `history` is None if no log will be replayed, as in a forecast.

    Use it as a context manager, which ends the process. Raises ConfigError if the program never
    starts a node.
    """

    def __init__(self, line: str, history: History | None) -> None:
        words = _words(line)
        self.name = words[1] if words[0] == "-m" and len(words) > 1 else words[0]
        self._folder = tempfile.TemporaryDirectory(prefix="pyraft-fast-replay-")
        self._output = os.path.join(self._folder.name, "output")
        data = os.path.join(self._folder.name, "data")  # the node's own folder is left alone
        os.mkdir(data)
        nid, addr = ("1", "127.0.0.1:5010") if history is None else (history.nid, history.addr)
        # The flags that give the program's node the id and address of the one that wrote the log.
        identity = ["-i", nid, "-a", addr, "--dir", data]

        self._is_ready = False
        self._status: int | None = None  # exit status, once the process has ended
        self._pipe, theirs = Pipe()
        die_with_us = signal_when_orphaned(signal.SIGKILL)  # the program may never end
        self._pid = os.fork()
        if not self._pid:
            die_with_us()
            self._pipe.close()
            Player.pipe = theirs
            if history is not None:
                Player.history = history
            _run_child(words, identity, self._output)
        theirs.close()

    def __enter__(self) -> ReplayProgram:
        try:
            if not self._pipe.poll(START_SECONDS):
                raise ConfigError(
                    f"{self.name} has not started a node within {START_SECONDS:.0f} s{self._tail()}"
                )
            self.receive()  # the player's READY
            self._is_ready = True
        except BaseException:
            self._end()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, at: object
    ) -> None:
        self._end()

    def _end(self) -> None:
        self._pipe.close()
        if self._status is None:
            os.kill(self._pid, signal.SIGKILL)
            os.waitpid(self._pid, 0)
        self._folder.cleanup()

    def ask(self, name: str, *fields: Any) -> None:
        """Send the player a query. Its `answer_` methods define the replies."""
        with contextlib.suppress(OSError):  # `receive` says why it is gone
            self._pipe.send_bytes(packb([name, *fields]))

    def receive(self) -> bytes:
        try:
            return self._pipe.recv_bytes()
        except EOFError, OSError:
            raise self._exit_error() from None

    def value(self) -> Any:
        return unpackb(self.receive())

    def blocks(self) -> Iterator[bytes]:
        while block := self.receive():
            yield block

    def held(self, keys: Sequence[Any]) -> list[Held]:
        """The values of these keys after a replay."""
        self.ask("held", keys)
        found: list[Held] = self.value()
        return found

    def plain_bytes(self) -> PlainBytes:
        """The machine fields that hold raw bytes instead of msgpack."""
        self.ask("plain_bytes")
        return {(title, name) for title, name in self.value()}

    def _exit_error(self) -> ConfigError:
        """Wait for a child that has closed its pipe, and return an error that says how it ended."""
        if self._status is None:
            self._status = os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])
        code = self._status
        how = f"was ended by signal {-code}" if code < 0 else f"ended with status {code}"
        when = "while it ran the log" if self._is_ready else "before it started a node"

        # Status 2 is how argparse exits when a required flag is missing.
        hint = FLAGS_HINT if code == 2 and not self._is_ready else ""
        return ConfigError(f"{self.name} {how} {when}{hint}{self._tail()}")

    def _tail(self) -> str:
        try:
            with open(self._output, "rb") as file:
                file.seek(max(0, os.path.getsize(self._output) - OUTPUT_BYTES_SHOWN))
                lines = file.read().decode("utf-8", "replace").splitlines()[-LINES_SHOWN:]
        except OSError:
            return ""
        return ". It said:\n" + "\n".join(f"  {line}" for line in lines) if lines else ""


def _words(line: str) -> list[str]:
    """Split a program's command line. Raises ConfigError if it cannot be run."""
    if os.path.isfile(line) or IMPORT_PATH.fullmatch(line):
        return [line]
    try:
        words = shlex.split(line)
    except ValueError as error:
        raise ConfigError(f"{line!r} is not a valid command line: {error}") from None
    name = words[0] if words else ""
    if os.path.isfile(name) or (name == "-m" and len(words) > 1) or _locate_module(name):
        return words
    raise ConfigError(
        f"{line!r} is not a program: give its file or package and its flags, or MODULE:NODE"
    )


def _locate_module(name: str) -> tuple[str, str] | None:
    """The folder to import from and the module's name, for `shop`, `shop.app` or `src/shop/`.

    Returns None if there is no such module. None of the program's code runs here.
    """
    if os.path.isdir(name):
        return os.path.split(os.path.abspath(name))
    parts = name.split(".")
    if name.endswith(".py") or not all(part.isidentifier() for part in parts):
        return None
    if PathFinder.find_spec(parts[0], [os.getcwd()]) or find_spec(parts[0]):
        return os.getcwd(), name
    return None


def _run_module(name: str) -> list[object]:
    """Run a module as `python -m` does, or else import a package's node. Returns its globals."""
    spec = find_spec(name)
    is_package = spec is not None and spec.submodule_search_locations is not None
    if not is_package or find_spec(f"{name}.__main__"):
        return [*runpy.run_module(name, run_name="__main__", alter_sys=True).values()]

    for module in (name, *(f"{name}.{inner}" for inner in NODE_MODULES)):
        found = [*vars(import_module(module)).values()] if find_spec(module) else []
        if any(isinstance(value, node.RaftNode) for value in found):
            return found
    raise SystemExit(f"found no node in the package {name}; name it, as in {name}.state:node")


def _run_program(words: list[str], identity: list[str]) -> list[object]:
    """Run a program as Python would, and return the objects among which its node may be."""
    is_module = words[0] == "-m"
    name, *own_flags = words[1:] if is_module else words
    is_file = not is_module and os.path.isfile(name)
    folder = os.path.dirname(os.path.abspath(name)) if is_file else os.getcwd()
    if not (is_file or is_module) and (located := _locate_module(name)):
        folder, name = located
        is_module = True

    # Replace the folder that Python has added for our own script with the program's.
    if not getattr(sys.flags, "safe_path", False):  # with that flag, it has added none
        del sys.path[0]
    sys.path.insert(0, folder)

    # A program takes its node's flags from the command line, or from an environment variable.
    # `raft.flags_in` reads that variable, so we replace it to give our flags either way.
    sys.argv = [name, *identity, *own_flags]
    vars(raft)["flags_in"] = lambda variable: identity
    # With PYRAFT_FAST_GROUPS, it would start real nodes. The secrets stay, for its own clients.
    given = given_in(os.environ)
    for variable in meant_for_a_node(os.environ):
        if given.get(variable) not in SECRETS:
            del os.environ[variable]
    os.environ[f"{PREFIX}DIR"] = identity[identity.index("--dir") + 1]  # it may have its own --dir

    if is_file:
        return [*runpy.run_path(name, run_name="__main__").values()]
    if is_module:
        return _run_module(name)
    found = pkgutil.resolve_name(name)
    if not isinstance(found, node.RaftNode):
        module = name.partition(":")[0]
        nodes = [
            key for key, one in vars(sys.modules[module]).items() if isinstance(one, node.RaftNode)
        ]
        meant = f"{module}:{nodes[0] if nodes else 'node'}"
        raise SystemExit(
            f"{name} is a {type(found).__name__}; name the node instead, as in {meant}"
        )
    return [found]


def _run_child(words: list[str], identity: list[str], output: str) -> NoReturn:
    """Run the program in the forked child, with the node's flags `identity`.

    The child has a copy of the tool's stack, so it must exit here, whatever the program raises.
    """
    status = 1
    try:
        os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
        os.dup2(os.open(output, WRITING, 0o600), 1)
        os.dup2(1, 2)
        sys.stderr = sys.__stderr__ or sys.stderr  # our caller may have redirected it

        # A node now gets a `Player` as its engine, so starting it never returns. If the program
        # does return, it may be a web application, which only defines its node and leaves the
        # start to its server. We start such a node in the server's place.
        vars(node)["Engine"] = Player
        for found in _run_program(words, identity):
            if isinstance(found, node.RaftNode):
                found.is_shared = False  # do not look for a node that another worker has started
                found.start()
        status = 0
    except SystemExit as error:
        status = error.code if isinstance(error.code, int) else int(error.code is not None)
        if isinstance(error.code, str):
            sys.stderr.write(f"{error.code}\n")
    except BaseException as error:
        at = error.__traceback__
        while at is not None and at.tb_frame.f_code.co_filename in OURS:
            at = at.tb_next
        traceback.print_exception(type(error), error, at)
    finally:
        for stream in (sys.stdout, sys.stderr):
            with contextlib.suppress(Exception):
                stream.flush()
        os._exit(status & 0xFF)
