"""The shop in a pool that is forked from the node's process. SIGHUP replaces the pool."""

import multiprocessing
import queue
import signal
import sys
from wsgiref.simple_server import WSGIRequestHandler, make_server

from shop import client, node
from wsgi import app


class Handler(WSGIRequestHandler):
    def log_message(self, *_):
        pass


def serve():
    signal.signal(signal.SIGTERM, signal.SIG_DFL)
    server.serve_forever()


def next_signal():
    while True:
        try:
            return signals.get(timeout=0.1)
        except queue.Empty:
            continue


node.wait_ready()
client.command("incr", "starts")  # the pool inherits a connection and a session
server = make_server("127.0.0.1", int(sys.argv[1]), app, handler_class=Handler)
signals = queue.SimpleQueue()
for handled in (signal.SIGHUP, signal.SIGTERM):
    signal.signal(handled, lambda number, _: signals.put(number))
while True:
    with multiprocessing.get_context("fork").Pool(2, initializer=serve):
        if next_signal() == signal.SIGTERM:
            break
