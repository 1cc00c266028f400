"""The leader, and only the leader, checks every URL stored under a key that starts with url_.

    python3 url_checker.py -a 127.0.0.1:5010 -i 1 --every 5
    redis-cli -p 5010 set url_docs http://127.0.0.1:8000/
    redis-cli -p 5010 get state_url_docs

One long-lived thread does the work whenever its node leads, so a node never runs two checkers. A
deposed leader may keep checking for a moment before it finds out. Each result therefore carries its
author's term, and `found` rejects results from an old leader.
"""

import argparse
import threading
import urllib.request

from pyraft_fast import raft


def do_found(node, words):
    _, term, name, state = words
    if int(term) < node.data.get("found_term", 0):
        raise raft.RaftException(f"there is a newer leader than that of term {term}")
    node.data["found_term"] = int(term)
    node.data[f"state_{name}"] = state
    return True


def check(name, url, seconds):
    try:
        if not url.startswith("http"):
            url = "https://" + url
        urllib.request.urlopen(url, timeout=seconds).close()
    except Exception as error:
        print(f"url {name} is bad - {error}", flush=True)
        return "bad"
    print(f"url {name} is ok", flush=True)
    return "ok"


def check_all(node, term):
    with node.data_lock:
        urls = {key: url for key, url in node.data.items() if key.startswith("url_")}
    for name, url in urls.items():
        state = check(name, url, node.args.every)
        if node.state != "l":
            return
        answer = node.request("found", term, name, state)
        if not answer:
            print(f"url {name}: {answer}", flush=True)


def check_urls(node):
    while not node.shutdown_flag:
        term = node.term  # read before the state, so that it is never too new
        if node.state == "l":
            check_all(node, term)
        node.shutdown_event.wait(node.args.every)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--every", type=float, default=5.0, help="seconds between rounds")
    node = raft.make_default_node(parser)
    node.worker.handler["found"] = [do_found, "we", 3, 3]
    node.start()
    threading.Thread(target=check_urls, args=(node,)).start()
    node.join()
