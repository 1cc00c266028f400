"""RAFT and pyraft's control commands: membership, snapshots, the log and shutdown.

Most run on the node that receives them, outside the log. For slow operations the node returns a
future, which serving awaits.
"""

import json
from typing import Any, Final

from pyraft_fast._base.limits import EXPORTED_OUTCOMES_MAX
from pyraft_fast._commands.acl.permissions import ADMIN
from pyraft_fast._commands.admin.host import AdminHost
from pyraft_fast._commands.admin.info import last_save_seconds
from pyraft_fast._commands.admin.redis_files import AOF_FILES, RDB_FILES, check_stale
from pyraft_fast._commands.admin.shutdown import shut_down_safely, siblings_of
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.documentation import ALL_KEYS, INDIRECT, ITERATION
from pyraft_fast._commands.groups import not_in_groups
from pyraft_fast._commands.raft_spellings import WITH_DOT
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._commands.syntax import UNLIMITED
from pyraft_fast._store import rules
from pyraft_fast._store.codes import freeze
from pyraft_fast._store.words import (
    Words,
    arity_error,
    integer,
    option,
    positive,
    subcommand_error,
    syntax_error,
)
from pyraft_fast.errors import CommandError
from pyraft_fast.future import Future
from pyraft_fast.protocol.replies import Status

COMMANDS: Final = Commands("server")

_PAGE_KEYS: Final = 100
_PAGE_KEYS_MAX: Final = 10_000

HELP: Final = (
    "RAFT INFO: state of this node as JSON",
    "RAFT LOG [start [end]]: entries of this node's log",
    "RAFT NODE ADD <nid> <host:port> [OBSERVER]: add a member (it learns first, then votes; an "
    "observer never does)",
    "RAFT NODE DEMOTE <nid>: take a member's vote",
    "RAFT NODE PROMOTE <nid>: give it a vote",
    "RAFT NODE REMOVE <nid> [ALL]: remove a member; with ALL, from every group on this host",
    "RAFT SNAPSHOT: write a snapshot here",
    "RAFT TRANSFER [nid]: hand leadership over",
    "RAFT SHUTDOWN: stop this node, if the other ready nodes form a majority",
    "RAFT SHUTDOWN ALL: stop every node",
)


@COMMANDS.local("ADD_NODE nid address", "0.1.0", "Adds a member to the cluster.", acl=ADMIN)
def do_add_node(node: AdminHost, words: Words) -> Future:
    return node.engine.requests.change("add", str(words[1]), str(words[2]))


@COMMANDS.local("DEL_NODE nid", "0.1.0", "Removes a member from the cluster.", acl=ADMIN)
def do_del_node(node: AdminHost, words: Words) -> object:
    return _remove(node, str(words[1]))


def _remove(node: AdminHost, nid: str, is_everywhere: bool = False) -> object:
    if (siblings := siblings_of(node)) is not None:
        if is_everywhere:
            return siblings.remove(nid)
        if groups := siblings.groups_with(nid):
            node.log_warn(f"node {nid} stays in the groups {groups}; see RAFT NODE REMOVE id ALL")
    return node.engine.requests.change("remove", nid, "")


@COMMANDS.local(
    "SAVE",
    "1.0.0",
    "Writes a snapshot and waits for it.",
    acl=ADMIN,
    complexity=ALL_KEYS,
)
@COMMANDS.local(
    "CHECKPOINT",
    "0.1.0",
    "Writes a snapshot and waits for it.",
    words_max=UNLIMITED,
    acl=ADMIN,
    complexity=ALL_KEYS,
)
def do_checkpoint(node: AdminHost, words: Words) -> Future:
    if len(words) > 1:
        raise CommandError(
            "a client cannot name the snapshot's file; CHECKPOINT takes no arguments"
        )
    if option(words[0]) == "SAVE":
        check_stale(node, "SAVE", RDB_FILES)
    return node.engine.requests.snapshot()


