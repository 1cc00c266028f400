"""Valid values for every setting."""

from __future__ import annotations

from pathlib import Path
from typing import Any

# Values of each setting as people type them, and what they become.
GOOD: dict[str, list[tuple[str, Any]]] = {
    "nid": [("a", "a")],
    "addr": [("127.0.0.1:5010", "127.0.0.1:5010"), ("[::1]:5010", "[::1]:5010")],
    "ensemble": [("2/127.0.0.1:5020", {"2": "127.0.0.1:5020"})],
    "expect": [("1", 1)],
    "folder": [("/data", "/data"), ("~/data", str(Path.home() / "data"))],
    "bind": [("0.0.0.0", "0.0.0.0"), ("127.0.0.1,[::1]", "127.0.0.1 ::1")],
    "reads": [("lease", "lease"), ("MAX-AGE:5", "max-age:5")],
    "fsync": [("never", "never"), ("no", "never")],
    "digests": [("off", "off")],
    "on_divergence": [("stop", "stop")],
    "heartbeat_ms": [("10", 10), ("100", 100)],
    "election_ms": [("400-500", (400, 500)), ("400", (400, 800))],
    "dedicated_from": [("shop.state:node", "shop.state:node")],
    "priority": [("0", 0), ("1000", 1000)],
    "log_max": [("1", 1), ("1_000", 1000)],
    "password": [("word", "word")],
    "export_format": [("Redis", "redis")],
    "idle_seconds_max": [("60", 60)],
    "clients_max": [("1", 1), ("20000", 20000)],
    "notify_events": [("KEA", "AKE"), ("xg$E", "g$xE"), ("", ""), ("Amn", "Anm")],
    "memory_bytes_max": [("0", 0), ("64mb", 64 << 20), ("2GB", 2 << 30), ("2Gi", 2 << 30)],
    "eviction": [("noeviction", "noeviction"), ("AllKeys-LRU", "allkeys-lru")],
    "eviction_samples": [("10", 10)],
    "clients_memory_max": [("10%", "10%"), ("1mb", 1 << 20)],
    "acl_file": [("/etc/users.acl", "/etc/users.acl")],
    "output_limits": [
        ("Replica 1kb 0 0 pubsub 2k 1k 9", "normal 0 0 0 slave 1024 0 0 pubsub 2000 1000 9")
    ],
    "input_bytes_max": [("1mb", 1 << 20)],
    "bulk_bytes_max": [("512mb", 512 << 20)],
    "tls_protocols": [("tlsv1.3", "TLSv1.3"), ("TLSv1.3 TLSv1 TLSv1.2", "TLSv1.2 TLSv1.3")],
    "tls_ciphers": [("DEFAULT:!MEDIUM", "DEFAULT:!MEDIUM")],
    "databases": [("1", 1), ("64", 64)],
    "replace_after_seconds": [("3600", 3600), ("0", 0)],
    "history_seconds": [("600", 600), ("0", 0)],
    "failover_wait_seconds": [("5", 5), ("0", 0)],
    "read_seconds_max": [("5", 5), ("0", 0)],
    "write_seconds_max": [("5", 5)],
    "tls_port": [("0", 0)],
    "tls_cert_file": [("/tls/node.crt", "/tls/node.crt")],
    "tls_key_file": [("/tls/node.key", "/tls/node.key")],
    "tls_key_file_pass": [("word", "word")],
    "tls_ca_cert_file": [("/tls/ca.crt", "/tls/ca.crt")],
    "tls_auth_clients": [("no", "no"), ("Optional", "optional")],
    "cluster_secret_file": [("/tls/secret", "/tls/secret")],
    "sentinel_name": [("orders-1.eu", "orders-1.eu")],
    "slow_us": [("-1", -1), ("0", 0), ("5000", 5000)],
    "slow_log_max": [("0", 0), ("1000", 1000)],
    "latency_ms": [("100", 100)],
    "zookeeper_port": [("2181", 2181)],
    "group_count": [("4", 4)],
    "group_number": [("0", 0)],
    "http": [
        ("127.0.0.1:8010", "127.0.0.1:8010"),
        (":8010", "127.0.0.1:8010"),
        ("http://localhost:8010/", "localhost:8010"),
        ("0.0.0.0:80", "0.0.0.0:80"),
        ("[::1]:8010", "[::1]:8010"),
    ],
}
SWITCHES = {
    "observer", "overwrite_peer", "accept_changes", "check_machines", "protected", "tls_cluster",
    "accept_unproven", "dedicated", "drill",
}  # fmt: skip
