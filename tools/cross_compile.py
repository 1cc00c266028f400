"""Compiles the C that a build has generated once more, with a compiler for another platform.

Usage: python -m tools.cross_compile KINDS FOLDER COMPILER [FLAG ...]

KINDS selects modules by their compiler in ext/modules.txt, as in `pyx,cython`. Cython's C fits any
supported Python, and becomes importable modules below FOLDER. mypyc's C fits only the version that
generated it, and becomes object files that show only that it compiles.
"""

import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from mypyc.build import include_dir

from ext.building import options
from ext.building.modules import read_modules

CYTHON_HELPERS = Path("pyraft_fast/_native/_cython")
FLAGS = [
    *("-O0", "-g0", "-fPIC", "-fwrapv", "-DNDEBUG", "-include", options.COMMON_HEADER),
    # A module may have undefined symbols, so the linker would not notice a missing function.
    "-Werror=implicit-function-declaration",
    *sorted({f"-I{Path(header).parent}" for header in options.HEADERS}),
]
MYPYC_FLAGS = ["-c", f"-I{include_dir()}", "-Ibuild", f"-I{options.MYPYC_HEADERS}"]


def main(kinds: str, folder: str, *compiler: str) -> None:
    sources = sources_by_target(kinds.split(","))
    print(f"compiling {len(sources)} C files into {folder}", flush=True)
    with ThreadPoolExecutor(options.JOBS) as pool:
        jobs = {
            source: pool.submit(compile_file, compiler, source, folder / target)
            for target, source in sources.items()
        }
    failed = [str(source) for source, job in jobs.items() if not job.result()]
    if failed:
        sys.exit(f"these files do not compile: {', '.join(failed)}")


def sources_by_target(kinds: list[str]) -> dict[Path, Path]:
    """Map each file that is to be built to its C source."""
    sources = {CYTHON_HELPERS.with_suffix(".so"): generated(f"cython/*/{CYTHON_HELPERS}.c")}
    for module in read_modules():
        if module.compiler not in kinds:
            continue
        path = Path(*module.name.split("."))
        if module.compiler == "mypyc":
            pattern = f"__native_{'___'.join(path.parts)}.c"
            sources[path.with_suffix(".o")] = generated(pattern)
        else:
            pattern = f"cython/*/{module.source.with_suffix('.c')}"
            sources[path.with_suffix(".so")] = generated(pattern)
    return sources


def generated(pattern: str) -> Path:
    """Return the newest match in build/, where builds with other settings leave their files too."""
    found = list(Path("build").glob(pattern))
    if not found:
        sys.exit(f"build/{pattern} is missing; run `make clean`, and try again")
    return max(found, key=lambda path: path.stat().st_mtime)


def compile_file(compiler: tuple[str, ...], source: Path, target: Path) -> bool:
    """Return whether the file compiles. The compiler's output is shown only if it does not."""
    target.parent.mkdir(parents=True, exist_ok=True)
    flags = MYPYC_FLAGS if target.suffix == ".o" else ["-shared"]
    words = [*compiler, *FLAGS, *flags, source, "-o", target]
    result = subprocess.run(words, stderr=subprocess.PIPE, text=True)
    if result.returncode != 0:
        sys.stderr.write(result.stderr)
    return result.returncode == 0


if __name__ == "__main__":
    main(*sys.argv[1:])
