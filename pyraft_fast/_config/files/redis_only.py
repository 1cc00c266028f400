"""The directives of Redis and Valkey that are no settings of a node.

Most of them tune something that a node does not have, and are ignored. A few restrict what clients
may do, or decide which data the server has. Ignoring those would be dangerous, so they are refused.
"""

from __future__ import annotations

import hashlib
from typing import Final

from pyraft_fast._config.files.syntax import Directive

IGNORED_PREFIXES: Final = (
    "active", "aof-", "aof_", "auto-aof-", "cluster-", "commandlog-", "crash-", "hash-",
    "io-threads", "latency-tracking", "lazyfree-", "lfu-", "list-", "max-new-", "min-replicas-",
    "min-slaves-", "oom-score-", "rdb", "rdma-", "repl-", "replica-", "search-", "set-",
    "shutdown-", "slave-", "slot-migration-", "stream-", "syslog-", "tls-client-", "tls-session-",
    "unixsocket", "zset-",
)  # fmt: skip
IGNORED: Final = frozenset(
    """
    acl-pubsub-default acllog-max-len always-show-logo appenddirname appendfilename appendonly
    availability-zone bgsave-cpulist bgsave_cpulist bind-source-addr bio-cpulist bio_cpulist
    busy-reply-threshold client-output-buffer-limit client-query-buffer-limit daemonize dbfilename
    disable-thp dual-channel-replication-enabled dynamic-hz enable-debug-command
    enable-module-command enable-protected-configs extended-redis-compatibility
    hide-user-data-from-log hll-sparse-max-bytes hz ignore-warnings import-mode jemalloc-bg-thread
    key-memory-histograms loadmodule locale-collate log-format log-timestamp-format lookahead
    lua-replicate-commands lua-time-limit masterauth masteruser maxmemory-eviction-tenacity mptcp
    no-appendfsync-on-rewrite pidfile prefetch-batch-max-size primaryauth primaryuser
    proc-title-template propagation-error-behavior proto-max-bulk-len sanitize-dump-payload save
    server-cpulist server_cpulist socket-mark-id stop-writes-on-bgsave-error supervised tcp-backlog
    tcp-keepalive tls-auto-reload-interval tls-ca-cert-dir tls-dh-params-file
    tls-prefer-server-ciphers tracking-table-max-keys
    """.split()  # noqa: SIM905
)
# Ignored directives that somebody will miss, unless their value is no, 0 or empty.
ADVICE: Final = {
    "cluster-enabled": "to serve clients of Redis Cluster, set `groups`",
    "daemonize": "a node stays in the foreground; start it with systemd or another supervisor",
    "loadmodule": "a node has no modules",
    "min-replicas-to-write": "a write needs a majority of the members, even of just one",
    "supervised": "a node does not notify systemd; use Type=exec",
    "unixsocket": "clients must connect over TCP",
}
_USERS: Final = "users are stored in the cluster; remove the line, and use ACL SETUSER"
_FOLLOW: Final = (
    "a node cannot be a replica of Redis; use `members` to join other nodes, or "
    "`pyraft-fast import --follow` to copy a server"
)
_CIPHERS: Final = "a node uses Python's default ciphers; remove the line to accept that"
# Each is refused, unless its value is one of `HARMLESS`.
REFUSED: Final = {
    "aclfile": _USERS,
    "rename-command": "remove the line, and forbid the command as in ACL SETUSER default -flushall",
    "replicaof": _FOLLOW,
    "sentinel": "every node answers Sentinel clients by itself, so run no Sentinel",
    "slaveof": _FOLLOW,
    "tls-auth-clients-user": "certificates do not select a user here; clients must send AUTH",
    "tls-ciphers": _CIPHERS,
    "tls-ciphersuites": _CIPHERS,
    "tls-protocols": "a node accepts TLSv1.2 and TLSv1.3; remove the line to accept that",
    "user": _USERS,
}
HARMLESS: Final = ("", "no one", "off")
# What CONFIG REWRITE writes for a default user that may do everything.
ALL_RIGHTS: Final = ({"on"}, {"~*", "allkeys"}, {"&*", "allchannels"}, {"+@all", "allcommands"})
NO_RESTRICTION: Final = {"nopass", "sanitize-payload", "skip-sanitize-payload", "alldbs"}


def is_known(name: str) -> bool:
    """Whether Redis or Valkey has such a directive."""
    return name in IGNORED or name in REFUSED or name.startswith(IGNORED_PREFIXES)


def check(directive: Directive, password: str | None) -> None:
    """Raise ConfigError if ignoring the directive is unsafe on a node with this password."""
    name, text = directive.name, " ".join(directive.words).lower()
    if name not in REFUSED or text in HARMLESS:
        return
    if name == "tls-protocols" and {"tlsv1.2", "tlsv1.3"} <= set(text.split()):
        return
    if name == "user" and _repeats_password(directive.words, password):
        return
    raise directive.error(f"{name} is not supported, and is not safe to ignore: {REFUSED[name]}")


def _repeats_password(words: list[str], password: str | None) -> bool:
    """Whether a `user` line asks for no more than `requirepass` does."""
    rules = set(words[1:])
    same = set(NO_RESTRICTION)
    if password is not None:
        digest = hashlib.sha256(password.encode("utf-8", "surrogateescape")).hexdigest()
        same |= {f">{password}", f"#{digest}"}
    has_login = any(rule == "nopass" or rule.startswith((">", "#")) for rule in rules)
    has_rights = all(rules & spellings for spellings in ALL_RIGHTS)
    return words[0] == "default" and has_login and has_rights and rules <= same.union(*ALL_RIGHTS)
