"""Opens the files that users name, which may be compressed or arrive through a pipe."""

import gzip
import os
import re
import shutil
import tempfile
import zlib
from collections.abc import Iterator
from compression import zstd
from contextlib import ExitStack, contextmanager
from typing import IO, Any, BinaryIO, Final

from pyraft_fast._base.limits import MIB
from pyraft_fast._runtime.platform import DESCRIPTORS
from pyraft_fast.errors import DamagedFile, StorageError

STDIN: Final = "-"
TOP_BYTES: Final = 4096
GZIP: Final = b"\x1f\x8b\x08"
# By default, the library refuses a window above 128 MiB, as from `zstd --long=30`. The largest that
# the format allows has 2 GiB.
ZSTD_WINDOW: Final = zstd.DecompressionParameter.window_log_max
ZSTD_OPTIONS: Final[dict[int, int]] = {ZSTD_WINDOW: ZSTD_WINDOW.bounds()[1]}
VALKEY_STREAM: Final = b"VCS"  # a whole RDB file, as `rdbcompression lz4` writes it
ARCHIVES: Final = {  # the offset and bytes of each signature
    "zip": (0, b"PK\x03\x04"), "bzip2": (0, b"BZh"), "xz": (0, b"\xfd7zXZ"),
    "tar": (256, b"\x00ustar"),
}  # fmt: skip


def redacted(argument: str) -> str:
    """Hide the password in an argument that was taken for a file but may be an address."""
    return re.sub(r"(?s).*@(?=.*:\d)|.*:.*@", "***@", argument)


def open_at_start(path: str) -> BinaryIO:
    """Open a path that may come from `unpacked`.

    On macOS, opening /dev/fd/N duplicates the descriptor, so the offset is where the last reader
    left it. For the same reason, only one reader may use such a path at a time.
    """
    file = open(path, "rb")  # noqa: SIM115
    if file.seekable():
        file.seek(0)
    return file


def read_top(path: str) -> bytes:
    """Return enough of a file's start to tell its format, without disturbing other readers."""
    with open(path, "rb") as file:
        return os.pread(file.fileno(), TOP_BYTES, 0)


def starts_as_text(top: bytes, starts: bytes | tuple[bytes, ...]) -> bool:
    """Whether a file begins with this text. Ours begin with a length: 123 is "{" and zeros."""
    return top.lstrip().startswith(starts) and b"\0" not in top[:4]


@contextmanager
def unpacked(name: str) -> Iterator[str]:
    """Yield a path from which the file's uncompressed content can be read any number of times.

    The content stays the same even if a server replaces the file meanwhile. Pipes and compressed
    files are copied to an anonymous temporary file. Raises StorageError, and puts `name` in
    place of the path in those that the block raises. Read it with `open_at_start` or `os.pread`.
    """
    is_stdin = name == STDIN
    if is_stdin and os.isatty(0):
        raise StorageError("standard input is a terminal; name a file, or use a pipe")
    name = "standard input" if is_stdin else name

    with ExitStack() as stack:
        try:
            file: IO[bytes] = stack.enter_context(open(os.dup(0) if is_stdin else name, "rb"))
            # Under sudo, we may lack the right to open the shell's file again by a path.
            if is_stdin or not file.seekable():
                file = _spool(file, stack)
            file = _decompressed(file, name, stack)
            top = os.pread(file.fileno(), TOP_BYTES, 0)
        except OSError as error:
            raise StorageError(f"cannot read {redacted(name)}: {error.strerror}") from None

        for kind, (offset, signature) in ARCHIVES.items():
            if top.startswith(signature, offset):
                raise StorageError(f"{name} is a {kind} archive; unpack it first")
        if top.startswith(VALKEY_STREAM):
            raise StorageError(
                f"{name} was compressed by Valkey, and cannot be read. Import from the running "
                "server, with `pyraft-fast import redis://HOST:PORT --to ADDRESS`"
            )

        path = f"{DESCRIPTORS}/{file.fileno()}"
        try:
            yield path
        except StorageError as error:
            raise type(error)(str(error).replace(path, name)) from None


def _decompressed(file: IO[bytes], name: str, stack: ExitStack) -> IO[bytes]:
    top = os.pread(file.fileno(), TOP_BYTES, 0)
    if top.startswith(GZIP):
        try:
            return _spool(stack.enter_context(gzip.open(file)), stack)
        except (EOFError, zlib.error, gzip.BadGzipFile) as error:
            raise DamagedFile(f"{name} is a damaged gzip file: {error}") from None
    try:
        zstd.get_frame_info(top)
    except zstd.ZstdError:
        return file
    try:
        return _spool(stack.enter_context(zstd.open(file, options=ZSTD_OPTIONS)), stack)
    except (EOFError, zstd.ZstdError) as error:
        raise DamagedFile(f"cannot unpack {name} with zstd: {error}") from None


def _spool(source: Any, stack: ExitStack) -> IO[bytes]:
    copy = stack.enter_context(tempfile.TemporaryFile())  # noqa: SIM115
    shutil.copyfileobj(source, copy, MIB)
    copy.seek(0)
    return copy
