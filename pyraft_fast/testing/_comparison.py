"""Compares the nodes after a test, so that a difference fails the test, not its teardown.

The obvious place for the comparison is the end of the fixture. But pytest would then count the test
as passed, and report a separate error. So the fixture leaves its cluster in the test's stash, and a
hook around the test function compares it.
"""

import contextlib
from collections.abc import Generator, Iterator
from typing import Any, Final

import pytest

from pyraft_fast.testing._cluster import Cluster
from pyraft_fast.testing._report import Differs

NAME: Final = "pyraft-fast checking"
CLUSTER: Final = pytest.StashKey[Cluster]()


class ClusterHooks:
    """pytest hooks, registered when the first test asks for a cluster."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any, Any]:
        """Run a test and then compare its nodes."""
        cluster = item.stash.get(CLUSTER, None)
        try:
            result = yield
        except Exception:
            if cluster is not None:  # a difference may be why the test failed
                with contextlib.suppress(Exception):
                    if found := differences(cluster):
                        item.add_report_section("call", "nodes that differ", found)
            raise
        if cluster is not None and (found := differences(cluster)):
            pytest.fail(found, pytrace=False)
        return result


def differences(cluster: Cluster) -> str:
    """The report of differences, or "" if there are none."""
    try:
        cluster.check()
    except Differs as error:
        return str(error)
    return ""


@contextlib.contextmanager
def watch(plugins: pytest.PytestPluginManager, item: pytest.Item) -> Iterator[Cluster]:
    """Provide a cluster whose nodes are compared after the test."""
    if not plugins.has_plugin(NAME):
        plugins.register(ClusterHooks(), NAME)
    cluster = item.stash[CLUSTER] = Cluster()
    try:
        yield cluster
    finally:
        del item.stash[CLUSTER]
        cluster.close()
