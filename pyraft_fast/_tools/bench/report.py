"""A session's figures as Markdown, as JSON and as a page with bar charts."""

import dataclasses
import html
import itertools
import json
import os
import platform
from collections.abc import Iterable, Iterator, Sequence
from operator import attrgetter
from typing import Final

from pyraft_fast._tools.bench.session import BEFORE, Figure, Session
from pyraft_fast._version import VERSION

DETAILS: Final = {
    "rate": "per second",
    "p50_us": "p50 µs",
    "p99_us": "p99 µs",
    "p999_us": "p99.9 µs",
    "cpu_us": "server's CPU µs",
    "generator_cpu_us": "generator's CPU µs",
}
LEGEND: Final = (
    "Parentheses give the ratio to Valkey or Redis, which has two replicas if the other side is a "
    "cluster. With --before, they give the ratio to the other build. "
    "Unless its clients send WAITAOF, a primary answers before its replicas have a write. "
    "Valkey and Redis run a Lua script in place of a Python handler or a typed machine. "
    "CPU times are per request, over all processes."
)
STYLE: Final = """
:root { color-scheme: light dark }
body { font: 15px/1.5 system-ui, sans-serif; max-width: 60em; margin: 2em auto; padding: 0 1em }
table { width: 100% } th { text-align: left; padding-top: 1em } td { width: 25% }
td.bar { width: 50% } td.bar div { height: 1em; background: #2f6fde } pre { overflow-x: auto }
"""

Row = list[Figure]


def machine() -> str:
    """Describe the machine. The Python build alone can change results by a tenth."""
    return (
        f"pyraft-fast {VERSION}, Python {platform.python_version()} ({platform.python_compiler()}),"
        f" Linux {platform.release()} on {platform.machine()},"
        f" {os.process_cpu_count()} processors"
    )


def _rows(figures: Iterable[Figure]) -> list[Row]:
    rows: dict[tuple[str, str], Row] = {}
    for figure in figures:
        rows.setdefault((figure.suite, figure.row), []).append(figure)
    return list(rows.values())


def _reference(figure: Figure, row: Row) -> Figure | None:
    """The figure to compare with, if the row has one."""
    references = [other for other in row if other.server == figure.server + BEFORE]
    peers = [other for other in row if other.server.startswith(("Valkey", "Redis"))]
    references += [other for other in peers if (other.nodes > 1) == (figure.nodes > 1)] or peers
    return references[0] if references and references[0] is not figure else None


def _ratios(figure: Figure, row: Row) -> list[float]:
    """Divide each run by the reference's run of the same round."""
    reference = _reference(figure, row)
    pairs = zip(figure.runs, reference.runs, strict=True) if reference else ()
    metric = figure.metric
    return [ours[metric] / theirs[metric] for ours, theirs in pairs if theirs[metric] > 0]


def _number(value: float) -> str:
    """Format a number with three significant digits."""
    return f"{float(f'{value:.3g}'):,.12g}"


def _cell(figure: Figure, row: Row) -> str:
    text, reference = _number(figure.median()) + figure.unit, _reference(figure, row)
    if reference is None or reference.median() <= 0:
        return text
    return f"{text} ({figure.median() / reference.median():.2f})"


def _table(head: Sequence[str], body: Iterable[Sequence[str]]) -> str:
    lines = [head, *body]
    widths = [max(3, *map(len, column)) for column in zip(*lines, strict=True)]
    lines.insert(1, ["-" * width for width in widths])
    return "\n".join(f"| {' | '.join(map(str.ljust, line, widths))} |" for line in lines)


def _summaries(figures: Sequence[Figure]) -> Iterator[str]:
    """Make tables with a column per server. A suite continues the last one if its servers fit."""
    tables: list[tuple[list[str], list[Row]]] = []
    for _, group in itertools.groupby(figures, attrgetter("suite")):
        suite = list(group)
        servers = list(dict.fromkeys(figure.server for figure in suite))
        if not tables or not set(servers) <= set(tables[-1][0]):
            tables.append((servers, []))
        tables[-1][1].extend(_rows(suite))
    for servers, rows in tables:
        body = []
        for row in rows:
            cells = {figure.server: _cell(figure, row) for figure in row}
            body.append([row[0].row, *(cells.get(server, "") for server in servers)])
        yield _table(["", *servers], body)


def _details(figures: Sequence[Figure]) -> Iterator[str]:
    body = []
    for row in _rows(figure for figure in figures if figure.metric in DETAILS):
        for figure in row:
            known, ratios = figure.runs[0], _ratios(figure, row)
            cells = [_number(figure.median(name)) if name in known else "" for name in DETAILS]
            spread = f"{min(ratios):.2f} to {max(ratios):.2f}" if ratios else ""
            body.append([figure.row if figure is row[0] else "", figure.server, spread, *cells])
    if body:
        yield _table(["", "server", "ratios", *DETAILS.values()], body)


def as_markdown(session: Session, command: str) -> str:
    """Return the report. The summary comes last, where a terminal leaves it in view."""
    parts = [*_details(session.figures), f"{command}\n{machine()}", *_summaries(session.figures)]
    return "\n\n".join([*parts, "\n".join(f"- {note}" for note in (LEGEND, *session.notes))]) + "\n"


def as_json(session: Session, command: str) -> str:
    """Return every run, and how the servers were started."""
    whole = {
        "command": command,
        "machine": machine(),
        "servers": session.command_lines,
        "notes": session.notes,
        "figures": [
            {**dataclasses.asdict(figure), "median": figure.median()} for figure in session.figures
        ],
    }
    return json.dumps(whole, indent=1) + "\n"


def as_html(session: Session, command: str) -> str:
    """Return a self-contained page with a bar chart for each row, followed by the report."""
    lines = []
    for row in _rows(session.figures):
        lines.append(
            f'<tr><th colspan="3">{html.escape(f"{row[0].suite}: {row[0].row}")}</th></tr>'
        )
        largest = max(figure.median() for figure in row)
        for figure in row:
            percent = 100 * figure.median() / largest if figure.median() > 0 else 0
            lines.append(
                f"<tr><td>{html.escape(figure.server)}</td><td>{_cell(figure, row)}</td>"
                f'<td class="bar"><div style="width: {percent:.1f}%"></div></td></tr>'
            )
    return (
        '<!DOCTYPE html>\n<html lang="en"><head><meta charset="utf-8"/>'
        f"<title>pyraft-fast bench</title><style>{STYLE}</style></head>\n"
        f"<body><h1>pyraft-fast bench</h1><table>{''.join(lines)}</table>\n"
        f"<pre>{html.escape(as_markdown(session, command))}</pre></body></html>\n"
    )
