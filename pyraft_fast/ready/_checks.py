"""Checks that several ready-made machines share."""

from pyraft_fast._store import rules
from pyraft_fast.errors import CommandError
from pyraft_fast.machines._classes.machine import Machine


def check_lease(seconds: float) -> None:
    """Refuse a lease that would end at once. Other libraries use 0 or -1 for "no time limit"."""
    if not seconds > 0:  # unlike `<= 0`, this refuses NaN too
        raise CommandError(
            f"a lease must be longer than 0 seconds, not {seconds:g}; for long work, renew it"
        )


def check_amount(machine: Machine, amount: int) -> None:
    """Refuse a negative amount, which would turn a use into a refund and a refund into a use."""
    if amount < 0 and machine._work.refuses_unsafe_arguments():
        raise CommandError(
            f"an amount cannot be negative, as {amount} is; `use` takes units, and `give_back` "
            "frees them"
        )


def check_owner(machine: Machine, owner: str) -> None:
    """Refuse the owner that all workers share, since a late one would act on another's claim."""
    if not owner and machine._work.refuses_unsafe_arguments():
        raise CommandError(
            "this needs an `owner`; give each worker a name of its own, such as uuid.uuid4().hex, "
            "and pass it to `claim`, `renew`, `give_back` and `done`"
        )


def is_upgraded(machine: Machine) -> bool:
    """Whether the cluster has been upgraded to release 0.7 or later.

    That release added fields to these machines, such as the queue's delays. A node of 0.6 would not
    keep them up to date, so they must stay empty for as long as one may become the leader.
    """
    return machine._work.store.level >= rules.REVISED_READY_WRITES


def check_upgraded(machine: Machine, feature: str) -> None:
    """Raise CommandError, which names `feature`, unless the cluster `is_upgraded`."""
    if not is_upgraded(machine):  # only in a replay, where a handler may have stored this text
        raise CommandError(f"{feature} needs release 0.7 on all nodes, and then RAFT.UPGRADE")
