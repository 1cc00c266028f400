"""Hooks that let a *dedicated process* find the node in the user's program.

A web server's node can run in a process of its own (`_server.shared_node`). That process needs the
program's machines and handlers, so it imports the program. Two things make this work:

- Every node notes which modules create and start it, so that we know what to import.
- During that import, `node.start()` only reports to `postpone_start`. The dedicated process decides
  when the node really starts.
"""

import sys
import traceback
from collections.abc import Callable
from typing import Any, Final

MAIN_MODULES: Final = ("__main__", "__mp_main__")

postpone_start: Callable[[Any, Callable[..., None]], None] | None = None
# The nodes that such an import has created, including those that no global variable refers to.
imported_nodes: Final[list[Any]] = []


def postpone_starts(postpone: Callable[[Any, Callable[..., None]], None] | None) -> None:
    """Give each node and its real start to `postpone`, or with None let nodes start again."""
    global postpone_start
    postpone_start = postpone


def modules_being_imported() -> list[str]:
    """The modules whose top level this thread is running, outermost first, but not the script."""
    names = [
        frame.f_globals.get("__name__", "")
        for frame, _ in traceback.walk_stack(sys._getframe())
        if frame.f_code.co_name == "<module>"
    ]
    return [name for name in reversed(names) if name in sys.modules and name not in MAIN_MODULES]


def calling_module() -> str:
    """Return the nearest caller's module outside pyraft_fast and the standard library, or ""."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        name = frame.f_globals.get("__name__", "")
        package = name.partition(".")[0]
        if package != "pyraft_fast" and package not in sys.stdlib_module_names:
            return str(name)
    return ""
