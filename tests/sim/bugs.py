"""Show that the simulator can fail: inject bugs, and count the seeds it takes to catch each.

python -m tests.sim.bugs                        a table of the bugs that are caught
python -m tests.sim.bugs --all                  also those not caught so far
python -m tests.sim.bugs --only NAME            those whose name contains NAME
python -m tests.sim.bugs --seeds-max N --jobs J up to N seeds each, in J processes

Each bug is a classic one, made by changing a few characters of the product's source in memory (see
`edits`). A seed catches a bug only if it breaks a rule of the simulator or the product, and passes
without the bug. A plain Python exception does not count, unless a handler raises it and a client
sees it. The exit status is 1 if a bug is not caught.
"""

import argparse
import re
import sys
import time
from collections.abc import Iterator
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from typing import Final, NamedTuple
from unittest import mock

from pyraft_fast._consensus.membership import rollback_detector
from tests.sim import Options, Violation, simulate
from tests.sim.bug import Bug
from tests.sim.bugs_core import CORE
from tests.sim.bugs_machines import MACHINES
from tests.sim.bugs_released import RELEASED
from tests.sim.bugs_serving import SERVING
from tests.sim.bugs_storage import STORAGE
from tests.sim.bugs_waiting import MESSAGES, STREAMS, TRANSACTIONS, WAITING
from tests.sim.checks import STOPPED

BUGS: Final[list[Bug]] = [*CORE, *STORAGE, *SERVING, *WAITING, *MESSAGES, *TRANSACTIONS, *STREAMS]
BUGS += [*MACHINES, *RELEASED]
QUICK: Final[list[Bug]] = [bug for bug in BUGS if 0 < bug.seeds <= 40]
SEEDS_MAX: Final = 600
TEXT_MAX: Final = 100  # characters of a violation in the table
HARNESS: Final = re.compile(r"(Attribute|Name|Type|Key|Index|Value|Overflow|UnboundLocal)Error")
SHOWN: Final = "an error a client may see"  # the rule that a handler's exception breaks
RULE: Final = re.compile(r".*(?:Broken: |invariant broken: )")

DETAILS: Final = re.compile(r":? \(")


class Hunt(NamedTuple):
    """The result for one bug: the seeds it took (0 if not caught), and the violation's text."""

    name: str
    seeds: int
    text: str
    seconds: float


def named(name: str) -> Bug:
    """Return the bug with that name."""
    return next(bug for bug in BUGS if bug.name == name)


def hunt(name: str, seeds_max: int, first: int = 1) -> Hunt:
    """Run seeds from `first` with the bug active, until the simulator catches it."""
    begin = time.monotonic()
    bug, crash = named(name), ""
    for seed in range(first, first + seeds_max):
        with bug.apply():
            text = _seen(seed, bug)
        if text and not _seen(seed, bug):  # a seed that also fails without the bug proves nothing
            if SHOWN in text or not HARNESS.search(text):
                return Hunt(name, seed - first + 1, text, time.monotonic() - begin)
            crash = text
    return Hunt(name, 0, f"not seen; {crash}", time.monotonic() - begin)


def _seen(seed: int, bug: Bug) -> str:
    """Return the violation that `seed` finds as one line, or "" if it passes."""
    try:
        # Bugs of elections show when candidates compete for the same term.
        with mock.patch.object(rollback_detector, "term_skip", lambda *_: 0):
            simulate(seed, Options(kinds=bug.kinds, features=None if bug.has_features else ()))
    except Violation as violation:
        # pytest's time limit raises inside a simulated node, and stops it. That shows no bug.
        if "pytest-timeout" in violation.text:
            raise TimeoutError(violation.text) from violation
        return " ".join(violation.text.split())
    return ""


def hunt_all(names: list[str], seeds_max: int, jobs: int) -> Iterator[Hunt]:
    """Hunt the named bugs, `jobs` at a time, and yield the results in the order given."""
    if jobs == 1:
        yield from (hunt(name, seeds_max) for name in names)
        return
    with ProcessPoolExecutor(jobs, get_context("fork")) as pool:
        yield from pool.map(hunt, names, [seeds_max] * len(names))


def shown(text: str) -> str:
    """Return the broken rule without its details or, if a node stopped, its last message."""
    text = RULE.sub("", text)
    rule = DETAILS.split(text, maxsplit=1)[0]
    return text[:TEXT_MAX] if rule == STOPPED else rule


def row(hunted: Hunt, seeds_max: int) -> str:
    """One line of the table."""
    bug = named(hunted.name)
    seeds = str(hunted.seeds) if hunted.seeds else f"more than {seeds_max}"
    text = shown(hunted.text).replace("|", "/")
    return f"| {bug.name} | {bug.text} | {seeds} | {text} |"


def main() -> int:
    """Print the table."""
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0] if __doc__ else "")
    parser.add_argument("--only", default="", help="bugs whose name contains this")
    parser.add_argument("--all", action="store_true", help="also those not caught so far")
    parser.add_argument("--seeds-max", type=int, default=SEEDS_MAX)
    parser.add_argument("--jobs", type=int, default=1)
    args = parser.parse_args()
    wanted = [bug for bug in BUGS if args.only in bug.name]
    names = [bug.name for bug in wanted if bug.seeds or args.all or args.only]
    sys.stdout.write("| bug | what it breaks | seeds | what the simulator says |\n")
    sys.stdout.write("| --- | --- | --- | --- |\n")
    fled = 0
    for hunted in hunt_all(names, args.seeds_max, args.jobs):
        sys.stdout.write(row(hunted, args.seeds_max) + "\n")
        sys.stdout.flush()
        fled += not 0 < hunted.seeds <= (named(hunted.name).seeds or args.seeds_max)
    skipped = [bug.name for bug in wanted if bug.name not in names]
    if skipped:
        sys.stdout.write(f"\nNot caught so far: {', '.join(skipped)}.\n")
    return 1 if fled else 0


if __name__ == "__main__":
    sys.exit(main())
