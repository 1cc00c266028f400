"""Builds the compiled hot path. The rest of the package is described in pyproject.toml.

Codecs, shared memory and data structures are written in Cython (`ext`). The rest is Python. Modules
that run for every command or batch are compiled unchanged, so tests and the simulator can run the
same source. Cython compiles the consensus process and the serving classes, using the types in their
.pxd files. mypyc compiles the Redis command handlers and the slot checks.
"""

import gc
import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
import sysconfig
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from functools import cache
from glob import glob
from importlib.metadata import version
from multiprocessing import get_context, set_start_method
from pathlib import Path
from threading import Lock
from typing import Any
from zipfile import ZipFile

from setuptools import Extension, setup
from setuptools.command.build_ext import build_ext

# Translating takes seconds, so skip it when pip only asks for metadata, which it does twice.
BUILDS = bool({"build", "build_ext", "bdist_wheel", "editable_wheel", "install"} & set(sys.argv))
if BUILDS and sys.platform == "win32":
    sys.exit("pyraft-fast does not run on Windows; install it in WSL, which provides Linux.")
if BUILDS:
    from Cython.Build import cythonize
    from mypyc.build import mypycify

    # From Python 3.14 on, the processes that Cython starts would otherwise run this file anew.
    set_start_method("fork", force=True)
    gc.set_threshold(200_000)  # Cython builds large trees, and keeps them to the end

# A Python that was built elsewhere may name a compiler that this machine does not have.
if not shutil.which((sysconfig.get_config_var("CC") or "cc").split()[0]):
    os.environ.setdefault("CC", "cc")

