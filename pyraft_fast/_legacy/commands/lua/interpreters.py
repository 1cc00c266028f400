"""Interpreters with the sandbox of levels 1 to 7."""

import re
import struct
from types import SimpleNamespace
from typing import Any, Final

from pyraft_fast._commands.lua.engine import (
    OUT_OF_MEMORY,
    Interpreter,
    ReplyJournal,
    RunningScript,
    bytecode,
    host_of,
    read_sources,
)
from pyraft_fast._legacy import rules
from pyraft_fast._legacy.commands.lua.libraries import BIT, STRUCT, Random, answering
from pyraft_fast._native._lua import LEVEL_7_NATIVE, LuaState
from pyraft_fast._store.rules import METERED_COMPARISONS
from pyraft_fast._store.words import Words

SOURCES: Final = read_sources(__package__, "json", "level3", "level4", "msgpack", "sandbox")
NATIVE_NAMES: Final = b"call set_protocol bounded is_over are_empty unpack search meter ballast"
NATIVES: Final = [LEVEL_7_NATIVE[name] for name in NATIVE_NAMES.split()]
HOST_NAMES: Final = (
    b"sha1hex random random_seed bit struct double_bytes double_of may_call log is_isolated level3 "
    b"level4 json json_patterns msgpack text_bytes_max out_of_memory too_long version flags "
    b"version_number"
)  # their order shapes the heap
LEVEL_7_GLOBALS: Final = read_sources(__package__, "globals")["globals"]
LEVEL_7_HOST_NAMES: Final = (
    b"sha1hex random random_seed bit struct may_call log text_bytes_max flags lua native"
)
# A heap is copied for each run, so it has cjson and cmsgpack only if the script could reach them.
NEEDS_CODECS: Final = re.compile(r"cjson|cmsgpack|\b(?:_G|load|loadstring)\b")
# Lua patterns for the end of plain text, the start of a number, and a number in errors. Redis
# accepts +1, inf and NaN, and control characters in strings.
JSON_PATTERNS: Final = [b'["\\%z]', b"[%d%-%+iInN]", b"[%d%-%+]"]
NO_CODEC: Final = b"return {}, {}"


def double_bytes(value: float) -> bytes:
    """Encode a float for msgpack: in four bytes if that is exact, otherwise in eight."""
    value = float(value)
    try:
        short = struct.pack(">f", value)
    except OverflowError:
        return b"\xcb" + struct.pack(">d", value)
    if struct.unpack(">f", short)[0] == value:
        return b"\xca" + short
    return b"\xcb" + struct.pack(">d", value)


def double_of(data: bytes) -> float:
    """Decode a float of four or eight bytes."""
    found: float = struct.unpack(">f" if len(data) == 4 else ">d", data)[0]
    return found


def python_libraries(running: RunningScript) -> dict[bytes, object]:
    """The host functions that later levels have in C."""
    generator = Random(running)
    return {
        b"random": answering(generator.random),
        b"random_seed": answering(generator.seed),
        b"bit": {name.encode(): answering(helper) for name, helper in BIT.items()},
        b"struct": {name.encode(): helper for name, helper in STRUCT.items()},
    }


def old_host_of(running: RunningScript, too_long: bytes) -> dict[bytes, object]:
    """The sandbox's host functions and constants at levels 5 and 6."""
    host = host_of(running) | python_libraries(running)
    host |= {b"out_of_memory": OUT_OF_MEMORY.encode(), b"too_long": too_long}
    host |= {name.encode(): bytecode(name, source) for name, source in SOURCES.items()}
    host |= {b"double_bytes": double_bytes, b"double_of": double_of}
    host |= {b"is_isolated": True, b"json_patterns": JSON_PATTERNS}
    host |= {b"version": b"7.4.0", b"version_number": 0x070400}
    return {name: host[name] for name in HOST_NAMES.split()}


