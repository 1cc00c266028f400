"""The consensus process's first script, which controls what that process can import.

`boot.py MODULE ARGUMENT...` runs MODULE like `python -m`, with three differences:

- The current folder and relative paths are not searched, so a `socket.py` next to the user's
  program cannot shadow the standard library.
- The package is the one that contains this file, however the parent imported it. The folder around
  it is not searched for anything else.
- The parent's search path comes last, so it can add modules but not replace any.

The package's `__init__` is skipped. It only provides the public names, which would bring in the
serving side and the command tables.
"""

import gc
import os
import runpy
import sys
from importlib.machinery import ModuleSpec
from importlib.util import module_from_spec

PATH_VARIABLE = "PYRAFT_FAST_PATH"
IMPORT_GC_THRESHOLD = 100_000  # imports create many objects, and hardly any garbage


def main() -> None:
    """Arrange sys.path, place the package, run the module named by the first argument."""
    gc.set_threshold(IMPORT_GC_THRESHOLD)
    here = os.path.dirname(os.path.abspath(__file__))
    own = {here, os.path.realpath(here)}
    sys.path[:] = [p for p in sys.path if os.path.isabs(p) and p not in own]
    from_parent = os.environ.pop(PATH_VARIABLE, "").split(os.pathsep)
    sys.path.extend(p for p in from_parent if os.path.isabs(p) and p not in sys.path)
    _place_package(os.path.dirname(here))
    runpy.run_module(sys.argv.pop(1), run_name="__main__", alter_sys=True)


def _place_package(folder: str) -> None:
    """Make `folder` the package of that name, without searching for it."""
    spec = ModuleSpec(os.path.basename(folder), None, is_package=True)
    spec.submodule_search_locations = [folder]
    sys.modules[spec.name] = module_from_spec(spec)


if __name__ == "__main__":
    main()
