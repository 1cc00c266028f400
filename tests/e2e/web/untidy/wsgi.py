"""The shop for gunicorn."""

import json

from shop import answer, node

node.start()


def app(environ, respond):
    body = json.dumps(answer(environ["PATH_INFO"])).encode()
    respond("200 OK", [("Content-Type", "application/json"), ("Content-Length", str(len(body)))])
    return [body]
