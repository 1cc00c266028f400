"""The directives of Redis and Valkey that a node has no setting for.

Most of them tune something that a node does not have, and are ignored. A few restrict what clients
may do, or decide which data the server has. Ignoring those would be dangerous, so they are refused.
"""

from typing import Final

from pyraft_fast._config.syntax import Directive

IGNORED_PREFIXES: Final = (
    "active", "aof-", "aof_", "array-", "auto-aof-", "cluster-", "commandlog-", "crash-", "hash-",
    "io-threads", "latency-tracking", "lazyfree-", "lfu-", "list-", "max-new-", "min-replicas-",
    "min-slaves-", "oom-score-", "rdb", "rdma-", "repl-", "replica-", "search-", "set-",
    "shutdown-", "slave-", "slot-migration-",
    "slowlog-entry-", "stream-", "syslog-", "tls-client-", "tls-session-",
    "vset-", "zset-",
)  # fmt: skip
IGNORED: Final = frozenset(
    """
    acllog-max-len always-show-logo appenddirname appendfilename appendonly
    availability-zone bgsave-cpulist bgsave_cpulist bind-source-addr bio-cpulist bio_cpulist
    busy-reply-threshold daemonize dbfilename
    disable-thp dual-channel-replication-enabled dynamic-hz enable-debug-command
    enable-module-command enable-protected-configs extended-redis-compatibility
    hide-user-data-from-log hll-sparse-max-bytes hz ignore-warnings import-mode jemalloc-bg-thread
    key-memory-histograms loadmodule locale-collate log-format log-timestamp-format lookahead
    lua-replicate-commands lua-time-limit masterauth masteruser maxmemory-eviction-tenacity mptcp
    no-appendfsync-on-rewrite pidfile prefetch-batch-max-size primaryauth primaryuser
    proc-title-template propagation-error-behavior sanitize-dump-payload save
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
}
_FOLLOW: Final = (
    "a node cannot be a replica of Redis; use `members` to join other nodes, or "
    "`pyraft-fast import --follow` to copy a server"
)
# Each is refused, unless its value is one of `HARMLESS`.
REFUSED: Final = {
    "replicaof": _FOLLOW,
    "sentinel": "every node answers Sentinel clients by itself, so run no Sentinel",
    "slaveof": _FOLLOW,
    "unixsocketgroup": "give the socket's folder that group and the setgid bit instead",
    "tls-auth-clients-user": "certificates do not select a user here; clients must send AUTH",
    "tls-ciphersuites": "Python offers all suites of TLS 1.3; remove the line to accept that",
}
HARMLESS: Final = ("", "no one", "off")
# The suites of TLS 1.3 that Python always offers. A line that allows all of them restricts nothing.
SUITES: Final = {"tls_aes_128_gcm_sha256", "tls_aes_256_gcm_sha384", "tls_chacha20_poly1305_sha256"}


def is_known(name: str) -> bool:
    """Whether Redis or Valkey has such a directive."""
    return name in IGNORED or name in REFUSED or name.startswith(IGNORED_PREFIXES)


def check(directive: Directive, has_tls: bool) -> None:
    """Raise ConfigError if ignoring the directive is unsafe.

    Without TLS, the directives about it restrict nothing, and so are safe to ignore.
    """
    name, text = directive.name, " ".join(directive.words).lower()
    if name not in REFUSED or text in HARMLESS or (name.startswith("tls-") and not has_tls):
        return
    if name != "tls-ciphersuites" or not SUITES.issubset(text.split(":")):
        raise directive.error(
            f"{name} is not supported, and is not safe to ignore: {REFUSED[name]}"
        )
