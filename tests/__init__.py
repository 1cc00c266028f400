"""Tests run the compiled modules, as users do.

A test that replaces parts of those is marked `from_source`, and runs in a second pass that imports
the `.py` files instead. The simulator's own commands do that too, because they shrink limits and
insert bugs.
"""

import os
import sys
from collections.abc import Sequence
from importlib.machinery import FileFinder, ModuleSpec, SourceFileLoader
from pathlib import Path
from types import ModuleType
from typing import Final

SOURCES: Final = "PYRAFT_FAST_TEST_SOURCES"  # 1: import the sources; 0: the compiled modules
LONG: Final = "PYRAFT_FAST_TEST_LONG"  # set: run the slow tests too, and all cases of the others
SHIPPED_SIZES: Final = "PYRAFT_FAST_TEST_SHIPPED_SIZES"  # set: the simulator does not patch them

ROOT: Final = Path(__file__).resolve().parents[1]


class FromSources:
    """Finds modules of the package that have Python sources, compiled or not."""

    @staticmethod
    def find_spec(
        name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        """Return the spec of a module's source, or None to leave it to other finders."""
        if not name.startswith("pyraft_fast.") or not path:
            return None
        for folder in path:
            found = FileFinder(folder, (SourceFileLoader, [".py"])).find_spec(name)
            if found is not None:
                return found
        return None


if {"tests.sim", "tests.sim.bugs"} & set(sys.orig_argv):
    os.environ.setdefault(SOURCES, "1")
IS_COMPILED: Final = os.environ.get(SOURCES) != "1"
if not IS_COMPILED:
    sys.meta_path.insert(0, FromSources)  # type: ignore[arg-type]
