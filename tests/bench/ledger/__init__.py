"""One ledger as a typed machine, in PostgreSQL and in SQLite; see `__main__`."""

ACCOUNTS = 100_000
FUNDS = 10**9  # of each account at the start
READ_ACCOUNTS = 2000  # the first accounts, which begin with a full page of history
PAGE_ITEMS = 10
