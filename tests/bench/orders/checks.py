"""Checks that the sides agree, and that each keeps its books."""

from collections import Counter
from datetime import datetime
from decimal import Decimal

from tests.bench.orders import DISTRICTS

SCALARS = frozenset({type(None), bool, int, str, Decimal, datetime})


def leaves(value):
    """The values in an answer or a row, whatever its containers are."""
    if type(value) in SCALARS:
        return [value]
    parts = vars(value).values() if hasattr(value, "__dict__") else value
    values = []
    for part in parts:
        if type(part) in SCALARS:
            values.append(part)
        else:
            values += leaves(part)
    return values


def checksum(rows):
    """A number that does not depend on the order of the rows."""
    return sum(hash(tuple(leaves(row))) for row in rows)


def check_answers(calls, answers_by_side):
    for at, call in enumerate(calls):
        # As text, so that 1.5 differs from 1.50.
        texts = {
            side: tuple(map(str, leaves(answers[at]))) for side, answers in answers_by_side.items()
        }
        assert len(set(texts.values())) == 1, f"the answers to {call} differ: {texts}"


def check_conditions(districts):
    """Check consistency conditions 1 to 4 of the specification on the books of all districts."""
    ytd = sum(books.ytd for books in districts)
    for books in districts:
        assert books.warehouse_ytd == ytd, books
        assert books.next_o_id - 1 == books.newest_o_id, books
        if books.waiting:
            assert books.last_waiting == books.newest_o_id, books
            assert books.last_waiting - books.first_waiting + 1 == books.waiting, books
        assert books.lines_ordered == books.lines, books


def totals_of(districts):
    totals = Counter(payments=districts[0].warehouse_payments)
    for d_id, books in zip(DISTRICTS, districts, strict=True):
        totals["ytd", d_id] = books.ytd
        totals["orders", d_id] = books.newest_o_id
        totals["waiting", d_id] = books.waiting
        totals["lines", d_id] = books.lines
    return totals


class Audit:
    """Follows the answered calls, to check that each has counted exactly once."""

    def __init__(self, districts):
        check_conditions(districts)
        self._expected = totals_of(districts)

    def enter(self, call, answer):
        """Note the effect of a call. An order that was rolled back has the answer None."""
        if call.method == "payment":
            _, d_id, _, amount, _ = call.arguments
            self._expected["payments"] += 1
            self._expected["ytd", d_id] += amount
        elif call.method == "new_order" and answer is not None:
            _, d_id, _, wanted, _ = call.arguments
            self._expected["orders", d_id] += 1
            self._expected["waiting", d_id] += 1
            self._expected["lines", d_id] += len(wanted)
        elif call.method == "delivery":
            for d_id, _ in answer:
                self._expected["waiting", d_id] -= 1

    def check(self, districts):
        check_conditions(districts)
        for name, total in totals_of(districts).items():
            assert total == self._expected[name], f"{name} is {total}, not {self._expected[name]}"
