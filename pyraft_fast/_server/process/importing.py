"""The two things that every node does so that a dedicated process can import its program.

It notes which modules make and start it. And during that import, it leaves its start for later.
"""

from __future__ import annotations

import sys
import traceback
from collections.abc import Callable
from typing import Any, Final

MAIN_MODULES: Final = ("__main__", "__mp_main__")

# Set while a dedicated process imports the program. It gets the node, and the real start.
postpone_start: Callable[[Any, Callable[..., None]], None] | None = None
# The nodes that such an import has made. A factory may keep its node to itself.
imported_nodes: Final[list[Any]] = []


def modules_being_imported() -> list[str]:
    """The modules whose top level this thread is running, outermost first, but not the script."""
    names = [
        frame.f_globals.get("__name__", "")
        for frame, _ in traceback.walk_stack(sys._getframe())
        if frame.f_code.co_name == "<module>"
    ]
    return [name for name in reversed(names) if name in sys.modules and name not in MAIN_MODULES]


def calling_module() -> str:
    """The module that has called us, through the standard library or directly, or ""."""
    for frame, _ in traceback.walk_stack(sys._getframe()):
        name = frame.f_globals.get("__name__", "")
        package = name.partition(".")[0]
        if package != "pyraft_fast" and package not in sys.stdlib_module_names:
            return str(name)
    return ""
