"""Every data command has a row in `bench --only sweep`, and none grows faster than it should.

We run those rows on values of two sizes, and count the lines of Python that run and the bytes that
are allocated. The first shows a loop over a value, and the second a copy that compiled code makes.
"""

import itertools

import pytest

from pyraft_fast._commands.admin.command import document
from pyraft_fast._commands.data.data_commands import MODULES
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._native._resp import encode
from pyraft_fast._store.agreement import LEVEL
from pyraft_fast._store.words import text
from pyraft_fast._tools.bench.sweep_rows import FAMILIES, PAYLOAD, Family, command_names, request
from tests.support.samples import sample
from tests.support.thresholds import using
from tests.support.work import bytes_allocated, lines_run
from tests.unit.commands.fake_node import at_level

SIZE, FACTOR = 600, 10
MARGIN = 3  # covers a logarithm, and tables whose capacity is a power of two
NOISE = {lines_run: 20, bytes_allocated: 1000}
# The power of N in each form that COMMAND DOCS uses. Elements that are returned come on top.
POWERS = {
    "O(1) for each": 0,
    "O(log N) for each": 0,
    "O(N) for a full iteration": 0,
    "Depends on the subcommand": 0,
    "At most O(N)": 1,
    "At most O(N log N)": 1,
    "O(N), where": 1,
    "O(N*M)": 2,
}


def test_every_data_command_has_a_row() -> None:
    rows = [row for family in FAMILIES.values() for row, _ in family.rows()]
    measured = {name.lower() for row in rows for name in command_names(row)}
    assert measured == {name for module in MODULES for name in module.COMMANDS}


def documented_power(name: str) -> int:
    complexity = document(SPECS[name.lower()])["complexity"]
    (power,) = [power for start, power in POWERS.items() if complexity.startswith(start)]
    return power


class Sample:
    """A node with the values of one family."""

    def __init__(self, family: Family, size: int) -> None:
        self.node, self.size, self.serials = at_level(LEVEL), size, itertools.count()
        self.node.data.pack(10)
        self.node.keeps_raw = True
        self.run(family.filling("", size))
        self.node.clock_ms += 1000  # so that pending entries are idle

    def run(self, commands) -> list:
        return [self.node.run(*words) for words in commands]

    def commands(self, row: str) -> list[list[str]]:
        payload = text(self.node.run("dump", "K")) if PAYLOAD in row.split() else ""
        commands = request(row, "", self.size, next(self.serials))
        return [[payload if word == PAYLOAD else word for word in words] for words in commands]

    def reply_bytes(self, row: str) -> int:
        return len(encode(self.run(self.commands(row))))

    def work(self, row: str, measure) -> int:
        """The lesser of two runs, since a table may be resized in one."""
        requests = [self.commands(row) for _ in range(4)]
        return min(measure(lambda: self.run(requests.pop(0))) for _ in range(2))


def too_steep(family: Family) -> list[str]:
    """The rows whose work grows faster than COMMAND DOCS says, or than the part that they use."""
    found = []
    with using({"packed_cost_max": 1024}):  # so both sizes take the paths of large values
        size = min(SIZE, family.size_max // FACTOR)
        small, large = Sample(family, size), Sample(family, FACTOR * size)
        for row, is_whole in family.rows():
            reply_growth = large.reply_bytes(row) / small.reply_bytes(row)  # also builds indexes
            power = max(map(documented_power, command_names(row)))
            growth_max = MARGIN * (max(FACTOR**power, reply_growth) if is_whole else 1)
            for measure, noise in NOISE.items():
                growth = large.work(row, measure) / (small.work(row, measure) + noise)
                if growth > growth_max:
                    found.append(f"{row}: {growth:.0f} times the {measure.__name__}")
    return found


@pytest.mark.from_source
@pytest.mark.allocations
@pytest.mark.parametrize("name", sample(8, FAMILIES))
def test_no_command_grows_faster_than_documented(name: str) -> None:
    assert too_steep(FAMILIES[name]) == []


@pytest.mark.from_source
@pytest.mark.allocations
def test_a_walk_and_a_copy_are_both_noticed() -> None:
    found = too_steep(Family("SADD K M", partial="SINTERCARD 2 K O \n COPY K D REPLACE"))
    assert any("SINTERCARD" in line and "lines_run" in line for line in found)
    assert any("COPY" in line and "bytes_allocated" in line for line in found)
