"""Calls that only Linux has stay in the platform layer, and the extensions need no glibc."""

import re
import shutil
import subprocess
import sys
import sysconfig
from pathlib import Path

import pytest

from tests import ROOT
from tests.support.sources import PYTHON

# `make check` has mypy find the names that macOS lacks. These exist there, but work differently.
IN_PYTHON = re.compile(r"\bos\.fsync|\bsocket\.MSG_NOSIGNAL|\btime\.CLOCK_|\.prctl|/proc/self/fd")
IN_C = re.compile(
    r"[<\"](linux/\w+|endian|sys/(epoll|eventfd|syscall|vfs))\.h|\bCLOCK_(BOOTTIME|MONOTONIC)"
    r"|\b(eventfd\w*|fdatasync|mremap|pthread_condattr_setclock|pwritev2|syscall)\("
)


def test_only_the_platform_layer_uses_calls_of_linux() -> None:
    python = [path for path in PYTHON if not {"platform.py", "bench"} & set(path.parts)]
    c = [path for path in ROOT.glob("ext/*/*") if path.parent.name not in ("platform", "building")]
    found = [(path, IN_PYTHON.search(path.read_text())) for path in python]
    found += [(path, IN_C.search(path.read_text())) for path in c]
    assert not [f"{path}: {call[0]}" for path, call in found if call]


@pytest.mark.skipif(not shutil.which("cc"), reason="there is no C compiler")
def test_the_log_is_synced_where_a_full_sync_is_refused(tmp_path: Path) -> None:
    """Linux refuses the number that F_FULLFSYNC has on macOS."""
    source = '#include "platform.h"\nint main(void) { return sync_data(open(".", O_RDONLY)); }'
    flags = ["-DPYRAFT_FAST_POSIX", "-DF_FULLFSYNC=51", f"-I{sysconfig.get_path('include')}"]
    words = ["cc", *flags, f"-I{ROOT}/ext/platform", "-xc", "-"]
    subprocess.run(words, input=source, text=True, cwd=tmp_path, check=True)
    subprocess.run(["./a.out"], cwd=tmp_path, check=True)


@pytest.mark.long
@pytest.mark.skipif(not shutil.which("musl-gcc"), reason="musl-tools is not installed")
@pytest.mark.parametrize("source", sorted(ROOT.glob("ext/*/*.pyx")), ids=lambda path: path.stem)
def test_extensions_compile_against_musl(source: Path, tmp_path: Path) -> None:
    folders = [f"-I{folder}" for folder in (ROOT, *ROOT.glob("ext/*/"))]
    c, name = tmp_path / "made.c", f"--module-name=pyraft_fast._native.{source.stem}"
    subprocess.run([sys.executable, "-m", "cython", *folders, name, source, "-o", c], check=True)
    # Debian's pyconfig.h includes a file that lies among glibc's headers.
    python = Path(sysconfig.get_path("include"))
    config = Path(sysconfig.get_config_var("MULTIARCH"), python.name)
    (tmp_path / config).parent.mkdir(exist_ok=True)
    (tmp_path / config).symlink_to(python.parent / config)
    flags = ["-fsyntax-only", "-Werror=implicit-function-declaration", f"-I{python}", "-I."]
    subprocess.run(["musl-gcc", *flags, *folders, c], cwd=tmp_path, check=True)
