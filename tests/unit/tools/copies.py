"""Runs `sql` and `repair` on a test cluster."""

import io
import json
from collections.abc import Iterator
from contextlib import contextmanager
from decimal import Decimal
from typing import Any

from pyraft_fast._calling.snapshots import read_stores
from pyraft_fast._output.progress import ProgressLine
from pyraft_fast._tools import repair as repair_tool
from pyraft_fast._tools.data.stored_machines import StoredMachine, machines_in
from pyraft_fast._tools.sql import command
from pyraft_fast._tools.sql.database import Database, opened
from pyraft_fast._tools.sql.output import print_json
from pyraft_fast._tools.sql.tables import tables_of
from pyraft_fast.testing import Cluster
from tests.unit.machines.bench import Bench, machine


class Terminal(io.StringIO):
    """A terminal on which this text is typed."""

    def isatty(self) -> bool:
        return True


def backup(cluster: Cluster) -> str:
    """Return the path of a new snapshot."""
    return str(cluster.leader.node.checkpoint())


def stored(cluster: Cluster, machine: str) -> StoredMachine:
    """A machine as a backup has it now."""
    return machines_in(read_stores(backup(cluster), bool))[machine]


def printed(path: str, *words: str, typed: io.StringIO | None = None) -> str:
    out = io.StringIO()
    assert command.run([path, *words], out, typed) == 0
    return out.getvalue()


def objects(path: str, query: str, *flags: str) -> list[dict[str, Any]]:
    found: list[dict[str, Any]] = json.loads(
        printed(path, query, "--json", *flags), parse_float=Decimal
    )
    return found


def rows(path: str, query: str, *flags: str) -> list[tuple[Any, ...]]:
    return [tuple(row.values()) for row in objects(path, query, *flags)]


@contextmanager
def database_of(bench: Bench, shows_secrets: bool = False) -> Iterator[Database]:
    """The data of a node that never starts."""
    tables = tables_of(machines_in(bench.store).values(), shows_secrets)
    with opened(tables, ProgressLine(None)) as database:
        yield database


def answer(database: Database, query: str) -> list[tuple[Any, ...]]:
    """The rows that --json prints. A number with a point becomes a Decimal."""
    out = io.StringIO()
    with database.rows_of(query) as found:
        assert found is not None
        print_json(found, out)
    return [tuple(row.values()) for row in json.loads(out.getvalue(), parse_float=Decimal)]


def ask(bench: Bench, query: str, shows_secrets: bool = False) -> list[tuple[Any, ...]]:
    with database_of(bench, shows_secrets) as database:
        return answer(database, query)


def repair(
    cluster: Cluster,
    *words: str,
    source: StoredMachine | None = None,
    terminal: io.StringIO | None = None,
) -> tuple[int, str]:
    """Return the exit status and the output. Without a terminal, the repair is confirmed."""
    args = repair_tool.parser().parse_args([*words, *["--yes"] * (terminal is None)])
    out = io.StringIO()
    return repair_tool.carry_out(cluster.send, args, source, out, terminal), out.getvalue()


def holding(kind: Any, items: dict[Any, Any], **options: Any) -> Bench:
    """A machine whose dict `t` has these items."""
    bench = Bench(machine({"t": kind}), **options).migrate()
    bench(lambda m: m.t.update(items))
    return bench
