"""Tests import the Python modules from source, so that they can inspect and replace parts of them.

The simulator's deliberate bugs rely on this. Nodes that tests start as processes run the compiled
modules, as in production. So do the tests that `test_compiled.py` repeats.
"""

from __future__ import annotations

import os
import re
import sys
from collections.abc import Sequence
from importlib.machinery import FileFinder, ModuleSpec, SourceFileLoader
from pathlib import Path
from types import ModuleType
from typing import Final

COMPILED: Final = "PYRAFT_FAST_TEST_COMPILED"  # set: tests in this process use compiled modules
LONG: Final = "PYRAFT_FAST_TEST_LONG"  # set: run the slow tests too, and all cases of the others
SHIPPED_SIZES: Final = "PYRAFT_FAST_TEST_SHIPPED_SIZES"  # set: the simulator does not patch them

ROOT: Final = Path(__file__).resolve().parents[1]
BY_MYPYC: Final = {
    *map(ROOT.joinpath, re.findall(r'"(pyraft_fast/.*\.py)",', (ROOT / "setup.py").read_text())),
}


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


if not os.environ.get(COMPILED):
    sys.meta_path.insert(0, FromSources)  # type: ignore[arg-type]
