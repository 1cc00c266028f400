"""Lets commands that use Django's ORM connect again after their database has restarted.

Django drops a broken connection at the end of a request, which the node's thread never has.
"""

import sys
from contextlib import suppress


def close_broken_connections() -> None:
    """Call this in the thread in which a command has failed."""
    database = sys.modules.get("django.db")
    if database is None:
        return
    with suppress(Exception):  # the caller must get the command's own error
        for connection in database.connections.all():
            # A read may run in its caller's thread, inside that caller's database transaction.
            # `autocommit` is off then, and closing the connection would abort the transaction.
            if connection.errors_occurred and connection.autocommit:
                connection.close_if_unusable_or_obsolete()
