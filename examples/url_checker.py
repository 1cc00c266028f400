"""The leader, and only the leader, checks every URL stored under a key that starts with url_.

    python3 url_checker.py -a 127.0.0.1:5010 -i 1 --every 5
    redis-cli -p 5010 set url_docs http://127.0.0.1:8000/
    redis-cli -p 5010 get state_url_docs

The check is a leader task. A paused leader may finish a check after another node has taken over.
Each result therefore carries its task's token, and `found` rejects results from an old leader.
"""

import argparse
import urllib.request

from pyraft_fast import raft


@raft.write_handler
def found(node, token: int, name: str, state: str):
    if token < node.data.get("found_token", 0):
        raise raft.RaftException(f"there is a newer leader than that of token {token}")
    node.data["found_token"] = token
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


def check_urls(node, token, ending):
    while not ending.wait(node.args.every):
        with node.data_lock:
            urls = {key: url for key, url in node.data.items() if key.startswith("url_")}
        for name, url in urls.items():
            state = check(name, url, node.args.every)
            if ending.is_set():
                return
            node.call("found", token, name, state)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--every", type=float, default=5.0, help="seconds between rounds")
    node = raft.make_default_node(parser, handlers=[found], leader_tasks=[check_urls])
    raise SystemExit(node.run())
