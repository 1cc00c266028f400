"""Rows, arguments and answers.

Columns have the names of the specification: `w_id` is a warehouse, `d_id` a district, `c_id` a
customer, `o_id` an order, `i_id` an item, and `ytd` the sum for the year to date.
"""

from dataclasses import dataclass
from datetime import datetime
from decimal import Decimal


@dataclass
class Address:
    street_1: str
    street_2: str
    city: str
    state: str
    zip: str


@dataclass
class Warehouse:
    id: int
    name: str
    address: Address
    tax: Decimal
    ytd: Decimal


@dataclass
class District:
    w_id: int
    id: int
    name: str
    address: Address
    tax: Decimal
    ytd: Decimal
    next_o_id: int


@dataclass
class Customer:
    w_id: int
    d_id: int
    id: int
    first: str
    middle: str
    last: str
    address: Address
    phone: str
    since: datetime
    credit: str
    credit_lim: Decimal
    discount: Decimal
    balance: Decimal
    ytd_payment: Decimal
    payment_cnt: int
    delivery_cnt: int
    data: str


@dataclass
class History:
    c_w_id: int
    c_d_id: int
    c_id: int
    w_id: int
    d_id: int
    date: datetime
    amount: Decimal
    data: str


@dataclass
class NewOrder:
    w_id: int
    d_id: int
    o_id: int


@dataclass
class Order:
    w_id: int
    d_id: int
    id: int
    c_id: int
    entry_d: datetime
    carrier_id: int | None
    ol_cnt: int
    all_local: bool


@dataclass
class OrderLine:
    w_id: int
    d_id: int
    o_id: int
    number: int
    i_id: int
    supply_w_id: int
    delivery_d: datetime | None
    quantity: int
    amount: Decimal
    dist_info: str


@dataclass
class Item:
    id: int
    im_id: int
    name: str
    price: Decimal
    data: str


@dataclass
class Stock:
    w_id: int
    i_id: int
    quantity: int
    dists: list[str]
    ytd: int
    order_cnt: int
    remote_cnt: int
    data: str


Row = Warehouse | District | Customer | History | NewOrder | Order | OrderLine | Item | Stock


@dataclass
class Wanted:
    i_id: int
    supply_w_id: int
    quantity: int


@dataclass
class Sold:
    name: str
    in_stock: int
    brand: str
    price: Decimal
    amount: Decimal


@dataclass
class Confirmation:
    o_id: int
    last: str
    credit: str
    discount: Decimal
    w_tax: Decimal
    d_tax: Decimal
    total: Decimal
    lines: list[Sold]


@dataclass
class Receipt:
    warehouse: Address
    district: Address
    customer: Customer


@dataclass
class Status:
    first: str
    middle: str
    last: str
    balance: Decimal
    order: Order
    lines: list[OrderLine]


@dataclass
class Books:
    """The figures of a district that the consistency conditions compare."""

    warehouse_ytd: Decimal
    ytd: Decimal
    next_o_id: int
    newest_o_id: int
    lines_ordered: int
    first_waiting: int
    last_waiting: int
    waiting: int
    lines: int
    warehouse_payments: int


class UnknownItem(Exception):
    """An order names an item that does not exist, and is rolled back."""
