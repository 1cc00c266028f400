"""Bugs in blocking commands, pub/sub, WATCH and consumer groups."""

from typing import Final

from tests.sim.bug import SERVICE, Bug, bug

_WAITS: Final = "_server.clients.features.waiters:Waits."

WAITING: Final[list[Bug]] = [
    bug(
        "element-kept-from-all",
        "an element that was taken for a client who has left is not put back",
        (f"{_WAITS}_tried", "self.give_back(waiter, value)", "pass"),
        seeds=40,
    ),
    bug(
        "youngest-first",
        "an element wakes who came last",
        (f"{_WAITS}_touched", "islice(queue,", "islice(reversed(queue),"),
        seeds=40,
    ),
    bug(
        "touch-missed",
        "a blocked client misses elements that arrived while its command ran",
        (f"{_WAITS}_tried", "if waiter.has_missed:", "if False:"),
        seeds=40,
    ),
    bug(
        "asleep-behind-snapshot",
        "a blocked client misses elements that a snapshot brought",
        (
            "_server.replica.paths:PathSubsystem.snapshot_loaded",
            "self._dispatch_table.waits.all_touched()",
            "pass",
        ),
        seeds=0,  # `test_scenarios` has a scene that catches it
    ),
]

MESSAGES: Final[list[Bug]] = [
    bug(
        "messages-need-a-leader",
        "a node that knows no leader applies messages and tells its subscribers nothing",
        (
            "_commands.data.pubsub:do_publish",
            "return channels.publish(",
            f"return {SERVICE}.replica.role.serving and channels.publish(",
        ),  # tests/sim/scenarios/test_subscribing.py catches it
    ),
    bug(
        "passed-by-in-silence",
        "a node that loads a snapshot keeps subscribers that have missed messages",
        ("_server.process.service:NodeService.entries_skipped", "close_all(", "(lambda *_: None)("),
        seeds=40,
    ),
    bug(
        "subscribed-before-applied",
        "a subscription begins before its node has what was acknowledged",
        (
            "_server.clients.features.subscriptions:subscribe",
            "front.reader.catch_up().add_serving_callback(",
            "(lambda _: front.loop.call_soon(_begin, connection, words, None))(",
        ),
        seeds=40,
        kinds=("messages",),
    ),
]

TRANSACTIONS: Final[list[Bug]] = [
    bug(
        "exec-by-own-memory",
        "a node looks whether a watch is whole only where its own client waits for the verdict",
        (
            "_server.clients.features.watches:ClientWatches._execute",
            "is_whole = all(",
            "is_whole = transaction is None or all(",
        ),
        seeds=40,
    ),
    bug(
        "watch-made-whole-again",
        "a second WATCH of a client mends a watch that is broken",
        (
            "_server.clients.features.watches:ClientWatches.watch",
            "is_new = number not in known.databases",
            "is_new = 1",
        ),
        seeds=40,
    ),
    bug(
        "exec-behind-a-change",
        "a change in place does not break a watch",
        ("_store.watches:Watches.is_intact", "self._compare(key)", "pass"),
        # Built-in writes end a watch themselves. `test_watches.py` covers a program's handlers.
        kinds=("transactions",),
    ),
]

_GROUP: Final = "_store.types.streams:ConsumerGroup."
_FORGET: Final = "known.consumer.pending.discard(entry_id)"

STREAMS: Final[list[Bug]] = [
    bug(
        "acknowledged-comes-again",
        "an entry that was acknowledged stays pending with its consumer",
        (f"{_GROUP}settle", _FORGET, "pass"),
        seeds=40,
    ),
    bug(
        "claimed-stays-with-both",
        "a claimed entry stays with its previous consumer, too",
        (f"{_GROUP}deliver", _FORGET, "pass"),
        seeds=40,
    ),
    bug(
        "entry-passed-over",
        "a group takes all entries for read that there are, not those that it gave out",
        (
            "_store.types.streams:Stream.read_up_to",
            "group.last_id = entries[-1][0]",
            "group.last_id = self.last_id",
        ),
        seeds=40,
    ),
]
