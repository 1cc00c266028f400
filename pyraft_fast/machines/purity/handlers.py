"""Applies the determinism check to the write handlers in a node's handler tables.

Findings are warnings here, not errors: programs written for pyraft must keep starting.
"""

from __future__ import annotations

import logging
from collections.abc import Callable
from functools import partial
from typing import Any, Final

from pyraft_fast.machines.purity.check import examine
from pyraft_fast.machines.purity.lookup import Finding
from pyraft_fast.worker.worker import Worker

logger = logging.getLogger(__name__)

# The remedies are worded for machines. A handler gets the same things from its node.
HANDLER_TERMS: Final = {
    "self.now": "node.now()", "self.random": "node.random", "the machine's state": "node.data",
}  # fmt: skip


def examine_handler(function: Callable[..., Any]) -> list[Finding]:
    """Like `examine`, with remedies that suit a function in a handler table."""
    findings = examine(function)
    for old, new in HANDLER_TERMS.items():
        findings = [one._replace(text=one.text.replace(old, new)) for one in findings]
    return findings


class HandlerReview:
    """Warns once about each write handler that may behave differently on different nodes."""

    def __init__(self, warn: Callable[[str], None]) -> None:
        self._warn = warn
        self._reviewed: dict[int, dict[str, Any]] = {}  # functions by worker offset and name

    def watch(self, offset: int, worker: Worker) -> None:
        """Review a worker's handlers now, and again whenever its tables change."""
        if offset not in self._reviewed:
            reviewed = self._reviewed[offset] = {}
            worker.watch(partial(self._review, worker, reviewed))
            self._review(worker, reviewed)

    def _review(self, worker: Worker, reviewed: dict[str, Any]) -> None:
        for spec in worker.table.specs():
            name, function = spec.name, spec.function
            if not spec.logged or reviewed.get(name) is function:
                continue
            reviewed[name] = function
            if spec.machine or spec.is_built_in:
                continue
            try:
                findings = examine_handler(function)
            except Exception:  # inspecting a program's objects can run its code
                logger.debug("could not examine handler %r", name, exc_info=True)
                continue
            for finding in findings:
                self._warn(f"write handler {name!r} {finding.text}")
