"""The modules that may rely on other software's internals, and the reason for each.

Before you add one, measure what it buys. Read this list when Python or pydantic has a new release.
"""

import re
from functools import cache
from pathlib import Path
from typing import NamedTuple

import pytest

from tests import ROOT
from tests.support.sources import PYTHON


class Internal(NamedTuple):
    """One kind of internals. An extension's source includes its .pxi and .h files."""

    pattern: str  # finds a use in the source
    check: str | None  # finds the test of the assumption, which every user must have
    users: dict[str, str]  # each module, and what it gains


def at_import(function: str) -> str:
    """The pattern of a call in a statement at the top level of a Cython module."""
    return rf"(?m)^(\w[\w :]* = )?{function}\(\)"


INTERNALS = {
    # If one of the next five checks fails, the module takes a slower way through the public API.
    "the layout of dicts": Internal(
        r"->ma_(keys|used|values)",
        at_import("(dict_layout_check|dict_growth_check|check_layout)"),
        {
            "_ahead.pyx": "the cache misses of a batch's lookups overlap",
            "_elements.pyx": "scans and random picks go straight to a position",
            "_keyspace.pyx": "ten million keys get a new table in 50 ms; an undo needs no new one",
            "_memory.pyx": "eviction samples keys without listing them",
        },
    ),
    "the layout of deques": Internal(
        r"\bdeque_block\b",
        at_import("check_deques"),
        {"_elements.pyx": "quick access to the middle of a list, and reads that dirty no page"},
    ),
    "the pools of Python's allocator": Internal(
        r"\bPOOL_BYTES\b",
        at_import("arenas_watch"),
        {"_memory.pyx": "`maxmemory` counts the memory in use, not all that is resident"},
    ),
    "the places of attributes in compiled classes": Internal(
        r"\bstruct Layouts\b",
        r"def learn_layouts\(",  # `_store.codes` calls it at import
        {"_snapshot.pyx": "a snapshot's child keeps sharing the data's pages with its parent"},
    ),
    "the bytes of a decimal context": Internal(
        r"import has_memory_image",
        r"= check_decimal_bytes\(\)",
        {"_commands/call_context.py": "a machine's calls share a context that none changed"},
    ),
    # These have no other way, so a failed check raises ImportError.
    "the fields of lists and bytearrays": Internal(
        r"\b(ob_item|ob_start|ob_alloc)\b",
        at_import("check_layouts"),
        {
            "_keyspace.pyx": "a read of one element of a long list allocates nothing for the rest",
            "_resp.pyx": "no call into Python for each word and each piece of a reply",
            "_system.pyx": "a client's output buffer keeps its memory between replies",
        },
    ),
    "the C functions behind heapq": Internal(
        r"->(m_ml|d_method)",
        r"if not add_detour\(",  # only for a program whose handlers use them
        {"_keyspace.pyx": "a handler that pushes onto a heap of 100,000 jobs copies none"},
    ),
    "the recursion counters of a thread": Internal(
        r"recursion_remaining",
        at_import("check_recursion_depth"),
        {"_keyspace.pyx": "a handler reaches RecursionError at the same depth on every node"},
    ),
    "reference counts": Internal(
        r'(?<!touch ")Py_REFCNT|ob_refcnt|getrefcount',  # `touch` only loads a cache line
        at_import("check_reference_counts"),
        {
            "_borrow.pyx": "a loop over a machine's dict needs constant memory",
            "_keyspace.pyx": "values that the program does not hold are packed, and not copied",
            "_records.pyx": "a read hands unshared objects to its caller without encoding them",
            "_snapshot.pyx": "the search for aliases remembers only containers that may be shared",
            "_watch.pyx": "a query compares only the values that its command still holds",
            "machines/_values/records/by_identity.py": "the facts about a dead record are dropped",
        },
    ),
    "the address of an object's dict": Internal(
        r"_PyObject_GetDictPtr",
        at_import("check_attribute_dicts"),
        {"_watch.pyx": "`Plan`, with which queries among many held values are far quicker"},
    ),
    "private names of pydantic": Internal(
        r"__pydantic_|__private_attributes__|\bpydantic(_core)?\._",
        r"def check_pydantic\(",  # it runs with the first model, since we do not import pydantic
        {
            "machines/_values/pydantic_classes/pydantic_internals.py": (
                "stored models load without their validators"
            )
        },
    ),
    # The import itself fails if one of these names is missing.
    "private names of asyncio": Internal(
        r"\basyncio(\.\w+)*(\.| import )_[a-z]",
        None,
        {
            "_runtime/asyncio_internals.py": (
                "machines see no event loop, and frameworks await their calls"
            )
        },
    ),
    "private functions of CPython": Internal(
        r"\b_Py(?!Bytes_Resize)[A-Z_]\w+\(",  # that one is documented
        None,
        {
            "_resp.pyx": "a reply's class is asked for a marker without an AttributeError",
            "_watch.pyx": "`Plan` tells a property from a plain field without running it",
        },
    ),
    # Lua 5.1 gets no more releases, so its layouts cannot change.
    "the state of a Lua interpreter": Internal(
        r"\bsavedpc\b",
        None,
        {"_lua.pyx": "instructions have their own prices, and similar strings take linear time"},
    ),
    # These functions and attributes are documented, and we assume nothing beyond that.
    "running frames, and the variables of frames": Internal(
        r"\b(_getframe|_current_frames|currentframe|inspect\.stack|f_locals|gi_frame)\b",
        None,
        {
            "_output/development.py": "the message about a skipped breakpoint names its line",
            "_server/process/importing.py": "a dedicated process knows which module to import",
            "_server/time_limits/watchdog.py": "it names a slow line, and spares a debugger",
            "future.py": "a future shows where it waits, as a coroutine does",
            "machines/_classes/converts.py": "it notices two converters with the same name",
            "machines/_values/records/hooks.py": (
                "a stored `Struct` loads although its hook refuses it"
            ),
        },
    ),
}
# The module calls none of the header's functions that rely on internals.
HARMLESS_INCLUDES = {("_lua.pyx", "resp_bytes.h")}
INCLUDE = re.compile(r'(?:include|extern from) "([\w.]+)"')
INCLUDABLE = {path.name: path for path in ROOT.glob("ext/*/*") if path.suffix in (".h", ".pxi")}


def with_includes(path: Path) -> str:
    text = path.read_text()
    for name in INCLUDE.findall(text):
        if name in INCLUDABLE and (path.name, name) not in HARMLESS_INCLUDES:
            text += with_includes(INCLUDABLE[name])
    return text


@cache
def sources() -> dict[str, str]:
    """The text of every module, by its name in the list."""
    found = {str(path.relative_to(ROOT / "pyraft_fast")): path.read_text() for path in PYTHON}
    return found | {path.name: with_includes(path) for path in ROOT.glob("ext/*/*.pyx")}


@pytest.mark.parametrize("internal", INTERNALS.values(), ids=INTERNALS)
def test_only_the_listed_modules_use_internals_and_they_check_them(internal: Internal) -> None:
    users = {name for name, text in sources().items() if re.search(internal.pattern, text)}
    assert users == set(internal.users)
    if internal.check is not None:
        assert not [name for name in users if not re.search(internal.check, sources()[name])]
