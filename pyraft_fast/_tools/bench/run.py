"""The command line of `pyraft-fast bench`.

Servers run on free loopback ports in a temporary folder. They are stopped and the folder is removed
even after Ctrl-C, and the figures so far are still printed.
"""

import argparse
import dataclasses
import os
import resource
import shlex
import shutil
import signal
import sys
import tempfile
import textwrap
from collections.abc import Sequence
from pathlib import Path
from typing import Any, Final, TextIO

from pyraft_fast._config.flags import tool_parser
from pyraft_fast._tools.bench import report
from pyraft_fast._tools.bench.processes import STOP_SIGNALS
from pyraft_fast._tools.bench.session import PEERS, Options, Session
from pyraft_fast._tools.bench.suites import SUITES

OPEN_FILES: Final = 12_000  # for 10,000 blocked clients; shells default to 1024
QUICK: Final = Options(seconds=0.5, rounds=2, keys=10_000, many_keys=50_000)
QUICK_SUITES: Final = ("table", "program", "start")
FULL: Final = Options(seconds=5.0, rounds=5)


def run(argv: Sequence[str], out: TextIO, err: TextIO) -> int:
    """Run the command, and return its exit status: 0, or 130 after Ctrl-C."""
    args = _parser().parse_args(argv)
    names = args.only or (QUICK_SUITES if args.quick else SUITES)
    _allow_clients()
    handlers = {
        number: signal.signal(number, signal.default_int_handler) for number in STOP_SIGNALS
    }
    folder = Path(tempfile.mkdtemp(prefix="pyraft-fast-bench-", dir=args.dir)).resolve()
    session, status = Session(_options(args), folder, err), 0
    try:
        for name, suite in SUITES.items():
            if name in names:
                session.suite = name
                suite(session)
    except KeyboardInterrupt:
        status = 130
        session.note("interrupted: the results are incomplete")
    finally:
        for number, handler in handlers.items():
            signal.signal(number, handler)
        if args.keep:
            session.note(f"the servers' files are in {folder}")
        else:
            shutil.rmtree(folder, ignore_errors=True)
    command = shlex.join(["pyraft-fast", "bench", *argv])
    out.write(report.as_markdown(session, command))
    for path, render in ((args.json, report.as_json), (args.html, report.as_html)):
        if path:
            path.write_text(render(session, command), encoding="utf-8")
    return status


def _options(args: argparse.Namespace) -> Options:
    given = {field.name: getattr(args, field.name) for field in dataclasses.fields(Options)}
    if "pyraft" in (args.peers or ()):
        given["peers"] = [*args.peers, "pyraft-1", "pyraft-3"]
    defaults = QUICK if args.quick else FULL if args.full else Options()
    return dataclasses.replace(defaults, **{k: v for k, v in given.items() if v is not None})


def _allow_clients() -> None:
    """Raise the limit on open files, so that servers can have a socket per client."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    allowed = OPEN_FILES if hard == resource.RLIM_INFINITY else min(hard, OPEN_FILES)
    if soft != resource.RLIM_INFINITY and soft < allowed:
        resource.setrlimit(resource.RLIMIT_NOFILE, (allowed, hard))


def _names(known: Sequence[str]) -> Any:
    def split(text: str) -> list[str]:
        names = [word for word in text.split(",") if word]
        for name in names:
            if name not in known:
                raise argparse.ArgumentTypeError(f"{name!r} is none of {', '.join(known)}")
        return names

    return split


def _above_zero(kind: type) -> Any:
    def parse(text: str) -> Any:
        try:
            value = kind(text)
        except ValueError:
            value = 0
        if not value > 0:
            raise argparse.ArgumentTypeError(f"{text!r} is not a number above 0")
        return value

    return parse


def _file(text: str) -> Path:
    """Check that an output file is writable before half an hour is spent measuring."""
    path = Path(text)
    if not os.access(path if path.exists() else path.parent, os.W_OK) or path.is_dir():
        raise argparse.ArgumentTypeError(f"{text} cannot be written")
    return path


def _folder(text: str) -> Path:
    """Create the folder if necessary, and check that it is writable."""
    path = Path(text)
    try:
        path.mkdir(parents=True, exist_ok=True)
    except OSError as error:
        reason = error.strerror or error
        raise argparse.ArgumentTypeError(f"{text} cannot be made: {reason}") from error
    if not os.access(path, os.W_OK):
        raise argparse.ArgumentTypeError(f"{text} cannot be written")
    return path


def _build(text: str) -> Path:
    if not Path(text, "pyraft_fast", "__init__.py").is_file():
        raise argparse.ArgumentTypeError(f"{text} does not contain the package pyraft_fast")
    return Path(text).resolve()


def _parser() -> argparse.ArgumentParser:
    parser = tool_parser(
        "bench",
        "Compare pyraft-fast with Valkey or Redis, and with other installed servers.\n"
        "Keep the host otherwise idle, and compare only figures from the same run.",
        textwrap.fill(f"suites: {', '.join(SUITES)}", 78)
        + "\n\nsweep measures the CPU time of every data command, on values of 8 elements and\n"
        "on one of --keys elements. In its rows, K and O are such keys, D gets a result,\n"
        "M is a member, N is its number, X Y is its place, U is new, and P is a DUMP.",
    )
    length = parser.add_mutually_exclusive_group().add_argument
    length("--quick", action="store_true", help="a minute or two (default: about half an hour)")
    length("--full", action="store_true", help="about two hours")
    add, count = parser.add_argument, _above_zero(int)
    add("--only", metavar="NAMES", type=_names([*SUITES]), help="run only these suites")
    add(
        "--commands",
        metavar="NAMES",
        type=lambda text: text.upper().split(","),
        help="in sweep, run only the rows with these commands",
    )
    add(
        "--peers",
        metavar="NAMES",
        type=_names([*PEERS, "pyraft"]),
        help=f"servers to compare with: {', '.join(PEERS)} (default: all but redis, which keeps "
        "nothing on disk)",
    )
    add(
        "--peer-python",
        metavar="PYTHON",
        default=sys.executable,
        help="an interpreter that has PyPI's pyraft and pysyncobj",
    )
    add("--before", metavar="FOLDER", type=_build, help="compare with another built checkout")
    add("--seconds", type=_above_zero(float), help="the length of one run")
    add("--rounds", type=count, help="the number of runs, whose median is reported")
    add("--keys", type=count, help="the number of keys")
    add(
        "--many-keys",
        type=count,
        metavar="KEYS",
        help="that for million, models, memory, snapshot, pauses and keys",
    )
    add("--json", metavar="FILE", type=_file, help="save every run as JSON")
    add("--html", metavar="FILE", type=_file, help="save a page with charts")
    add(
        "--dir",
        metavar="FOLDER",
        type=_folder,
        default=Path(),
        help="where the servers' files go (default: here)",
    )
    add("--keep", action="store_true", help="keep the servers' files")
    return parser
