"""Compares the nodes of a test when it has run, so that the test fails and not what cleans up."""

from __future__ import annotations

import contextlib
from collections.abc import Generator, Iterator
from typing import Any, Final

import pytest

from pyraft_fast.testing.cluster import Cluster
from pyraft_fast.testing.elsewhere import NotRun, elsewhere
from pyraft_fast.testing.report import Differs

NAME: Final = "pyraft-fast checking"
CLUSTER: Final = pytest.StashKey[Cluster]()


class Checking:
    """Hooks that are there from the first test with a cluster on."""

    @pytest.hookimpl(wrapper=True)
    def pytest_runtest_call(self, item: pytest.Item) -> Generator[None, Any, Any]:
        """A test runs."""
        cluster = item.stash.get(CLUSTER, None)
        try:
            result = yield
        except Exception:
            if cluster is not None:  # it may have failed for that very reason
                with contextlib.suppress(Exception):
                    if found := differences(cluster):
                        item.add_report_section("call", "nodes that differ", found)
            raise
        if cluster is not None and (found := differences(cluster)):
            pytest.fail(found, pytrace=False)
        return result


def differences(cluster: Cluster) -> str:
    """What was found, as a text."""
    try:
        cluster.check()
    except Differs as error:
        return str(error)
    return ""


@contextlib.contextmanager
def watch(plugins: pytest.PytestPluginManager, item: pytest.Item) -> Iterator[Cluster]:
    """A cluster for a test, which is compared behind it."""
    if not plugins.has_plugin(NAME):
        plugins.register(Checking(), NAME)
    with contextlib.suppress(NotRun):
        elsewhere()  # let it start up while the test runs
    cluster = item.stash[CLUSTER] = Cluster()
    try:
        yield cluster
    finally:
        del item.stash[CLUSTER]
        cluster.close()
