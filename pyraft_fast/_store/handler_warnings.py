"""Warnings about plain handlers, for what costs only memory. `mistakes` has the rest.

Each text continues a sentence that begins with the handler's name: "handler 'pay' fetched ...".
"""

from typing import Final

from pyraft_fast._native._entry_level import entry_allows
from pyraft_fast._output.loggers import get_logger
from pyraft_fast._store.rules import REFUSED_MISTAKES

logger = get_logger(__name__)

# Below level 12, we set this attribute on the exception of a handler whose changes were kept.
# `_server.dispatch.bound_command` removes it, and says so in the error reply.
HAS_KEPT_CHANGES: Final = "_has_kept_changes"

DECODED_VALUES: Final = (
    "fetched hashes or lists with long binary values from node.data. Those have become Python "
    "strings, which take up to four times the memory until the node restarts. Commands leave them "
    "as they are: write node.call('hget', key, field) or node.call('llen', key)"
)


class HandlerWarnings:
    """Logs each warning once per handler."""

    def __init__(self) -> None:
        self._logged: set[tuple[str, str]] = set()

    def warn(self, handler: str | None, warning: str, detail: object = None) -> None:
        """Log a warning with `detail` filled in. `handler` is None for the program's other code."""
        subject = "this program" if handler is None else f"handler {handler!r}"
        if (subject, warning) not in self._logged:
            self._logged.add((subject, warning))
            logger.warning("%s %s", subject, warning.format(detail))

    def refuse(
        self, handler: str | None, kind: type[Exception], mistake: str, detail: object
    ) -> None:
        """Raise an error for one of the `mistakes`, unless its log entry is of an older level."""
        if entry_allows(REFUSED_MISTAKES):
            raise kind(mistake.format(detail))
        self.tolerate(handler, mistake, detail)

    def tolerate(self, handler: str | None, mistake: str, detail: object) -> None:
        """Log one of the `mistakes`, at a level that lets it pass."""
        self.warn(handler, "will fail in a new write: " + mistake, detail)
