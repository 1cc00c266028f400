"""A custom command: CAS key expected value, an atomic compare-and-set.

It returns `expected` if it set the value, and otherwise the key's current value. The word `none`
stands for a key that does not exist.

    python3 cas.py -a 127.0.0.1:5010 -i 1
    redis-cli -p 5010 cas owner none ann     -> "none": ann owns it now
    redis-cli -p 5010 cas owner none bob     -> "ann": bob was too late
"""

from pyraft_fast import raft


@raft.callers_database
@raft.write_handler
def cas(node, key: raft.Key, expected: str, value: str):
    held = node.data.get(key)
    if held is None and expected.lower() != "none":
        return None
    if held is not None and held != expected:
        return held
    node.data.set(key, value, keep_expiry=False)
    return expected


if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(handlers=[cas]).run())
