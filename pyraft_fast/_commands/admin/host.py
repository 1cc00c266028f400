"""The interface through which local commands use their node.

The node and its parts are built on this package, so we know them only by protocols. Each names the
real class, which documents the methods.
"""

from collections.abc import Mapping
from typing import Any, Protocol

from pyraft_fast._commands.gate import Gate
from pyraft_fast._commands.table import Table
from pyraft_fast._config.settings import Settings
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Words
from pyraft_fast.future import Future


class TableOwner(Protocol):
    """A `Worker`."""

    table: Table


class MachineRegistry(Protocol):
    """The `Registry` of `machines._versions`."""

    def report(self) -> dict[str, Any]: ...
    def needing(self, nid: str) -> list[str]: ...
    def timer_counts(self, is_strict: bool = False) -> list[dict[str, Any]]: ...
    def list_timers(self, field: str, which: str = "") -> object: ...
    def timers_changed(self) -> None: ...


class NodeMachines(Protocol):
    """A node's `Machines`."""

    @property
    def versions(self) -> MachineRegistry:
        """Knows the machines' versions and timers."""

    def report_state(self, words: Words) -> str: ...
    def remove_items(self, store_name: str, names: list[str]) -> None: ...


class Requests(Protocol):
    """The `OperatorRequests` of `_server.process`."""

    def change(self, op: str, nid: str, addr: str = "") -> Future: ...
    def status(self) -> Future: ...
    def snapshot(self) -> Future: ...
    def await_rise(self) -> Future: ...
    def begin_backup(self) -> Future: ...
    def read_backup(self, name: str, offset: int) -> Future: ...
    def read_entries(self, index: int) -> Future: ...
    def read_outcomes(self, first: int, last: int) -> Future: ...
    def survey_remains(self) -> Future: ...
    def start_purge(self, index: int) -> Future: ...
    def purge_status(self) -> Future: ...


class Status(Protocol):
    """The `EngineStatus` of `_server.process`."""

    def fetch_info(self) -> dict[str, Any]: ...
    def reset_stats(self) -> None: ...


class AdminEngine(Protocol):
    """The `Engine` of `_server.process`."""

    @property
    def requests(self) -> Requests: ...

    @property
    def status(self) -> Status: ...


class AdminHost(Context, Protocol):
    """The context of a local command. `RaftNode` documents the methods."""

    nid: str
    settings: Settings

    @property
    def command_gate(self) -> Gate:
        """Decides whether a command may run."""

    @property
    def worker(self) -> TableOwner:
        """Has the main handler table."""

    @property
    def machines(self) -> NodeMachines:
        """The program's machines."""

    @property
    def engine(self) -> AdminEngine:
        """Takes an operator's requests, and has the fields of INFO."""

    def get_peers(self) -> Mapping[str, object]: ...
    def log_warn(self, msg: str) -> None: ...
    def read_log(self, start: int | None, end: int | None) -> Future: ...
    def request_async(self, *cmd: object) -> Future: ...
    def request_transfer(self, nid: str = "") -> Future: ...
    def shutdown(self) -> None: ...
    def shutdown_from_log(self, time_ms: int) -> None: ...
