"""Imports a user's modules in the twin process, without running the program a second time.

A script without a main guard does its work on import. The twin needs only its definitions, so it
runs the script up to the first `Cluster(...)` or the first start of a node, and stops there.

To stop it, we raise `_ProgramStarts`: from a node's start during any import, and from `Cluster`
only while the main script runs. The half-run module keeps all that it has defined up to that line.
This works only for a file that we run ourselves. Python discards a module whose ordinary import
fails, so if such a module starts a node, we ask the user for a main guard.
"""

import contextlib
import importlib
import importlib.util
import sys
from types import ModuleType
from typing import Any, Final, NoReturn
from unittest.mock import patch

from pyraft_fast.node import RaftNode

MAIN: Final = "__mp_main__"  # the main script's name in a child process, as in multiprocessing
GUARD: Final = 'put the code that runs the program under `if __name__ == "__main__":`'

_scripts: Final[list[ModuleType]] = []  # holds the main script while it is being imported


class _ProgramStarts(BaseException):
    """Ends an import. As a BaseException, it passes the program's `except Exception`."""


def stop_script() -> None:
    """If the twin is importing the main script, end that import here."""
    if _scripts:
        raise _ProgramStarts


def _refuse_start(node: RaftNode) -> NoReturn:
    raise _ProgramStarts


def load(module: str, file: str, name: str) -> Any:
    """Import a module and return one of its definitions. Raises ImportError."""
    try:
        with patch.object(RaftNode, "start", _refuse_start):
            found = find(_import(module, file), name)
    except _ProgramStarts:
        raise ImportError(f"{file} starts a node when it is imported; {GUARD}") from None
    except SystemExit:
        raise ImportError(f"{file} exits when it is imported; {GUARD}") from None
    if found is None:
        raise ImportError(f"importing {file} does not define {name}; define it first, and {GUARD}")
    return found


def find(home: Any, name: str) -> Any:
    """Resolve a dotted name, or return None."""
    for part in name.split("."):
        home = getattr(home, part, None)
    return home


def _import(name: str, file: str) -> ModuleType:
    """Return the module `name`, and make sure that it is the one in `file`."""
    known = sys.modules.get(name)
    if known is not None and known.__file__ == file:
        return known

    # The twin outlives a test, so it may know another file under this name, or have listed the
    # folder before this file was written.
    sys.modules.pop(name, None)
    importlib.invalidate_caches()
    with contextlib.suppress(ImportError):
        found = importlib.import_module(name)
        if found.__file__ == file:
            return found

    # The name does not lead to the file, as with the main script. So run the file directly.
    spec = importlib.util.spec_from_file_location(name, file)
    if spec is None or spec.loader is None:
        raise ImportError(f"{file} is not a Python module")
    found = sys.modules[name] = importlib.util.module_from_spec(spec)
    if name == MAIN:
        _scripts.append(found)
    try:
        with contextlib.suppress(_ProgramStarts):
            spec.loader.exec_module(found)
    finally:
        _scripts.clear()
    return found