@COMMANDS.local(
    "BGSAVE [SCHEDULE]",
    "1.0.0",
    "Starts to write a snapshot.",
    words_max=2,
    acl=ADMIN,
    complexity=ALL_KEYS,
)
def do_bgsave(node: AdminHost, words: Words) -> Status:
    if len(words) > 1 and option(words[1]) != "SCHEDULE":
        raise CommandError("syntax error")
    check_stale(node, "BGSAVE", RDB_FILES)
    node.engine.requests.snapshot()
    return Status("Background saving started")


@COMMANDS.local(
    "BGREWRITEAOF",
    "1.0.0",
    "Starts to write a snapshot, which shortens the log.",
    acl=ADMIN,
    complexity=ALL_KEYS,
)
def do_bgrewriteaof(node: AdminHost, words: Words) -> Status:
    check_stale(node, "BGREWRITEAOF", AOF_FILES)
    node.engine.requests.snapshot()
    return Status("Background append only file rewriting started")


@COMMANDS.local(
    "RAFT.UPGRADE",
    "0.3.0",
    "Waits until an upgraded cluster follows the rules of this release.",
    group="cluster",
    level=3,
    acl=ADMIN,
)
def do_upgrade(node: AdminHost, words: Words) -> Future:
    return node.engine.requests.await_rise()


@COMMANDS.write(
    "RAFT.REPAIR <CLEAR|RESUME|PRUNE>",
    "0.5.0",
    "Clears warnings, ends suspensions or removes unstorable values.",
    group="cluster",
    level=5,
    words_max=2,
    grows=False,
    acl=ADMIN,
)
def do_repair(node: AdminHost, words: Words) -> Status:
    repairs = node.store.databases.repairs
    actions = {"CLEAR": repairs.clear, "RESUME": repairs.resume, "PRUNE": repairs.prune}
    action = actions.get(option(words[1]))
    is_early = action == repairs.prune and node.store.level < rules.FULL_CHECKS
    if action is None or is_early:
        raise syntax_error()
    action()
    return Status("OK")


@COMMANDS.local(
    "RAFT.ACCEPT",
    "0.5.0",
    "Accepts the new results of a replay that differs on every node.",
    group="cluster",
    acl=ADMIN,
    leaderless=True,
)
def do_accept(node: AdminHost, words: Words) -> Status:
    node.store.databases.repairs.accept()
    return Status("OK")


@COMMANDS.local(
    "RAFT.VERSIONS",
    "0.3.0",
    "The versions that the cluster and its nodes have.",
    group="cluster",
    acl=ADMIN,
)
def do_versions(node: AdminHost, words: Words) -> object:
    return node.machines.versions.report()


@COMMANDS.read(
    "RAFT.STATE key [field] [FROM offset|ITEM name|REPAIR plan]",
    "0.4.0",
    "Shows the state of a typed machine as JSON.",
    group="cluster",
    words_max=5,
    pages=True,
    acl=ADMIN,
    has_slot=False,
)
def do_state(node: AdminHost, words: Words) -> str:
    """It bypasses the machine's own reads, so it counts as an admin command.

    The caller also needs read access to the machine's name as a key.
    """
    return node.machines.report_state(words)


@COMMANDS.local(
    "RAFT.BACKUP [name offset]",
    "0.2.0",
    "Starts a backup, or returns a piece of one.",
    words_max=3,
    group="cluster",
    acl=ADMIN,
    has_any_key=True,
    complexity=ALL_KEYS,
)
def do_backup(node: AdminHost, words: Words) -> Future:
    """Without arguments, start a backup and return its name.

    With a name and an offset, return the file's length (-1 while it is being written) and the bytes
    at that offset. Reading past the end returns no bytes and releases the backup.
    """
    if len(words) == 1:
        return node.engine.requests.begin_backup()
    if len(words) != 3:
        raise arity_error("raft.backup")
    return node.engine.requests.read_backup(str(words[1]), positive(words[2]))


