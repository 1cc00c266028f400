"""An application that does at import time what real ones do. See test_untidy_application.py."""

import json
import logging
import logging.handlers
import os
import queue
import random
from pathlib import Path

from opentelemetry.sdk.metrics import MeterProvider
from opentelemetry.sdk.metrics.export import ConsoleMetricExporter, PeriodicExportingMetricReader

from pyraft_fast import Machine, errors, raft, read, write
from pyraft_fast.client import Client

FEE = json.loads(Path("settings.json").read_text())["fee"]
dice = random.Random()

log_queue = queue.SimpleQueue()
logging.handlers.QueueListener(log_queue, logging.FileHandler("shop.log")).start()
logger = logging.getLogger("shop")
logger.addHandler(logging.handlers.QueueHandler(log_queue))
logger.setLevel(logging.INFO)

exporter = ConsoleMetricExporter(out=Path("metrics.log").open("a"))  # noqa: SIM115
metrics = MeterProvider([PeriodicExportingMetricReader(exporter, export_interval_millis=100)])
sales = metrics.get_meter("shop").create_counter("sales")


class SoldOut(Exception):
    pass


class Shop(Machine):
    orders: dict[str, str]
    outbox: dict[str, bool]

    @write
    def order(self, item: str) -> tuple[str, str, int]:
        if item.startswith("rare"):
            raise SoldOut(item)
        order_id = f"{dice.getrandbits(64):016x}"
        self.orders[order_id] = item
        self.outbox[order_id] = True
        sales.add(1)
        logger.info("sold %s", item)
        return order_id, item, FEE

    @write
    def mark_sent(self, order_ids: list[str]) -> None:
        for order_id in order_ids:
            self.outbox.pop(order_id, None)

    @read
    def unsent(self) -> list[str]:
        return list(self.outbox)

    @read
    def all_orders(self) -> dict[str, str]:
        return dict(self.orders)


def send_mails(node, token, ending):
    from shop import logger  # as programs do to avoid an import cycle

    while not ending.wait(0.1):
        if order_ids := node.sync[Shop].unsent():
            logger.info("mailed %d", len(order_ids))
            node.sync[Shop].mark_sent(order_ids)


node = raft.make_default_node(variable="NODE", machines=[Shop], leader_tasks=[send_mails])
client = Client(node.addr, user="shop", password="secret", timeout=20)


def answer(path):
    """The page for /WAY/ITEM, where the way is `node` or `client`, and for /books."""
    way, _, item = path.strip("/").partition("/")
    shop = client[Shop] if way == "client" else node.retrying(20).sync[Shop]
    try:
        if way == "books":
            return {"orders": shop.all_orders(), "unsent": shop.unsent()}
        order_id, item, fee = shop.order(item)
    except SoldOut as error:
        return {"sold_out": error.args[0]}
    except errors.Unavailable as error:
        return {"unavailable": str(error)}
    return {"id": order_id, "item": item, "fee": fee, "worker": os.getpid()}
