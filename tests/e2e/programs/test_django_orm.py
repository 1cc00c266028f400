"""A write that uses Django's ORM recovers from the loss of its connection."""

import pytest
import redis

from tests.e2e.cluster import Node, eventually

PROGRAM = """
from django.conf import settings
from django.db import connection
from pyraft_fast import Machine, raft, write

settings.configure(DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": "db"}})

class Shop(Machine):
    @write
    def query(self) -> int:
        with connection.cursor() as cursor:
            return cursor.execute("SELECT 7").fetchone()[0]

    @write
    def lose_connection(self) -> None:
        connection.connection.close()

raise SystemExit(raft.make_default_node(machines=[Shop]).run())
"""


def test_only_one_write_fails_when_the_connection_is_lost(tmp_path):
    program = tmp_path / "shop.py"
    program.write_text(PROGRAM)
    node = Node("1", tmp_path / "node", program=[str(program)]).start()
    try:
        with node.client() as client:
            assert eventually(lambda: client.execute_command("shop.query")) == 7
            client.execute_command("shop.lose_connection")
            with pytest.raises(redis.ResponseError, match="closed database"):
                client.execute_command("shop.query")
            assert client.execute_command("shop.query") == 7
    finally:
        node.cleanup()
