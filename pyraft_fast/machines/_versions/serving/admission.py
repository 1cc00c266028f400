"""Checks that a call means the same to its caller as to the class in charge.

If version 1 of `pay` takes euros and version 2 takes cents, `pay(50)` must not reach the wrong one.
So callers pin the command's name to a version, as in "bank.pay@1", and `self.other(Bank)` names a
class. We also refuse the calls that would get in the way of a migration.
"""

from pyraft_fast._commands.pins import pinned_version
from pyraft_fast.errors import TryAgain
from pyraft_fast.machines._classes.machine import Machine
from pyraft_fast.machines._classes.method import Method
from pyraft_fast.machines._versions.catalog.problems import needs_other
from pyraft_fast.machines._versions.releases.release import Release
from pyraft_fast.machines._versions.serving.lineage import Lineage


def admit(lineage: Lineage, release: Release, method: Method, called: str) -> bool:
    """Raise unless `method` may run now. `called` is its name as sent, such as "seats.sell@2".

    Call this inside the command's transaction. Returns whether it has changed the state, which it
    does only to note the version of a machine that is not recorded yet.
    """
    version = lineage.version or release.version
    if version != release.version:
        raise lineage.mismatch(method.name, release.version, version)
    if awaited := lineage.awaited():
        raise TryAgain(
            f"'{method.name}' was not executed: {lineage.name} is new, and waits for the "
            f"migration of {awaited}"
        )
    if method.is_write:
        _check_writable(lineage, method.name)
    return admit_pin(lineage, release, method, called)


def admit_pin(lineage: Lineage, release: Release, method: Method, called: str) -> bool:
    """Check the version in a name like "seats.sell@2", and return whether the state has changed.

    Until a machine is recorded, `stamp` puts its stated version into a hidden field, or its data
    would pass for version 1. `_legacy` calls this function too, after its own checks.
    """
    if wanted := pinned_version(called):
        check_pin(lineage, method, release.version, wanted)
    return lineage.stamp(release)


def check_pin(lineage: Lineage, method: Method, version: int, wanted: int) -> None:
    """Raise unless a method of `version` means what it meant in the version `wanted`.

    A caller sends its own `since` as `wanted`. Two classes' promises combine. If version 3 has
    `since=2` and version 2 has `since=1`, then version 3 serves callers that want 1. Likewise, a
    later class can vouch for the one in charge.
    """
    rules = lineage.transaction.current_rules()
    if not rules.computes_writes:
        # In old logs, every node runs this call, so the verdict must not depend on other classes.
        fits = method.since <= wanted
    elif not rules.refuses_renumbered_calls and method.since == wanted:
        # `serves` excludes the versions in which an argument's enum had other numbers, even the
        # version `since` itself. From level 6, callers therefore pin a later version. Below it, a
        # caller with this very class may still pin `since`, and we must not refuse it.
        fits = True
    else:
        fits = method.serves(wanted) or _serves_through_other(lineage, method, version, wanted)
    if not fits or wanted > version:
        raise lineage.mismatch(method.name, wanted, version)


def _serves_through_other(lineage: Lineage, method: Method, version: int, wanted: int) -> bool:
    """Whether another class's method means the same as both `method` and version `wanted`."""
    for other_version, release in lineage.releases.items():
        other = release.methods.get(method.name)
        if other is None or other_version < wanted or not other.serves(wanted):
            continue
        # Only the later of two classes can make a promise about the earlier one.
        if other_version > version:
            means_the_same = other.serves(version)
        else:
            means_the_same = method.serves(other_version)
        if means_the_same:
            return True
    return False


def admit_other(lineage: Lineage, caller: Lineage, wanted: int) -> Machine:
    """Return the machine in charge, for `self.other(...)` in a command of `caller`.

    `wanted` is the version of the class that the command names. Raises TryAgain. If the result has
    a lower version, only its unchanged commands may be called.
    """
    transaction = lineage.transaction
    active = lineage.active
    # We accept any version in charge from `least` to `wanted`. Suppose Shop calls Bank, whose
    # version 2 is being rolled out. Shop's code names version 2 on the upgraded nodes, but must
    # go on working with version 1, so `least` is 1. If Shop was itself migrated in the release
    # that brought Bank 2, it may rely on that version. Its entry's `needs` then has the 2.
    least = min(wanted, caller.entry.needs.get(lineage.name, 1))
    if transaction.command.endswith(".migrate") and transaction.rules.computes_writes:
        # Shop's `migrate` needs Bank's new class. If it stored cents through the old one, Bank's
        # converter would take them for euros, and convert them once more. Old logs are replayed
        # without this rule.
        least = wanted
    if not least <= active <= wanted or active not in lineage.releases:
        raise other_mismatch(lineage, wanted)

    if transaction.is_write:
        _check_writable(lineage, transaction.command)
        lineage.stamp(lineage.releases[active])
    return lineage.releases[active].machine


def other_mismatch(lineage: Lineage, wanted: int) -> TryAgain:
    """The error for a command that calls a version of this machine which is not in charge."""
    return needs_other(lineage.transaction.command, lineage.name, wanted, lineage.active)


def _check_writable(lineage: Lineage, name: str) -> None:
    """Raise TryAgain while the leader migrates a copy of the state."""
    if lineage.entry.is_frozen:
        raise TryAgain(
            f"'{name}' was not executed: {lineage.name} is read-only while it is migrated from "
            f"version {lineage.entry.version}"
        )
