"""Released error lines get their classes, and keep their texts."""

import pytest

from pyraft_fast._base.refusals import NotListed, TooManyClients, UnknownCommand
from pyraft_fast._calling.failures import OURS, failure_of
from pyraft_fast.errors import CommandError, ReplyError, own


@pytest.mark.parametrize(
    ("line", "kind"),
    [
        ("ERR unknown command 'a.b@2', with args beginning with: 'x' ", UnknownCommand),
        ("ERR max number of clients reached", TooManyClients),
        ("TRYAGAIN the calling group is not in this node's directory", NotListed),
        ("ERR the script has an unknown command 'a'", CommandError),
    ],
)
def test_a_line_becomes_its_class(line: str, kind: type) -> None:
    error = own(failure_of(ReplyError(line), OURS))
    assert type(error) is kind
    assert error.wire() == line
    if kind is UnknownCommand:
        assert error.name == "a.b@2"
