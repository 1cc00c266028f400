"""Limits one client's buffers, so that it cannot use up the node's memory.

A client may send a huge command, or never read its replies. The settings are those of Redis:
`proto-max-bulk-len` and `client-query-buffer-limit` for input, and `client-output-buffer-limit` for
output. With `pubsub 32mb 8mb 60`, a subscriber is disconnected above 32 MB of unread output (the
hard limit), or after 60 s above 8 MB (the soft limit). An output limit of 0 is turned off.
"""

import asyncio
from collections.abc import Iterable
from typing import Final

from pyraft_fast._base.limits import ARGC_MAX, BULK_BYTES_MAX, COMMAND_BYTES_MAX, INPUT_BYTES_MAX
from pyraft_fast._config.settings import Settings, output_limits_of
from pyraft_fast._native._raw_text import ValueFilter
from pyraft_fast._native._resp import Parser
from pyraft_fast._server.bounds import bounds
from pyraft_fast._server.clients.interfaces import Client

DEFAULTS: Final = output_limits_of("")


class BufferLimits:
    """Disconnects clients whose buffers grow too large. Loop thread only."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self.output = DEFAULTS
        self.input_bytes_max = INPUT_BYTES_MAX
        self._bulk_bytes_max = BULK_BYTES_MAX
        self._command_bytes_max = COMMAND_BYTES_MAX
        self._is_grouped = False
        self._over_since: dict[int, float] = {}  # the clients above their soft limit, by id

    def set_grouped(self, is_grouped: bool, settings: Settings) -> None:
        """Say whether this node belongs to a group, and choose the limits again."""
        self._is_grouped = is_grouped
        self.choose(settings)

    def choose(self, settings: Settings) -> None:
        """Apply the configured limits. Existing clients keep the parsers that they have."""
        self.output = output_limits_of(settings.output_limits)
        # Groups move whole keys to each other through the clients' port. A lower input limit could
        # stop such a move, so a node of a group ignores these settings.
        if self._is_grouped:
            self.input_bytes_max = INPUT_BYTES_MAX
            self._bulk_bytes_max = BULK_BYTES_MAX
            self._command_bytes_max = COMMAND_BYTES_MAX
        else:
            self.input_bytes_max = settings.input_bytes_max
            self._bulk_bytes_max = min(settings.bulk_bytes_max, BULK_BYTES_MAX)
            self._command_bytes_max = min(settings.input_bytes_max, COMMAND_BYTES_MAX)

    def new_parser(self, value_filter: ValueFilter) -> Parser:
        """The parser for a new client. `value_filter` says which words it may leave raw."""
        return Parser(
            bulk_bytes_max=self._bulk_bytes_max,
            command_bytes_max=self._command_bytes_max,
            value_filter=value_filter,
        )

    def size_advice(self) -> str:
        """The advice for a client whose command is too large for its parser."""
        text = f"a command may have {ARGC_MAX:,} words and {self._command_bytes_max:,} bytes"
        if self._bulk_bytes_max < self._command_bytes_max:
            text += f", and one argument {self._bulk_bytes_max:,} (proto-max-bulk-len)"
        return f"{text}, so split the data"

    def is_exceeded(self, client: Client) -> bool:
        """Whether a client's unread output is above a hard limit, or too long above the soft one.

        This also starts or resets the client's timer for the soft limit.
        """
        size, now = client.unsent_bytes(), self._loop.time()
        if size > bounds.output_bytes_max:  # the node's own ceiling, whatever the settings
            return True
        if client.is_group_link():  # a node of another group
            return False

        limit = self.output["pubsub" if client.is_subscribed() else "normal"]
        if 0 < limit.soft_bytes < size:
            over_since = self._over_since.setdefault(client.id, now)
            if now - over_since > limit.soft_seconds:
                return True
        else:
            self._over_since.pop(client.id, None)
        return 0 < limit.hard_bytes < size

    def enforce(self, clients: Iterable[Client]) -> None:
        """Disconnect the clients that exceed their limits. Call it every second."""
        # A connection checks its limits when it writes to a slow client. Only a soft limit can be
        # exceeded without a write, by the passing of time, and the defaults have none.
        if self.output == DEFAULTS:
            return
        behind = {client.id: client for client in clients if client.unsent_bytes()}
        self._over_since = {key: at for key, at in self._over_since.items() if key in behind}
        for client in filter(self.is_exceeded, behind.values()):
            client.cut()
