"""The control worker: commands about the node itself, and pyraft's control commands.

Connection commands such as HELLO, AUTH and CLIENT are in `_server`.
"""

import time
from typing import Any, Final

from pyraft_fast._commands.acl import commands as acl
from pyraft_fast._commands.acl import run_as
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin import (
    cluster,
    command,
    config,
    copies,
    info,
    memory,
    purge,
    raft_control,
    sentinel,
    timers,
)
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.data import eviction, once, pubsub
from pyraft_fast._commands.definitions import Commands
from pyraft_fast._store.words import Words
from pyraft_fast._version import VERSION
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status, Verbatim
from pyraft_fast.worker.worker import RespProtocol, Worker

COMMANDS: Final = Commands("server")

PONG: Final = Status("PONG")


@COMMANDS.local(
    "PING [message]",
    "1.0.0",
    "Returns PONG or the message.",
    words_max=2,
    group="connection",
    fast=True,
    before_joining=True,
    harmless=True,
    at_once=True,
)
def do_ping(node: AdminHost, words: Words) -> Any:
    return words[1] if len(words) > 1 else PONG


@COMMANDS.local(
    "ECHO message",
    "1.0.0",
    "Returns the message.",
    group="connection",
    fast=True,
    harmless=True,
    at_once=True,
)
def do_echo(node: AdminHost, words: Words) -> Any:
    return words[1]


@COMMANDS.local(
    "TIME", "2.6.0", "Returns this node's time.", fast=True, acl="", harmless=True, inline=True
)
def do_time(node: AdminHost, words: Words) -> list[str]:
    # This node's own clock, for people and health checks: no log entry ever sees it.
    seconds, nanoseconds = divmod(time.time_ns(), 1_000_000_000)
    return [str(seconds), str(nanoseconds // 1000)]


@COMMANDS.local(
    "READWRITE",
    "3.0.0",
    "Accepted; every node answers reads.",
    group="cluster",
    fast=True,
    acl="connection",
    at_once=True,
)
@COMMANDS.local(
    "READONLY",
    "3.0.0",
    "Accepted; every node answers reads.",
    group="cluster",
    fast=True,
    acl="connection",
    at_once=True,
)
def do_ok(node: AdminHost, words: Words) -> bool:
    return True


@COMMANDS.local("DEBUG subcommand ...", "1.0.0", "Refused.", acl=ADMIN)
def do_debug(node: AdminHost, words: Words) -> Any:
    raise CommandError("DEBUG command not allowed")


@COMMANDS.local(
    "LOLWUT [VERSION version]", "5.0.0", "Shows the version.", fast=True, acl="read", inline=True
)
def do_lolwut(node: AdminHost, words: Words) -> Verbatim:
    return Verbatim(f"One log, many nodes.\npyraft-fast ver. {VERSION}\n")


class BaseWorker(Worker):
    """Control commands; part of every node's default worker."""

    def __init__(self, addr: str | None = None) -> None:
        super().__init__(addr)
        for module in (
            acl,
            run_as,
            cluster,
            command,
            config,
            copies,
            eviction,
            info,
            memory,
            once,
            pubsub,
            raft_control,
            sentinel,
            timers,
            purge,
        ):
            self.handler.update(module.COMMANDS.table())
        self.handler.update(COMMANDS.table())
        self.set_protocol(RespProtocol())
