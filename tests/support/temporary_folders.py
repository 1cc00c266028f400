"""A pytest plugin that empties a fixture's temporary folders when its tests have passed.

A long run would otherwise leave tens of gigabytes. pytest's own `tmp_path_retention_policy` misses
the fixtures of a wider scope. It also gives the next test the same path, although Python and our
fingerprints cache source files by their paths. So we leave the empty folders in place.
"""

import os
import shutil
from pathlib import Path

import pytest


class TemporaryFolders:
    def __init__(self):
        self._in_use = {}  # folders, by the fixture that made them
        self._finished = []  # (the test, class or module that had the fixture, its folders)
        self._failed = set()  # failed tests, with their classes and modules

    @pytest.hookimpl(wrapper=True)
    def pytest_fixture_setup(self, fixturedef, request):
        if "tmp_path_factory" not in fixturedef.argnames:
            return (yield)
        base = request.getfixturevalue("tmp_path_factory").getbasetemp()
        before = set(os.listdir(base))
        try:
            return (yield)
        finally:
            made = (Path(base, name) for name in set(os.listdir(base)) - before)
            self._in_use[fixturedef] = [path for path in made if not path.is_symlink()]

    def pytest_fixture_post_finalizer(self, fixturedef, request):
        if fixturedef in self._in_use:
            self._finished.append((request.node, self._in_use.pop(fixturedef)))

    @pytest.hookimpl(wrapper=True, tryfirst=True)
    def pytest_runtest_makereport(self, item):
        """Only the report tells whether the teardown has passed too."""
        report = yield
        if report.failed:
            self._failed.update(item.listchain())
        while self._finished:
            owner, folders = self._finished.pop()
            if owner not in self._failed:
                for folder in folders:
                    shutil.rmtree(folder, ignore_errors=True)
                    folder.mkdir(exist_ok=True)
        return report
