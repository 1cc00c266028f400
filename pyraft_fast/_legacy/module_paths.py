"""Keeps the paths that internal modules had in earlier releases.

`import pyraft_fast.machines.table` (0.4) and `pyraft_fast.machines._table` (0.5) give the very
module `pyraft_fast.machines._values.table`. A second copy would define a second `Table`, which
no machine would recognize.
"""

import re
import sys
from importlib import import_module
from importlib.machinery import ModuleSpec
from importlib.util import find_spec
from types import ModuleType
from typing import Any

OLD_PATH = re.compile(r"(pyraft_fast\.(client|machines|protocol|testing)\.)_?([a-z]\w*)")
FOLDERS = {
    "_values": "answer arguments codecs constraints models records table unknown_fields",
    "_state": "assignments attributes containers overlay views",
    "_indexes": "entries index indexer",
    "_classes": "machine savepoints shape timers",
    "_execution": "patches raised runner",
    "_feed": "dict_changes feed frozen",
}
# All other modules have only gained an underscore.
NEW_NAMES = {
    **{("machines", name): f"{at}.{name}" for at in FOLDERS for name in FOLDERS[at].split()},
    ("machines", "commands"): "_machines",
    ("machines", "computer"): "_execution.executor",
    ("machines", "followers"): "_changes",
    ("machines", "forms"): "_values.value_type",
    ("machines", "gaps"): "_values.codecs",
    ("machines", "decoders"): "_values.codecs",
    ("machines", "loops"): "_values.dict_views",
    ("machines", "state"): "_state.tables",
    ("client", "line"): "_server_connection",
}
CALLING = "pyraft_fast._calling."
MOVED_TO_CALLING = {
    ("machines", "calls"): "methods",
    ("machines", "ordered"): "methods",
    ("client", "failures"): "failures",
    ("client", "retrier"): "program",
    ("client", "timers"): "timers",
}
# After a reload, one release starts the dedicated process of another by this path.
RELAY = "pyraft_fast._server.relay"


def _new_path(name: str) -> str | None:
    if name in (RELAY, f"{RELAY}.dedicated_main"):
        return name.replace(RELAY, "pyraft_fast._server.shared_node")
    old = OLD_PATH.fullmatch(name)
    if old is None:
        return None
    package, key = old[1], (old[2], old[3])
    if key in MOVED_TO_CALLING:
        return CALLING + MOVED_TO_CALLING[key]
    return package + NEW_NAMES.get(key, f"_{old[3]}")


class MovedModules:
    """An import finder and loader for those paths."""

    def find_spec(self, name: str, path: object, target: object = None) -> ModuleSpec | None:
        """The spec of an alias, or None if `name` is not an old path."""
        new = _new_path(name)
        if not new or new == name or find_spec(new) is None:
            return None
        loader: Any = self
        return ModuleSpec(name, loader, loader_state=new)

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create a placeholder. It would overwrite the `__spec__` of the real module."""

    def exec_module(self, module: ModuleType) -> None:
        """Replace the placeholder. An import returns whatever is then in `sys.modules`."""
        from pkgutil import iter_modules

        spec: Any = module.__spec__
        moved = sys.modules[spec.name] = import_module(spec.loader_state)
        # Otherwise Python would find `versions.catalog` in `_versions/`, and load it again.
        for _, name, _ in iter_modules(getattr(moved, "__path__", [])):
            sys.modules[f"{spec.name}.{name}"] = import_module(f"{moved.__name__}.{name}")


def install() -> None:
    """Have Python ask us for the modules that it finds nowhere else."""
    sys.meta_path.append(MovedModules())
