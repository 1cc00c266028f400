"""Builds and reads small RDB files."""

from pyraft_fast._rdb.files import Entry, read_file
from pyraft_fast._rdb.reader import RdbReader
from pyraft_fast._rdb.writer import length, write_value

VALUE = write_value(("string", "v"))


def named(name: str, value: bytes = VALUE) -> bytes:
    """Return a key as files store it, with the type byte before the name."""
    return value[:1] + length(len(name)) + name.encode() + value[1:]


def entries(body: bytes, head: bytes = b"REDIS0011", piece: int = 1 << 20) -> list[Entry]:
    data = [*(head + body)]

    def more(size: int) -> bytes:
        taken = bytes(data[: min(size, piece)])
        del data[: len(taken)]
        return taken

    return list(read_file(RdbReader(b"", more)))
