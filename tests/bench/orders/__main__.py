"""Measures order entry as a typed machine and in PostgreSQL, and prints a table.

    python -m tests.bench.orders [--postgres /usr/lib/postgresql/15/bin] [--scale 0.1]

This is a workload after the TPC-C specification, with one warehouse. Its figures are not TPC-C
results: nobody waits between calls, deliveries are not deferred, and rates count all five
transactions.

The sides take turns at the same seeded transactions. Each syncs before it answers, with three
servers on two of them. The machine returns dataclasses. PostgreSQL returns bare rows, loads with
COPY, and gets the better of two pool sizes. It needs the package asyncpg.

With one caller, all sides must give the same answers and end with the same rows. After 32 callers,
and again after a crash, the consistency conditions must hold and every call must have counted once.

CPU time is that of the client and all servers, with 32 callers. Memory is the PSS of the largest
server after the load. A restart follows a crash of all servers, one round after a snapshot or
checkpoint, and ends when all are ready.
"""

import argparse
import gc
import sys
import tempfile
from contextlib import AsyncExitStack
from functools import partial

import uvloop

from tests.bench.orders.checks import check_answers
from tests.bench.orders.in_machine import InMachine
from tests.bench.orders.side import Side
from tests.bench.orders.workload import SCALE_MIN, Workload

CALLERS = 32
POOL_SIZES = (6, CALLERS)
WARM_UP_CALLS = 200


def progress(text):
    print(text, file=sys.stderr)


def make_sides(postgres, stack):
    kinds = [InMachine]
    if postgres:  # these modules need asyncpg
        from tests.bench.orders.in_postgres import InPostgres
        from tests.bench.orders.sql import Functions, Statements

        kinds += [partial(InPostgres, postgres, style) for style in (Statements, Functions)]
    sides = []
    for servers, label in ((1, "1 server"), (3, "3 servers")):
        for kind in kinds:
            folder = stack.enter_context(tempfile.TemporaryDirectory())
            database = kind(folder, servers)
            stack.push_async_callback(database.kill)
            sides.append(Side(f"{database.title}, {label}", database))
    return sides


async def load(sides, workload):
    gc.disable()  # or some sides would pay for scans of all the rows
    rows = workload.rows()
    for side in sides:
        progress(f"loading {sum(map(len, rows.values())):,} rows: {side.name}")
        await side.load(rows)
    del rows
    gc.collect()
    gc.enable()


async def run_one_caller(sides, workload, rounds, count):
    progress("running 1 caller")
    for turn, size in enumerate([WARM_UP_CALLS] + [count] * rounds):
        calls = workload.calls(size)
        answers = {}
        for side in sides:
            answers[side.name] = await side.run(calls, callers=1, pool_size=1, is_measured=turn > 0)
        check_answers(calls, answers)


async def check_rows(sides):
    progress("comparing all rows")
    first, *others = sides
    expected = await first.database.checksums()
    for side in others:
        for table, checksum in (await side.database.checksums()).items():
            assert checksum == expected[table], f"{first.name} and {side.name} differ in {table}"
    gc.collect()


async def run_many_callers(sides, workload, rounds, count):
    progress(f"running {CALLERS} callers")
    # The first turn warms up all connections.
    for turn, pool_size in enumerate((CALLERS, *POOL_SIZES * rounds)):
        calls = workload.calls(count)
        for side in sides:
            await side.run(calls, CALLERS, pool_size, is_measured=turn > 0)


async def restart(side, calls):
    progress(f"checking and restarting: {side.name}")
    await side.check_books()
    side.database.save()
    await side.run(calls, CALLERS, POOL_SIZES[0], is_measured=False)
    await side.crash_and_restart()
    await side.check_books()
    await side.database.kill()


def rounded(number):
    """A whole number with three significant digits."""
    return f"{float(f'{number:.3g}'):,.0f}"


def cells_of(side):
    return {
        "side": side.name,
        "per second, 1 caller": rounded(side.speed(1).per_second),
        f"per second, {CALLERS} callers": rounded(side.speed(CALLERS).per_second),
        "CPU per transaction": f"{side.speed(CALLERS).cpu_seconds * 1000:.2f} ms",
        "load": f"{side.load_seconds:.1f} s",
        "memory per server": f"{rounded(side.memory_bytes / 2**20)} MiB",
        "restart": f"{side.restart_seconds:.1f} s",
    }


def print_table(sides):
    rows = [cells_of(side) for side in sides]
    print(f"| {' | '.join(rows[0])} |")
    print("|" + " --- |" * len(rows[0]))
    for row in rows:
        print(f"| {' | '.join(row.values())} |")


async def compare(arguments):
    workload = Workload(arguments.scale, arguments.seed)
    async with AsyncExitStack() as stack:
        sides = make_sides(arguments.postgres, stack)
        await load(sides, workload)
        await run_one_caller(sides, workload, arguments.rounds, arguments.count)
        await check_rows(sides)
        await run_many_callers(sides, workload, arguments.rounds, 2 * arguments.count)
        calls = workload.calls(2 * arguments.count)
        for side in sides:
            await restart(side, calls)
        print_table(sides)


def main():
    parser = argparse.ArgumentParser(
        prog="python -m tests.bench.orders",
        description=__doc__,
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("--postgres", help="the folder of its programs; without it, it is left out")
    parser.add_argument("--scale", type=float, default=1, help="of items, customers and orders")
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument(
        "--count",
        type=int,
        default=400,
        help=f"transactions per round; {CALLERS} callers make twice as many",
    )
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    if arguments.scale < SCALE_MIN or arguments.rounds < 1 or arguments.count < 1:
        parser.error(f"--scale must be at least {SCALE_MIN}, and --rounds and --count at least 1")
    uvloop.run(compare(arguments))


if __name__ == "__main__":
    main()
