"""Keeps a node's arguments apart from those of its program, although they share a parser.

The node's values have a namespace of their own, under their names in `Settings`. `publish` copies
them into the program's namespace, except where the program uses the name itself. So its `--folder`
is not the node's `--dir`.
"""

import argparse
from typing import Any, Final

from pyraft_fast._config.settings import SETTINGS, Settings
from pyraft_fast.errors import ConfigError

DEFAULTS: Final[dict[str, Any]] = {
    **{name: getattr(Settings, name, None) for name in SETTINGS},
    "load": None,
    "loglevel": "info",
    "logfile": None,
    "raft_config": None,
    "cluster_secret": None,
    "restrictions": (),
    "is_unix_only": False,
}
# A program passes these to `RaftNode`, so they must be the node's.
RESERVED: Final = ("nid", "addr", "ensemble_map")
# The values that a program finds in its namespace, with their names there.
PUBLISHED: Final = {
    **{name: name for name in (*RESERVED, *SETTINGS, "load", "loglevel", "logfile")},
    **{name: f"raft_{name}" for name in ("group_count", "group_number", "group_seeds")},
    "password": "requirepass",
    "password_file": "requirepass_file",
}


def from_flags(parsed: argparse.Namespace) -> argparse.Namespace:
    """Make the node's namespace from its flags, and from the hidden ones of `pyraft-fast`."""
    hidden = {name: value for name, value in vars(parsed).items() if name.startswith("raft_")}
    return argparse.Namespace(**DEFAULTS | hidden | parsed.raft_given)


def publish(
    own: argparse.Namespace, parser: argparse.ArgumentParser, parsed: argparse.Namespace
) -> None:
    """Store the node's namespace in the program's. Raises ConfigError if they cannot share it."""
    flags = {action.dest: [*action.option_strings, action.dest][0] for action in parser._actions}
    taken = {*flags, *vars(parsed)}
    for name in RESERVED:
        if name in flags or (name in taken and name not in parser._defaults):
            raise ConfigError(
                f"the program's argument {flags.get(name, name)} is stored as `{name}`, which the "
                "node needs for itself; give it another `dest`"
            )
    shared = {name: at for name, at in PUBLISHED.items() if name in RESERVED or at not in taken}
    for name, attribute in shared.items():
        setattr(parsed, attribute, getattr(own, name))
    vars(parsed).update(raft_values=vars(own), raft_shared=shared)


def own_arguments(parsed: argparse.Namespace) -> argparse.Namespace:
    """Return the node's namespace, with what the program has changed since `publish`."""
    shared = {name: getattr(parsed, attribute) for name, attribute in parsed.raft_shared.items()}
    return argparse.Namespace(**parsed.raft_values | shared)
