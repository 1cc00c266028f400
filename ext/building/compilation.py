"""Compiles the C files of all extensions in parallel, and caches the object files.

setuptools compiles an extension's files one by one, and pip has it start from nothing each time.
"""

import hashlib
import os
import re
import shutil
import sys
import sysconfig
import time
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from glob import glob
from importlib.metadata import version
from pathlib import Path
from threading import Lock
from typing import Any

from setuptools import Extension
from setuptools.command.build_ext import build_ext

from . import options
from .modules import read_modules
from .precompiled_headers import PrecompiledHeaders

UNUSED_SECONDS_MAX = 7 * 24 * 3600
# The helper functions of Cython and mypyc that hot modules spend their time in.
HOT_HELPERS = ("_cython", "dict_ops", "generic_ops", "int_ops", "list_ops", "str_ops")


class Progress:
    """Reports each tenth of the C source that has been compiled."""

    def __init__(self, sources: set[str]) -> None:
        self._total_bytes = sum(map(os.path.getsize, sources))
        self._done_bytes = 0
        self._lock = Lock()
        options.report(f"compiling {len(sources)} C files, {options.JOBS} at a time")

    def advance(self, source: str) -> None:
        with self._lock:
            before = 10 * self._done_bytes // self._total_bytes
            self._done_bytes += os.path.getsize(source)
            tenths = 10 * self._done_bytes // self._total_bytes
            if tenths > before:
                options.report(f"{10 * tenths} % compiled")


class ParallelBuild(build_ext):
    """The command `build_ext`. Hot modules get -O2 instead of -O1."""

    def run(self) -> None:
        super().run()
        self._delete_outdated(self.build_lib)
        if self.inplace:
            self._delete_outdated(".")

    def _delete_outdated(self, root: str) -> None:
        """A module that only an earlier version has compiled would hide its source."""
        suffix = sysconfig.get_config_var("EXT_SUFFIX")
        built = {Path(self.get_ext_filename(extension.name)) for extension in self.extensions}
        for path in Path(root, "pyraft_fast").rglob(f"*{suffix}"):
            if path.relative_to(root) not in built:
                path.unlink()

    def build_extensions(self) -> None:
        _prune_cache()
        # pyenv and conda add their own folders as library paths, which do not belong in a wheel.
        linker = self.compiler.linker_so
        self.compiler.linker_so = [flag for flag in linker if not flag.startswith("-Wl,-rpath,")]
        # Largest first, so that the build does not end with one processor on a long job.
        self.extensions.sort(key=_source_bytes, reverse=True)
        self._progress = Progress({path for each in self.extensions for path in each.sources})
        self._run_compiler = self.compiler.compile
        self._headers = PrecompiledHeaders(self._run_compiler, Path(self.build_temp))
        self.compiler.compile = self._compile_all
        self.parallel = options.JOBS + 1  # one is linked while others are compiled
        with ThreadPoolExecutor(options.JOBS) as self._pool:
            super().build_extensions()

    def _compile_all(self, sources: list[str], **arguments: Any) -> list[str]:
        jobs = {}
        for source in sorted(sources, key=os.path.getsize, reverse=True):
            jobs[source] = self._pool.submit(self._compile, source, **arguments)
        return [jobs[source].result() for source in sources]

    def _compile(self, source: str, **arguments: Any) -> str:
        """Returns the path of the object file."""
        if source.endswith(_hot_c_files()):
            flags = arguments["extra_postargs"]
            arguments["extra_postargs"] = [options.HOT_FLAGS.get(flag, flag) for flag in flags]
        (target,) = self.compiler.object_filenames([source], output_dir=arguments["output_dir"])
        cached = options.OBJECTS / self._hash_of_inputs(source, arguments)
        if cached.exists():
            os.utime(cached)
            os.makedirs(os.path.dirname(target), exist_ok=True)
            shutil.copyfile(cached, target)
        else:
            first_flags = self._headers.flags_for(arguments) if options.is_gcc() else []
            self._run_compiler([source], extra_preargs=first_flags, **arguments)
            shutil.copyfile(target, f"{cached}.{os.getpid()}")
            os.replace(f"{cached}.{os.getpid()}", cached)
        self._progress.advance(source)
        return target

    def _hash_of_inputs(self, source: str, arguments: dict[str, Any]) -> str:
        flags = self.compiler.compiler_so, arguments["macros"], arguments["extra_postargs"]
        digest = hashlib.sha256(repr((sys.version, version("mypy"), flags)).encode())
        paths = [source, *_headers_of(source)]
        if options.MYPYC_HEADERS in arguments["include_dirs"]:  # they describe all its modules
            paths += [options.MYPYC_SHORTCUTS, *sorted(glob(f"{options.MYPYC_HEADERS}/*.h"))]
        for path in paths:
            digest.update(Path(path).read_bytes())
        return digest.hexdigest()


@cache
def _hot_c_files() -> tuple[str, ...]:
    """Return the ends of the paths of the C files that get -O2."""
    ends = [f"/{name}.c" for name in HOT_HELPERS]
    for module in read_modules():
        if module.is_hot and module.compiler == "mypyc":
            ends.append(module.name.replace(".", "___") + ".c")
        elif module.is_hot:
            ends.append(str(module.source.with_suffix(".c")))
    return tuple(ends)


def _headers_of(source: str) -> list[str]:
    """Return the headers of ours that a C file includes, directly or through each other."""
    found = {options.COMMON_HEADER}
    unread = [source, options.COMMON_HEADER]
    while unread:
        included = re.findall(rb'# *include *["<]([^">]+)', Path(unread.pop()).read_bytes())
        names = {os.path.basename(name.decode()) for name in included}
        new = {path for path in options.HEADERS if os.path.basename(path) in names} - found
        found |= new
        unread += new
    return sorted(found)


def _source_bytes(extension: Extension) -> int:
    return sum(map(os.path.getsize, extension.sources))


def _prune_cache() -> None:
    options.OBJECTS.mkdir(parents=True, exist_ok=True)
    for path in options.OBJECTS.iterdir():
        if path.stat().st_mtime < time.time() - UNUSED_SECONDS_MAX:
            path.unlink()