class PythonLibrariesInterpreter(Interpreter):
    """Has the globals of level 7."""

    def _parts(self) -> dict[bytes, Any]:
        parts = super()._parts()
        host = parts[b"host"] | python_libraries(self._running)
        host[b"native"] = LEVEL_7_NATIVE
        parts[b"host"] = {name: host[name] for name in LEVEL_7_HOST_NAMES.split()}
        parts[b"globals"] = bytecode("globals", LEVEL_7_GLOBALS)
        return parts


class WholeHeapInterpreter(Interpreter):
    """Starts each run from a copy of the whole heap, as levels 5 and 6 do."""

    def _open(self, bytes_max: int, steps_max: int, too_long: bytes) -> None:
        self._state = LuaState(bytes_max, steps_max, too_long, True, True)
        self._state.open_libraries()
        host, blank = old_host_of(self._running, too_long), self._state.save()
        sandbox = bytecode("sandbox", SOURCES["sandbox"])
        self._sandboxes = []  # images without and with the codecs
        for heap in ({**host, b"json": NO_CODEC, b"msgpack": NO_CODEC}, host):
            self._state.restore(blank)  # so both put their functions in the same places
            functions = self._state.load(sandbox, b"=sandbox", heap, *NATIVES)
            self._sandboxes.append(self._state.save())
        self._compile, self._run, self._run_library = functions

    def _make_image(self, sha: str, text: str, is_library: bool) -> bytes:
        self._state.restore(self._sandboxes[1 if NEEDS_CODECS.search(text) else 0])
        self._parse(sha, text, is_library)
        return bytes(self._state.save())

    def run(
        self,
        sha: str,
        text: str,
        words: Words,
        key_count: int,
        journal: ReplyJournal,
        function: str | None = None,
    ) -> object:
        """See `Interpreter`. A library is loaded for each call."""
        keys = [str(word) for word in words[3 : 3 + key_count]]
        arguments = [str(word) for word in words[3 + key_count :]]
        self._state.restore(self.check(sha, text, function is not None))
        self._state.begin(journal, journal.level >= METERED_COMPARISONS)
        self._running.journal = journal
        try:
            if function is None:
                ok, reply = self._run(sha, keys, arguments)
            else:
                ok, reply = self._run_library(sha, function or None, keys, arguments)
        finally:
            self._state.clear()
        if not ok:
            raise self._failure(reply)
        return reply


class SharedInterpreter(WholeHeapInterpreter):
    """Runs all scripts in one heap, as levels 1 to 4 do, so their images are empty."""

    def __init__(self, memory_bytes_max: int, level: int) -> None:
        self.level = level
        super().__init__(memory_bytes_max)

    @property
    def script_count(self) -> int:
        """How many compiled scripts it keeps."""
        return len(self._images)

    def _open(self, bytes_max: int, steps_max: int, too_long: bytes) -> None:
        state = LuaState(bytes_max, steps_max, too_long, self.level >= rules.METERED_SCRIPTS, False)
        state.open_libraries()
        self._state = SimpleNamespace(begin=state.begin, save=bytes, restore=bytes, clear=bytes)
        self._sandboxes = [b"", b""]
        host = old_host_of(self._running, too_long)
        host |= {name.encode(): SOURCES[name] for name in SOURCES if name != "sandbox"}
        host |= {b"is_isolated": False, b"json_patterns": [*JSON_PATTERNS[:2], JSON_PATTERNS[1]]}
        if self.level < rules.NEWER_SCRIPTS:
            host |= {b"level4": None, b"version": b"7.0.0", b"version_number": 0x070000}
            host[b"json_patterns"] = [b'["\\%z\x01-\x1f]', b"[%d%-]", b"[%d%-]"]
        if self.level < rules.METERED_SCRIPTS:
            host[b"level3"] = None
        functions: Any = state.load(SOURCES["sandbox"], b"=sandbox", host, *NATIVES)
        self._compile, self._run, self._run_library = functions
