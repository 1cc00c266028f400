"""Imports the files of generate.py, or an export of your own, into a running cluster."""

import argparse
from pathlib import Path

from conduit.records import RECORDS
from conduit.state import Conduit

from pyraft_fast.client import Client

BATCH_BYTES = 256 * 1024  # other writes wait for one batch at most


def load(client: Client, path: Path) -> None:
    """Send a file in batches of whole lines, and show how far it has come."""
    size, rows = path.stat().st_size, 0
    with open(path, "rb") as file:
        while lines := file.readlines(BATCH_BYTES):
            client[Conduit].load(path.stem, b"".join(lines))
            rows += len(lines)
            print(f"\r{path.stem}: {rows:,} rows, {file.tell() / size:.0%}", end="", flush=True)
    print()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("members", nargs="?", default="127.0.0.1:5010")
    args = parser.parse_args()
    with Client(args.members) as client:
        for table in RECORDS:
            load(client, args.folder / f"{table}.jsonl")


if __name__ == "__main__":
    main()
