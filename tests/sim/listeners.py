"""Clients that subscribe on several nodes, and the published messages that they receive.

The log orders all messages. A subscriber that stays connected receives a run of them in that order,
without gaps. The run includes every acknowledged message that was published after the subscription
was confirmed, and none that was acknowledged before the client subscribed, unless its node was cut
off at that time. A cluster's only member may deliver a message without the log, which then counts
as taking effect between two entries.
"""

from typing import Any, Final

from pyraft_fast._server.reads.reader import NOOP_SCORE_MAX
from tests.sim.kinds import Client, Kind
from tests.sim.lines import Line, is_refused

LISTENERS: Final = 3
PUBLISHERS: Final = 2


class Subscription:
    """The messages that one connection received, starting at its confirmation."""

    def __init__(self, line: Line, asked: float) -> None:
        self.line = line
        self.asked = asked
        self.confirmed = 0.0
        self.texts: list[str] = []
        self.held = (
            0  # how many came with the confirmation; see `_server.clients.features.subscriptions`
        )
        self.has_ended = False  # the node ended it, so later messages may be missing
        line.heard = self.receive

    def receive(self, message: Any) -> None:
        """Record a message that the line received."""
        if not self.confirmed:
            self.held += 1
        self.texts.append(message[2])


class Published:
    """One message: when it was sent and answered, and what the answer was."""

    def __init__(self, text: str, begun: float) -> None:
        self.text = text
        self.begun = begun
        self.ended = 0.0
        self.answer: Any = None


class RecordedHandler:
    """A write's handler for calls that skip the log. It adds them to the run's `effects`."""

    def __init__(self, handler: Any, effects: list[list[Any]]) -> None:
        self.handler = handler
        self.effects = effects

    def __call__(self, node: Any, words: list[Any]) -> Any:
        self.effects.append(words)
        return self.handler(node, words)


class Listeners(Kind):
    """The publishers and subscribers."""

    name = "messages"

    def begin(self) -> None:
        self.channel = self.key("news")
        self.subscriptions: list[Subscription] = []
        self.published: list[Published] = []
        for _ in range(PUBLISHERS):
            self.spawn(self._publish())
        for _ in range(LISTENERS):
            self.spawn(self._listen())

    async def _publish(self) -> None:
        client, world = Client(self.lines), self.simulation.world
        while await self.think(0.04):
            self._encourage_skipping(await client.dial())
            message = Published(self.next_value(), world.now)
            self.published.append(message)
            message.answer = await client.ask("publish", self.channel, message.text)
            message.ended = world.now

    def _encourage_skipping(self, line: Line) -> None:
        """Often have a node try PUBLISH without the log, rightly or not, and record if it does."""
        if line.process is not line.machine.serving:
            return
        row = line.machine.service.front.dispatch_table.find_at(0, "publish")
        if not isinstance(row.function, RecordedHandler):
            row.function = RecordedHandler(row.function, self.simulation.checks.effects)
        row.noop_score = NOOP_SCORE_MAX if self.random.random() < 0.5 else 0

    async def _listen(self) -> None:
        while await self.think(0.05):
            line = await self.lines.find()
            subscription = Subscription(line, self.simulation.world.now)
            confirmation = await line.send("subscribe", self.channel)
            if confirmation != ["subscribe", self.channel, 1]:
                line.leave()
                continue
            self.subscriptions.append(subscription)
            subscription.confirmed = self.simulation.world.now
            patience = self.random.uniform(0.1, 1.0) if self.random.random() < 0.2 else None
            is_ended = await self.wait(line.ended, patience)
            if is_ended or not self.over.done():
                subscription.has_ended = True
                line.leave()

    async def settle(self) -> None:
        for subscription in self.subscriptions:
            line = subscription.line
            has_died = line.process is not line.machine.serving  # the client does not know yet
            subscription.has_ended |= has_died or line.ended.done()
            subscription.line.leave()

    # Final checks

    def judge(self) -> None:
        order = [
            words[2]
            for words in self.simulation.checks.effects
            if words[0] == "publish" and words[1] == self.channel
        ]
        places = {text: place for place, text in enumerate(order)}
        self.require(len(places) == len(order), "a message takes effect once", order)
        for message in self.published:
            self.require(
                not (is_refused(message.answer) and message.text in places),
                "a refused message is never delivered",
                message.text,
                message.answer,
            )
        for subscription in self.subscriptions:
            self._judge(subscription, order, places)

    def _judge(self, subscription: Subscription, order: list[str], places: dict[str, int]) -> None:
        texts, nid = subscription.texts, subscription.line.machine.nid
        heard = [places.get(text, -1) for text in texts]
        self.require(
            heard == sorted(set(heard)) and -1 not in heard,
            "messages come once, in the order of the log",
            nid,
            texts,
        )
        whole = heard[subscription.held :]
        if whole:
            self.require(
                whole == list(range(whole[0], whole[-1] + 1)),
                "no message is missed",
                nid,
                texts,
                order[whole[0] : whole[-1]],
            )
        for message in self.published:
            self.require(
                message.text not in texts
                or type(message.answer) is not int
                or message.ended >= subscription.asked
                or subscription.line.was_cut_off,
                "a subscriber gets no earlier messages",
                nid,
                message.text,
                subscription.asked,
            )
        last = len(order) if not subscription.has_ended else heard[-1] if heard else -1
        last_begun = max((one.begun for one in self.published if one.text in texts), default=0.0)
        for message in self.published:
            is_due = type(message.answer) is int and message.begun >= subscription.confirmed
            place = places.get(message.text, -1)
            if place < 0 and message.answer == 0 and message.ended >= last_begun:
                place = len(order)  # it found no subscriber, perhaps because this one had ended
            self.require(
                not is_due or message.text in texts or place > last,
                "a subscriber gets every acknowledged message",
                nid,
                message.text,
                subscription.confirmed,
                texts,
            )
