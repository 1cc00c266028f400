"""PUBLISH and its relatives.

A message is a write that changes no data. The log delivers it to subscribers on all nodes in the
same order. Subscriptions belong to connections; see `serving.clients.subscribing`.
"""

from __future__ import annotations

from typing import Any, Final

from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status
from pyraft_fast.worker.notifications.channels import NAMED, PATTERN, SHARDED, Channels, Query
from pyraft_fast.worker.records import Commands
from pyraft_fast.worker.words import Words, arity_error, cited, option, subcommand_error

COMMANDS: Final = Commands("pubsub")

HELP: Final = [
    "PUBSUB <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CHANNELS [<pattern>]",
    "    Return the currently active channels matching a <pattern> (default: '*').",
    "NUMPAT",
    "    Return number of subscriptions to patterns.",
    "NUMSUB [<channel> ...]",
    "    Return the number of subscribers for the specified channels, excluding",
    "    pattern subscriptions(default: no channels).",
    "SHARDCHANNELS [<pattern>]",
    "    Return the currently active shard level channels matching a <pattern> (default: '*').",
    "SHARDNUMSUB [<shardchannel> ...]",
    "    Return the number of subscribers for the specified shard level channel(s)",
    "HELP",
    "    Prints this help.",
]


@COMMANDS.write(
    "PUBLISH channel message", "2.0.0", "Sends a message to listeners.", level=2, grows=False
)
def do_publish(node: Any, words: Words) -> int:
    """Return the number of subscribers on this node that received the message."""
    channels: Channels = node.store.channels
    if channels.relay is not None:
        channels.relay(str(words[1]), str(words[2]))
    count: int = node.store.channels.publish(str(words[1]), str(words[2]))
    return count


@COMMANDS.write(
    "SPUBLISH shardchannel message",
    "7.0.0",
    "Sends a message to a sharded channel.",
    level=2,
    grows=False,
)
def do_spublish(node: Any, words: Words) -> int:
    count: int = node.store.channels.publish_sharded(str(words[1]), str(words[2]))
    return count


def _count(node: Any, query: Query, answer: Any) -> Any:
    """Count subscribers, and turn the counts into the reply with `answer`."""
    channels = node.store.channels
    if channels.census is None:
        return answer(channels.count(query))
    return channels.census.answer(query, answer)


@COMMANDS.local("PUBSUB subcommand [argument ...]", "2.8.0", "Tells who listens in the cluster.")
def do_pubsub(node: Any, words: Words) -> Any:
    name, count = option(words[1]), len(words)
    kind = SHARDED if name.startswith("SHARD") else NAMED
    names = [str(word) for word in words[2:]]
    if name in ("CHANNELS", "SHARDCHANNELS") and count <= 3:
        return _count(node, Query(kind, names[0] if names else "*", None), list)
    if name in ("NUMSUB", "SHARDNUMSUB"):

        def pairs(counts: Any) -> list[Any]:
            return [part for channel in names for part in (channel, counts.get(channel, 0))]

        return _count(node, Query(kind, "", names), pairs)
    if name == "NUMPAT" and count == 2:
        return _count(node, Query(PATTERN, "*", None), len)
    if name == "HELP" and count == 2:
        return [Status(line) for line in HELP]
    if name in ("CHANNELS", "SHARDCHANNELS"):
        raise CommandError(
            f"unknown subcommand or wrong number of arguments for '{cited(words[1]):.128}'. Try "
            "PUBSUB HELP."
        )
    if name in ("NUMPAT", "HELP"):
        raise arity_error(f"pubsub|{name.lower()}")
    raise subcommand_error("pubsub", words[1])
