"""Locks for programs on other hosts; with_lock.py is one.

python3 locks.py -i 1 -a 127.0.0.1:5010
"""

from pyraft_fast import raft
from pyraft_fast.ready import Locks

if __name__ == "__main__":
    raise SystemExit(raft.make_default_node(machines=[Locks]).run())
