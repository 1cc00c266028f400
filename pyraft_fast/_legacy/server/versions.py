"""The meaning of the program's commands in a log below level 3."""

import contextlib
from collections.abc import Mapping
from typing import NoReturn

from pyraft_fast._commands.declarations import STAND_IN, declare
from pyraft_fast._legacy import rules
from pyraft_fast._legacy.commands.entries import early_pin
from pyraft_fast._server.upgrades.chooser import Chooser
from pyraft_fast._server.upgrades.programs import Function
from pyraft_fast._server.upgrades.versions import Versions
from pyraft_fast._storage.names import NodeFile
from pyraft_fast._storage.small_files import read_small
from pyraft_fast._store.agreement import (
    HandlerVersion,
    Lacking,
    key_of,
    read_value,
)
from pyraft_fast._store.targets import SYSTEM_TARGET
from pyraft_fast._store.words import Words


class ReplayingChooser(Chooser):
    """Also knows level 1, where each node runs its own handlers, and level 2, without a catalog."""

    _recorded: Mapping[str, HandlerVersion] = {}

    def begin(self, cluster: int) -> None:
        """Read the handlers with which this node ran a log of level 1, from its small file."""
        path = NodeFile.PROGRAM.path(self._folder, self._host.nid)
        match read_small(path, self._disk):
            case [int(noted), dict(commands)] if noted == cluster != 0:
                with contextlib.suppress(TypeError, ValueError):
                    meanings = {str(name): read_value(value) for name, value in commands.items()}
                    self._recorded = {
                        name: meaning
                        for name, meaning in meanings.items()
                        if isinstance(meaning, HandlerVersion)
                        and not self._announcer.machines.machine_of(name)
                    }
        super().begin(cluster)

    def _in_force(self) -> Mapping[str, HandlerVersion | Lacking]:
        return self._recorded if self._host.store.level < rules.AGREEMENTS else super()._in_force()

    def _fits(self, key: str, meaning: HandlerVersion) -> bool:
        """Without a catalog, a class may run on a state that it does not fit, and migrate it."""
        return self._host.store.level < rules.MACHINE_CATALOG or super()._fits(key, meaning)

    def logged(self, target: int, name: str, own: Function | None) -> Function | None:
        """A name such as `orders.add@2` may be in the log before all nodes understood it."""
        agreement, low = self._host.store.agreement, name.lower()
        key = key_of(target, low)
        if target == SYSTEM_TARGET or agreement.level >= rules.MACHINE_CATALOG:
            return super().logged(target, name, own)
        if agreement.level < rules.AGREEMENTS:
            return self._choose(key, self._recorded[key]) if key in self._recorded else own
        if key == low or ":" in key:
            return super().logged(target, name, own)

        def refused(node: object, words: Words) -> NoReturn:
            raise early_pin(agreement, low)

        declare(refused, STAND_IN)
        return refused


class ReplayingVersions(Versions):
    """Can replay the logs of all releases."""

    chooser_class = ReplayingChooser
