"""Finds the parts of an append-only file (AOF) and reads its commands.

Since Redis 7, an AOF is a folder with a base file, increments and a manifest that lists them:

    file appendonly.aof.2.base.rdb seq 2 type b
    file appendonly.aof.2.incr.aof seq 2 type i

Older versions write a single file: commands in RESP, optionally after an RDB preamble.
"""

import re
import shlex
from collections.abc import Iterator
from itertools import product
from pathlib import Path
from typing import BinaryIO, Final, NamedTuple

from pyraft_fast._base.limits import KIB, MIB
from pyraft_fast._config.passwords import read_text
from pyraft_fast._storage.inputs import unpacked
from pyraft_fast._store.words import text
from pyraft_fast.errors import DamagedFile, StorageError

STARTS: Final = (b"*", b"#")  # a command or an annotation
# Matches "appendonly.aof.2.incr.aof", and captures the AOF's name, the number and the kind of part.
PART: Final = re.compile(r"(.+)\.(\d+)\.(base|incr)\.(?:rdb|aof)(?:\.gz|\.zst)?")
ENDINGS: Final = ("", ".gz", ".zst")  # of a plain file, and of compressed ones
# The files to look for in a folder, best first. As in Redis, an AOF wins over an RDB file.
PATTERNS: Final = ("*.manifest", "*/*.manifest", "*.base.???", "*.aof", "*.rdb")
LINE_BYTES_MAX: Final = KIB
ARGUMENT_BYTES_MAX: Final = 512 * MIB  # Redis' own limit


class AofFiles(NamedTuple):
    """The files to load, in order."""

    paths: list[Path]
    is_aof: bool  # False if the name does not tell, so that the caller must look at the content


def find_parts(name: str) -> AofFiles:
    """Given a folder, a manifest or any part of an AOF, list all its parts.

    Any other file is returned alone. Raises StorageError if parts are missing or ambiguous.
    """
    path = _choose(Path(name)) if Path(name).is_dir() else Path(name)
    if _plain_name(path).endswith(".manifest"):
        return AofFiles(_read_manifest(path), True)
    part = PART.fullmatch(path.name)
    if part is None or not path.exists():
        return AofFiles([path], False)

    manifest = _plain_or_compressed(path.with_name(f"{part[1]}.manifest"))
    if not manifest.exists():
        return AofFiles(_siblings(path, part[1]), True)
    paths = _read_manifest(manifest)
    if _plain_name(path) not in map(_plain_name, paths):
        raise StorageError(f"{path} is not a current part of {manifest}; import the manifest")
    return AofFiles(paths, True)


def _choose(folder: Path) -> Path:
    """Return the file to import from a folder. Raises StorageError if there is no clear choice."""
    for pattern, ending in product(PATTERNS, ENDINGS):
        found = sorted(folder.glob(pattern + ending))
        if len(found) > 1:
            raise StorageError(f"{folder} has both {found[0]} and {found[1]}; name one of them")
        if found:
            return found[0]
    raise StorageError(f"{folder} contains no readable AOF or RDB file")


def _plain_name(path: Path) -> str:
    return path.stem if path.suffix in ENDINGS else path.name


def _plain_or_compressed(path: Path) -> Path:
    return next(filter(Path.exists, (Path(f"{path}{ending}") for ending in ENDINGS)), path)


def _read_manifest(manifest: Path) -> list[Path]:
    """Return the base and then the increments. Files of type "h" are left over from a rewrite."""
    with unpacked(str(manifest)) as readable:
        lines = read_text(readable).splitlines()
    listed: dict[str, list[Path]] = {"b": [], "i": [], "h": []}  # base, increments, history
    for number, line in enumerate(lines, 1):
        if not line.strip() or line.startswith("#"):
            continue
        try:
            words = shlex.split(line)
            fields = dict(zip(words[::2], words[1::2], strict=True))
            listed[fields["type"]].append(_plain_or_compressed(manifest.with_name(fields["file"])))
        except KeyError, ValueError:
            raise DamagedFile(f"{manifest}, line {number}: not an AOF manifest entry") from None

    paths = listed["b"] + listed["i"]
    if not paths or len(listed["b"]) > 1 or len(set(paths)) < len(paths):
        raise DamagedFile(f"{manifest} must list one base file and each increment once")
    for path in paths:
        if not path.exists():
            raise StorageError(f"{path} is missing, although {manifest.name} lists it")
    return paths


def _siblings(path: Path, prefix: str) -> list[Path]:
    """List the parts of an AOF that has no manifest, by the sequence numbers in their names.

    Raises StorageError unless there is exactly one base, and the increments have no gap.
    """
    found: dict[str, dict[int, Path]] = {"base": {}, "incr": {}}
    for other in sorted(path.parent.iterdir()):
        if (part := PART.fullmatch(other.name)) and part[1] == prefix:
            found[part[3]].setdefault(int(part[2]), other)

    numbers = sorted(found["incr"])
    if len(found["base"]) != 1 or (numbers and numbers[-1] - numbers[0] >= len(numbers)):
        raise StorageError(
            f"{path} is part of an AOF whose other parts are missing or ambiguous; copy the whole "
            "folder, including its manifest"
        )
    return [*found["base"].values(), *(found["incr"][number] for number in numbers)]


class Truncated(DamagedFile):
    """An AOF ends in the middle of a command or transaction, as it can after a crash."""


def read_commands(file: BinaryIO, name: str) -> Iterator[list[str]]:
    """Yield the commands from the current offset on, without MULTI and EXEC.

    A transaction's commands are yielded only if it is complete. Raises Truncated after the last
    complete command, or DamagedFile.
    """
    transaction: list[list[str]] | None = None
    complete = file.tell()  # the offset after the last complete command or transaction
    try:
        while line := file.readline(LINE_BYTES_MAX):
            if line.startswith(b"#"):
                continue
            words = [_read_argument(file) for _ in range(_count(line, b"*"))]
            command = words[0].lower()
            if command == "multi":
                transaction = []
            elif transaction is not None and command != "exec":
                transaction.append(words)
            else:
                yield from [words] if transaction is None else transaction
                transaction, complete = None, file.tell()
        if transaction is not None:
            raise EOFError
    except EOFError:
        raise Truncated(
            f"{name} ends with an incomplete command or transaction "
            f"({file.tell() - complete:,} bytes at offset {complete})"
        ) from None
    except IndexError, ValueError:
        raise DamagedFile(
            f"{name} is damaged after offset {complete}; check it with redis-check-aof"
        ) from None


def _count(line: bytes, prefix: bytes) -> int:
    """Return the number in a RESP line such as `*3` or `$5`.

    Raises EOFError if the line is only the beginning of one, and ValueError if it is anything else.
    """
    if line.startswith(prefix) and line.endswith(b"\r\n") and line[1:-2].isdigit():
        return int(line[1:-2])
    raise EOFError if re.fullmatch(rb"([*$]\d*\r?)?", line) else ValueError


def _read_argument(file: BinaryIO) -> str:
    size = _count(file.readline(LINE_BYTES_MAX), b"$")
    if size > ARGUMENT_BYTES_MAX:
        raise ValueError
    data, end = file.read(size), file.read(2)
    if end != b"\r\n":
        raise EOFError if len(end) < 2 else ValueError
    return text(data)