@COMMANDS.local(
    "RAFT.ENTRIES index [OUTCOMES count]",
    "0.5.0",
    "Returns committed log entries or their outcomes, for an archive.",
    group="cluster",
    acl=ADMIN,
    has_any_key=True,
)
def do_entries(node: AdminHost, words: Words) -> object:
    first = positive(words[1])
    if len(words) == 2:
        return node.engine.requests.read_entries(first)
    if len(words) != 4 or option(words[2]) != "OUTCOMES":
        raise syntax_error()
    count = positive(words[3])
    if count > EXPORTED_OUTCOMES_MAX:
        raise CommandError(f"ask for at most {EXPORTED_OUTCOMES_MAX} outcomes at a time")
    return node.engine.requests.read_outcomes(first, first + count - 1)


@COMMANDS.local(
    "LASTSAVE",
    "1.0.0",
    "Returns the time of the last snapshot or of the start.",
    fast=True,
    acl=ADMIN,
    inline=True,
)
def do_lastsave(node: AdminHost, words: Words) -> int:
    return last_save_seconds(node.engine.status.fetch_info())


@COMMANDS.local("SHUTDOWN [NOSAVE|SAVE]", "1.0.0", "Stops this node.", acl=ADMIN, leaderless=True)
def do_shutdown(node: AdminHost, words: Words) -> dict[str, bool]:
    for word in words[1:]:
        if option(word) not in ("NOSAVE", "SAVE", "NOW", "FORCE"):
            raise CommandError("syntax error")
    node.shutdown()
    return {"quit": True}


def _prepare_shutdown_all(words: list[Any]) -> None:
    """Demand the ALL that RAFT SHUTDOWN ALL passes on, and remove it, since the log has none."""
    if len(words) == 1 or option(words.pop()) != "ALL":
        raise CommandError("send RAFT SHUTDOWN to stop this node, or RAFT SHUTDOWN ALL for all")


@COMMANDS.write(
    "raft.shutdown [ALL]",
    "0.1.0",
    "The log's form of RAFT SHUTDOWN ALL.",
    words_max=2,
    grows=False,
    acl=ADMIN,
    prepare=_prepare_shutdown_all,
)
def do_shutdown_all(node: AdminHost, words: Words) -> bool:
    """Stop this node, unless the entry is an old one."""
    node.shutdown_from_log(node.store.wall_ms)
    return True


@COMMANDS.local(
    "GETLOG [start] [end]",
    "0.1.0",
    "Shows entries of this node's log.",
    words_max=3,
    acl=ADMIN,
    leaderless=True,
)
def do_getlog(node: AdminHost, words: Words) -> Future:
    return _log(node, words[1:])


def _log(node: AdminHost, limits: Words) -> Future:
    start, end = ([positive(word) for word in limits] + [None, None])[:2]
    return node.read_log(start, end)


@COMMANDS.read(
    "GETDUMP [cursor] [count]",
    "0.1.0",
    "Returns keys and values as JSON, page by page.",
    words_max=3,
    acl="read admin dangerous",
    has_any_key=True,
    complexity=ITERATION,
    group_refusal=not_in_groups,
)
def do_getdump(node: AdminHost, words: Words) -> list[str]:
    """Return the next cursor ("0" at the end) and a JSON object."""
    cursor = positive(words[1], "invalid cursor") if len(words) > 1 else 0
    count = integer(words[2]) if len(words) > 2 else _PAGE_KEYS
    if not 1 <= count <= _PAGE_KEYS_MAX:
        raise CommandError(f"count must be 1 to {_PAGE_KEYS_MAX}")
    store = node.store
    after, keys = store.scans.keys(cursor, count)
    page = {}
    for key in keys:
        value = store.find(key)
        if value is not None:
            page[str(key)] = freeze(value)[1]
    return [str(after), json.dumps(page, default=repr)]


