"""CLIENT and other commands with subcommands give the same replies and errors as redis-server."""

from pathlib import Path
from typing import Any

from tests.support.peers import require_version
from tests.unit.commands.conftest import redis_client
from tests.unit.commands.redis_versions import reworded
from tests.unit.server.fake import Client, running

__all__ = ["redis_client"]

# Each line gets its own connection, so that no state carries over from the line before.
SAME = """
CLIENT|CLIENT NOSUCH|CLIENT NOSUCH x
CLIENT TRACKING|CLIENT TRACKING OFF|CLIENT TRACKING NOSUCH|CLIENT TRACKING off
CLIENT TRACKING ON|CLIENT TRACKING ON BCAST PREFIX a|CLIENT TRACKINGINFO|CLIENT TRACKINGINFO x
CLIENT CACHING|CLIENT CACHING YES|CLIENT CACHING NO|CLIENT CACHING x|CLIENT CACHING YES NO
CLIENT GETREDIR|CLIENT GETREDIR x
CLIENT UNBLOCK|CLIENT UNBLOCK 1|CLIENT UNBLOCK 99999|CLIENT UNBLOCK x|CLIENT UNBLOCK -1
CLIENT UNBLOCK 1 TIMEOUT|CLIENT UNBLOCK 1 error|CLIENT UNBLOCK 1 x
CLIENT PAUSE|CLIENT PAUSE x|CLIENT PAUSE -1|CLIENT PAUSE 10 x|CLIENT UNPAUSE|CLIENT UNPAUSE x
CLIENT SETNAME|CLIENT SETNAME a b|CLIENT SETNAME a|CLIENT GETNAME|CLIENT GETNAME x
CLIENT ID x|CLIENT INFO x|CLIENT LIST x|CLIENT LIST TYPE|CLIENT LIST TYPE x|CLIENT LIST ID
CLIENT LIST ID x|CLIENT LIST ID 999999|CLIENT LIST TYPE master
CLIENT KILL|CLIENT KILL x|CLIENT KILL ID|CLIENT KILL ID x|CLIENT KILL ID 0|CLIENT KILL ID 99999
CLIENT KILL TYPE x|CLIENT KILL TYPE pubsub|CLIENT KILL SKIPME x|CLIENT KILL USER nobody
CLIENT KILL NOSUCH x|CLIENT KILL LADDR 1.2.3.4:5|CLIENT KILL USER default ID 99999
CLIENT REPLY|CLIENT REPLY x|CLIENT REPLY ON|CLIENT REPLY ON x
CLIENT NO-EVICT|CLIENT NO-EVICT x|CLIENT NO-EVICT on|CLIENT NO-EVICT ON x|CLIENT HELP x
COMMAND NOSUCH|COMMAND COUNT x|COMMAND HELP x|COMMAND GETKEYS|COMMAND GETKEYS x
COMMAND GETKEYS get|COMMAND GETKEYS get a|COMMAND GETKEYS ping|COMMAND LIST x
COMMAND LIST FILTERBY|COMMAND LIST FILTERBY MODULE x|COMMAND LIST FILTERBY NOSUCH x
CONFIG|CONFIG NOSUCH|CONFIG GET|CONFIG SET|CONFIG SET a|CONFIG SET a b c
CONFIG RESETSTAT x|CONFIG REWRITE|CONFIG REWRITE x|CONFIG HELP|CONFIG SET a b
CONFIG GET timeout|CONFIG GET TimeOut|CONFIG GET list-compress-*|CONFIG GET none
CONFIG SET timeout 0 HZ 10|CONFIG SET hz 10 hz 10|CONFIG SET hz 10 a b|CONFIG SET hz -1
CONFIG SET hz 010|CONFIG SET list-compress-depth 99999999999|CONFIG SET maxmemory 0mb
CONFIG SET maxmemory -1|CONFIG SET maxmemory 5x|CONFIG SET hash-max-listpack-value 64B
CONFIG SET activerehashing maybe|CONFIG SET activerehashing YES|CONFIG SET maxmemory-policy x
OBJECT|OBJECT NOSUCH|OBJECT ENCODING|OBJECT ENCODING none|OBJECT ENCODING a b|OBJECT HELP x
OBJECT FREQ none|OBJECT IDLETIME none|OBJECT REFCOUNT none
MEMORY|MEMORY NOSUCH|MEMORY USAGE|MEMORY USAGE none|CLUSTER|DEBUG|SELECT|SELECT x|SELECT 16
HELLO 1|HELLO x|HELLO 3 x|HELLO 3 AUTH|HELLO 3 SETNAME|HELLO 3 SETNAME a b|AUTH|AUTH x|AUTH a b c
ECHO|ECHO a b|PING a b|WAIT|WAIT x y|WAIT 0 -1|ROLE x|RESET x|SCAN x|SCAN 0 x|SCAN 0 COUNT 0
"""
LINES = [line for row in SAME.split("\n") for line in row.split("|") if line]
REFUSED = {
    "DEBUG SLEEP 0": "-ERR DEBUG command not allowed",
}


def answer(port: int, line: str) -> object:
    client = Client(port)
    try:
        return client.ask(line)
    finally:
        client.file.close()
        client.socket.close()


def test_subcommands_answer_as_redis_does(tmp_path: Path, redis_client: Any) -> None:
    require_version(redis_client, "Redis 7.0", because="later ones have other texts")
    port = redis_client.connection_pool.connection_kwargs["port"]
    with running(tmp_path) as node:
        found = {line: answer(node.engine.port, line) for line in LINES}
    assert found == {line: reworded(line.split(), answer(port, line)) for line in LINES}


def test_unsupported_commands_say_so(tmp_path: Path) -> None:
    with running(tmp_path) as node:
        for line, want in REFUSED.items():
            assert str(answer(node.engine.port, line)).startswith(want), line
