"""However a child ends, its owner leaves neither a process nor a descriptor behind."""

import os
import signal
import sys
from contextlib import closing
from typing import NoReturn

import pytest

from pyraft_fast._runtime import forked_child
from pyraft_fast._runtime.forked_child import ForkedChild, open_pipe


@pytest.mark.parametrize(("work", "code"), [(lambda _: 7, 7), (lambda _: sys.exit(0), 1)])
def test_a_child_never_returns_to_its_caller(work, code: int) -> None:
    with closing(ForkedChild(work, open_pipe())) as child:
        assert child.channel.read() == b""
    assert child.exit_code == code


def test_closing_kills_a_running_child() -> None:
    with closing(ForkedChild(lambda _: signal.pause(), open_pipe())) as child:
        assert child.is_running()
    assert child.exit_code == -signal.SIGKILL
    assert child.channel.closed


def test_a_pid_that_the_program_has_reaped_gets_no_signal(monkeypatch) -> None:
    with closing(ForkedChild(lambda _: 0, open_pipe())) as child:
        os.waitpid(child.pid, 0)
        monkeypatch.setattr(os, "kill", lambda *_: pytest.fail("the pid may have been reused"))
    assert child.exit_code is None


def test_a_failed_fork_closes_the_channel(monkeypatch) -> None:
    def refuse() -> NoReturn:
        raise BlockingIOError

    monkeypatch.setattr(forked_child, "fork", refuse)
    ends = open_pipe()
    with pytest.raises(BlockingIOError):
        ForkedChild(lambda _: 0, ends)
    assert all(end.closed for end in ends)
