"""Clients that use client-side caching."""

from typing import Any

from tests.unit.server.fake import Client


class Cacher(Client):
    """A client that separates push messages from replies."""

    def __init__(self, port: int, *lines: str) -> None:
        super().__init__(port)
        self.told: list[Any] = []
        if lines:
            self.ask(*lines)

    def reply(self) -> Any:
        while self.file.peek(1)[:1] == b">":
            self.on_push(super().reply())
        return super().reply()

    def on_push(self, message: list[Any]) -> None:
        self.told.append(message)

    def take(self) -> list[Any]:
        """Return and clear the push messages received so far."""
        self.ask("PING")
        told, self.told = self.told, []
        return told


class Keeper(Cacher):
    """Caches what it reads until it is invalidated."""

    def __init__(self, port: int) -> None:
        self.kept: dict[str, Any] = {}
        super().__init__(port, "HELLO 3", "CLIENT TRACKING ON")

    def on_push(self, message: list[Any]) -> None:
        for key in self.kept.copy() if message[1] is None else message[1]:
            self.kept.pop(key, None)

    def read(self, keys: list[str], together: bool) -> None:
        lines = [f"GET {key}" for key in keys]
        if together:
            lines = ["MULTI", *lines, "EXEC"]
        self.send(*lines)
        if together:
            for _ in lines[:-1]:
                self.reply()
            self.kept.update(zip(keys, self.reply(), strict=True))
        else:
            for key in keys:
                self.kept[key] = self.reply()
