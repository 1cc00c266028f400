"""Tells a new interpreter how to import a worker's node, and checks that it gets the same one.

A node holds the user's functions and classes, so it cannot be sent to a dedicated process. That
process has to build it again, by running the same code as the worker. The worker describes this
code in a `Program`, and `dedicated_main` calls `import_modules`, `call_factory` and `load_node`.

The result may still differ, for example if the worker has added a handler in a hook of its server.
`check_node` looks for that. After NotImportable, the worker runs the node itself.
"""

import importlib
import importlib.util
import pkgutil
import re
import sys
from collections.abc import Sequence
from itertools import pairwise
from typing import Final, NamedTuple

from pyraft_fast._config.settings import SETTINGS, Settings
from pyraft_fast._server.host import Host
from pyraft_fast._server.process.importing import MAIN_MODULES
from pyraft_fast._server.shared_node.code_stamp import module_globals

# An application on a server's command line, such as `shop.web:app` or `shop:create()`.
APPLICATION: Final = re.compile(r"[^\W\d][\w.]*:[^\W\d][\w.]*(?P<call>\(.*\))?")


class NotImportable(Exception):
    """A new interpreter cannot get the worker's node. The text says why."""


class Program(NamedTuple):
    """Where a worker's node comes from."""

    modules: list[str]  # those that make it, start it or have it in a global, in import order
    node_name: str  # MODULE:NAME, or "" if no module has it
    is_named: bool  # the user has given that name, with `--dedicated-from`
    factory: str  # the function that the server calls to make its application, or ""
    traits: dict[str, str]  # the node's settings, handlers and so on, for `check_node`

    def check_modules(self) -> None:
        """Raise NotImportable if the main script starts the node, and the user names no source.

        Importing that script could repeat its work, such as starting the web server. The launching
        process calls this before it starts a dedicated one.
        """
        if not self.is_named and any(name in MAIN_MODULES for name in self.modules):
            raise NotImportable("the main script starts it")

    def import_modules(self) -> None:
        """Run the program's imports. Raises whatever they raise."""
        for name in self.modules:
            if name in MAIN_MODULES or name in sys.modules:
                continue
            # A module that was run by its path, like gunicorn's configuration file, cannot be
            # imported. We can do without it if the user has named the node's source. Otherwise the
            # import fails, and the worker runs the node.
            if self.is_named and importlib.util.find_spec(name) is None:
                continue
            importlib.import_module(name)

    def call_factory(self) -> None:
        """Make the application as the server does, since that may load the program's settings."""
        # `factory_in` has removed empty parentheses, so any that remain hold arguments.
        if self.factory.endswith(")"):
            raise NotImportable(f"the server passes arguments to its factory, {self.factory}")
        if self.factory:
            pkgutil.resolve_name(self.factory)()

    def load_node(self) -> object:
        """Return the object that `node_name` names, or its result if it is a function.

        Returns None if the node comes from the factory, which has run already. The caller finds the
        node in `importing.imported_nodes` either way, and uses our result only to choose among
        several.
        """
        if self.factory and self.node_name in ("", self.factory):
            return None
        if not self.node_name:
            raise NotImportable("no module has it in a global variable")
        target = pkgutil.resolve_name(self.node_name)
        return target() if callable(target) else target

    def check_node(self, node: Host, settings: Settings) -> None:
        """Raise NotImportable if the worker has set its node up in a way that the import has not.

        The imported node may have further handlers or initial data, since the import goes on after
        `start`. The settings, and the numbers of leader tasks and services, must be equal.
        """
        imported = traits_of(node, settings)
        for name, value in self.traits.items():
            if imported.get(name) != value:
                raise NotImportable(f"the imported node differs in {name}")


def describe_program(node: Host, settings: Settings, modules: Sequence[str]) -> Program:
    """Describe a worker's node, which `modules` have made and started. Call this in the worker."""
    # Find the modules that have the node in a global variable. Any of them may add handlers to it.
    holders = {
        module: name
        for module, variables in module_globals()
        for name, value in variables.copy().items()
        if value is node and module not in MAIN_MODULES
    }
    first_holder = next((f"{module}:{name}" for module, name in holders.items()), "")

    # If the user has named another source of the node, the server's factory is not called.
    factory = factory_in(sys.argv)
    if settings.dedicated_from and settings.dedicated_from != factory:
        factory = ""

    return Program(
        modules=[*dict.fromkeys([*modules, *holders])],
        node_name=settings.dedicated_from or first_holder,
        is_named=bool(settings.dedicated_from),
        factory=factory,
        traits=traits_of(node, settings),
    )


def factory_in(argv: Sequence[str]) -> str:
    """The application factory on a server's command line, with its arguments if it has any.

    It is `shop:create` for gunicorn's `shop:create()`, and for uvicorn's `--factory shop:create`.
    """
    for previous, word in pairwise(argv):
        match = APPLICATION.fullmatch(word)
        is_called = match is not None and (match["call"] or "--factory" in argv)
        # These options of uvicorn also take values of the form `a:b`, which are no applications.
        if is_called and previous not in ("--loop", "--http", "--ws", "--header"):
            return word.removesuffix("()")
    return ""


def traits_of(node: Host, settings: Settings) -> dict[str, str]:
    """The parts of a node that two processes can compare. `check_node` quotes a key in its error.

    Leader tasks and services (objects that start and stop with the node) are only counted.
    """
    traits = {
        f"the setting {name}": repr(getattr(settings, name))
        for name in SETTINGS
        if name not in ("dedicated", "dedicated_from")
    }
    traits["its leader tasks"] = str(len(settings.leader_tasks))
    traits["its services"] = str(len(settings.services))
    for worker in node.worker_map.values():  # tables of handlers, not the server's workers
        traits.update((f"the handler {name}", "") for name in worker.names())
    # Data that are there before any log entry have been put into `node.data` by the program.
    if node.store.data and not node.store.version:
        traits["its initial data"] = ""
    return traits
