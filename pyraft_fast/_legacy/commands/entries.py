"""Commands that came into the log before their level did, because its agreement lost a race."""

from functools import partial
from typing import Any, Final, NoReturn

from pyraft_fast._commands.acl.entries import do_change
from pyraft_fast._commands.acl.run_as import AS, do_as, run_as
from pyraft_fast._commands.acl.users import users_of
from pyraft_fast._commands.admin.raft_control import do_upgrade
from pyraft_fast._commands.admin.shared_settings import do_share
from pyraft_fast._commands.data.once import do_end, do_once
from pyraft_fast._commands.data.watch_entries import do_watch
from pyraft_fast._commands.declarations import Source
from pyraft_fast._commands.envelope import inner_name
from pyraft_fast._commands.spec import WRITE
from pyraft_fast._commands.upgrades import MIGRATE
from pyraft_fast._commands.variants import Variant
from pyraft_fast._legacy import rules
from pyraft_fast._store.agreement import Agreement, HandlerVersion, unpinned
from pyraft_fast._store.entries import do_repair
from pyraft_fast._store.rules import CHECKED_WRAPPERS, COMPUTED_WRITES
from pyraft_fast._store.store import Context
from pyraft_fast._store.targets import SYSTEM_TARGET, database_of
from pyraft_fast._store.words import Handler, Words, alone
from pyraft_fast.errors import CommandError, RaftException, TryAgain

GROUP_ENTRY: Final = "groups"
FIRST_LEVELS: Final[list[tuple[Any, int]]] = [
    *((handler, rules.AGREEMENTS) for handler in (do_change, do_watch, do_once, do_end)),
    (do_share, rules.SHARED_SETTINGS),
    (do_repair, rules.REPAIRS),
]


def as_bound_at(variant: Variant, level: int) -> Variant:
    """Up to level 7, a wrapper of a built-in handler runs without the checks of a program's."""
    if variant.spec.is_wrapper and level < CHECKED_WRAPPERS:
        return variant.treated_as(source=Source.BUILT_IN)
    return variant


def as_replayed(variant: Variant, level: int, target: int, name: str) -> Variant:
    """The variant that a level ran for a command that the log has under this name."""
    variant = as_bound_at(variant, level)
    spec, function = variant.spec, variant.function
    if level < rules.MACHINE_CATALOG and spec.name != name.lower():  # digests cover the name
        variant = variant.treated_as(name=name.lower())
    if database_of(target) and level < rules.AGREEMENTS:
        return variant._replace(function=_refuse, applied=None)
    if target == SYSTEM_TARGET and name.startswith(MIGRATE) and level < COMPUTED_WRITES:
        return variant.treated_as(source=Source.MACHINE)  # every node runs the program's code
    if any(function is handler and level < first for handler, first in FIRST_LEVELS):
        return variant.running(_refuse)
    if function is do_upgrade:  # releases up to 0.12 have logged it
        return variant.running(_report_level).treated_as(kind=WRITE)
    if function is do_once and level < rules.MACHINE_CATALOG:
        return variant.running(_once_without_pins)
    if function is do_as and level < rules.CARRIED_RULES:
        return variant.running(_as_known_user)
    if variant.spec.name == GROUP_ENTRY and variant.spec.is_built_in and level < rules.GROUP_END:
        return variant.running(partial(_group_entry, function))
    return variant


def early_pin(agreement: Agreement, called: str) -> RaftException:
    """The error for a pinned write below level 3, where older nodes would not run it."""
    name, _, wanted = called.partition("@")
    used = agreement.commands.get(name)
    if isinstance(used, HandlerVersion) and used.version < int(wanted):
        return TryAgain(
            f"'{name}' of version {wanted} was not executed: the cluster has version {used.version}"
        )
    return CommandError(
        f"unknown command '{called}': call '{name}' until the cluster's upgrade is final"
    )


def _refuse(context: Context, words: Words) -> NoReturn:
    raise TryAgain("this came into the log before all nodes knew it; try again")


def _report_level(context: Context, words: Words) -> int:
    alone(words)
    return int(context.store.level)


def _once_without_pins(context: Context, words: Words) -> object:
    name = str(inner_name(words)).lower()
    if unpinned(name) != name:
        raise early_pin(context.store.agreement, name)
    return do_once(context, words)


def _as_known_user(context: Context, words: Words) -> object:
    return run_as(context, words, AS, users_of(context.store).find(str(words[1])))


def _group_entry(function: Handler, context: Context, words: Words) -> object:
    is_early = context.store.level < rules.GROUPS or words[1] == "end"
    return (_refuse if is_early else function)(context, words)
