"""Counts the visits of a page on all web servers.

NODE="-i 1 -a 127.0.0.1:5010" gunicorn --workers 3 counter:app
NODE="-i 1 -a 127.0.0.1:5010" flask --app counter run --debug
"""

from flask import Flask

from pyraft_fast import raft

node = raft.make_default_node(variable="NODE")
node.start()  # one process of the server runs it, and the others work through that one
app = Flask(__name__)


@app.get("/")
def visit():
    return f"visit {node.request('incr', 'visits', strict=True)}\n"
