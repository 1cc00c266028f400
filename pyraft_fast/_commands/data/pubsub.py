"""PUBLISH and its relatives.

A message is a write that changes no data. The log delivers it to subscribers on all nodes in the
same order. A cluster's only member has nobody to tell, so there it skips the log like any no-op.
Subscriptions belong to connections; see `_server.clients.features.subscriptions`.
"""

from collections.abc import Callable, Mapping
from typing import Final

from pyraft_fast._base.limits import FORWARD_BYTES_MAX
from pyraft_fast._commands.definitions import Commands, sub
from pyraft_fast._commands.noop import RUN_HERE
from pyraft_fast._native._raw_text import RawText
from pyraft_fast._store.channels import NAMED, PATTERN, SHARDED, Channels, Query
from pyraft_fast._store.store import Context
from pyraft_fast._store.words import Reply, Words, arity_error, cited, option, subcommand_error
from pyraft_fast.errors import CommandError
from pyraft_fast.protocol.replies import Status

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


def _message(words: Words) -> str | RawText:
    word = words[2]
    return word if type(word) is RawText else str(word)


def _too_long_for_groups(words: Words) -> str:
    if len(str(words[1])) + len(_message(words)) <= FORWARD_BYTES_MAX // 2:
        return ""
    return f"a message to all groups has at most {FORWARD_BYTES_MAX // 2:,} bytes"


def _run_here_if_alone(context: Context, words: Words) -> object:
    """Skip the log if only this node can have subscribers, and all of those are confirmed."""
    channels: Channels = context.store.channels
    if not channels.is_only_member or channels.forward is not None or len(channels.held) > 0:
        return NotImplemented
    return RUN_HERE if channels.name_count > 0 else 0


@COMMANDS.write(
    "PUBLISH channel message",
    "2.0.0",
    "Sends a message to listeners.",
    level=2,
    grows=False,
    fast=True,
    channels=slice(1, 2),
    group_refusal=_too_long_for_groups,
    noop=_run_here_if_alone,
    values=slice(2, 3),
)
def do_publish(context: Context, words: Words) -> int:
    """Return the number of subscribers on this node that received the message."""
    channels: Channels = context.store.channels
    channel, text = str(words[1]), _message(words)
    if channels.forward is not None:
        context.store.journal.on_commit(channels.forward, channel, str(text))
    return channels.publish(channel, text)


@COMMANDS.write(
    "SPUBLISH shardchannel message",
    "7.0.0",
    "Sends a message to a sharded channel.",
    level=2,
    grows=False,
    fast=True,
    channels=slice(1, 2),
    noop=_run_here_if_alone,
    values=slice(2, 3),
)
def do_spublish(context: Context, words: Words) -> int:
    count: int = context.store.channels.publish_sharded(str(words[1]), _message(words))
    return count


def _count(context: Context, query: Query, answer: Callable[[Mapping[str, int]], Reply]) -> object:
    """Count subscribers, and turn the counts into the reply with `answer`."""
    channels = context.store.channels
    if channels.census is None:
        return answer(channels.count(query))
    return channels.census.answer(query, answer)


SUBCOMMANDS: Final = (
    sub("CHANNELS [pattern]", "Lists channels that have subscribers.", lists_names=True),
    sub("NUMPAT", "Counts the patterns that have subscribers."),
    sub("NUMSUB [channel ...]", "Counts the subscribers of channels."),
    sub("SHARDCHANNELS [pattern]", "Lists sharded channels that have subscribers.",
        lists_names=True),
    sub("SHARDNUMSUB [channel ...]", "Counts the subscribers of sharded channels."),
    sub("HELP", "Lists the subcommands.", acl=""),
)  # fmt: skip


@COMMANDS.local(
    "PUBSUB subcommand [argument ...]",
    "2.8.0",
    "Tells who listens in the cluster.",
    acl="",
    inline=True,
    subcommands=SUBCOMMANDS,
)
def do_pubsub(context: Context, words: Words) -> object:
    name, count = option(words[1]), len(words)
    kind = SHARDED if name.startswith("SHARD") else NAMED
    names = [str(word) for word in words[2:]]
    if name in ("CHANNELS", "SHARDCHANNELS") and count <= 3:
        scope = context.command_gate.scope

        def heard(counts: Mapping[str, int]) -> list[str]:
            return [channel for channel in counts if scope is None or scope.may_hear(channel)]

        return _count(context, Query(kind, names[0] if names else "*", None), heard)
    if name in ("NUMSUB", "SHARDNUMSUB"):

        def pairs(counts: Mapping[str, int]) -> list[object]:
            return [part for channel in names for part in (channel, counts.get(channel, 0))]

        return _count(context, Query(kind, "", names), pairs)
    if name == "NUMPAT" and count == 2:
        return _count(context, Query(PATTERN, "*", None), len)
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
