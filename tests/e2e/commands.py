"""Single commands to a real node, each on a connection of its own."""

from typing import Any

import redis

from tests.e2e.cluster import Node


def ask(node: Node, *words: Any) -> Any:
    with node.client(protocol=3) as client:
        return client.execute_command(*words)


def refusal(node: Node, *words: Any) -> str:
    try:
        ask(node, *words)
    except redis.ResponseError as error:
        return str(error)
    return ""
