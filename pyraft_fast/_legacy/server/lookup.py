"""The meaning of the program's commands in a log below level 3."""

from __future__ import annotations

import contextlib
from collections.abc import Mapping

from pyraft_fast._commands.state.agreement import Agreement, Meaning, read_value
from pyraft_fast._commands.upgrades import MachineVersions
from pyraft_fast._legacy import rules
from pyraft_fast._storage.disk import Disk
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.small_files import read_small


def has_agreements(agreement: Agreement) -> bool:
    """At level 1, the log records no versions. Each node runs the handlers in its own table."""
    return agreement.level >= rules.AGREEMENTS


def is_early_pin(agreement: Agreement, name: str, key: str) -> bool:
    """Whether a name such as `orders.add@2` is in the log before all nodes understood it."""
    return not has_catalog(agreement) and key != name and ":" not in key


def recorded_handlers(
    folder: str, nid: str, cluster: int, machines: MachineVersions, disk: Disk
) -> Mapping[str, Meaning]:
    """The handlers with which this node ran a log of level 1, as it noted them in a small file."""
    match read_small(NodeFile.PROGRAM.path(folder, nid), disk):
        case [int(noted), dict(commands)] if noted == cluster != 0:
            with contextlib.suppress(TypeError, ValueError):
                meanings = {str(name): read_value(value) for name, value in commands.items()}
                return {
                    name: meaning
                    for name, meaning in meanings.items()
                    if isinstance(meaning, Meaning) and not machines.machine_of(name)
                }
    return {}


def has_catalog(agreement: Agreement) -> bool:
    """Below level 3, a class may run on a state that it does not fit. Its first write migrates."""
    return agreement.level >= rules.MACHINE_CATALOG
