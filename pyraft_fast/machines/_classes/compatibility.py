"""Works out which versions' callers a command may serve during a rolling upgrade.

With `since=1`, the author of version 3 promises that a command has meant the same in versions 1 to
3. We take that promise back for some versions in two cases that are easy to overlook: the command
is inherited past a version, or the members of one of its enums have been renumbered.

In this module, `name` is the command's attribute in its class.
"""

import inspect
from collections.abc import Callable, Mapping
from typing import Any

from pyraft_fast._output.loggers import get_logger
from pyraft_fast.machines._classes.machine import Command, Machine
from pyraft_fast.machines._classes.method import Method

logger = get_logger(__name__)

# Returns the commands of an earlier version's class, by attribute.
type MethodsOf = Callable[[type[Machine]], Mapping[str, Method]]


def declared_since(machine_class: type[Machine], name: str, command: Command[Any, Any, Any]) -> int:
    """The command's own `since`, or else that of the nearest class that has the command.

    A base class does not vouch for a command that its subclass adds or overrides.
    """
    if command.since is not None:
        return command.since
    for cls in machine_class.__mro__:
        since: int | None = vars(cls).get("machine_since")
        if since is not None and inspect.getattr_static(cls, name, None) is command:
            return since
    return machine_class.machine_version or 1


def skipped_by_inheritance(
    machine_class: type[Machine], name: str, methods_of: MethodsOf
) -> tuple[range, ...]:
    """Return the versions that an inherited command does not serve, in spite of its `since`.

    Take `class V4(V2, earlier=[V3])`, where V2 has a command with `since=1`. That promise was made
    before version 3, which may have changed the meaning. So version 3 is skipped, unless its own
    command serves version 2.
    """
    bases: Any = (
        cls for cls in machine_class.__mro__[1:] if issubclass(cls, Machine) and name in dir(cls)
    )
    base = None if name in vars(machine_class) else next(bases, None)
    # Only a command that is inherited from a class of the same machine can have such a gap.
    if base is None or base.machine_name != machine_class.machine_name:
        return ()

    # `last` becomes the latest version that is known to have the base's meaning. The versions
    # between that and ours are skipped.
    last = base.machine_version or 1
    for cls in sorted(machine_class.machine_earlier, key=lambda cls: cls.machine_version):
        method = methods_of(cls).get(name)
        if method and method.serves(last):
            last = max(last, cls.machine_version)
    # The base may have inherited the command too, with gaps of its own.
    return *skipped_by_inheritance(base, name, methods_of), range(
        last + 1, machine_class.machine_version
    )


def without_renumbered_versions(
    machine_class: type[Machine], name: str, method: Method, methods_of: MethodsOf
) -> Method:
    """Return the method without support for the versions that number its enums differently.

    Members are sent by value. If version 2 inserts VIOLA before CELLO, `auto()` renumbers them, and
    a CELLO from version 1 would arrive as a VIOLA. That breaks the promise of `since`, so we
    exclude the last such version and all before it, and warn.
    """
    numbers = method.numbers  # of its enums' members, by name
    if not numbers:
        return method

    last = 0
    renumbered_member = ""
    for cls in _all_earlier(machine_class):
        old = methods_of(cls).get(name)
        version = cls.machine_version or 1
        if (
            old is not None
            and last < version < machine_class.machine_version
            and method.serves(version)
        ):
            for member, old_numbers in old.numbers.items():
                # Both versions have a member of this name, but with different numbers. They are
                # sets because several enums of one command may have such a member.
                if old_numbers and numbers.get(member) and old_numbers.isdisjoint(numbers[member]):
                    last = version
                    renumbered_member = member
    if not last:
        return method

    logger.warning(
        "%s does not serve callers of version %d in spite of `since`, because %s has another "
        "number there",
        method.name,
        last,
        renumbered_member,
    )
    return method._replace(skipped=(*method.skipped, range(method.since, last + 1)))


def _all_earlier(machine_class: type[Machine]) -> list[type[Machine]]:
    """Return the classes that a machine names as `earlier`, and those that they name in turn."""
    classes = [machine_class]
    for later in classes:  # the list grows during the loop
        # We skip a class that is no machine. `_versions.releases.release` reports that mistake.
        earlier = (cls for cls in later.machine_earlier if hasattr(cls, "machine_version"))
        classes += [cls for cls in earlier if cls not in classes]
    return classes[1:]
