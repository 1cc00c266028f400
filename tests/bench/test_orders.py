"""The benchmark of order entry, at a tiny scale."""

import subprocess
import sys
from decimal import Decimal
from pathlib import Path

import pytest

from pyraft_fast.testing import Cluster
from tests import ROOT
from tests.bench.orders import DISTRICTS, WAREHOUSE
from tests.bench.orders.checks import Audit, check_answers
from tests.bench.orders.machine import Company
from tests.bench.orders.records import UnknownItem, Wanted
from tests.bench.orders.workload import EPOCH, SCALE_MIN, Workload


def books_of(company):
    return [company.books(WAREHOUSE, d_id) for d_id in DISTRICTS]


def test_the_machine_counts_every_call_once() -> None:
    workload = Workload(SCALE_MIN)
    with Cluster(Company) as cluster:
        company = cluster[Company]
        for rows in workload.rows().values():
            company.load(rows)
        audit = Audit(books_of(company))
        for call in workload.calls(100):
            try:
                answer = getattr(company, call.method)(*call.arguments)
            except UnknownItem:
                answer = None
            audit.enter(call, answer)
        with pytest.raises(UnknownItem):
            company.new_order(WAREHOUSE, 1, 1, [Wanted(0, WAREHOUSE, 1)], EPOCH)
        audit.check(books_of(company))

        company.payment(WAREHOUSE, 1, 1, Decimal("1.00"), EPOCH)  # unknown to the audit
        with pytest.raises(AssertionError, match="payments"):
            audit.check(books_of(company))


def test_answers_are_compared_without_their_containers() -> None:
    check_answers(["call"], {"machine": [[Wanted(1, 2, 3)]], "SQL": [(1, 2, 3)]})
    with pytest.raises(AssertionError, match="differ"):
        check_answers(["call"], {"machine": [[Wanted(1, 2, 3)]], "SQL": [(1, 2, 4)]})


@pytest.mark.long
@pytest.mark.process
@pytest.mark.parametrize("with_postgres", [False, True])
def test_the_program_prints_a_row_for_every_side(with_postgres: bool) -> None:
    words = [
        sys.executable,
        "-m",
        "tests.bench.orders",
        "--scale=0.01",
        "--rounds=1",
        "--count=100",
    ]
    titles = ["machine"]
    if with_postgres:
        pytest.importorskip("asyncpg")
        installed = sorted(Path("/usr/lib/postgresql").glob("*/bin/postgres"))
        if not installed:
            pytest.skip("PostgreSQL is not installed")
        words.append(f"--postgres={installed[-1].parent}")
        titles += ["SQL from Python", "PL/pgSQL"]
    done = subprocess.run(words, capture_output=True, text=True, timeout=240, cwd=ROOT)
    assert done.returncode == 0, done.stderr
    for title in titles:
        assert f"| {title}, 1 server |" in done.stdout
        assert f"| {title}, 3 servers |" in done.stdout
