"""Which differences between the workers' environments count as a new release."""

import os
from types import SimpleNamespace

import pytest

from pyraft_fast._server.shared_node.code_stamp import CodeStamp
from pyraft_fast._server.shared_node.dedicated import Interpreter, Request
from pyraft_fast._server.shared_node.succession import Succession


def worker(started_at, **environment):
    interpreter = Interpreter([], [], environment, "/app")
    return Request(None, CodeStamp({}, started_at), interpreter, [], "data", "1", 1, os.getpid())


def changes(launcher, *others, is_takeover):
    """What the process that `launcher` has started finds new in each of the other workers."""
    node = SimpleNamespace(log_warn=lambda text: None)
    files = SimpleNamespace(changed_for=lambda code: "")
    succession = Succession(node, launcher._replace(is_takeover=is_takeover), files)
    return [succession.meet(other.code, other).change for other in others]


@pytest.mark.parametrize("sibling_at", [9.9, 10.0, 10.1])
def test_a_workers_number_is_ignored_whichever_worker_wins_the_lock(sibling_at):
    workers = worker(10, NUMBER="1"), worker(sibling_at, NUMBER="2"), worker(60, NUMBER="3")
    assert changes(*workers, is_takeover=False) == ["", ""]


@pytest.mark.parametrize(("old_at", "is_takeover"), [(9.9, True), (1, True), (1, False)])
def test_a_worker_of_the_release_before_does_not_hide_the_next_change(old_at, is_takeover):
    workers = worker(10, FEE="2"), worker(old_at, FEE="1"), worker(60, FEE="3")
    assert changes(*workers, is_takeover=is_takeover) == ["", "the environment variable FEE"]