BEGAN = time.monotonic()
TRACE = bool(os.environ.get("PYRAFT_FAST_TRACE"))
LEVEL = os.environ.get("PYRAFT_FAST_OPT", "1")  # the C compiler's -O; 0 halves the build time
# A container may have few of its host's processors.
JOBS = len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1
# The build cache. Checkouts can share it, as the wheel test does.
OBJECTS = Path(os.environ.get("PYRAFT_FAST_OBJECTS", "build/objects"))
UNUSED_SECONDS_MAX = 7 * 24 * 3600
EXTENSIONS = sorted(Path("ext").glob("*/*.pyx"))
FIRST_HEADER = "cold_paths.h"  # includes Python.h
INCLUDES = ["-include", FIRST_HEADER, "-include", "old_glibc.h"]
# Python's own flags ask for debug information: five times the size, a quarter more time to build.
FLAGS = ["-g0", "-Iext/include", *INCLUDES]
# Call Python's functions directly instead of through a stub, which saves a jump in each call.
FLAGS += ["-fno-plt"] if sys.platform == "linux" else []
# The code that sets up a module is long and runs once, so it is not worth optimizing.
ONCE = "RUNS_ONCE"  # see cold_paths.h
FLAGS += [f"-DCYTHON_SMALL_CODE={ONCE}"]
TOP_LEVEL = re.compile(r"^char CPyDef_\w*__top_level__\(void\) \{", re.MULTILINE)  # mypyc's
# The lines with which a Cython function releases its temporary values after an exception.
CLEANUP = re.compile(r"(?m)^ *__pyx_L\d+_(?:except_)?error:;\n(?: *__Pyx_XDECREF\(.*\n)+")
# `nonecheck` tests `self` at each use in a declared method, although its caller has done that.
SELF_CHECK = re.compile(
    r"if \(unlikely\(\(\(PyObject \*\)__pyx_v_self\) == Py_None\)\) \{\n"
    r" *PyErr_Format\(PyExc_AttributeError.*\n *__PYX_ERR.*\n *\}"
)
# Code that was Python mostly calls the interpreter, so these passes of GCC find little to improve.
IDLE_PASSES = (
    "code-hoisting", "combine-stack-adjustments", "compare-elim", "cprop-registers", "crossjumping",
    "cse-follow-jumps", "dce", "dse", "expensive-optimizations", "forward-propagate", "gcse",
    "if-conversion", "if-conversion2", "ipa-icf", "ipa-modref", "ipa-pure-const", "ipa-reference",
    "ipa-sra", "ipa-vrp", "move-loop-invariants", "optimize-strlen", "rerun-cse-after-loop",
    "schedule-insns2", "split-wide-types", "ssa-backprop", "ssa-phiopt", "store-merging",
    "thread-jumps", "tree-bit-ccp", "tree-ch", "tree-copy-prop", "tree-dse", "tree-loop-optimize",
    "tree-phiprop", "tree-pta", "tree-reassoc", "tree-sink", "tree-slsr", "tree-sra",
    "tree-tail-merge", "tree-vectorize", "tree-vrp",
)  # fmt: skip
FEWER_PASSES = [f"-fno-{name}" for name in IDLE_PASSES]
# By default, Cython asks for its helpers to be inlined at every use, and adds code to each call
# that takes bound methods apart. Together that is a sixth of the compile time.
LESS_INLINE_CODE = ["-DCYTHON_INLINE=", "-DCYTHON_UNPACK_METHODS=0"]
# Cython's own helper functions are compiled once, into this module, instead of into every module.
CYTHON_HELPERS = "pyraft_fast._native._cython"
# A module that has public functions overrides `binding` and `always_allow_keywords` in its first
# line. The others get plain built-in functions, which are quicker to compile and to call.
DIRECTIVES = {
    "language_level": 3,
    "linetrace": TRACE,
    "binding": False,
    "always_allow_keywords": False,
    "autotestdict": False,
    "emit_code_comments": TRACE,
}
EXT_DIRECTIVES = {
    **DIRECTIVES,
    "boundscheck": TRACE,
    "wraparound": False,
    "embedsignature": True,  # for stubtest
    "embedsignature.format": "clinic",
}
TYPED_DIRECTIVES = {
    **DIRECTIVES,
    "annotation_typing": False,
    "auto_pickle": False,
    "nonecheck": True,
}
# Warnings take a tenth of the compile time, so they are enabled only with PYRAFT_FAST_TRACE.
QUIET = (
    "all", "sign-compare", "free-nonheap-object", "mismatched-dealloc", "stringop-overflow",
    "stringop-overread", "unknown-warning-option",
)  # fmt: skip
FLAGS += [] if TRACE else [f"-Wno-{name}" for name in QUIET]
# The build switch: use the portable calls of ext/platform/platform.h on Linux too.
FLAGS += ["-DPYRAFT_FAST_POSIX"] if os.environ.get("PYRAFT_FAST_POSIX") else []
# For `make sanitize`. Only the modules of `ext` get these flags, so the rest come from the cache.
SANITIZERS = ["-fsanitize=address,undefined", "-fno-omit-frame-pointer", "-Og", "-g1"]
SANITIZERS = SANITIZERS if os.environ.get("PYRAFT_FAST_SANITIZE") else []
OWN_UBSAN = ["-static-libubsan", "-Wl,--exclude-libs,ALL"]  # a shared one ignores its `log_path`
HEADERS = sorted(glob("ext/*/*.h"))
SHARED = sorted(HEADERS + glob("ext/*/*.pxi") + glob("pyraft_fast/**/*.pxd", recursive=True))
# Each of these modules has a .pxd file that declares its C types. Those in _native belong to `ext`.
TYPED = [path[:-4] for path in SHARED if path.endswith(".pxd") and "_native" not in path]
MYPYC_HEADERS = "build/pyraft_fast/_native"
HANDLERS = [
    "pyraft_fast/_rdb/packed.py",
    "pyraft_fast/_rdb/reader.py",
    "pyraft_fast/_rdb/streams.py",
    "pyraft_fast/_rdb/values.py",
    "pyraft_fast/_rdb/writer.py",
    "pyraft_fast/_server/sharding/router.py",
    "pyraft_fast/_commands/notifications/channels.py",
    "pyraft_fast/_commands/data/expiry.py",
    "pyraft_fast/_commands/handlers/arguments.py",
    "pyraft_fast/_commands/handlers/calls.py",
    "pyraft_fast/_commands/handlers/numbers.py",
    "pyraft_fast/_commands/data/hashes.py",
    "pyraft_fast/_commands/data/keys.py",
    "pyraft_fast/_commands/data/lists.py",
    "pyraft_fast/_commands/lua/budget.py",
    "pyraft_fast/_commands/lua/budgeted_run.py",
    "pyraft_fast/_commands/lua/engine.py",
    "pyraft_fast/_commands/lua/sizes.py",
    "pyraft_fast/_commands/state/script_limits.py",
    "pyraft_fast/_commands/lua/values.py",
    "pyraft_fast/_commands/data/picks.py",
    "pyraft_fast/_commands/data/pubsub.py",
    "pyraft_fast/_commands/lua/script_run.py",
    "pyraft_fast/_commands/lua/scripts.py",
    "pyraft_fast/_commands/data/sets.py",
    "pyraft_fast/_commands/state/store.py",
    "pyraft_fast/_commands/data/stream_groups.py",
    "pyraft_fast/_commands/data/stream_ids.py",
    "pyraft_fast/_commands/data/stream_reads.py",
    "pyraft_fast/_commands/data/streams.py",
    "pyraft_fast/_commands/data/strings.py",
    "pyraft_fast/_commands/types/blocks.py",
    "pyraft_fast/_commands/types/streams.py",
    "pyraft_fast/_commands/words.py",
    "pyraft_fast/_commands/data/zrange.py",
    "pyraft_fast/_commands/data/zsets.py",
]
# Code that runs for every command or batch gets -O2. That takes nearly twice as long to compile as
# -O1, and saves 5 to 15 % of the instructions.
HOT = {
    "_ahead", "_borrow", "_lua", "_queues", "_quorum", "_rdb", "_resp", "_routing", "_wire",
    "applier", "bound_command", "connection", "dispatcher", "gate", "origin", "queue", "reader",
    "driver", "follower", "log", "raft", "reads", "replication", "reply_budget", "window",
    "_index", "runner", "engine", "script_run", "scripts", "store", "strings", "words",
    "_watch", "query", "transactions", "propose",
    "_cython", "dict_ops", "generic_ops", "int_ops", "list_ops", "str_ops",
}  # fmt: skip


