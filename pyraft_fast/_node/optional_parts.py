"""Lets the optional parts adjust a node's settings, so that `RaftNode` shows the plain case."""

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.tasks.lease import TaskLock
from pyraft_fast.errors import ConfigError


def with_optional_parts(settings: Settings) -> Settings:
    """Adjust the machines, tasks and services of `settings`, and return it. Raises ConfigError."""
    _join_group(settings)
    if settings.zookeeper_port:
        _add_zookeeper(settings, settings.zookeeper_port)
    return settings


def _join_group(settings: Settings) -> None:
    if settings.group_count > 1 and settings.group_number is None:
        raise ConfigError(
            "--groups starts a program for each group only from its own command line; this "
            "node belongs to one group, so name it with --group"
        )
    if settings.group_number:  # all groups run the same program, and these stay in group 0
        settings.leave_machines_to_group_0()


def _add_zookeeper(settings: Settings, port: int) -> None:
    """Add the parts of the ZooKeeper program. Other nodes do not load them."""
    # Not a `lazy import`: it imports `Node`, which is a cycle if a program turns those off.
    from pyraft_fast._server.zookeeper.server import Server, Tree

    # Existing logs and snapshots of this program have the lock of leader tasks.
    settings.machines = [*settings.machines, Tree, TaskLock]
    settings.services = [*settings.services, Server(port)]