def raft_info(node: AdminHost) -> str:
    """RAFT INFO: pyraft's INFO keys and ours, as one JSON object."""
    info = node.engine.status.fetch_info()
    names = "nid addr role state term index commit_index last_index leader_nid leader_addr cluster"
    shown = {name: info.get(name) for name in names.split()}
    shown["last_checkpoint"] = info.get("snapshot_index", 0)
    shown["peers"] = {
        member["nid"]: {name: value for name, value in member.items() if name != "nid"}
        for member in info.get("members", [])
        if member["nid"] != info.get("nid")
    }
    shown["wal"] = info.get("wal", {})
    return json.dumps(shown, default=str)


def _raft_node(node: AdminHost, words: Words) -> object:
    name = option(words[2]) if len(words) > 2 else ""
    if name == "ADD" and len(words) == 5:
        return node.engine.requests.change("add", str(words[3]), str(words[4]))
    if name == "ADD" and len(words) == 6:
        if option(words[5]) != "OBSERVER":
            raise syntax_error()
        return node.engine.requests.change("observe", str(words[3]), str(words[4]))
    if name == "REMOVE" and len(words) > 3 and list(map(option, words[4:])) in ([], ["ALL"]):
        return _remove(node, str(words[3]), is_everywhere=len(words) == 5)
    if name in ("PROMOTE", "DEMOTE") and len(words) == 4:
        return node.engine.requests.change(name.lower(), str(words[3]), "")
    raise arity_error("raft|node")


def _help_lines() -> list[str]:
    """RAFT HELP: the subcommands, and then the commands whose real names have a dot."""
    either_way, only_with_dot = [], []
    for name, spec in sorted(SPECS.items()):
        if not name.startswith("raft.") or name == "raft.shutdown":
            continue
        word = name.removeprefix("raft.")
        usage = f"{word.upper()} {spec.docs.syntax}".strip()
        summary = spec.docs.summary[0].lower() + spec.docs.summary[1:].removesuffix(".")
        if word in WITH_DOT:
            either_way.append(f"RAFT {usage}: {summary}")
        else:
            only_with_dot.append(f"RAFT.{usage}: {summary}")

    return [
        *HELP,
        *either_way,
        "RAFT HELP: this list",
        "Except for SHUTDOWN, all of these also work with a dot, as in RAFT.INFO.",
        "Nodes and client libraries send the following, which need their dot:",
        *only_with_dot,
    ]


SUBCOMMANDS: Final = (
    sub("INFO", "Returns the state of consensus as JSON.", harmless=True),
    sub("LOG [start] [end]", "Returns log entries.", leaderless=True),
    sub("NODE <ADD|REMOVE|PROMOTE|DEMOTE> nid [argument ...]", "Changes the members."),
    sub("SNAPSHOT", "Writes a snapshot and waits for it."),
    sub("TRANSFER [nid]", "Makes another node the leader."),
    sub("SHUTDOWN [ALL]", "Stops this node, or all nodes."),
    sub("HELP", "Lists the subcommands."),
)  # fmt: skip


@COMMANDS.local(
    "RAFT subcommand [argument ...]",
    "0.1.0",
    "Manages the cluster.",
    acl=ADMIN,
    complexity=INDIRECT,
    subcommands=SUBCOMMANDS,
)
def do_raft(node: AdminHost, words: Words) -> object:
    name, size = option(words[1]), len(words)
    if name == "INFO" and size == 2:
        return raft_info(node)
    if name == "LOG" and size <= 4:
        return _log(node, words[2:])
    if name == "NODE":
        return _raft_node(node, words)
    if name == "SNAPSHOT" and size == 2:
        return node.engine.requests.snapshot()
    if name == "TRANSFER" and size <= 3:
        return node.request_transfer(str(words[2]) if size == 3 else "")
    if name == "SHUTDOWN" and size == 2:
        return shut_down_safely(node)
    if name == "SHUTDOWN" and size == 3 and option(words[2]) == "ALL":
        return node.request_async("raft.shutdown", "ALL")
    if name == "HELP" and size == 2:
        return [Status(line) for line in _help_lines()]
    if name in ("INFO", "LOG", "SNAPSHOT", "TRANSFER", "SHUTDOWN", "HELP"):
        raise arity_error(f"raft|{name.lower()}")
    raise subcommand_error("raft", words[1])
