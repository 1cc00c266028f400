"""Run many seeds, or replay one.

python -m tests.sim --seeds 20000 [--first 1] [--jobs 2]
python -m tests.sim --replay 4711
python -m tests.sim --seeds 100 --features timers,leases    with just these in every seed
python -m tests.sim --seeds 100 --features ''               short runs that test the core
"""

import argparse
import gc
import multiprocessing
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from functools import partial

from tests.sim import Options, Report, Violation, features, simulate
from tests.sim.run import KINDS

LINE_SECONDS = 5.0  # between progress lines
WARM_SEEDS_MIN = 20
PAIRS_SEEDS_MIN = 500  # in so many seeds, every two features must meet


class Sums:
    """Totals over many runs."""

    def __init__(self) -> None:
        self.seeds = self.steps = self.operations = self.elections = 0
        self.seconds = 0.0
        self.faults: dict[str, int] = {}
        self.pairs: set[frozenset[str]] = set()

    def add(self, report: Report) -> None:
        self.seeds += 1
        self.pairs |= features.pairs(report.features)
        self.seconds += report.seconds
        self.steps += report.steps
        self.operations += report.operations
        self.elections += report.elections
        for what, count in report.faults.items():
            self.faults[what] = self.faults.get(what, 0) + count

    def line(self) -> str:
        return (
            f"{self.seeds} seeds, {self.seconds / 3600:.2f} simulated hours, {self.steps} steps, "
            f"{self.operations} commands, {self.elections} elections"
        )

    def table(self) -> str:
        return "\n".join(f"{count:10}  {what}" for what, count in sorted(self.faults.items()))


def attempt(options: Options, seed: int) -> Report | str:
    """Run one seed. Return its report, or the text of its violation."""
    try:
        return simulate(seed, options)
    except Violation as violation:
        return str(violation)
    except BaseException as error:
        # A pool passes on only an Exception. After any other, it waits for its worker for ever.
        raise RuntimeError(f"seed {seed} has broken the simulator") from error


def outcomes(first: int, seeds: int, jobs: int, options: Options) -> Iterator[Report | str]:
    """Yield the outcome of each seed, in any order."""
    numbers = range(first, first + seeds)
    if seeds >= WARM_SEEDS_MIN:
        attempt(Options(features=features.CLIENTS), 0)  # fills the caches that workers inherit
    gc.collect()
    gc.freeze()
    # A worker that exits frees its runs far more quickly than the garbage collector would.
    context = multiprocessing.get_context("fork")
    with context.Pool(jobs, maxtasksperchild=1) as pool:
        share = max(1, min(10, seeds // (4 * jobs)))
        yield from pool.imap_unordered(partial(attempt, options), numbers, chunksize=share)


def soak(first: int, seeds: int, jobs: int, keep_going: bool, options: Options) -> int:
    """Run many seeds. Return 1 if any failed."""
    sums, failed = Sums(), 0
    began = said = time.monotonic()
    for outcome in outcomes(first, seeds, jobs, options):
        if isinstance(outcome, str):
            failed += 1
            print(outcome, file=sys.stderr, flush=True)
            if not keep_going:
                return 1
            continue
        sums.add(outcome)
        now = time.monotonic()
        if now - said > LINE_SECONDS:
            said = now
            print(f"{now - began:7.0f} s: {sums.line()}", flush=True)
    print(f"{sums.line()}, {time.monotonic() - began:.0f} s; {failed} failed\n{sums.table()}")
    unseen = features.unseen(sums.pairs) if options.features is None else []
    if unseen:
        print(f"{len(unseen)} pairs of features were never seen together: {', '.join(unseen)}")
    return 1 if failed or (unseen and seeds >= PAIRS_SEEDS_MIN) else 0


def replay(seed: int, options: Options) -> int:
    """Run one seed and print everything that happened in it."""
    try:
        report = simulate(seed, replace(options, trace=True))
    except Violation as violation:
        print("\n".join(violation.trace))
        print(f"seed {seed}, step {violation.step}: {violation.text}", file=sys.stderr)
        return 1
    print("\n".join(report.trace))
    print(f"seed {seed}: all well, {report.steps} steps, hash {report.hash:015x}")
    return 0


def main() -> int:
    """Run the command line."""
    parser = argparse.ArgumentParser(prog="python -m tests.sim", description=__doc__)
    parser.add_argument("--seeds", type=int, default=100, help="how many seeds to run")
    parser.add_argument("--first", type=int, default=1, help="the first of them")
    parser.add_argument("--jobs", type=int, default=1, help="processes to run them in")
    parser.add_argument("--keep-going", action="store_true", help="do not stop at a violation")
    parser.add_argument("--replay", type=int, help="run this seed and print its trace")
    parser.add_argument("--features", help=f"some of {','.join(features.FEATURES)}")
    parser.add_argument("--kinds", help=f"in a short run, some of the clients {','.join(KINDS)}")
    parser.add_argument(
        "--diverges", action="store_true", help="end every short run with another result"
    )
    parser.add_argument("--seconds", type=float, default=Options().seconds, help="of faults")
    arguments = parser.parse_args()
    kinds = None if arguments.kinds is None else tuple(filter(None, arguments.kinds.split(",")))
    if not set(kinds or ()) <= KINDS.keys():
        parser.error(f"--kinds takes some of {','.join(KINDS)}")
    names = None if arguments.features is None else arguments.features.split(",")
    if not set(names or ()) <= {"", *features.FEATURES}:
        parser.error(f"--features takes some of {','.join(features.FEATURES)}")
    is_drawn = names is None and kinds is None and not arguments.diverges
    chosen = None if is_drawn else tuple(filter(None, names or ()))
    options = Options(
        seconds=arguments.seconds, kinds=kinds, diverges=arguments.diverges, features=chosen
    )
    if arguments.replay is not None:
        return replay(arguments.replay, options)
    return soak(arguments.first, arguments.seeds, arguments.jobs, arguments.keep_going, options)


if __name__ == "__main__":
    sys.exit(main())
