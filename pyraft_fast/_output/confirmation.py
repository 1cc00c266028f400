"""Asks before a tool does what cannot be undone."""

from typing import TextIO

from pyraft_fast.errors import StartError


def confirm(answer: str, described: str, out: TextIO, terminal: TextIO | None) -> None:
    """Raise StartError unless somebody types `answer`, which the prompt calls `described`."""
    if terminal is None or not terminal.isatty():
        raise StartError("nothing was changed: without a terminal, --yes is needed")
    out.write(f"\nType {described} to continue, or anything else to cancel: ")
    out.flush()
    if terminal.readline().strip() != answer:
        raise StartError("nothing was changed: not confirmed")
