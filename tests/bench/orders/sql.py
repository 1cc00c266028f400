"""The transactions on a connection to PostgreSQL. Writes use READ COMMITTED with row locks."""

import asyncpg

from tests.bench.orders import DISTRICTS, queries
from tests.bench.orders.records import Books, UnknownItem
from tests.bench.orders.rules import brand_of, credit_note, restocked, total_of


class Statements:
    """The logic is in Python. An order's rows are read and written in batches."""

    title = "SQL from Python"

    def __init__(self, db):
        self.db = db

    async def new_order(self, w_id, d_id, c_id, wanted, at):
        db = self.db
        all_local = all(line.supply_w_id == w_id for line in wanted)
        async with db.transaction():
            last, credit, discount, w_tax = await db.fetchrow(queries.BUYER, w_id, d_id, c_id)
            stock = await db.fetch(queries.LOCK_STOCK, w_id, d_id, [line.i_id for line in wanted])
            o_id, d_tax = await db.fetchrow(queries.TAKE_ORDER_ID, w_id, d_id)
            await db.execute(queries.ADD_ORDER, w_id, d_id, o_id, c_id, at, len(wanted), all_local)
            await db.execute(queries.ADD_NEW_ORDER, w_id, d_id, o_id)
            sold, subtotal = await self._sell(w_id, d_id, o_id, wanted, stock)
        total = total_of(subtotal, discount, w_tax + d_tax)
        return o_id, last, credit, discount, w_tax, d_tax, total, sold

    async def _sell(self, w_id, d_id, o_id, wanted, stock):
        items = {row["i_id"]: row for row in stock}
        remaining = {}  # an order may name an item twice
        taken = []
        lines = []
        sold = []
        subtotal = 0
        for number, line in enumerate(wanted, 1):
            if line.i_id not in items:
                raise UnknownItem(line.i_id)
            i_id, in_stock, name, price, dist_info, item_data, stock_data = items[line.i_id]
            in_stock = restocked(remaining.get(i_id, in_stock) - line.quantity)
            remaining[i_id] = in_stock
            amount = line.quantity * price
            subtotal += amount
            source = line.supply_w_id
            taken.append((source, i_id, in_stock, line.quantity, int(source != w_id)))
            lines.append((w_id, d_id, o_id, number, i_id, source, line.quantity, amount, dist_info))
            sold.append((name, in_stock, brand_of(item_data, stock_data), price, amount))
        await self.db.executemany(queries.TAKE_STOCK, taken)
        await self.db.executemany(queries.ADD_LINE, lines)
        return sold, subtotal

    async def _find(self, w_id, d_id, who):
        if isinstance(who, int):
            return who
        namesakes = await self.db.fetch(queries.NAMESAKES, w_id, d_id, who)
        return namesakes[(len(namesakes) - 1) // 2]["id"]

    async def payment(self, w_id, d_id, who, amount, at):
        db = self.db
        async with db.transaction():
            c_id = await self._find(w_id, d_id, who)
            note = credit_note(w_id, d_id, c_id, amount)
            customer = await db.fetchrow(queries.PAY_CUSTOMER, w_id, d_id, c_id, amount, note)
            d_name, *d_address = await db.fetchrow(queries.PAY_DISTRICT, w_id, d_id, amount)
            w_name, *w_address = await db.fetchrow(queries.PAY_WAREHOUSE, w_id, amount)
            names = f"{w_name}    {d_name}"
            await db.execute(queries.ADD_HISTORY, w_id, d_id, c_id, at, amount, names)
        return w_address, d_address, customer

    async def order_status(self, w_id, d_id, who):
        db = self.db
        async with db.transaction(isolation="repeatable_read", readonly=True):
            c_id = await self._find(w_id, d_id, who)
            customer = await db.fetchrow(queries.BALANCE, w_id, d_id, c_id)
            order = await db.fetchrow(queries.NEWEST_ORDER, w_id, d_id, c_id)
            lines = await db.fetch(queries.LINES, w_id, d_id, order["id"])
        return customer, order, lines

    async def delivery(self, w_id, carrier_id, at):
        db = self.db
        delivered = []
        async with db.transaction():
            for d_id in DISTRICTS:
                o_id = await db.fetchval(queries.TAKE_OLDEST, w_id, d_id)
                if o_id is None:
                    continue
                c_id = await db.fetchval(queries.SET_CARRIER, w_id, d_id, o_id, carrier_id)
                lines = await db.fetch(queries.DELIVER_LINES, w_id, d_id, o_id, at)
                total = sum(line["amount"] for line in lines)
                await db.execute(queries.CHARGE, w_id, d_id, c_id, total)
                delivered.append((d_id, o_id))
        return delivered

    async def stock_level(self, w_id, d_id, threshold):
        return await self.db.fetchval(queries.LOW_STOCK, w_id, d_id, threshold)

    async def books(self, w_id, d_id):
        return Books(**await self.db.fetchrow(queries.BOOKS, w_id, d_id))


class Functions(Statements):
    """PostgreSQL at its best: one round trip for each transaction."""

    title = "PL/pgSQL"

    async def new_order(self, w_id, d_id, c_id, wanted, at):
        ids = [line.i_id for line in wanted]
        sources = [line.supply_w_id for line in wanted]
        counts = [line.quantity for line in wanted]
        query = "SELECT * FROM new_order($1, $2, $3, $4, $5, $6, $7)"
        try:
            return await self.db.fetchrow(query, w_id, d_id, c_id, ids, sources, counts, at)
        except asyncpg.NoDataFoundError:
            raise UnknownItem from None

    async def payment(self, w_id, d_id, who, amount, at):
        query = "SELECT * FROM payment($1, $2, $3, $4, $5, $6)"
        return await self.db.fetchrow(query, w_id, d_id, *id_and_name(who), amount, at)

    async def order_status(self, w_id, d_id, who):
        query = "SELECT * FROM order_status($1, $2, $3, $4)"
        return await self.db.fetchrow(query, w_id, d_id, *id_and_name(who))

    async def delivery(self, w_id, carrier_id, at):
        return await self.db.fetchval("SELECT delivery($1, $2, $3)", w_id, carrier_id, at)


def id_and_name(who):
    return (who, None) if isinstance(who, int) else (None, who)
