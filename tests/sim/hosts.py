"""A real `RaftNode` as the program of a simulated serving process."""

import sys
from typing import TYPE_CHECKING, Any

from pyraft_fast._server.process.engine import Engine
from pyraft_fast._server.process.serving_thread import ServingThread
from pyraft_fast.node import RaftNode
from tests.sim.programs import draw

if TYPE_CHECKING:
    from tests.sim.machine import Machine


class SimThread(ServingThread):
    """A simulated process in place of the serving thread."""

    def in_loop(self) -> bool:
        process = None if self.loop is None else self.loop.process
        return process is not None and process.world.current is process


class SimEngine(Engine):
    """An engine whose service the simulator builds and runs."""

    thread_class = SimThread

    def attach(self, service: Any) -> None:
        self.thread.attach(service)
        self._is_started = True
        self.settings.report_changes_to(self._settings_changed)


class Program(RaftNode):
    """`flags` are the node's settings."""

    def __init__(self, machine: Machine, **flags: Any) -> None:
        ensemble = dict(machine.ensemble)
        super().__init__(machine.nid, machine.addr, ensemble, folder=machine.folder, **flags)
        self.engine = SimEngine(self, self.settings)
        self.machine = machine

    def attach(self, service: Any) -> None:
        self.engine.attach(service)

    @property
    def random(self) -> Any:
        machine = self.machine
        is_handler = sys._getframe(1).f_code is draw.__code__  # not SPOP, whose key is compared
        other = is_handler and machine.simulation.diverging.other_random(machine, self.index)
        return other or self.engine.thread.random

    def shutdown(self) -> None:
        self.machine.shut_down()

    def fail(self, text: str, status: int) -> None:
        self.machine.failed(text)

    def log_info(self, msg: str) -> None:
        self.machine.log += f"{msg}\n"
        self.machine.log_event("says: %s", msg)
        self.machine.simulation.diverging.said(self.machine, msg)

    log_warn = log_error = log_info
