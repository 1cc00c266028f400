"""Business rules, for the two sides that have their logic in Python."""

from decimal import ROUND_HALF_UP, Decimal

CENT = Decimal("0.01")


def restocked(quantity):
    return quantity + 91 if quantity < 10 else quantity


def brand_of(item_data, stock_data):
    """B for a brand, and G for a generic item."""
    return "B" if "ORIGINAL" in item_data and "ORIGINAL" in stock_data else "G"


def total_of(subtotal, discount, tax):
    return (subtotal * (1 - discount) * (1 + tax)).quantize(CENT, ROUND_HALF_UP)


def credit_note(w_id, d_id, c_id, amount):
    """The note that a payment adds to the data of a customer with bad credit."""
    return f"{c_id} {d_id} {w_id} {d_id} {w_id} {amount} "
