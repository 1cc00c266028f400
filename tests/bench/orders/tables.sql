-- There are no foreign keys, as the machine has none.

CREATE TABLE warehouses (
    id int,
    name text,
    street_1 text,
    street_2 text,
    city text,
    state text,
    zip text,
    tax numeric(4,4),
    ytd numeric(12,2),
    PRIMARY KEY (id)
) WITH (fillfactor = 10);

CREATE TABLE districts (
    w_id int,
    id int,
    name text,
    street_1 text,
    street_2 text,
    city text,
    state text,
    zip text,
    tax numeric(4,4),
    ytd numeric(12,2),
    next_o_id int,
    PRIMARY KEY (w_id, id)
) WITH (fillfactor = 10);

CREATE TABLE customers (
    w_id int,
    d_id int,
    id int,
    first text,
    middle text,
    last text,
    street_1 text,
    street_2 text,
    city text,
    state text,
    zip text,
    phone text,
    since timestamptz,
    credit text,
    credit_lim numeric(12,2),
    discount numeric(4,4),
    balance numeric(12,2),
    ytd_payment numeric(12,2),
    payment_cnt int,
    delivery_cnt int,
    data text,
    PRIMARY KEY (w_id, d_id, id)
) WITH (fillfactor = 85);

CREATE TABLE history (
    c_w_id int,
    c_d_id int,
    c_id int,
    w_id int,
    d_id int,
    date timestamptz,
    amount numeric(12,2),
    data text
);

CREATE TABLE new_orders (
    w_id int,
    d_id int,
    o_id int,
    PRIMARY KEY (w_id, d_id, o_id)
);

CREATE TABLE orders (
    w_id int,
    d_id int,
    id int,
    c_id int,
    entry_d timestamptz,
    carrier_id int,
    ol_cnt int,
    all_local bool,
    PRIMARY KEY (w_id, d_id, id)
) WITH (fillfactor = 90);

CREATE TABLE order_lines (
    w_id int,
    d_id int,
    o_id int,
    number int,
    i_id int,
    supply_w_id int,
    delivery_d timestamptz,
    quantity int,
    amount numeric(12,2),
    dist_info text,
    PRIMARY KEY (w_id, d_id, o_id, number)
) WITH (fillfactor = 80);

CREATE TABLE items (
    id int PRIMARY KEY,
    im_id int,
    name text,
    price numeric(12,2),
    data text
);

CREATE TABLE stock (
    w_id int,
    i_id int,
    quantity int,
    dists text[],
    ytd int,
    order_cnt int,
    remote_cnt int,
    data text,
    PRIMARY KEY (w_id, i_id)
) WITH (fillfactor = 85);

CREATE INDEX by_name ON customers (w_id, d_id, last, first);

CREATE INDEX by_customer ON orders (w_id, d_id, c_id, id);
