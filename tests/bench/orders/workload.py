"""The rows at the start and the transactions, from a seed."""

import random
from datetime import UTC, datetime, timedelta
from decimal import Decimal
from typing import NamedTuple

from tests.bench.orders import DISTRICTS, TABLES, WAREHOUSE
from tests.bench.orders.records import (
    Address,
    Customer,
    District,
    History,
    Item,
    NewOrder,
    Order,
    OrderLine,
    Stock,
    Wanted,
    Warehouse,
)

MIX_PERCENT = {"new_order": 45, "payment": 43, "order_status": 4, "delivery": 4, "stock_level": 4}
SYLLABLES = ("BAR", "OUGHT", "ABLE", "PRI", "PRES", "ESE", "ANTI", "CALLY", "ATION", "EING")
EPOCH = datetime(2026, 1, 1, tzinfo=UTC)
FIRST_PAYMENT = Decimal("10.00")  # of each customer
SCALE_MIN = 0.001  # leaves one surname


class Call(NamedTuple):
    method: str
    arguments: tuple


class Dice(random.Random):
    """The random values of the specification. Ranges include both ends."""

    def number(self, low, high):
        return low + int(self.random() * (high - low + 1))  # much faster than `randint`

    def skewed(self, mask, low, high, shift=42):
        """The specification's NURand."""
        return ((self.number(0, mask) | self.number(low, high)) + shift) % (high - low + 1) + low

    def decimal(self, low, high, places=2):
        return Decimal(self.number(low, high)).scaleb(-places)

    def text(self, shortest, longest):
        return self.randbytes(longest // 2 + 1).hex()[: self.number(shortest, longest)]

    def label(self):
        text = self.text(26, 50)
        at = self.number(0, 18)
        return text if self.random() > 0.1 else f"{text[:at]}ORIGINAL{text[at + 8 :]}"

    def address(self):
        return Address(
            street_1=self.text(10, 20),
            street_2=self.text(10, 20),
            city=self.text(10, 20),
            state=self.text(2, 2),
            zip=f"{self.number(0, 9999):04}11111",
        )

    def site(self):
        """The name, address and tax of a warehouse or a district."""
        return self.text(6, 10), self.address(), self.decimal(0, 2000, places=4)


def surname(number):
    return "".join(SYLLABLES[int(digit)] for digit in f"{number:03}")


class Workload:
    """One warehouse, which has about 600,000 rows at a `scale` of 1."""

    def __init__(self, scale, seed=1):
        self._dice = Dice(seed)
        self._items = int(100_000 * scale)
        self._customers = int(3000 * scale)  # of each district
        self._surnames = min(1000, int(1000 * scale))
        self._now = EPOCH

    def rows(self):
        """The rows at the start, by table."""
        rows = {table: [] for table in TABLES}
        c_ids = range(1, self._customers + 1)
        ytd = FIRST_PAYMENT * self._customers
        rows["warehouses"].append(Warehouse(WAREHOUSE, *self._dice.site(), ytd * len(DISTRICTS)))
        for i_id in range(1, self._items + 1):
            self._add_item(rows, i_id)
        for d_id in DISTRICTS:
            district = District(WAREHOUSE, d_id, *self._dice.site(), ytd, next_o_id=len(c_ids) + 1)
            rows["districts"].append(district)
            for c_id in c_ids:
                self._add_customer(rows, d_id, c_id)
            for o_id, c_id in enumerate(self._dice.sample(c_ids, len(c_ids)), 1):
                self._add_order(rows, d_id, o_id, c_id)
        return rows

    def _add_item(self, rows, i_id):
        dice = self._dice
        item = Item(
            id=i_id,
            im_id=dice.number(1, 10_000),
            name=dice.text(14, 24),
            price=dice.decimal(100, 10_000),
            data=dice.label(),
        )
        stock = Stock(
            w_id=WAREHOUSE,
            i_id=i_id,
            quantity=dice.number(10, 100),
            dists=[dice.randbytes(12).hex() for _ in DISTRICTS],
            ytd=0,
            order_cnt=0,
            remote_cnt=0,
            data=dice.label(),
        )
        rows["items"].append(item)
        rows["stock"].append(stock)

    def _add_customer(self, rows, d_id, c_id):
        dice = self._dice
        if c_id <= self._surnames:
            last = surname(c_id - 1)
        else:
            last = surname(dice.skewed(255, 0, self._surnames - 1, shift=123))
        customer = Customer(
            w_id=WAREHOUSE,
            d_id=d_id,
            id=c_id,
            credit="GC" if dice.random() > 0.1 else "BC",
            first=dice.text(8, 16),
            middle="OE",
            last=last,
            address=dice.address(),
            phone=f"{dice.number(0, 10**16 - 1):016}",
            since=EPOCH,
            credit_lim=Decimal("50000.00"),
            discount=dice.decimal(0, 5000, places=4),
            balance=-FIRST_PAYMENT,
            ytd_payment=FIRST_PAYMENT,
            payment_cnt=1,
            delivery_cnt=0,
            data=dice.text(300, 500),
        )
        rows["customers"].append(customer)
        rows["history"].append(
            History(WAREHOUSE, d_id, c_id, WAREHOUSE, d_id, EPOCH, FIRST_PAYMENT, dice.text(12, 24))
        )

    def _add_order(self, rows, d_id, o_id, c_id):
        dice = self._dice
        is_new = o_id > self._customers * 7 // 10
        lines = dice.number(5, 15)
        carrier_id = None if is_new else dice.number(1, 10)
        rows["orders"].append(Order(WAREHOUSE, d_id, o_id, c_id, EPOCH, carrier_id, lines, True))
        if is_new:
            rows["new_orders"].append(NewOrder(WAREHOUSE, d_id, o_id))
        for number in range(1, lines + 1):
            line = OrderLine(
                w_id=WAREHOUSE,
                d_id=d_id,
                o_id=o_id,
                number=number,
                i_id=dice.number(1, self._items),
                supply_w_id=WAREHOUSE,
                delivery_d=None if is_new else EPOCH,
                quantity=5,
                amount=dice.decimal(1, 999_999) if is_new else Decimal("0.00"),
                dist_info=dice.text(24, 24),
            )
            rows["order_lines"].append(line)

    def calls(self, count):
        """The next transactions, in whole hundreds that each have the exact mix."""
        calls = []
        while len(calls) < count:
            for method in self._dice.sample(list(MIX_PERCENT), 100, counts=MIX_PERCENT.values()):
                calls.append(Call(method, self._arguments(method)))
        return calls

    def _arguments(self, method):
        dice = self._dice
        self._now += timedelta(microseconds=dice.number(1, 5000))
        d_id = dice.number(1, len(DISTRICTS))
        c_id = dice.skewed(1023, 1, self._customers)
        if method == "new_order":
            return WAREHOUSE, d_id, c_id, self._wanted(), self._now
        who = c_id if dice.random() > 0.6 else surname(dice.skewed(255, 0, self._surnames - 1))
        by_method = {
            "payment": (WAREHOUSE, d_id, who, dice.decimal(100, 500_000), self._now),
            "order_status": (WAREHOUSE, d_id, who),
            "delivery": (WAREHOUSE, dice.number(1, 10), self._now),
            "stock_level": (WAREHOUSE, d_id, dice.number(10, 20)),
        }
        return by_method[method]

    def _wanted(self):
        dice = self._dice
        # Sorted, so that PostgreSQL meets no deadlock.
        i_ids = sorted(dice.skewed(8191, 1, self._items) for _ in range(dice.number(5, 15)))
        if dice.random() <= 0.01:
            i_ids[-1] = self._items + 1  # unknown, so the order is rolled back
        return [Wanted(i_id, WAREHOUSE, dice.number(1, 10)) for i_id in i_ids]
