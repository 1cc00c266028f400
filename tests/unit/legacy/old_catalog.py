"""Writes the catalog entries of old releases, which today's nodes only read."""

from contextlib import contextmanager
from unittest.mock import patch

from pyraft_fast.machines._versions.jobs import driver, migration_job, recording


class LegacyRelease:
    """A class that knows no other description than that of its level."""

    def __init__(self, release):
        self._release = release
        self.current = release.description

    def __getattr__(self, name):
        return getattr(self._release, name)


def record(lineage, release):
    return recording.record(lineage, LegacyRelease(release)) | {"has_own_codecs": False}


def is_recorded(lineage, release):
    return recording.is_recorded(lineage, LegacyRelease(release))


@contextmanager
def recording_as_release_0_8():
    with (
        patch.multiple(driver, record=record, is_recorded=is_recorded),
        patch.object(migration_job, "record", record),
    ):
        yield
