"""Test support for programs: runs their commands on several nodes in one process.

    def test_orders(cluster):        # a pytest fixture that comes with this package
        orders = cluster[Orders]
        assert orders.add("a", "pen", 3)

Real nodes need ports, processes and real time, and mocks would hide the mistakes that matter. So a
test cluster runs the real code that serves commands, and replaces only Raft and the event loop.

Running commands
----------------
- `plugin`, `_cluster`: the pytest fixture, and the `Cluster` that it provides
- `_programs`: the machines and handlers under test
- `_replica`: the inside of one node, which holds the data and applies the log
- `_nodes`, `_replies`: that node and its futures, as the program sees them
- `_redis_port`: a real port for Redis clients, which opens when a test asks for it
- `_callbacks`: the program's `on_leader` and the like, which run in threads while the test waits
- `_consensus`, `_entries`: one shared log and a chosen leader, in place of Raft
- `_timeline`: the event loop of all nodes, with a simulated clock

Nothing runs in the background. The thread that makes a call takes the cluster's lock, and runs the
loop until nothing is left to do at the current time, which we call *settling*. Waiting for an
answer moves the clock from one timer to the next. For that to end, every class of the server with a
timer that repeats forever, a *poll*, must be listed in `_cluster.POLLERS`.

Finding nondeterminism
----------------------
A machine's write runs only on the leader. But a handler runs on every node and again after a
restart, and must do the same each time. So we record each command's first run, and compare all
others with it. After the test, the log is replayed on a new node, and in the *twin*: a second
process with another hash seed, clock and environment.

- `_history`, `_report`: the record of all runs, and the message if they differ
- `_comparison`: makes a difference fail the test
- `_replay`, `_breakpoints`: running commands again, without stopping in a debugger again
- `_elsewhere`, `_twin`, `_importer`: starting the twin, its main loop, and how it loads the program

Fuzzing
-------
`_fuzzer` has hypothesis generate sequences of `_steps`, with arguments from `_values`.

The public names are those in `__all__`. They are imported on first use, because pytest loads this
package for every test suite.
"""

lazy from pyraft_fast.testing._cluster import Cluster, NotCompared
lazy from pyraft_fast.testing._fuzzer import Fails, commands, fuzz
lazy from pyraft_fast.testing._report import Differs

__all__ = ["Cluster", "Differs", "Fails", "NotCompared", "commands", "fuzz"]
