"""The environment variables that change a build, and the C compiler's flags."""

import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import time
from functools import cache
from glob import glob
from pathlib import Path

BEGAN = time.monotonic()
TRACE = bool(os.environ.get("PYRAFT_FAST_TRACE"))  # line tracing, bounds checks and warnings
SANITIZE = bool(os.environ.get("PYRAFT_FAST_SANITIZE"))  # for `make sanitize`
LEVEL = os.environ.get("PYRAFT_FAST_OPT", "1")  # the C compiler's -O; 0 halves the build time
OBJECTS = Path(os.environ.get("PYRAFT_FAST_OBJECTS", "build/objects"))  # checkouts can share it
# A container may have few of its host's processors.
JOBS = len(os.sched_getaffinity(0)) if sys.platform == "linux" else os.cpu_count() or 1
HEADERS = sorted(glob("ext/*/*.h"))
COMMON_HEADER = "ext/include/old_glibc.h"  # the compiler puts it in front of every file
MYPYC_SHORTCUTS = "ext/include/list_items.h"
MYPYC_HEADERS = "build/pyraft_fast/_native"
# Code that was Python mostly calls the interpreter. These passes of GCC find little to improve in
# it, and take two fifths of its compile time.
SLOW_PASSES = (
    "branch-count-reg", "compare-elim", "crossjumping", "dse", "expensive-optimizations",
    "forward-propagate", "gcse", "if-conversion", "if-conversion2", "ipa-profile", "ipa-pure-const",
    "ipa-reference", "move-loop-invariants", "rerun-cse-after-loop", "schedule-insns2",
    "split-wide-types", "ssa-backprop", "ssa-phiopt", "thread-jumps", "tree-bit-ccp", "tree-ch",
    "tree-dse", "tree-loop-optimize", "tree-pta", "tree-reassoc", "tree-sink", "tree-slsr",
    "tree-sra", "tree-vectorize", "tree-vrp",
)  # fmt: skip
# Hot code is worth a longer build. Its two passes remove repeated tests of a tag or an error flag.
HOT_FLAGS = {
    "-O1": "-O2",
    "-fno-thread-jumps": "-fthread-jumps",
    "-fno-tree-vrp": "-ftree-vrp",
    "-DCYTHON_INLINE=": "-DCYTHON_INLINE=inline",
}
# Cython's macro for the code that sets up a module, which is long and runs once.
UNOPTIMIZED_SETUP = '-DCYTHON_SMALL_CODE=__attribute__((cold,optimize("O0")))'

# A Python that was built elsewhere may name a compiler that this host does not have.
if not shutil.which((sysconfig.get_config_var("CC") or "cc").split()[0]):
    os.environ.setdefault("CC", "cc")


@cache
def is_gcc() -> bool:
    """Whether the C compiler takes GCC's flags for single passes."""
    compiler = shlex.split(os.environ.get("CC") or sysconfig.get_config_var("CC"))
    words = [*compiler, "-Werror", "-fno-tree-pta", "-fsyntax-only", "-x", "c", os.devnull]
    return subprocess.run(words, capture_output=True).returncode == 0


def python_code_flags() -> list[str]:
    """The additional flags for C code that was translated from Python."""
    return [f"-fno-{name}" for name in SLOW_PASSES] if is_gcc() else []


def compiler_flags() -> list[str]:
    """The flags for every C file."""
    # Python's own flags ask for debug information: five times the size, and a quarter more time.
    flags = [f"-O{LEVEL}", "-g0", "-Iext/include", "-include", COMMON_HEADER]
    if sys.platform == "linux":
        flags.append("-fno-plt")  # saves a jump in each call to Python
    if is_gcc():
        flags.append(UNOPTIMIZED_SETUP)
    if not TRACE:
        flags += ["-Wno-all", "-w"]  # looking for warnings takes a tenth of the time
        if is_gcc():
            # Tracing each token back through its macros only improves GCC's messages.
            flags.append("-ftrack-macro-expansion=0")
    if os.environ.get("PYRAFT_FAST_POSIX"):
        flags.append("-DPYRAFT_FAST_POSIX")  # see ext/platform/platform.h
    return flags


def report(text: str) -> None:
    """Show progress. `make` picks these lines out of pip's output; with pip alone, pass -v."""
    print(f"build: {time.monotonic() - BEGAN:3.0f} s  {text}", flush=True)
