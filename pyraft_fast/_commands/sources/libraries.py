"""Tells the files of libraries from those of the user's program, wherever they are installed.

A file is a library's if it lies in the standard library or in a folder such as site-packages,
perhaps behind a symbolic link. `pip install --target` fills a folder of any name, which may even be
the program's. But it leaves a list of the files that it has put there, as every installer does.
"""

import csv
import os
from functools import lru_cache
from importlib.metadata import distributions
from pathlib import PurePath
from typing import Final

from pyraft_fast._commands.fingerprint import LIBRARY_FOLDERS

SITE_FOLDERS: Final = frozenset({"site-packages", "dist-packages"})
FILES_MAX: Final = 10_000  # in the cache of answers
FOLDERS_MAX: Final = 1_000  # in the cache of installers' lists


@lru_cache(maxsize=FILES_MAX)
def is_library(path: str, home_path: str) -> bool:
    """Whether a file is a library's. `home_path` is a file of the program, or ""."""
    if path.startswith(LIBRARY_FOLDERS):
        return True
    if (distribution := _distribution_of(path)) is not None:
        # The program may be installed there too, and have several packages.
        return not (home_path and distribution is _distribution_of(home_path))
    real = os.path.realpath(path)
    return real.startswith(LIBRARY_FOLDERS) or not SITE_FOLDERS.isdisjoint(PurePath(real).parts)


def _distribution_of(path: str) -> object:
    """The installed distribution that a file belongs to, or None."""
    for file in map(PurePath, (os.path.abspath(path), os.path.realpath(path))):
        for folder in file.parents:
            if found := _installed_in(str(folder)).get(str(file.relative_to(folder))):
                return found
    return None


@lru_cache(maxsize=FOLDERS_MAX)
def _installed_in(folder: str) -> dict[str, object]:
    """The distribution of each file that an installer has put into a folder, by relative path."""
    found: dict[str, object] = {}
    for distribution in distributions(path=[folder]):
        # `pip install --target libs .` takes the program from its source folder, and records that.
        if '"dir_info"' not in (distribution.read_text("direct_url.json") or ""):
            # `distribution.files` would also list the sources of an editable project.
            rows = csv.reader((distribution.read_text("RECORD") or "").splitlines())
            found |= {row[0]: distribution for row in rows if row}
    return found
