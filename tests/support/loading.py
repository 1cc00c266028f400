"""Imports a small program from texts, and forgets it afterwards."""

import importlib
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from pathlib import Path
from types import ModuleType
from unittest.mock import patch

from pyraft_fast._commands import fingerprint, reach
from pyraft_fast._commands.sources.names import LOADED_EARLY


def write_files(folder: Path, texts: Mapping[str, str]) -> None:
    for name, text in texts.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(text)


@contextmanager
def imported(name: str, *folders: Path) -> Iterator[ModuleType]:
    """Import a module with these folders on the path."""
    prefixes = tuple(map(str, folders))
    with patch.object(sys, "path", [*prefixes, *sys.path]):
        importlib.invalidate_caches()
        try:
            yield importlib.import_module(name)
        finally:
            for loaded in [*sys.modules]:
                if fingerprint.file_of(loaded).startswith(prefixes):
                    del sys.modules[loaded]
            LOADED_EARLY.clear()
            fingerprint.module_tree.cache_clear()
            fingerprint._constants.cache_clear()
            reach._globals_of.cache_clear()
