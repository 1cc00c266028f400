"""Consecutive reads travel as one run, and each is still admitted, counted and timed by itself."""

import re
import time

import pytest

from pyraft_fast._server.bounds import bounds
from tests.unit.server.fake import FakeLog, running

LEVELS = ["linearizable", "local"]  # with a round, and without one


def test_a_pipeline_of_reads_shares_one_round(tmp_path):
    log = FakeLog()
    with running(tmp_path, log) as node, node.client() as client:
        count = 3 * bounds.run_reads_max
        client.ask(*(f"SET k{number} {number}" for number in range(count)))
        rounds = len(log.reads)
        replies = client.ask(*(f"GET k{number}" for number in range(count)))
        assert replies == [str(number) for number in range(count)]
        assert len(log.reads) == rounds + 1


@pytest.mark.parametrize("level", LEVELS)
def test_each_read_has_its_own_permission_and_statistics(tmp_path, level):
    with running(tmp_path, reads=level) as node, node.client() as client, node.client() as admin:
        admin.ask("SET own:a 1", "RPUSH own:list x", "ACL SETUSER u on >p ~own:* +@all")
        client.ask("AUTH u p")
        replies = client.ask("GET own:a", "GET other", "GET own:list", "STRLEN own:a", "GET own:a")
        assert [str(reply).split()[0] for reply in replies] == [
            "1", "-NOPERM", "-WRONGTYPE", "1", "1",
        ]  # fmt: skip
        stats = admin.ask("INFO commandstats")
        assert re.search(r"cmdstat_get:calls=3,.*rejected_calls=1,failed_calls=1", stats)
        assert "cmdstat_strlen:calls=1," in stats


@pytest.mark.parametrize("level", LEVELS)
def test_the_slow_log_names_only_the_slow_read_of_a_run(tmp_path, level):
    with running(tmp_path, reads=level) as node, node.client() as client:
        node.worker.handler["nap"] = [lambda node, words: time.sleep(0.3), "r", 0, 0]
        client.ask("CONFIG SET slowlog-log-slower-than 300000")
        client.ask("GET a", "NAP", "GET b", "GET c")
        assert [entry[3] for entry in client.ask("SLOWLOG GET")] == [["NAP"]]


@pytest.mark.parametrize("level", LEVELS)
def test_a_run_ends_before_a_command_that_changes_what_its_reads_mean(tmp_path, level):
    with running(tmp_path, reads=level) as node, node.client() as client:
        client.ask("HSET h f 1")
        replies = client.ask("HGET h f", "SELECT 1", "HGET h f", "HSET h f 2", "HGET h f", "PING")
        assert replies == ["1", "OK", None, 1, "2", "PONG"]
