"""Later workers of a server get the folder of the first one, and nobody else does."""

import itertools
import os
import shutil
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyraft_fast._config.settings import Settings
from pyraft_fast._server.shared_node import pinned_folder


class ReleaseFolders:
    """Release folders behind a link. The test's parent process plays the server."""

    def __init__(self, root, monkeypatch):
        self.root, self.said = root, []
        self._monkeypatch, self._pids = monkeypatch, itertools.count(2**23)
        monkeypatch.setattr(tempfile, "tempdir", str(root))
        self.records = root / f"pyraft-fast-servers-{os.geteuid()}"
        self.deploy("1")

    def deploy(self, release):
        (self.root / release).mkdir()
        (self.root / "next").symlink_to(release)
        (self.root / "next").replace(self.root / "current")
        self._monkeypatch.chdir(self.root / "current")

    def start_worker(self, folder="data", port=5010, pid=None):
        """Return the folder that it uses, relative to the site."""
        settings, pid = Settings("1", f"127.0.0.1:{port}", folder=folder), pid or next(self._pids)
        node = SimpleNamespace(log_error=self.said.append, log_warn=self.said.append)
        with self._monkeypatch.context() as patch:
            patch.setattr(os, "getpid", lambda: pid)
            pinned_folder.pin_folder(node, settings, os.getppid())
        Path(settings.folder).mkdir(exist_ok=True)
        Path(settings.folder, "raft_1_0000000001.log").touch()
        return os.path.relpath(settings.folder, self.root)


@pytest.fixture
def site(tmp_path, monkeypatch):
    return ReleaseFolders(tmp_path, monkeypatch)


@pytest.mark.parametrize("folder", ["data", "{root}/current/data", "{root}/{release}/data"])
def test_a_reload_keeps_the_folder_and_names_both(site, folder):
    assert site.start_worker(folder.format(root=site.root, release=1)) == "1/data"
    for release in "23":
        site.deploy(release)
        assert site.start_worker(folder.format(root=site.root, release=release)) == "1/data"
        assert "/1/data" in site.said[-1] and f"/{release}/data" in site.said[-1]


def test_releases_may_link_to_a_shared_folder(site):
    for release in "23":
        site.deploy(release)
        Path("data").symlink_to("../shared")
        assert (site.start_worker(), site.said) == ("shared", [])


def test_a_second_node_has_its_own_folder(site):
    site.start_worker()
    assert site.start_worker("other", port=5020) == "1/other"


def test_a_process_may_start_its_node_again_elsewhere(site):
    site.start_worker(pid=os.getpid())
    assert site.start_worker("other", pid=os.getpid()) == "1/other"


def test_a_later_server_with_the_same_pid_follows_its_settings(site, monkeypatch):
    site.start_worker()
    monkeypatch.setattr(pinned_folder, "start_of", lambda pid: b"later")
    assert site.start_worker("other") == "1/other"


def test_the_next_test_does_not_inherit_the_data(site, monkeypatch):
    site.start_worker()
    monkeypatch.setenv("PYTEST_CURRENT_TEST", "the next one")
    assert site.start_worker("other") == "1/other"


def test_a_folder_that_was_moved_is_not_made_again(site):
    site.start_worker()
    shutil.move("data", "other")
    assert site.start_worker("other") == "1/other"


def test_the_records_of_ended_servers_are_deleted(site):
    site.start_worker()
    (site.records / f"{2**23}-abc").touch()
    site.start_worker()
    assert len(os.listdir(site.records)) == 1


def test_records_are_not_kept_where_others_can_write(site):
    site.records.mkdir()
    site.records.chmod(0o777)
    assert site.start_worker() == "1/data"
    assert "Set TMPDIR" in site.said[0] and not os.listdir(site.records)
