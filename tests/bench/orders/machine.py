"""The nine tables and five transactions as a typed machine, written as the manual suggests.

Callers pass the time, so that the sides can be compared.
"""

from datetime import datetime
from decimal import Decimal

from pyraft_fast import Index, Machine, raft, read, write
from tests.bench.orders import DISTRICTS
from tests.bench.orders.records import (
    Books,
    Confirmation,
    Customer,
    District,
    History,
    Item,
    NewOrder,
    Order,
    OrderLine,
    Receipt,
    Row,
    Sold,
    Status,
    Stock,
    UnknownItem,
    Wanted,
    Warehouse,
)
from tests.bench.orders.rules import brand_of, credit_note, restocked, total_of


class Company(Machine):
    warehouses: dict[int, Warehouse]
    districts: dict[tuple[int, int], District]
    customers: dict[tuple[int, int, int], Customer]
    history: dict[int, History]
    new_orders: dict[tuple[int, int, int], NewOrder]
    orders: dict[tuple[int, int, int], Order]
    order_lines: dict[tuple[int, int, int, int], OrderLine]
    items: dict[int, Item]
    stock: dict[tuple[int, int], Stock]

    by_name: Index[Customer] = Index("customers", "w_id", "d_id", "last", "first")
    by_customer: Index[Order] = Index("orders", "w_id", "d_id", "c_id", "id")
    undelivered: Index[NewOrder] = Index.by_key("new_orders")
    by_order: Index[OrderLine] = Index.by_key("order_lines")

    def find(self, w_id: int, d_id: int, who: int | str) -> Customer:
        if isinstance(who, int):
            return self.customers[w_id, d_id, who]
        namesakes = self.by_name[w_id, d_id, who].values()
        return namesakes[(len(namesakes) - 1) // 2]

    @write
    def new_order(
        self, w_id: int, d_id: int, c_id: int, wanted: list[Wanted], at: datetime
    ) -> Confirmation:
        warehouse = self.warehouses[w_id]
        district = self.districts[w_id, d_id]
        customer = self.customers[w_id, d_id, c_id]
        o_id = district.next_o_id
        district.next_o_id += 1
        all_local = all(line.supply_w_id == w_id for line in wanted)
        order = Order(w_id, d_id, o_id, c_id, at, None, len(wanted), all_local)
        self.orders[w_id, d_id, o_id] = order
        self.new_orders[w_id, d_id, o_id] = NewOrder(w_id, d_id, o_id)
        sold = [self.sell(order, number, line) for number, line in enumerate(wanted, 1)]
        subtotal = sum(line.amount for line in sold)
        total = total_of(subtotal, customer.discount, warehouse.tax + district.tax)
        return Confirmation(
            o_id,
            customer.last,
            customer.credit,
            customer.discount,
            warehouse.tax,
            district.tax,
            total,
            sold,
        )

    def sell(self, order: Order, number: int, wanted: Wanted) -> Sold:
        item = self.items.get(wanted.i_id)
        if item is None:
            raise UnknownItem(wanted.i_id)
        stock = self.stock[wanted.supply_w_id, item.id]
        stock.quantity = restocked(stock.quantity - wanted.quantity)
        stock.ytd += wanted.quantity
        stock.order_cnt += 1
        if wanted.supply_w_id != order.w_id:
            stock.remote_cnt += 1
        amount = wanted.quantity * item.price
        key = (order.w_id, order.d_id, order.id, number)
        dist_info = stock.dists[order.d_id - 1]
        self.order_lines[key] = OrderLine(
            *key, item.id, wanted.supply_w_id, None, wanted.quantity, amount, dist_info
        )
        return Sold(item.name, stock.quantity, brand_of(item.data, stock.data), item.price, amount)

    @write
    def payment(
        self, w_id: int, d_id: int, who: int | str, amount: Decimal, at: datetime
    ) -> Receipt:
        warehouse = self.warehouses[w_id]
        district = self.districts[w_id, d_id]
        customer = self.find(w_id, d_id, who)
        warehouse.ytd += amount
        district.ytd += amount
        customer.balance -= amount
        customer.ytd_payment += amount
        customer.payment_cnt += 1
        if customer.credit == "BC":
            note = credit_note(w_id, d_id, customer.id, amount)
            customer.data = (note + customer.data)[:500]
        names = f"{warehouse.name}    {district.name}"
        self.history[len(self.history)] = History(
            w_id, d_id, customer.id, w_id, d_id, at, amount, names
        )
        return Receipt(warehouse.address, district.address, customer)

    @read
    def order_status(self, w_id: int, d_id: int, who: int | str) -> Status:
        customer = self.find(w_id, d_id, who)
        [order] = self.by_customer[w_id, d_id, customer.id].values(limit=1, reverse=True)
        lines = self.by_order[w_id, d_id, order.id].values()
        return Status(
            customer.first, customer.middle, customer.last, customer.balance, order, lines
        )

    @write
    def delivery(self, w_id: int, carrier_id: int, at: datetime) -> list[tuple[int, int]]:
        delivered = []
        for d_id in DISTRICTS:
            oldest = self.undelivered[w_id, d_id].get()
            if oldest is None:
                continue
            del self.new_orders[w_id, d_id, oldest.o_id]
            order = self.orders[w_id, d_id, oldest.o_id]
            order.carrier_id = carrier_id
            lines = self.by_order[w_id, d_id, order.id].values()
            for line in lines:
                line.delivery_d = at
            customer = self.customers[w_id, d_id, order.c_id]
            customer.balance += sum(line.amount for line in lines)
            customer.delivery_cnt += 1
            delivered.append((d_id, order.id))
        return delivered

    @read
    def stock_level(self, w_id: int, d_id: int, threshold: int) -> int:
        next_o_id = self.districts[w_id, d_id].next_o_id
        lines = self.by_order[w_id, d_id].values(low=next_o_id - 20, high=next_o_id - 1)
        recent = {line.i_id for line in lines}
        return sum(self.stock[w_id, i_id].quantity < threshold for i_id in recent)

    @write
    def load(self, rows: list[Row]) -> None:
        for row in rows:
            match row:
                case OrderLine():
                    self.order_lines[row.w_id, row.d_id, row.o_id, row.number] = row
                case Item():
                    self.items[row.id] = row
                case Stock():
                    self.stock[row.w_id, row.i_id] = row
                case Customer():
                    self.customers[row.w_id, row.d_id, row.id] = row
                case History():
                    self.history[len(self.history)] = row
                case Order():
                    self.orders[row.w_id, row.d_id, row.id] = row
                case NewOrder():
                    self.new_orders[row.w_id, row.d_id, row.o_id] = row
                case District():
                    self.districts[row.w_id, row.id] = row
                case Warehouse():
                    self.warehouses[row.id] = row

    @read
    def books(self, w_id: int, d_id: int) -> Books:
        district = self.districts[w_id, d_id]
        orders = self.by_customer[w_id, d_id].values()
        waiting = [order.o_id for order in self.undelivered[w_id, d_id].values()]
        return Books(
            warehouse_ytd=self.warehouses[w_id].ytd,
            ytd=district.ytd,
            next_o_id=district.next_o_id,
            newest_o_id=max(order.id for order in orders),
            lines_ordered=sum(order.ol_cnt for order in orders),
            first_waiting=min(waiting, default=0),
            last_waiting=max(waiting, default=0),
            waiting=len(waiting),
            lines=self.by_order[w_id, d_id].count(),
            warehouse_payments=len(self.history),
        )


if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[Company]).run())
