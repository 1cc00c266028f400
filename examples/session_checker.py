"""The leader reports sessions that have not been renewed for a minute.

A session is a key session_NAME that holds the time it was last seen, in epoch seconds:

    python3 session_checker.py -a 127.0.0.1:5010 -i 1 --every 5
    redis-cli -p 5010 set session_ann $(date +%s)

The check is a leader task. A new leader may report a session that the old one has already reported.
"""

import argparse
import time

from pyraft_fast import raft


def report(name, last_seen, lifetime):
    try:
        age = time.time() - float(last_seen)
    except TypeError, ValueError:  # anybody may set such a key
        print(f"session {name} holds no time: {last_seen!r}", flush=True)
        return
    word = "ok" if age < lifetime else "EXPIRED"
    print(f"session {name} is {word} (age: {age:.0f} s)", flush=True)


def check_sessions(node, token, ending):
    while not ending.wait(node.args.every):
        with node.data_lock:
            found = {key: seen for key, seen in node.data.items() if key.startswith("session_")}
        for name, last_seen in found.items():
            report(name, last_seen, node.args.lifetime)


if __name__ == "__main__":
    parser = argparse.ArgumentParser()
    parser.add_argument("--every", type=float, default=5.0, help="seconds between rounds")
    parser.add_argument("--lifetime", type=float, default=60.0, help="seconds a session lives")
    raise SystemExit(raft.make_default_node(parser, leader_tasks=[check_sessions]).run())
