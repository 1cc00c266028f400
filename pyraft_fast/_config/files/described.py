"""Tells the tools which node the environment describes, so that they need no flags beside it.

That includes the file in PYRAFT_FAST_CONFIG. A tool's own flags override both.
"""

import argparse
import os
from typing import Any, Final

from pyraft_fast._config.files import environment
from pyraft_fast._config.files.directives import read_configuration
from pyraft_fast._config.origins import note_origin

FLAGS: Final = {"folder": "--dir", "nid": "-i"}


class DescribedNode:
    """The settings that a node would take from this environment. Raises ConfigError."""

    def __init__(self) -> None:
        environment.refuse_unknown(os.environ)
        variables = environment.read_variables(os.environ, ())
        self.values: dict[str, Any] = variables.values
        self._sources = variables.sources
        if file := self.values.get("raft_config"):
            given = {name: value for name, value in self.values.items() if name != "port"}
            filed = read_configuration(file, given).values
            self.values = filed | self.values
            named = f"{file}, which {self._sources['raft_config']} names"
            self._sources = dict.fromkeys(filed, named) | self._sources

    def use(self, name: str, what: str) -> Any:
        """Return a value or None. If the tool fails, its error says where `what` came from."""
        if (value := self.values.get(name)) is not None:
            note_origin(what, self._sources[name])
        return value


def default_to_node(args: argparse.Namespace) -> None:
    """Fill in a tool's `--dir` and `-i`, if they were left out. Raises ConfigError."""
    if missing := [name for name in FLAGS if getattr(args, name) is None]:
        node = DescribedNode()
        for name in missing:
            setattr(args, name, node.use(name, FLAGS[name]))
    args.folder = args.folder or "."
