"""Reads the list of compiled modules, ext/modules.txt."""

from pathlib import Path
from typing import NamedTuple

ROOT = Path(__file__).resolve().parents[2]


class Module(NamedTuple):
    """A line of the list. The path of the source is relative to the project's root."""

    name: str
    compiler: str
    is_hot: bool
    source: Path


def read_modules() -> list[Module]:
    """Return all compiled modules."""
    modules = []
    for line in (ROOT / "ext/modules.txt").read_text(encoding="utf-8").splitlines():
        if line and not line.startswith("#"):
            compiler, flag, name = line.split()
            modules.append(Module(name, compiler, flag == "hot", _source_of(name, compiler)))
    return modules


def _source_of(name: str, compiler: str) -> Path:
    path = Path(*name.split("."))
    if compiler != "pyx":
        return path.with_suffix(".py")
    (source,) = ROOT.glob(f"ext/*/{path.name}.pyx")
    return source.relative_to(ROOT)
