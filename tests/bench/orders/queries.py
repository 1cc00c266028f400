"""The statements that Python sends. In each, $1 is the warehouse."""

# New order
BUYER = """
SELECT last, credit, discount, tax FROM customers c, warehouses w
WHERE w.id = $1 AND w_id = $1 AND d_id = $2 AND c.id = $3
"""
LOCK_STOCK = """
SELECT i_id, quantity, name, price, dists[$2], i.data, s.data FROM stock s JOIN items i ON id = i_id
WHERE w_id = $1 AND i_id = ANY($3::int[]) ORDER BY i_id FOR UPDATE OF s
"""
TAKE_ORDER_ID = """
UPDATE districts SET next_o_id = next_o_id + 1 WHERE w_id = $1 AND id = $2
RETURNING next_o_id - 1, tax
"""
TAKE_STOCK = """
UPDATE stock
SET quantity = $3, ytd = ytd + $4, order_cnt = order_cnt + 1, remote_cnt = remote_cnt + $5
WHERE w_id = $1 AND i_id = $2
"""
ADD_ORDER = "INSERT INTO orders VALUES ($1, $2, $3, $4, $5, NULL, $6, $7)"
ADD_NEW_ORDER = "INSERT INTO new_orders VALUES ($1, $2, $3)"
ADD_LINE = "INSERT INTO order_lines VALUES ($1, $2, $3, $4, $5, $6, NULL, $7, $8, $9)"

# Payment
NAMESAKES = "SELECT id FROM customers WHERE w_id = $1 AND d_id = $2 AND last = $3 ORDER BY first"
PAY_CUSTOMER = """
UPDATE customers
SET balance = balance - $4, ytd_payment = ytd_payment + $4, payment_cnt = payment_cnt + 1,
    data = CASE credit WHEN 'BC' THEN left($5 || data, 500) ELSE data END
WHERE w_id = $1 AND d_id = $2 AND id = $3 RETURNING *
"""
PAY_DISTRICT = """
UPDATE districts SET ytd = ytd + $3 WHERE w_id = $1 AND id = $2
RETURNING name, street_1, street_2, city, state, zip
"""
PAY_WAREHOUSE = """
UPDATE warehouses SET ytd = ytd + $2 WHERE id = $1
RETURNING name, street_1, street_2, city, state, zip
"""
ADD_HISTORY = "INSERT INTO history VALUES ($1, $2, $3, $1, $2, $4, $5, $6)"

# Order status
BALANCE = """
SELECT first, middle, last, balance FROM customers WHERE w_id = $1 AND d_id = $2 AND id = $3
"""
NEWEST_ORDER = """
SELECT * FROM orders WHERE w_id = $1 AND d_id = $2 AND c_id = $3 ORDER BY id DESC LIMIT 1
"""
LINES = "SELECT * FROM order_lines WHERE w_id = $1 AND d_id = $2 AND o_id = $3 ORDER BY number"

# Delivery
TAKE_OLDEST = """
DELETE FROM new_orders WHERE w_id = $1 AND d_id = $2 AND o_id = (
    SELECT o_id FROM new_orders WHERE w_id = $1 AND d_id = $2 ORDER BY o_id LIMIT 1 FOR UPDATE
) RETURNING o_id
"""
SET_CARRIER = """
UPDATE orders SET carrier_id = $4 WHERE w_id = $1 AND d_id = $2 AND id = $3 RETURNING c_id
"""
DELIVER_LINES = """
UPDATE order_lines SET delivery_d = $4 WHERE w_id = $1 AND d_id = $2 AND o_id = $3 RETURNING amount
"""
CHARGE = """
UPDATE customers SET balance = balance + $4, delivery_cnt = delivery_cnt + 1
WHERE w_id = $1 AND d_id = $2 AND id = $3
"""

# Stock level
LOW_STOCK = """
SELECT count(*) FROM (
    SELECT DISTINCT i_id FROM order_lines WHERE w_id = $1 AND d_id = $2
    AND o_id >= (SELECT next_o_id - 20 FROM districts WHERE w_id = $1 AND id = $2)
    AND o_id < (SELECT next_o_id FROM districts WHERE w_id = $1 AND id = $2)
) recent
WHERE (SELECT quantity FROM stock s WHERE s.w_id = $1 AND s.i_id = recent.i_id) < $3
"""

# The consistency conditions
BOOKS = """
SELECT w.ytd AS warehouse_ytd, d.ytd, next_o_id, ordered.*, undelivered.*,
    (SELECT count(*) FROM order_lines WHERE w_id = $1 AND d_id = $2) AS lines,
    (SELECT count(*) FROM history) AS warehouse_payments
FROM warehouses w, districts d, (
    SELECT max(id) AS newest_o_id, sum(ol_cnt) AS lines_ordered
    FROM orders WHERE w_id = $1 AND d_id = $2
) ordered, (
    SELECT coalesce(min(o_id), 0) AS first_waiting, coalesce(max(o_id), 0) AS last_waiting,
        count(*) AS waiting
    FROM new_orders WHERE w_id = $1 AND d_id = $2
) undelivered
WHERE w.id = $1 AND d.w_id = $1 AND d.id = $2
"""
