-- The transactions as stored functions. They lock the hot rows late.
-- The variables w, d, c and o hold the ids of a warehouse, a district, a customer and an order.

CREATE TYPE sold AS (name text, in_stock int, brand text, price numeric, amount numeric);

CREATE FUNCTION find(w int, d int, who text) RETURNS int STABLE LANGUAGE plpgsql AS $$
DECLARE
    ids int[] := ARRAY(
        SELECT id FROM customers WHERE w_id = w AND d_id = d AND last = who ORDER BY first
    );
BEGIN
    RETURN ids[(cardinality(ids) + 1) / 2];
END $$;

CREATE FUNCTION new_order(
    w int, d int, c int, ids int[], sources int[], counts int[], at timestamptz,
    OUT o int, OUT c_last text, OUT c_credit text, OUT c_discount numeric,
    OUT w_tax numeric, OUT d_tax numeric, OUT total numeric, OUT lines sold[]
) LANGUAGE plpgsql AS $$
DECLARE
    item record;
    amounts numeric[];
    infos text[];
BEGIN
    SELECT last, credit, discount, tax, 0 INTO c_last, c_credit, c_discount, w_tax, total
        FROM customers, warehouses
        WHERE warehouses.id = w AND w_id = w AND d_id = d AND customers.id = c;
    FOR n IN 1..cardinality(ids) LOOP
        UPDATE stock SET
            quantity = quantity - counts[n]
                + CASE WHEN quantity - counts[n] < 10 THEN 91 ELSE 0 END,
            ytd = ytd + counts[n],
            order_cnt = order_cnt + 1,
            remote_cnt = remote_cnt + (sources[n] <> w)::int
            FROM items WHERE items.id = ids[n] AND w_id = sources[n] AND i_id = ids[n]
            RETURNING name, quantity, price, dists[d] AS info,
                CASE WHEN items.data LIKE '%ORIGINAL%' AND stock.data LIKE '%ORIGINAL%'
                    THEN 'B' ELSE 'G' END AS brand
            INTO STRICT item;
        amounts[n] := counts[n] * item.price;
        infos[n] := item.info;
        total := total + amounts[n];
        lines[n] := ROW(item.name, item.quantity, item.brand, item.price, amounts[n])::sold;
    END LOOP;
    UPDATE districts SET next_o_id = next_o_id + 1 WHERE w_id = w AND id = d
        RETURNING next_o_id - 1, tax INTO o, d_tax;
    INSERT INTO orders VALUES (w, d, o, c, at, NULL, cardinality(ids), w = ALL(sources));
    INSERT INTO new_orders VALUES (w, d, o);
    INSERT INTO order_lines
        SELECT w, d, o, n, ids[n], sources[n], NULL, counts[n], amounts[n], infos[n]
        FROM generate_series(1, cardinality(ids)) n;
    total := round(total * (1 - c_discount) * (1 + w_tax + d_tax), 2);
END $$;

CREATE FUNCTION payment(
    w int, d int, c int, who text, paid numeric, at timestamptz,
    OUT w_address text[], OUT d_address text[], OUT payer customers
) LANGUAGE plpgsql AS $$
DECLARE
    w_name text;
    d_name text;
BEGIN
    c := coalesce(c, find(w, d, who));
    UPDATE customers SET
        balance = balance - paid,
        ytd_payment = ytd_payment + paid,
        payment_cnt = payment_cnt + 1,
        data = CASE credit
            WHEN 'BC' THEN left(concat_ws(' ', c, d, w, d, w, paid, data), 500) ELSE data END
        WHERE w_id = w AND d_id = d AND id = c RETURNING * INTO payer;
    UPDATE districts SET ytd = ytd + paid WHERE w_id = w AND id = d
        RETURNING name, ARRAY[street_1, street_2, city, state, zip] INTO d_name, d_address;
    UPDATE warehouses SET ytd = ytd + paid WHERE id = w
        RETURNING name, ARRAY[street_1, street_2, city, state, zip] INTO w_name, w_address;
    INSERT INTO history VALUES (w, d, c, w, d, at, paid, w_name || '    ' || d_name);
END $$;

CREATE FUNCTION order_status(
    w int, d int, c int, who text,
    OUT names text[], OUT owed numeric, OUT newest orders, OUT lines order_lines[]
) STABLE LANGUAGE plpgsql AS $$
BEGIN
    c := coalesce(c, find(w, d, who));
    SELECT ARRAY[first, middle, last], balance INTO names, owed FROM customers
        WHERE w_id = w AND d_id = d AND id = c;
    SELECT * INTO newest FROM orders
        WHERE w_id = w AND d_id = d AND c_id = c ORDER BY id DESC LIMIT 1;
    lines := ARRAY(
        SELECT order_lines FROM order_lines
        WHERE w_id = w AND d_id = d AND o_id = newest.id ORDER BY number
    );
END $$;

CREATE FUNCTION delivery(w int, carrier int, at timestamptz, OUT delivered int[])
LANGUAGE plpgsql AS $$
DECLARE
    o int;
    c int;
    total numeric;
BEGIN
    delivered := ARRAY[]::int[];
    FOR d IN 1..10 LOOP
        SELECT o_id INTO o FROM new_orders
            WHERE w_id = w AND d_id = d ORDER BY o_id LIMIT 1 FOR UPDATE;
        CONTINUE WHEN NOT FOUND;
        DELETE FROM new_orders WHERE w_id = w AND d_id = d AND o_id = o;
        UPDATE orders SET carrier_id = carrier WHERE w_id = w AND d_id = d AND id = o
            RETURNING c_id INTO c;
        WITH lines AS (
            UPDATE order_lines SET delivery_d = at WHERE w_id = w AND d_id = d AND o_id = o
            RETURNING amount
        ) SELECT sum(amount) INTO total FROM lines;
        UPDATE customers SET balance = balance + total, delivery_cnt = delivery_cnt + 1
            WHERE w_id = w AND d_id = d AND id = c;
        delivered := delivered || ARRAY[[d, o]];
    END LOOP;
END $$;
