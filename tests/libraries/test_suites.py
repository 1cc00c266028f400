"""The libraries' own test suites have the same outcomes through a follower as on Valkey."""

import os
import subprocess
import tarfile
from collections import Counter
from xml.etree import ElementTree

import pytest

from tests.e2e.cluster import PATIENT, cluster
from tests.libraries.servers import HERE, INSTALLED, PYTHON, Valkey

# A process can load only one of django-redis' settings. These three differ in what they send.
SUITES = {
    "rq": ("rq", ""),
    "django-redis": ("django_redis", "not sqlite_"),
    "django-redis-herd": ("django_redis", "sqlite_herd"),
    "django-redis-sharding": ("django_redis", "sqlite_sharding"),
}


def outcomes(suite, port, folder):
    """Run a suite from its sdist, and return each test's outcome. The output stays in `folder`."""
    package, selection = SUITES[suite]
    (sdist,) = (INSTALLED / "sdists").glob(f"{package}-*.tar.gz")
    with tarfile.open(sdist) as archive:
        archive.extractall(folder, filter="data")
    (source,) = folder.iterdir()
    report = folder / "report.xml"
    variables = {
        **os.environ,
        "PORT": str(port),
        "PATH": os.pathsep.join([os.path.dirname(PYTHON), os.environ["PATH"]]),
        "PYTHONPATH": os.pathsep.join([str(HERE / "redirect"), str(INSTALLED / "redis-7")]),
        "RUN_SLOW_TESTS_TOO": "1",
    }
    command = [PYTHON, "-m", "pytest", "-o", "addopts=", "-k", selection, f"--junitxml={report}"]
    with (folder / "output.txt").open("w") as output:
        subprocess.run(
            [*command, "tests"],
            cwd=source,
            env=variables,
            stdout=output,
            stderr=output,
            check=False,
            start_new_session=True,
        )
    return {
        f"{case.get('classname')}.{case.get('name')}": case[0].tag if len(case) else "passed"
        for case in ElementTree.parse(report).iter("testcase")
    }


@pytest.mark.timeout(1800)
@pytest.mark.parametrize("suite", SUITES)
def test_a_suite_passes_wherever_it_does_on_valkey(suite, tmp_path):
    with Valkey(tmp_path) as valkey:
        theirs = outcomes(suite, valkey.port, tmp_path / "valkey")
    with cluster(tmp_path, 3, *PATIENT) as nodes:
        ours = outcomes(suite, nodes.follower().port, tmp_path / "follower")
    print(f"\n{suite} on Valkey: {dict(Counter(theirs.values()))}")
    print(f"{suite} through a follower: {dict(Counter(ours.values()))}")
    passed = [name for name, outcome in theirs.items() if outcome == "passed"]
    assert len(passed) > len(theirs) / 2, f"see {tmp_path}"
    assert [name for name in passed if ours.get(name) != "passed"] == [], f"see {tmp_path}"
