"""The outbox recipe in docs/background.md, with a leader that dies at the worst moment."""

import re
from itertools import groupby
from pathlib import Path

from pyraft_fast.client import Client
from tests import ROOT
from tests.e2e.cluster import Cluster, eventually

BLOCKS = re.findall(r"```python\n(.*?)```", (ROOT / "docs/background.md").read_text(), re.DOTALL)

PROVIDER = """
import asyncio, pathlib

REQUESTS = pathlib.Path(__file__).with_name("requests")

class Declined(Exception):
    pass

async def charge(cents, idempotency_key):
    is_new = idempotency_key not in REQUESTS.read_text()
    with REQUESTS.open("a") as file:
        file.write(idempotency_key + "\\n")
    if is_new and idempotency_key == "order-crash":
        await asyncio.Event().wait()  # charged, but the node is killed before it learns that
    if is_new and idempotency_key == "order-flaky":
        raise ConnectionError
    if idempotency_key == "order-dear":
        raise Declined
"""


def test_every_payment_is_delivered_and_repeats_have_the_same_key(tmp_path: Path) -> None:
    program, task = (block for block in BLOCKS if "async def ship" in block)
    (tmp_path / "outbox.py").write_text(program.replace("if __name__", f"{task}\nif __name__"))
    (tmp_path / "provider.py").write_text(PROVIDER)
    requests = tmp_path / "requests"
    requests.touch()
    orders = ["first", "dear", "crash", "flaky", "last"]
    cluster = Cluster(tmp_path, 3, [str(tmp_path / "outbox.py")])
    try:
        with Client([node.addr for node in cluster.start().nodes]) as client:
            for order in orders:
                client.command("ORDERS.ADD", order, "pen")
            eventually(lambda: "order-crash" in requests.read_text())
            cluster.leader().kill()
            client.command("ORDERS.ADD", "first", "pen")  # a caller that retries
            client.command("ORDERS.ADD", "late", "pen")
            eventually(lambda: "order-late" in requests.read_text())
            results = [client.command("ORDERS.PARCEL", order) for order in orders]
    finally:
        cluster.cleanup()
    assert results == ["parcel-first", "declined", "parcel-crash", "parcel-flaky", "parcel-last"]
    keys = requests.read_text().split()
    assert [key for key, _ in groupby(keys)] == [f"order-{order}" for order in (*orders, "late")]
    assert keys.count("order-crash") >= 2 and keys.count("order-flaky") >= 2
