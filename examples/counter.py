"""Counts the visits of a page on all web servers.

NODE="-i 1 -a 127.0.0.1:5010" gunicorn --preload --workers 3 counter:app
"""

from flask import Flask

from pyraft_fast import raft
from pyraft_fast.client import Client

node = raft.make_default_node(variable="NODE")
node.start()  # in gunicorn's master process; the forked workers have no node
client = Client(node.addr)
app = Flask(__name__)


@app.get("/")
def visit():
    return f"visit {client.command('INCR', 'visits')}\n"
