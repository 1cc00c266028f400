"""Redis' replies to scripts, byte for byte."""

import re
import socket

from pyraft_fast._native._resp import ReplyParser, encode_command

# The position of an error. It is unknown after `return f()`, since that is a tail call.
PLACE = re.compile(rb" script: \w+, on @user_script:\d+.|(?<=-ERR )user_script:\d+: ")


class Wire:
    """A connection to redis-server that returns raw replies."""

    def __init__(self, client) -> None:
        options = client.connection_pool.connection_kwargs
        self.socket = socket.create_connection((options["host"], options["port"]), 10)

    def ask(self, *words: str) -> bytes:
        self.socket.sendall(encode_command(words))
        parser, data = ReplyParser(), b""
        while True:
            part = self.socket.recv(65536)
            assert part
            data += part
            parser.feed(part)
            if parser.take():
                return data
