"""Writes all tables to a DuckDB file, or to a folder with a Parquet file for each."""

import os
from contextlib import suppress
from functools import partial
from typing import Final

from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._storage.disk import failing
from pyraft_fast._tools.data.download import replacing
from pyraft_fast._tools.sql.columns import quoted
from pyraft_fast._tools.sql.database import literal, opened
from pyraft_fast._tools.sql.tables import Table
from pyraft_fast.errors import ConfigError

PIECE_BYTES: Final = 1 << 20
SIGNATURES: Final = {"DuckDB": (8, b"DUCK"), "Parquet": (0, b"PAR1")}  # and where files have them


def check_target(path: str) -> None:
    """Raise ConfigError if `path` is the wrong place for an export."""
    if _is_folder(path):
        return
    if path.lower().endswith(".parquet"):
        raise ConfigError("Parquet needs a file for each table: name a folder, as in --output out/")
    _check_replaceable(path, "DuckDB")


def export(tables: list[Table], path: str, progress: ProgressLine) -> None:
    """Write the tables. Each file appears whole or not at all. Raises RaftException."""
    (_export_parquet if _is_folder(path) else _export_database)(tables, path, progress)


def _is_folder(path: str) -> bool:
    return path.endswith(os.sep) or os.path.isdir(path)


def _check_replaceable(path: str, kind: str) -> None:
    start, signature = SIGNATURES[kind]
    if os.path.isfile(path):
        with failing("read", path), open(path, "rb") as file:
            if file.read(start + len(signature))[start:] == signature:
                return
    if os.path.exists(path):
        raise ConfigError(f"{path} exists, and is no {kind} file: move it, or name another place")


def _export_database(tables: list[Table], path: str, progress: ProgressLine) -> None:
    with opened(tables, progress) as database:
        made = os.path.join(database.folder, "export")
        database.execute(f"ATTACH {literal(made)} AS export; USE export")
        database.load()
        database.execute("USE memory; DETACH export")
        _copy(made, path)
    # This is left if a program has crashed with the earlier file open, and would not fit ours.
    with failing("remove", f"{path}.wal"), suppress(FileNotFoundError):
        os.unlink(f"{path}.wal")


def _export_parquet(tables: list[Table], folder: str, progress: ProgressLine) -> None:
    paths = {table.name: os.path.join(folder, f"{table.name}.parquet") for table in tables}
    for path in paths.values():
        _check_replaceable(path, "Parquet")
    with opened(tables, progress, is_for_parquet=True) as database:
        database.load()
        with failing("create", folder):
            os.makedirs(folder, mode=0o700, exist_ok=True)
        made = os.path.join(database.folder, "export")
        for name, path in paths.items():
            database.execute(f"COPY {quoted(name)} TO {literal(made)} (FORMAT parquet)")
            _copy(made, path)


def _copy(made: str, path: str) -> None:
    with open(made, "rb") as file, replacing(path, iter(partial(file.read, PIECE_BYTES), b"")):
        pass
