"""Translates Cython and Python sources to C."""

import contextlib
import gc
import hashlib
import io
import multiprocessing
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from typing import Any

from Cython.Build import cythonize
from mypyc.build import mypycify
from setuptools import Extension

from . import options
from .modules import read_modules

FOLDERS = sorted({str(path.parent) for path in Path("ext").glob("*/*.*") if path.suffix != ".py"})
# Cython's own helper functions are compiled once, into this module, instead of into every module.
CYTHON_HELPERS = "pyraft_fast._native._cython"
# A module that has public functions overrides `binding` and `always_allow_keywords` in its first
# line. The others get plain built-in functions, which are quicker to compile and to call.
DIRECTIVES = {
    "language_level": 3,
    "linetrace": options.TRACE,
    "binding": False,
    "always_allow_keywords": False,
    "autotestdict": False,
    "emit_code_comments": options.TRACE,
}
NATIVE_DIRECTIVES = {
    **DIRECTIVES,
    "boundscheck": options.TRACE,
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
# By default, Cython asks for its helpers to be inlined at every use, and adds code to each call
# that takes bound methods apart. Together that is a sixth of the compile time.
LESS_INLINE_CODE = ["-DCYTHON_INLINE=", "-DCYTHON_UNPACK_METHODS=0"]
SANITIZERS = ["-fsanitize=address,undefined", "-fno-omit-frame-pointer", "-Og", "-g1"]
# Python's macros then check the types of their arguments. ASan misses a wrong type as long as the
# read stays inside the object.
ASSERTIONS = ["-UNDEBUG"]
OWN_UBSAN = ["-static-libubsan", "-Wl,--exclude-libs,ALL"]  # a shared one ignores its `log_path`
EAGER_GENERATOR = "Treating generator comprehension as list"
SHIM_RETURN = "return ((PyObject *(*)(void))init_func)();"
SHIM_RETURN_WITHOUT_LOADER = """PyObject *module = ((PyObject *(*)(void))init_func)();
    if (module && PyObject_SetAttrString(module, "__loader__", Py_None) < 0) Py_CLEAR(module);
    return module;"""


def translate() -> list[Extension]:
    """Write the C files of all compiled modules, and return their extensions."""
    sources: dict[str, list[Path]] = {"pyx": [], "cython": [], "mypyc": []}
    for module in read_modules():
        sources[module.compiler].append(module.source)

    options.report("translating Python and Cython to C")
    # The processes that Cython starts would otherwise run setup.py anew.
    multiprocessing.set_start_method("fork", force=True)
    gc.set_threshold(200_000)  # Cython builds large trees, and keeps them to the end
    native = [_native(path) for path in sources["pyx"]]
    typed = [*map(_typed, sources["cython"]), _extension(CYTHON_HELPERS, [])]

    # mypyc uses only one processor, so Cython works at the same time. It is mypyc that stays in
    # this process, because on a Mac it changes the linker's settings for the rest of the build.
    with ProcessPoolExecutor(1) as child:
        from_native = child.submit(_with_cython, native, NATIVE_DIRECTIVES)
        from_typed = child.submit(_with_cython, typed, TYPED_DIRECTIVES)
        from_mypyc = _with_mypyc([str(path) for path in sources["mypyc"]])
        return [*from_native.result(), *from_typed.result(), *from_mypyc]


def _extension(name: str, sources: list[str]) -> Extension:
    return Extension(
        name,
        sources,
        include_dirs=FOLDERS,
        extra_compile_args=options.compiler_flags(),
        define_macros=[("CYTHON_TRACE", "1")] if options.TRACE else [],
    )


def _native(path: Path) -> Extension:
    extension = _extension(f"pyraft_fast._native.{path.stem}", [str(path)])
    if options.SANITIZE:
        extension.extra_compile_args += [*SANITIZERS, *ASSERTIONS]
        extension.extra_link_args += [*SANITIZERS, *OWN_UBSAN]
    return extension


def _typed(path: Path) -> Extension:
    extension = _extension(".".join(path.with_suffix("").parts), [str(path)])
    extension.extra_compile_args += [*LESS_INLINE_CODE, *options.python_code_flags()]
    return extension


def _with_cython(extensions: list[Extension], directives: dict[str, Any]) -> list[Extension]:
    # Cython does not notice that directives have changed, so each set has a folder of its own.
    folder = hashlib.sha256(repr(sorted(directives.items())).encode()).hexdigest()[:8]
    _delete_stale_translations(Path(f"build/cython/{folder}/ext"))
    extensions = cythonize(
        extensions,
        compiler_directives=directives,
        include_path=[".", *FOLDERS],
        build_dir=f"build/cython/{folder}",
        shared_utility_qualified_name=CYTHON_HELPERS,
        shared_utility_features_disabled=["MemoryView"],
        nthreads=options.JOBS,
        quiet=True,
    )

    # Cython copies some headers next to its C files. A stale copy would hide a later edit.
    for header in Path("build/cython").rglob("*.h"):
        header.unlink()
    for extension in extensions:
        # Set only now, or Cython would list them in the C file, and a new one would miss the cache.
        extension.depends = options.HEADERS
    return extensions


def _delete_stale_translations(folder: Path) -> None:
    """Cython looks for a .pyx file's own .pxd only next to it, so it misses changes in ours."""
    declarations = {path.stem: path for path in Path("pyraft_fast/_native").glob("*.pxd")}
    changed = max(path.stat().st_mtime for path in declarations.values())  # they import each other
    for path in folder.rglob("*.c"):
        if path.stem in declarations and path.stat().st_mtime < changed:
            path.unlink()


def _with_mypyc(sources: list[str]) -> list[Extension]:
    with _refusing_eager_generators():
        extensions = mypycify(
            ["--config-file=ext/mypyc.ini", *sources],
            opt_level=options.LEVEL,
            group_name="pyraft_fast._native._handlers",
            multi_file=True,  # half the time of one large file, and they are compiled in parallel
        )
    for extension in extensions:
        extension.extra_compile_args = [
            *extension.extra_compile_args,
            *options.compiler_flags(),
            *options.python_code_flags(),
            "-ffp-contract=off",  # floats are rounded after each step, on every processor
            "-include",
            options.MYPYC_SHORTCUTS,
        ]
        extension.include_dirs.append(options.MYPYC_HEADERS)
        if not extension.name.endswith("__mypyc"):
            extension.sources = [_without_loader(Path(path)) for path in extension.sources]
    return extensions


@contextlib.contextmanager
def _refusing_eager_generators() -> Iterator[None]:
    """Fail if mypyc warns of a generator expression, since a loop over it could not stop early."""
    messages = io.StringIO()
    try:
        with contextlib.redirect_stdout(messages):
            yield
    finally:
        print(messages.getvalue(), end="", flush=True)
    if EAGER_GENERATOR in messages.getvalue():
        raise SystemExit("mypyc would build those generators as lists: write a loop or a list")


def _without_loader(shim: Path) -> str:
    """Copy the C file that loads one of mypyc's modules, and let Python set its `__loader__`.

    mypyc takes its shared library to lie above our package, and so gives each module a loader with
    a wrong path. Python corrects only `__spec__`, and every traceback would warn that they differ.
    """
    text = shim.read_text()
    if text.count(SHIM_RETURN) != 1:
        raise RuntimeError(f"{shim} has changed with this version of mypyc")
    text = text.replace(SHIM_RETURN, SHIM_RETURN_WITHOUT_LOADER)
    copy = shim.with_stem(f"{shim.stem}_without_loader")
    if not copy.exists() or copy.read_text() != text:  # a newer file would be compiled again
        copy.write_text(text)
    return str(copy)
