"""The replicated state: accounts, and the transfers between them."""

from typing import Annotated

from pydantic import BaseModel, Field

from pyraft_fast import Index, Machine, Page, Timers, read, write


class Account(BaseModel):
    name: str
    cents: int = Field(0, ge=0)
    email: str | None = None


class Deposit(BaseModel):
    cents: int = Field(gt=0)


class Transfer(BaseModel):
    source: str
    target: str
    cents: int = Field(gt=0)


class Hold(BaseModel):
    account: str
    cents: int = Field(gt=0)
    seconds: float = Field(900, gt=0, le=86400)


class NotFound(LookupError):
    pass


class Refused(ValueError):
    pass


class Ledger(Machine):
    accounts: dict[str, Account]
    transfers: dict[str, Transfer]
    holds: dict[str, Hold]
    by_cents: Index[Account] = Index("accounts", "cents")
    by_email: Index[Account] = Index("accounts", "email", unique=True)
    by_source: Index[Transfer] = Index("transfers", "source", "cents")
    timers: Timers

    @write
    def deposit(self, name: str, deposit: Deposit) -> Account:
        """Add money to an account, which is opened if it is new."""
        account = self.accounts.setdefault(name, Account(name=name))
        account.cents += deposit.cents
        return account

    @write
    def transfer(self, id: str, transfer: Transfer) -> bool:
        """Move money, and return True. A repeat with the same id changes nothing."""
        if id in self.transfers:
            if self.transfers[id] != transfer:
                raise Refused(f"{id} is the id of another transfer")
            return False
        source, target = self.account(transfer.source), self.account(transfer.target)
        if source.cents < transfer.cents:
            raise Refused(f"{source.name} has only {source.cents} cents")
        source.cents -= transfer.cents
        target.cents += transfer.cents
        self.transfers[id] = transfer
        return True

    @write
    def set_email(self, name: str, email: str) -> Account:
        """Give an account an address that no other account has."""
        account = self.account(name)
        account.email = email
        return account

    @write
    def hold(self, id: str, hold: Hold) -> Account:
        """Set money aside. It returns by itself, unless it is captured in time."""
        account = self.account(hold.account)
        if id in self.holds:
            raise Refused(f"there is already a hold {id}")
        if account.cents < hold.cents:
            raise Refused(f"{account.name} has only {account.cents} cents")
        account.cents -= hold.cents
        self.holds[id] = hold
        self.timers.after(hold.seconds, key=id).release(id)
        return account

    @write
    def capture(self, id: str, target: str) -> Account:
        """Pay the money of a hold to an account."""
        if not self.timers.cancel(id):
            raise NotFound(f"there is no hold {id}")
        account = self.account(target)
        account.cents += self.holds.pop(id).cents
        return account

    @write(internal=True)
    def release(self, id: str) -> None:
        """A hold has run out."""
        hold = self.holds.pop(id)
        self.accounts[hold.account].cents += hold.cents

    @read
    def richest(
        self, limit: Annotated[int, Field(ge=1, le=100)] = 20, after: str | None = None
    ) -> Page[Account]:
        """A page of accounts. Pass its `next` as `after` to get the following one."""
        return self.by_cents.page(after=after, limit=limit, reverse=True)

    @read
    def payments(self, name: str, after: str | None = None) -> Page[Transfer]:
        """A page of the transfers from one account, largest first."""
        return self.by_source[name].page(after=after, reverse=True)

    @read
    def account(self, name: str) -> Account:
        """An account with its balance."""
        if name not in self.accounts:
            raise NotFound(f"there is no account {name}")
        return self.accounts[name]
