"""A library is never a handler's source, and the program always is, wherever they are installed."""

from pathlib import Path

import pytest

from pyraft_fast._commands.sources.handlers import source_of
from tests.support.loading import imported, write_files

JOBS = "import tariffs\ndef run(node, words): return tariffs.fee()\n"
TARIFFS = "tariffs/__init__.py"
RECORD = "tariffs-1.0.dist-info/RECORD"
LISTED = f"{TARIFFS},sha256=a,9\n{RECORD},,\n"
# Each layout has the folder of `tariffs`, and further files. The handler is in app/jobs.py.
LIBRARIES = {
    "--target": ("libs", {f"libs/{RECORD}": LISTED}),
    "--target beside the program": ("app", {f"app/{RECORD}": LISTED}),
    "--user": (".local/lib/python3.15/site-packages", {}),
    "the system's": ("usr/lib/python3/dist-packages", {}),
    "a link into site-packages": ("env/site-packages", {"link": ""}),
    "a link into a target": ("store", {"link": "", f"store/{RECORD}": LISTED}),
}
PROGRAMS = {
    "a plain folder": ("libs", {}),
    "a link to a plain folder": ("source", {"link": ""}),
    "beside a library": ("app", {"app/other-1.0.dist-info/RECORD": "other.py,,\n"}),
    "installed with the handler": ("app", {f"app/{RECORD}": f"{LISTED}jobs.py,,\n"}),
    "installed from its source folder": (
        "libs",
        {
            f"libs/{RECORD}": LISTED,
            "libs/tariffs-1.0.dist-info/direct_url.json": '{"dir_info": {}, "url": "file:///a"}',
        },
    ),
    "editable": ("source", {"source/tariffs.egg-info/SOURCES.txt": f"{TARIFFS}\n"}),
}


def fingerprint(root: Path, layout, fee, jobs=JOBS):
    folder, files = layout
    library = {f"{folder}/{TARIFFS}": f"def fee(): return {fee}\n"}
    write_files(root, {"app/jobs.py": jobs, **library, **files})
    if "link" in files:
        (root / "links").mkdir()
        (root / "links/tariffs").symlink_to(root / folder / "tariffs")
        folder = "links"
    with imported("jobs", root / "app", root / folder) as module:
        return source_of(module.run, []).full_checksum


@pytest.mark.parametrize("name", LIBRARIES)
def test_a_library_does_not_count(tmp_path, name):
    usual = fingerprint(tmp_path / "1", ("site-packages", {}), 1)
    assert fingerprint(tmp_path / "2", LIBRARIES[name], 2) == usual


@pytest.mark.parametrize("name", PROGRAMS)
def test_the_program_counts(tmp_path, name):
    usual = fingerprint(tmp_path / "1", ("app", {}), 1)
    assert fingerprint(tmp_path / "2", PROGRAMS[name], 1) == usual
    assert fingerprint(tmp_path / "3", PROGRAMS[name], 2) != usual


def test_a_library_in_the_programs_folder_is_none_of_its_files(tmp_path):
    jobs, layout = "def run(node, words): eval(words[1])", LIBRARIES["--target beside the program"]
    before = fingerprint(tmp_path / "1", layout, 1, jobs)
    assert fingerprint(tmp_path / "2", layout, 2, jobs) == before
    assert fingerprint(tmp_path / "3", layout, 1, f"{jobs}  # edited") != before
