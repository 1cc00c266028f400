"""Stops an application that has left `variable="NODE"` out of `make_default_node`.

Its node then reads the web server's command line. Under `uvicorn app:app` that fails with an error
about `app:app`, which seems to come from uvicorn. We recognize a server by its frames on the stack.
That is a guess, so it only adds a message.

Under `uvicorn.run("app:app")` there may be no arguments at all. The node would then take the
default address and folder, and have no password.
"""

import contextlib
import os
import traceback
from collections.abc import Iterator, Sequence
from typing import Final

from pyraft_fast._output.development import is_under_dev
from pyraft_fast._server.process.exits import print_error
from pyraft_fast.errors import ConfigError

# The modules that import an application, and the programs that they belong to.
IMPORTERS: Final = {
    "uvicorn": "uvicorn",
    "gunicorn": "gunicorn",
    "hypercorn": "hypercorn",
    "daphne": "daphne",
    "granian": "granian",
    "celery": "celery",
    "waitress": "waitress",
    "flask.cli": "flask",
    "fastapi_cli": "fastapi",
    "django.core.management": "Django",
    "_pytest.pathlib": "pytest",
}
FIX: Final = (
    'write make_default_node(variable="NODE", ...), and put the node\'s flags into that variable, '
    'as in NODE="-i 1 -a 127.0.0.1:5010"'
)


@contextlib.contextmanager
def advice_on_variable(argv: Sequence[str] | None) -> Iterator[None]:
    """Surround the parsing of `argv`, where None stands for the process's command line."""
    try:
        yield
    except SystemExit as error:
        if error.code and argv is None and (importer := _importer()):
            print_error(f"pyraft-fast: the node has read the command line of {importer}; {FIX}")
        raise


def refuse_ignored_variable() -> None:
    """Raise ConfigError if NODE has flags. Call this if the command line has none for the node."""
    # npm sets NODE too, but to a path. `dev` sets it for every program.
    if os.environ.get("NODE", "").lstrip().startswith("-") and not is_under_dev():
        raise ConfigError(
            "the node would ignore the flags in NODE; to use them, write "
            'make_default_node(variable="NODE", ...), or else unset NODE'
        )


def _importer() -> str:
    """The known program that is loading the caller, or "" if there is none."""
    for frame, _ in traceback.walk_stack(None):
        module = f"{frame.f_globals.get('__name__')}."
        for package, program in IMPORTERS.items():
            if module.startswith(f"{package}."):
                return program
    return ""