def report(text: str) -> None:
    """Show progress. `make` picks these lines out of pip's output; with pip alone, pass -v."""
    print(f"build: {time.monotonic() - BEGAN:3.0f} s  {text}", flush=True)


@cache
def is_recent_gcc() -> bool:
    """Whether the C compiler is GCC 11 or later. Others reject some of `FEWER_PASSES`."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC"))
    words = [*compiler, "-Werror", *FEWER_PASSES, "-fsyntax-only", "-x", "c", os.devnull]
    return subprocess.run(words, capture_output=True).returncode == 0


def python_code_flags() -> list[str]:
    """The additional compiler flags for C code that was translated from Python."""
    return FEWER_PASSES if is_recent_gcc() else []


def extension(name: str, sources: list[str], flags: list[str]) -> Extension:
    return Extension(
        name,
        sources,
        include_dirs=sorted(glob("ext/*/")),
        extra_compile_args=[f"-O{LEVEL}", "-Wall", "-Wsign-compare", *FLAGS, *flags],
        define_macros=[("CYTHON_TRACE", "1")] if TRACE else [],
    )


def hot_path() -> list[Extension]:
    """Codecs, shared memory and sockets, in Cython; the classes of both processes, in Python."""
    native = [
        extension(f"pyraft_fast._native.{path.stem}", [str(path)], SANITIZERS)
        for path in EXTENSIONS
    ]
    if SANITIZERS:
        for module in native:
            module.extra_link_args += [*SANITIZERS, *OWN_UBSAN]
    flags = [*python_code_flags(), *LESS_INLINE_CODE]
    typed = [extension(path.replace("/", "."), [f"{path}.py"], flags) for path in TYPED]
    helpers = extension(CYTHON_HELPERS, [], [])
    return translated(native, EXT_DIRECTIVES) + translated([*typed, helpers], TYPED_DIRECTIVES)


def translated(extensions: list[Extension], directives: dict[str, Any]) -> list[Extension]:
    """Translate everything to C first. Compiling uses threads, and Cython is not thread-safe."""
    # Cython does not notice that directives have changed, so each set has a folder of its own.
    folder = hashlib.sha256(repr(directives).encode()).hexdigest()[:8]
    extensions = cythonize(
        extensions,
        compiler_directives=directives,
        include_path=[".", *sorted(glob("ext/*/"))],
        build_dir=f"build/cython/{folder}",
        shared_utility_qualified_name=CYTHON_HELPERS,
        shared_utility_features_disabled=["MemoryView"],
        nthreads=JOBS,
        quiet=True,
    )
    for module in extensions:
        # Set only now, or Cython would list them in the C file, and a new one would miss the cache.
        module.depends = SHARED
        shorten(Path(module.sources[0]))
    return extensions


def shorten(path: Path) -> None:
    """Drop needless checks, and make error paths release values with a call instead of inline."""

    def with_calls(lines: re.Match[str]) -> str:
        return lines[0].replace("__Pyx_XDECREF(", "Py_DecRef((PyObject *)")

    code = path.read_text(encoding="utf-8")
    shorter = CLEANUP.sub(with_calls, SELF_CHECK.sub("", code))
    if shorter != code:
        path.write_text(shorter, encoding="utf-8")


def compiled(name: str, sources: list[str]) -> list[Extension]:
    extensions = mypycify(
        ["--config-file=ext/mypyc.ini", *sources],
        opt_level=LEVEL,
        group_name=f"pyraft_fast._native.{name}",
        multi_file=True,  # half the time of one large file, and they are compiled side by side
    )
    for made in extensions:
        made.extra_compile_args = [*made.extra_compile_args, *FLAGS, *python_code_flags()]
        made.include_dirs.append(MYPYC_HEADERS)
        for path in map(Path, made.sources):
            path.write_text(TOP_LEVEL.sub(rf"{ONCE} \g<0>", path.read_text()))
    return extensions


def made_before() -> Path:
    """The cache folder for the finished extensions, keyed by all their inputs."""
    tools = sys.version, version("cython"), version("mypy"), os.environ.get("CC"), LEVEL, TRACE
    key = hashlib.sha256(repr((tools, FLAGS, SANITIZERS, os.environ.get("CFLAGS"))).encode())
    package = [path for path in Path("pyraft_fast").rglob("*.p*") if path.suffix != ".pyc"]
    for path in sorted([Path("setup.py"), *Path("ext").rglob("*.*"), *package]):
        key.update(repr((path, path.read_bytes())).encode())
    return OBJECTS / f"{key.hexdigest()}.zip"


def all_extensions() -> list[Extension]:
    if MADE.exists():
        os.utime(MADE)
        return [Extension(name, []) for name in ZipFile(MADE).namelist()]
    report("translating Python and Cython to C")
    handlers = beside(compiled, "_handlers", HANDLERS)
    made = [*hot_path(), *handlers()]
    # Largest first, so that the build does not end with one CPU on a long job.
    return sorted(made, key=lambda one: sum(map(os.path.getsize, one.sources)), reverse=True)


def beside(function: Callable[..., Any], *given: Any) -> Callable[[], Any]:
    """Start the call in a child process, and return a function that waits for its result."""
    fork = get_context("fork")  # pip executes this file as text, so a child cannot import it
    result, sender = fork.Pipe(duplex=False)
    fork.Process(target=lambda: sender.send(function(*given))).start()
    sender.close()  # if the child fails, it prints why and we get an EOFError
    return result.recv


class Progress:
    """Reports each tenth of the C source that has been compiled."""

    def __init__(self, sources: set[str]) -> None:
        self._total_bytes = sum(map(os.path.getsize, sources))
        self._done_bytes = 0
        self._lock = Lock()
        report(f"compiling {len(sources)} C files on {JOBS} processor{'s' * (JOBS > 1)}")

    def advance(self, source: str) -> None:
        with self._lock:
            before = 10 * self._done_bytes // self._total_bytes
            self._done_bytes += os.path.getsize(source)
            if (tenths := 10 * self._done_bytes // self._total_bytes) > before:
                report(f"{10 * tenths} % compiled")


class PrecompiledHeaders:
    """Parses `FIRST_HEADER` once for each set of flags, instead of once for each file.

    GCC 12 accepts a header that was precompiled with other optimization flags, and then crashes.
    """

    def __init__(self, compiler: Any, folder: str) -> None:
        self._compiler = compiler
        self._folder = folder
        self._folders: dict[tuple[str, ...], str] = {}
        self._lock = Lock()

    def flags_for(self, options: dict[str, Any]) -> list[str]:
        """The flags with which a call of `compile` with these options finds its header."""
        if not is_recent_gcc():
            return []
        macros = [f"-D{name}={value}" for name, value in options["macros"]]
        folders = [f"-I{folder}" for folder in self._compiler.include_dirs]
        words = (*self._compiler.compiler_so, *macros, *folders, *options["extra_postargs"])
        with self._lock:
            if words not in self._folders:
                self._folders[words] = self._precompile(words)
        return ["-iquote", self._folders[words]]

    def _precompile(self, words: tuple[str, ...]) -> str:
        folder = f"{self._folder}/headers/{len(self._folders)}"
        os.makedirs(folder, exist_ok=True)
        words = tuple(word for word in words if word not in INCLUDES)
        output = f"{folder}/{FIRST_HEADER}.gch"
        subprocess.run([*words, f"ext/include/{FIRST_HEADER}", "-o", output], check=True)
        return folder


class BuildSideBySide(build_ext):
    """Compiles the C files of all extensions in parallel, largest first.

    setuptools compiles an extension's files one by one, and rebuilds them all each time. We cache
    each object file by its inputs. The finished extensions are cached too, because translating to C
    is also slow.
    """

    def run(self) -> None:
        """Build, and delete what only an earlier version compiled: it would hide the source."""
        super().run()
        suffix = sysconfig.get_config_var("EXT_SUFFIX")
        built = {Path(self.get_ext_filename(made.name)) for made in self.extensions}
        for root in (self.build_lib, ".") if self.inplace else (self.build_lib,):
            for path in Path(root, "pyraft_fast").rglob(f"*{suffix}"):
                if path.relative_to(root) not in built:
                    path.unlink()

    def build_extensions(self) -> None:
        if MADE.exists():
            with ZipFile(MADE) as kept:
                for made in self.extensions:
                    path = Path(self.get_ext_fullpath(made.name))
                    path.parent.mkdir(parents=True, exist_ok=True)
                    path.write_bytes(kept.read(made.name))
            return
        OBJECTS.mkdir(parents=True, exist_ok=True)
        for path in OBJECTS.iterdir():
            if path.stat().st_mtime < time.time() - UNUSED_SECONDS_MAX:
                path.unlink()
        # pyenv and conda add their own folders as library paths, which do not belong in a wheel.
        linker = self.compiler.linker_so
        self.compiler.linker_so = [flag for flag in linker if not flag.startswith("-Wl,-rpath,")]
        pool = ThreadPoolExecutor(JOBS)
        compile_some = self.compiler.compile
        headers = PrecompiledHeaders(self.compiler, self.build_temp)
        progress = Progress({source for made in self.extensions for source in made.sources})

        def compile_one(source: str, **options: Any) -> str:
            (made,) = self.compiler.object_filenames([source], output_dir=options["output_dir"])
            if Path(source).stem.rpartition("___")[2] in HOT:
                given = options["extra_postargs"]
                options["extra_postargs"] = ["-O2" if flag == "-O1" else flag for flag in given]
            flags = self.compiler.compiler_so, options["macros"], options["extra_postargs"]
            key = hashlib.sha256(repr((sys.version, version("mypy"), flags)).encode())
            inputs = [source, *HEADERS]
            if MYPYC_HEADERS in options["include_dirs"]:  # they describe all of mypyc's modules
                inputs += sorted(glob(f"{MYPYC_HEADERS}/*.h"))
            for path in inputs:
                key.update(Path(path).read_bytes())
            kept = OBJECTS / key.hexdigest()
            if kept.exists():
                os.utime(kept)
                os.makedirs(os.path.dirname(made), exist_ok=True)
                shutil.copyfile(kept, made)
            else:
                options["extra_preargs"] = headers.flags_for(options)
                (made,) = compile_some([source], **options)
                shutil.copyfile(made, f"{kept}.{os.getpid()}")
                os.replace(f"{kept}.{os.getpid()}", kept)
            progress.advance(source)
            return made

        def compile_all(sources: list[str], **options: Any) -> list[str]:
            ordered = sorted(sources, key=os.path.getsize, reverse=True)
            jobs = {source: pool.submit(compile_one, source, **options) for source in ordered}
            return [jobs[source].result() for source in sources]

        self.compiler.compile = compile_all
        # One is linked while others are compiled. An editable install would drop this as an option.
        self.parallel = JOBS + 1
        with pool:
            super().build_extensions()
        new = OBJECTS / f"new.{os.getpid()}"
        with ZipFile(new, "w") as kept:
            for made in self.extensions:
                kept.write(self.get_ext_fullpath(made.name), made.name)
        new.replace(MADE)


def description() -> str:
    """The README for a package index, where relative links lead nowhere.

    They point into the repository instead. While its address is not set, they become plain text.
    """
    settings = Path("pyproject.toml").read_text(encoding="utf-8")
    address = re.search(r'(?m)^Repository = "(.+?)/?"', settings)

    def replace(found: re.Match[str]) -> str:
        mark, text, path = found.groups()
        if path is None:
            return found[0]
        if address is None:
            return "" if mark else text
        return f"{mark}[{text}]({address[1]}/{'raw' if mark else 'blob'}/HEAD/{path})"

    code_or_link = r"(?s)```.*?```|`[^`]+`|(!?)\[([^]]+)\]\((?![a-z]+:|#)([^)\s]+)\)"
    return re.sub(code_or_link, replace, Path("README.md").read_text(encoding="utf-8"))


MADE = made_before()

setup(
    long_description=description(),
    long_description_content_type="text/markdown",
    ext_modules=all_extensions() if BUILDS else [],
    cmdclass={"build_ext": BuildSideBySide},
)
