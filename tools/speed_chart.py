"""Draws the README's chart from the tables in the manual."""

from functools import partial
from pathlib import Path

DOCS = Path(__file__).resolve().parent.parent / "docs"
BAR_LEFT = 200
BAR_WIDTH_MAX = 280
HEAD_HEIGHT = 62
TITLE_HEIGHT = 10
BAR_HEIGHT = 24
GAP_HEIGHT = 28
OURS = "pyraft-fast, 3 nodes"
HEAD = """\
<svg xmlns="http://www.w3.org/2000/svg" width="560" height="{0}" viewBox="0 0 560 {0}" role="img">
  <title>Writes per second of three nodes, compared with pyraft, PostgreSQL and Valkey</title>
  <!-- Made by `python tools/speed_chart.py`. -->
  <style>
    text {{ font: 14px Helvetica, Arial, sans-serif; fill: #1b2433; }}
    .bold {{ font-weight: bold; }}
  </style>
  <rect width="560" height="{0}" rx="8" fill="#ffffff"/>
  <text x="16" y="26">Writes per second. Each group has its own scale.</text>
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
    raise LookupError(f"the page has no table with the row {row!r} and the column {column!r}")


def comparisons() -> list[tuple[str, list[tuple[str, str]]]]:
    """Return each comparison's title, and the names and figures of its sides. Ours is the first."""
    page = (DOCS / "performance.md").read_text()

    def with_valkey(row: str) -> list[tuple[str, str]]:
        return [
            (OURS, figure(page, row, "3 nodes")),
            ("Valkey, 3 servers", figure(page, row, "Valkey, 3 servers")),
            ("the same with WAITAOF", figure(page, row, "with `WAITAOF`")),
        ]

    sets = partial(figure, (DOCS / "from-pyraft.md").read_text(), "SET, 50 clients")
    transfers = partial(figure, page, "transfer, 64 tasks")
    return [
        (
            "SET from 50 clients, against pyraft",
            [(OURS, sets("3 nodes")), ("pyraft, 3 nodes", sets("pyraft, 3 nodes"))],
        ),
        (
            "Transfers between accounts, from 64 tasks",
            [
                (OURS, transfers("3 nodes, another worker")),
                ("PostgreSQL, 3 servers", transfers("PostgreSQL, 3 servers")),
            ],
        ),
        (
            "A handler on node.data against Lua, from 50 clients in pipelines",
            with_valkey("Python handler, 50 clients, pipelines of 16"),
        ),
        ("SET from 50 clients, against Valkey", with_valkey("SET, 50 clients")),
        ("SET from one client", with_valkey("SET, one client")),
    ]


def number(shown: str) -> float:
    """Parse a rate such as 9,980."""
    return float(shown.replace(",", ""))


def bar(top: int, name: str, shown: str, largest: float, colour: str) -> str:
    """Draw one bar, with its name on the left and its figure on the right."""
    width = round(BAR_WIDTH_MAX * number(shown) / largest)
    return (
        f'  <text x="16" y="{top + 15}">{name}</text>\n'
        f'  <rect x="{BAR_LEFT}" y="{top}" width="{width}" height="20" fill="{colour}"/>\n'
        f'  <text x="{BAR_LEFT + width + 6}" y="{top + 15}">{shown}</text>\n'
    )


def draw() -> str:
    """Return the chart as SVG."""
    body = ""
    top = HEAD_HEIGHT
    for title, sides in comparisons():
        largest = max(number(shown) for _, shown in sides)
        body += f'  <text class="bold" x="16" y="{top}">{title}</text>\n'
        top += TITLE_HEIGHT
        for name, shown in sides:
            body += bar(top, name, shown, largest, "#4573b8" if name == OURS else "#b4bcc8")
            top += BAR_HEIGHT
        top += GAP_HEIGHT
    return HEAD.format(top) + body + "</svg>\n"


if __name__ == "__main__":
    (DOCS / "pictures/speed.svg").write_text(draw())
