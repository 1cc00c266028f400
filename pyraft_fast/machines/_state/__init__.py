"""A machine's fields and dicts, and the transaction through which a command sees them."""
