"""Loads the lazy imports that a program's commands use, before any of them runs.

With `lazy from shop import fee`, Python would import `shop` in the first write that calls `fee`. By
then a deployment may have replaced its files, so nodes could run different code. And the search for
a handler's source looks for changes such as `FEES["card"] = card` only in modules that have run.

Lazy imports that no command uses stay lazy.
"""

import contextlib
import sys
from collections.abc import Callable, Sequence
from types import ModuleType
from typing import Final

from pyraft_fast._commands.fingerprint import fingerprint
from pyraft_fast._commands.sources.handlers import globals_used_by, names_for
from pyraft_fast._commands.sources.names import LOADED_EARLY

# An import may fail at the start because it leads back to the module that is starting the node. If
# the serving thread tried it again, each thread would wait for the other.
_TRIED: Final[set[tuple[ModuleType, str]]] = set()


def load_lazy_imports(code: Sequence[Callable[..., object]]) -> None:
    """Load what these functions and classes import lazily. The first one tells the program."""
    if not names_for(code[0]).full.has_lazy_imports:
        return
    # This loads some lazy attributes of modules too. Logged fingerprints cover those, so they must
    # stay out of LOADED_EARLY.
    fingerprint(code[0])

    # A module that we load may have lazy imports of its own, or register more functions.
    while True:
        before = sys.modules.copy()
        for module, name in sorted(globals_used_by(names_for(code[0]).full, code)):
            if module in before and (before[module], name) not in _TRIED:
                _TRIED.add((before[module], name))
                _load(before[module], name)
        if not (new := sys.modules.keys() - before):
            return
        LOADED_EARLY.update(new)


def _load(holder: object, dotted: str) -> None:
    """Look up a name such as `shop.tax.rate` in a module, for as long as it leads to modules."""
    # If an import fails, the command gets that error when it uses the name. It may expect that.
    with contextlib.suppress(Exception):
        for name in dotted.split("."):
            if issubclass(type(holder), ModuleType):
                holder = getattr(holder, name)
