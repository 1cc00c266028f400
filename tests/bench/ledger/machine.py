"""The ledger as a typed machine, inside the program that calls it."""

from datetime import datetime

from pydantic import BaseModel

from pyraft_fast import Index, Machine, Node, read, write
from tests.bench.ledger import ACCOUNTS, FUNDS, PAGE_ITEMS, READ_ACCOUNTS

FILL_ACCOUNTS = 1000  # per write


class Account(BaseModel):
    id: int
    owner: str
    balance: int


class Item(BaseModel):
    id: int
    source: int
    target: int
    amount: int
    at: datetime


class Ledger(Machine):
    accounts: dict[int, Account]
    history: dict[int, Item]
    serial: int = READ_ACCOUNTS * PAGE_ITEMS
    by_source: Index[Item] = Index("history", "source", "id")

    @write
    def transfer(self, source: int, target: int, amount: int) -> int:
        payer, payee = self.accounts[source], self.accounts[target]
        if payer.balance < amount:
            raise ValueError("not enough money")
        payer.balance -= amount
        payee.balance += amount
        self.serial = id = self.serial + 1
        self.history[id] = Item(id=id, source=source, target=target, amount=amount, at=self.now)
        return payer.balance

    @read
    def statement(self, account: int) -> tuple[Account, list[Item]]:
        newest = self.by_source.values(low=account, high=account, limit=PAGE_ITEMS, reverse=True)
        return self.accounts[account], newest

    @write
    def fill(self, first: int) -> None:
        for id in range(first, first + FILL_ACCOUNTS):
            self.accounts[id] = Account(id=id, owner=f"owner {id}", balance=FUNDS)
            if id < READ_ACCOUNTS * PAGE_ITEMS:
                source = id % READ_ACCOUNTS
                self.history[id] = Item(id=id, source=source, target=0, amount=0, at=self.now)

    @read
    def totals(self) -> tuple[int, int]:
        return sum(account.balance for account in self.accounts.values()), len(self.history)


class InMachine:
    """One node of a cluster with these ports."""

    is_shared = False

    async def open(self, folder, port, ports):
        peers = {str(other): f"127.0.0.1:{other}" for other in ports if other != port}
        self.node = Node(
            str(port), f"127.0.0.1:{port}", peers, folder=f"{folder}/{port}", machines=[Ledger]
        )
        self.node.is_shared = self.is_shared
        self.node.start()
        patient = self.node.retrying(60)[Ledger]
        for first in range(0, ACCOUNTS if port == ports[0] else 0, FILL_ACCOUNTS):
            await patient.fill(first)
        self.transfer, self.statement = self.node[Ledger].transfer, self.node[Ledger].statement
        self.totals = patient.totals

    async def prepare(self, connections):
        """Whether this program is the one to make the calls."""
        return self.node.is_leader

    def close(self):
        self.node.shutdown()


class InWorker(InMachine):
    """The way of most calls in a web server: from a worker without the node, at a follower."""

    is_shared = True

    async def prepare(self, connections):
        node = self.node
        return node.engine.calls.remote is not None and node.leader not in (None, node.nid)
