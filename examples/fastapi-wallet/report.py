"""Prints who has paid most: `python report.py 127.0.0.1:5010`. No node waits for it."""

import sys
from collections import Counter

from ledger import Ledger

from pyraft_fast.client import Client

with Client(sys.argv[1]) as client, client.snapshot(Ledger) as ledger:
    paid: Counter[str] = Counter()
    for transfer in ledger.transfers.values():
        paid[transfer.source] += transfer.cents
    for name, cents in paid.most_common(10):
        print(f"{name} has paid {cents} cents, and has {ledger.account(name).cents}")
