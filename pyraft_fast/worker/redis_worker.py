"""The worker with Redis' data types and scripts."""

from pyraft_fast._commands.data import data_commands
from pyraft_fast._commands.lua import interface as scripting
from pyraft_fast.worker.worker import RespProtocol, Worker


class RedisWorker(Worker):
    """Strings, keys, expiry, hashes, lists, sets, sorted sets and trees."""

    def __init__(self, addr: str | None = None) -> None:
        super().__init__(addr)
        for module in (*data_commands.MODULES, *scripting.MODULES):
            self.handler.update(module.COMMANDS.table())
        self.set_protocol(RespProtocol())
