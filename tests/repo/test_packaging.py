"""Builds the sdist and the wheel from a copy of the tree, checks their contents, and runs them.

The object files come from the cache of the test environment.
"""

import os
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import venv
import zipfile
from pathlib import Path

import pytest

from pyraft_fast._version import VERSION
from tests import ROOT
from tests.support.deployment import build_wheel

pytestmark = pytest.mark.long

EXTENSIONS = {path.stem: path.parent.name for path in (ROOT / "ext").glob("*/*.pyx")}


@pytest.fixture(scope="module")
def parcels(tmp_path_factory: pytest.TempPathFactory) -> tuple[Path, Path]:
    """The sdist of the tracked files, and the wheel that the Dockerfile builds from it."""
    work = tmp_path_factory.mktemp("parcels")
    source = work / "source"
    tracked = subprocess.run(
        ["git", "ls-files", "-co", "--exclude-standard"],
        cwd=ROOT,
        check=True,
        capture_output=True,
        text=True,
    ).stdout.split("\n")
    for name in filter(None, tracked):
        if (ROOT / name).is_file():
            (source / name).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy2(ROOT / name, source / name)
    subprocess.run(
        [sys.executable, "-m", "build", "-n", "--sdist", "--outdir", str(work), str(source)],
        check=True, capture_output=True, text=True,
    )  # fmt: skip
    (sdist,) = work.glob("*.tar.gz")
    subprocess.run(["tar", "-xzf", str(sdist), "-C", str(work)], check=True)
    return sdist, build_wheel(work / sdist.name.removesuffix(".tar.gz"), work)


@pytest.mark.timeout(600)
def test_sdist_holds_all_sources_and_nothing_built(parcels: tuple[Path, Path]) -> None:
    with tarfile.open(parcels[0]) as archive:
        names = {name.partition("/")[2] for name in archive.getnames()}
    for extension, folder in EXTENSIONS.items():
        assert f"ext/{folder}/{extension}.pyx" in names
        assert f"ext/{folder}/{extension}.c" not in names
        assert f"pyraft_fast/_native/{extension}.pyi" in names
    wanted = {
        "ext/include/crc32c.h", "ext/include/limits.pxi", "ext/ipc/ring_atomics.h",
        "setup.py", "pyproject.toml",
        "Dockerfile", "Makefile", "README.md", "ARCHITECTURE.md", "CHANGELOG.md", "LICENSE",
        "docs/performance.md",
        "examples/plain_node.py", "tests/e2e/cluster.py", "tools/prepare.sh",
        "pyraft_fast/py.typed", "pyraft_fast/_server/dispatch/bound_command.pxd",
    }  # fmt: skip
    assert wanted <= names, wanted - names
    assert not [name for name in names if re.search(r"\.(so|pyc|o)$|__pycache__", name)]


@pytest.mark.timeout(600)
def test_wheel_holds_the_package_and_nothing_else(parcels: tuple[Path, Path]) -> None:
    with zipfile.ZipFile(parcels[1]) as archive:
        names = archive.namelist()
        metadata = archive.read(f"pyraft_fast-{VERSION}.dist-info/METADATA").decode()
    roots = {name.split("/")[0] for name in names}
    assert roots == {"pyraft_fast", f"pyraft_fast-{VERSION}.dist-info"}
    for extension in EXTENSIONS:
        assert [n for n in names if re.match(rf"pyraft_fast/_native/{extension}\..*\.so$", n)]
        assert f"pyraft_fast/_native/{extension}.pyi" in names
    shipped = (
        "_native/_cython",
        "_native/_handlers__mypyc",
        "_raft/raft",
        "_server/dispatch/bound_command",
        "_commands/data/strings",
    )
    for module in shipped:
        assert [n for n in names if re.match(rf"pyraft_fast/{module}\..*\.so$", n)], module
    assert "pyraft_fast/py.typed" in names
    assert not [name for name in names if name.endswith((".pyx", ".pxd", ".c", ".h", ".pxi"))]
    packaged = {name for name in names if name.endswith(".py")}
    present = {str(p.relative_to(ROOT)) for p in (ROOT / "pyraft_fast").rglob("*.py")}
    assert packaged == present
    libraries = {str(p.relative_to(ROOT)) for p in (ROOT / "pyraft_fast").rglob("*.lua")}
    assert libraries
    assert {name for name in names if name.endswith(".lua")} == libraries
    required = re.findall(r"^Requires-Dist: ([A-Za-z0-9_-]+)[^;\n]*(?:;.*)?$", metadata, re.M)
    runtime = {r for r in required if not re.search(rf"Requires-Dist: {r}.*extra ==", metadata)}
    expected = "aiohttp lupa msgpack msgspec prometheus-client psutil tzdata uvloop"
    assert runtime == {*expected.split()}, "no client, no build tool"


@pytest.mark.timeout(600)
@pytest.mark.skipif(
    (platform.machine(), *platform.libc_ver()) != ("x86_64", "glibc", "2.36"),
    reason="the tag is promised for wheels built on Debian 12",
)
def test_wheel_needs_only_glibc_2_26(parcels: tuple[Path, Path]) -> None:
    with zipfile.ZipFile(parcels[1]) as archive:
        needed = {
            (int(minor), name)
            for name in archive.namelist()
            for minor in re.findall(rb"\0GLIBC_2\.(\d+)", archive.read(name))
        }
    minor, name = max(needed)
    assert minor <= 26, f"{name} needs glibc 2.{minor}; see ext/include/old_glibc.h"


@pytest.mark.timeout(600)
def test_wheel_installs_and_serves_from_outside_the_tree(
    parcels: tuple[Path, Path], tmp_path: Path
) -> None:
    home = tmp_path / "venv"
    venv.create(home)
    python = home / "bin" / "python"
    env = {key: value for key, value in os.environ.items() if key != "PYTHONPATH"}
    install = [sys.executable, "-m", "pip", "--python", str(python), "install", "-q"]
    install += ["--no-compile", "--disable-pip-version-check"]
    subprocess.run([*install, str(parcels[1])], check=True, cwd=tmp_path, env=env)
    shown = subprocess.run(
        [home / "bin" / "pyraft-fast", "--version"],
        check=True,
        capture_output=True,
        text=True,
        cwd=tmp_path,
        env=env,
    ).stdout
    assert shown == f"pyraft-fast {VERSION}\n"
    code = (
        "import sys; from pyraft_fast import RaftNode\n"
        "node = RaftNode('1', sys.argv[1], folder='data'); node.start()\n"
        "print(node.request('set', 'key', 'value'), node.request('get', 'key'))\n"
        "node.shutdown(); node.join()\n"
    )
    from tests.e2e.cluster import free_port

    done = subprocess.run(
        [python, "-c", code, f"127.0.0.1:{free_port()}"],
        check=True,
        capture_output=True,
        text=True,
        cwd=tmp_path,
        env=env,
        timeout=60,
    )
    assert done.stdout == "True value\n", done
