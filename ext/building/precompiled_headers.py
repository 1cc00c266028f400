"""Lets GCC parse Python.h once for each set of flags, instead of once for each C file."""

import os
from collections.abc import Callable
from pathlib import Path
from threading import Lock
from typing import Any


class PrecompiledHeaders:
    """Each header is an empty file. Its precompiled form holds what the flags `-include`.

    The object files are the same with and without it. If GCC cannot use the precompiled form, it
    reads the empty file, and then the real headers as usual.
    """

    def __init__(self, run_compiler: Callable[..., list[str]], folder: Path) -> None:
        self._run_compiler = run_compiler
        self._folder = folder
        self._headers: dict[str, Path] = {}
        self._lock = Lock()

    def flags_for(self, arguments: dict[str, Any]) -> list[str]:
        """Return the flags to put first when a file is compiled with these arguments."""
        key = repr((arguments["macros"], arguments["extra_postargs"]))
        with self._lock:
            if key not in self._headers:
                self._headers[key] = self._precompile(arguments)
            return ["-include", str(self._headers[key])]

    def _precompile(self, arguments: dict[str, Any]) -> Path:
        # setuptools refuses to compile a file whose name ends in .h.
        header = self._folder / f"header_{len(self._headers)}.c"
        self._folder.mkdir(parents=True, exist_ok=True)
        header.touch()
        (output,) = self._run_compiler([str(header)], extra_preargs=["-xc-header"], **arguments)
        os.replace(output, f"{header}.gch")
        return header
