"""Calls the public methods of pyraft, or ours, and prints what it observes as JSON.

Usage: python pyraft_probe.py PACKAGE PORT SPARE_PORT
"""

import importlib
import json
import logging
import os
import random
import socket
import sys
import threading
import time
import traceback
from contextlib import suppress

package, port, spare_port = sys.argv[1], *map(int, sys.argv[2:])
raft = importlib.import_module(f"{package}.raft")
workers = importlib.import_module(f"{package}.worker.worker")
ADDRESS, FAR = f"127.0.0.1:{port}", 4_000_000_000.0
seen = {}

if package == "pyraft":
    # Its elections pass a float to `randint`, which Python refuses from 3.12 on.
    random.randint = lambda low, high: random.randrange(low, int(high) + 1)


def outcome(function, *arguments):
    try:
        value = function(*arguments)
    except Exception as error:
        return f"raises {'RaftException' if isinstance(error, raft.RaftException) else repr(error)}"
    return "an exception" if isinstance(value, Exception) else value


def note(name, function, *arguments):
    seen[name] = outcome(function, *arguments)


def do_method(node, words):
    """METHOD name key [deadline]"""
    return repr(getattr(node, words[1])(words[2], *map(float, words[3:])))


def do_state(node, words):
    node.check_ttl(words[1])
    return repr([node.data.get(words[1]), node.ttl.get(words[1])])


def do_end(node, words):
    node.set_ttl(words[1], 1_000_000_000)
    return repr([words[1] in node.data, do_state(node, words)])


def do_fail(node, words):
    raise raft.RaftException("no")


def make_node(nid):
    node = raft.RaftNode(nid, ADDRESS, {})
    node.calls, node.leads = [], threading.Event()
    for function in (do_method, do_state, do_end, do_fail):
        node.worker.handler[function.__name__[3:]] = [function, "we", 0, 0]
    for name in ("on_start", "on_shutdown", "on_follower", "on_candidate"):
        node.worker.handler[name] = lambda node, name=name: node.calls.append(name)
    node.worker.handler["on_leader"] = lambda node: node.leads.set()
    return node


def wait_for(condition):
    end = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < end
        time.sleep(0.01)


def probe_deadlines(node):
    for method, *arguments in (["set_ttl", str(FAR + 1)], ["clear_ttl"], ["check_ttl"]):
        for key in ("missing", "lasting", "expiring"):
            node.request("del", key)
            if key != "missing":
                node.request("set", key, "1")
            if key == "expiring":
                node.request("method", "set_ttl", key, str(FAR))
            note(f"{method} {key}", node.request, "method", method, key, *arguments)
            note(f"{method} {key}: effect", node.request, "state", key)
    note("check_ttl ended: effect", node.request, "end", "lasting")


def probe_requests(node):
    for words in (["set", "k", "v"], ["GET", "k"], ["fail"], ["nothing"]):
        note(f"request {words[0]}", node.request, *words)
        note(f"propose {words[0]}", node.propose, words)
    note("request_async write", lambda: node.request_async("set", "k", "w").get(9))
    note("request_async read", lambda: type(node.request_async("get", "k")).__name__)
    note("request_async fail", lambda: node.request_async("fail").get(9))
    note("get_handler", lambda: [node.get_handler("end")[1:], node.get_handler("nothing")])
    note("get_handler offset", node.get_handler, "end", 77)
    note("get_handler_func", lambda: [node.get_handler_func(n) is do_end for n in ("end", "no")])


def probe_members(node):
    note("get_peers", node.get_peers)
    note("get_pending_time", node.get_pending_time)
    note("add_node", node.add_node, "1", ADDRESS)
    note("del_node", node.del_node, "nobody")


def probe_logging(node):
    records, handler = [], logging.Handler()
    handler.emit = records.append
    node.logger.addHandler(handler)
    node.logger.setLevel(logging.DEBUG)
    for name in ("log_debug", "log_info", "log_warn", "log_error"):
        note(name, getattr(node, name), f"{name} 100%")
        found = [one.levelname for one in records if one.getMessage().endswith(f"] {name} 100%")]
        seen[f"{name}: effect"] = found


def probe_futures_and_workers():
    future = raft.Future(["get", "k"])
    note("Future.get timeout", future.get, 0.01)
    note("Future.set", future.set, "v")
    note("Future.get", lambda: [future.get(), future.value, future.cmd, future.worker_offset])
    inner = workers.Worker(ADDRESS)
    inner.handler["end"] = [do_end, "we", 1, 1]
    merged = workers.MergedWorker(ADDRESS, inner)
    note(
        "MergedWorker.get_handler", lambda: [merged.get_handler("end")[1], merged.get_handler("x")]
    )
    note("intcast", lambda: [raft.intcast(value) for value in ("7", 7, "-7", "x", "")])
    note("bytes_to_str", raft.bytes_to_str, b"\0\xff")


def ask_second_port():
    with suppress(ConnectionError), socket.create_connection(("127.0.0.1", spare_port)) as client:
        client.sendall(b"*1\r\n$5\r\nseven\r\n")
        return client.recv(99).decode()


def main():
    node, second = make_node("1"), workers.Worker(f"127.0.0.1:{spare_port}")
    second.handler["seven"] = [lambda node, words: 7, "we", 0, 0]
    note("regist_worker", node.regist_worker, 2, second)
    note("start", node.start)
    wait_for(lambda: node.state == "l")
    seen["on_leader: effect"] = node.leads.wait(9)
    wait_for(ask_second_port)
    note("regist_worker: effect", ask_second_port)
    for probe in (probe_deadlines, probe_requests, probe_members, probe_logging):
        probe(node)
    probe_futures_and_workers()
    for name in ("on_follower", "on_candidate"):
        note(name, lambda name=name: [getattr(node, name)(), node.calls[-1]])

    note("get_snapshot", lambda: "'k': 'w'" in node.get_snapshot().replace('"', "'"))
    note("checkpoint", lambda: type(node.checkpoint("saved")).__name__)
    seen["checkpoint: effect"] = os.path.exists("saved"), node.last_checkpoint > 0
    note("shutdown", node.shutdown)
    note("join", node.join)
    for name in ("on_start", "on_shutdown"):
        seen[f"{name}: effect"] = node.calls.count(name)

    os.mkdir("second")
    os.chdir("second")
    node = make_node("2")
    note("load missing", node.load, "nothing")
    note("load", node.load, "../saved")
    node.start()
    wait_for(lambda: node.state == "l")
    note("load: effect", node.request, "get", "k")
    node.shutdown()
    node.join()

    methods = [name for name in vars(raft.RaftNode) if not name.startswith("_")]
    print(json.dumps({"seen": seen, "methods": methods}, default=repr))


try:
    main()
except BaseException:
    traceback.print_exc()
    os._exit(1)  # pyraft's threads would keep the process alive
