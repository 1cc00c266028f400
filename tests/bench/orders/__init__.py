"""Order entry as a typed machine and in PostgreSQL; see `__main__`."""

WAREHOUSE = 1  # the id of the only one
DISTRICTS = range(1, 11)
TABLES = (
    "warehouses",
    "districts",
    "customers",
    "history",
    "new_orders",
    "orders",
    "order_lines",
    "items",
    "stock",
)
