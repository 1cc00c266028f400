"""Draws the README's chart from the tables in docs/performance.md."""

from __future__ import annotations

from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"
BAR_LEFT = 200
BAR_WIDTH_MAX = 280
HEAD_HEIGHT = 62
PAIR_HEIGHT = 86
HEAD = """\
<svg xmlns="http://www.w3.org/2000/svg" width="560" height="{0}" viewBox="0 0 560 {0}" role="img">
  <title>Writes per second of three nodes, compared with pyraft, PostgreSQL and Valkey</title>
  <!-- Made by `python tools/speed_chart.py`. -->
  <style>
    text {{ font: 14px Helvetica, Arial, sans-serif; fill: #1b2433; }}
    .bold {{ font-weight: bold; }}
  </style>
  <rect width="560" height="{0}" rx="8" fill="#ffffff"/>
  <text x="16" y="26">Writes per second. Each pair has its own scale.</text>
"""


def figure(page: str, row: str, column: str) -> str:
    """Return a cell's number, from the first table with that row and a column that begins so."""
    for paragraph in page.split("\n\n"):
        table = [line.split("|")[1:] for line in paragraph.splitlines() if line.startswith("|")]
        for cells in table:
            if cells[0].strip() != row:
                continue
            for heading, cell in zip(table[0], cells, strict=True):
                if heading.strip().startswith(column):
                    return cell.split()[0].removesuffix("/s")
    raise LookupError(f"performance.md has no table with the row {row!r} and the column {column!r}")


def pairs(page: str) -> list[tuple[str, str, str, str]]:
    """Return each comparison's title, our figure, the other system and its figure."""

    def with_valkey(title: str, row: str) -> tuple[str, str, str, str]:
        return title, figure(page, row, "3 nodes"), "Valkey, 1 server", figure(page, row, "Valkey")

    return [
        (
            "SET from 50 clients, relative to pyraft",
            figure(page, "SET, 50 clients", "pyraft, 3 nodes") + "x",
            "pyraft, 3 nodes",
            "1x",
        ),
        (
            "Transfers between accounts, from 64 tasks",
            figure(page, "transfer, 64 tasks", "3 nodes, another worker"),
            "PostgreSQL, 3 servers",
            figure(page, "transfer, 64 tasks", "PostgreSQL, 3 servers"),
        ),
        with_valkey(
            "A handler on node.data against Lua, from 50 clients in pipelines",
            "Python handler, 50 clients, pipelines of 16",
        ),
        with_valkey("SET from 50 clients in pipelines", "SET, 50 clients, pipelines of 16"),
        with_valkey("SET from one client", "SET, one client"),
    ]


def number(shown: str) -> float:
    """Parse a rate such as 9,980, or a ratio such as 20x."""
    return float(shown.replace(",", "").removesuffix("x"))


def bar(top: int, name: str, shown: str, largest: float, colour: str) -> str:
    """Draw one bar, with its name on the left and its figure on the right."""
    width = round(BAR_WIDTH_MAX * number(shown) / largest)
    return (
        f'  <text x="16" y="{top + 15}">{name}</text>\n'
        f'  <rect x="{BAR_LEFT}" y="{top}" width="{width}" height="20" fill="{colour}"/>\n'
        f'  <text x="{BAR_LEFT + width + 6}" y="{top + 15}">{shown}</text>\n'
    )


def draw(page: str) -> str:
    """Return the chart as SVG."""
    body = ""
    top = HEAD_HEIGHT
    for title, ours, other, theirs in pairs(page):
        largest = max(number(ours), number(theirs))
        body += f'  <text class="bold" x="16" y="{top}">{title}</text>\n'
        body += bar(top + 10, "pyraft-fast, 3 nodes", ours, largest, "#4573b8")
        body += bar(top + 34, other, theirs, largest, "#b4bcc8")
        top += PAIR_HEIGHT
    return HEAD.format(top) + body + "</svg>\n"


if __name__ == "__main__":
    (DOCS / "pictures/speed.svg").write_text(draw((DOCS / "performance.md").read_text()))
