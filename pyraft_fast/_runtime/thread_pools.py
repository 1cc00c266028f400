"""Tells numeric libraries in a forked child to compute in the calling thread.

A child has none of its parent's threads. A library that hands work to its pool would wait for ever,
so a migration could not multiply two matrices.

threadpoolctl would do the same as one more dependency, but it does not look into PyTorch's library.
"""

import contextlib
import ctypes
import os
import re
from typing import Final

LIBRARY_NAME: Final = re.compile(rb"lib.*(blas|blis|mkl_rt|torch_cpu)|lib[gi]?omp")
# Each takes the number of threads. The wheels of numpy and SciPy rename those of OpenBLAS.
SETTERS: Final = (
    "openblas_set_num_threads",
    "openblas_set_num_threads64_",
    "scipy_openblas_set_num_threads",
    "scipy_openblas_set_num_threads64_",
    "omp_set_num_threads",
    "MKL_Set_Num_Threads_Local",
    "bli_thread_set_num_threads",
)


def use_one_thread() -> None:
    """Limit every loaded BLAS and OpenMP library to one thread. Does nothing without /proc."""
    for path in _loaded_libraries():
        try:
            library = ctypes.CDLL(path, os.RTLD_NOLOAD)
        except OSError:  # the file is mapped, but not as a library
            continue
        for name in SETTERS:
            if hasattr(library, name):
                library[name](ctypes.c_long(1))


def _loaded_libraries() -> set[str]:
    paths = set()
    with contextlib.suppress(OSError), open("/proc/self/maps", "rb") as mappings:
        for mapping in mappings:
            path = mapping.split(maxsplit=5)[-1].rstrip().removesuffix(b" (deleted)")
            if LIBRARY_NAME.match(os.path.basename(path)):
                paths.add(os.fsdecode(path))
    return paths
