"""Builds the compiled hot path. The rest of the package is described in pyproject.toml.

Codecs, shared memory and data structures are written in Cython (`ext`). The rest is Python. Modules
that run for every command or batch are compiled unchanged, so tests and the simulator can run the
same source. Cython compiles the consensus process and the serving classes, using the types in their
.pxd files. mypyc compiles the Redis command handlers and the slot checks.

`ext/modules.txt` says what is built, and `ext/building` says how.
"""

import re
import sys
import tomllib
from pathlib import Path
from typing import Any

from setuptools import setup

BUILD_COMMANDS = {"build", "build_ext", "bdist_wheel", "editable_wheel", "install"}


def extensions() -> dict[str, Any]:
    """The arguments of `setup` for the compiled modules."""
    if BUILD_COMMANDS.isdisjoint(sys.argv):  # pip asks twice for the metadata alone
        return {}
    if sys.platform == "win32":
        sys.exit("pyraft-fast does not run on Windows; install it in WSL, which provides Linux.")
    sys.path.insert(0, "ext")
    from building.compilation import ParallelBuild
    from building.translation import translate

    return {
        "ext_modules": translate(),
        "cmdclass": {"build_ext": ParallelBuild},
    }


def description() -> str:
    """The README for a package index, where relative links lead nowhere.

    They point into the repository instead. While its address is not set, they become plain text.
    """
    settings = tomllib.loads(Path("pyproject.toml").read_text())
    address = settings["project"]["urls"].get("Repository", "").rstrip("/")

    def replace(found: re.Match[str]) -> str:
        mark, text, path = found.groups()
        if path is None:
            return found[0]
        if not address:
            return "" if mark else text
        return f"{mark}[{text}]({address}/{'raw' if mark else 'blob'}/HEAD/{path})"

    code_or_link = r"(?s)```.*?```|`[^`]+`|(!?)\[([^]]+)\]\((?![a-z]+:|#)([^)\s]+)\)"
    return re.sub(code_or_link, replace, Path("README.md").read_text())


setup(long_description=description(), long_description_content_type="text/markdown", **extensions())
