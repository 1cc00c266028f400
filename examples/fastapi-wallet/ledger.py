"""The replicated state: accounts, and the transfers between them."""

from pydantic import BaseModel, Field

from pyraft_fast import Machine, read, write


class Account(BaseModel):
    name: str
    cents: int = Field(0, ge=0)


class Deposit(BaseModel):
    cents: int = Field(gt=0)


class Transfer(BaseModel):
    source: str
    target: str
    cents: int = Field(gt=0)


class NotFound(LookupError):
    pass


class Refused(ValueError):
    pass


class Ledger(Machine):
    accounts: dict[str, Account]
    transfers: dict[str, Transfer]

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

    @read
    def account(self, name: str) -> Account:
        """An account with its balance."""
        if name not in self.accounts:
            raise NotFound(f"there is no account {name}")
        return self.accounts[name]
