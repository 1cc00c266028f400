"""A deterministic simulator of whole clusters: the product's code on simulated machines.

Some bugs need a rare order of events, such as a power loss just after a vote. Here one seed
decides when messages arrive, which are lost, and which disk operation is the last before the power
fails. So we can try thousands of orders, and replay the one that failed.

`simulate(seed)`, in `run`, turns a seed into a run:

1. It draws a `Shape`, the constants of the run: how many nodes and clients there are, how slow the
   disks and the network are, and which faults are likely. Each run leaves some faults out, because
   faults mask each other. If the options allow it, the seed also draws `features`.
2. It builds a `World` (in `loop`), with one virtual clock and one queue of events for all
   processes. Each `Machine` runs both processes of a node on a simulated `disk` and `network`.
   Callbacks run one at a time, and the clock jumps to the next event, so waiting costs nothing.
3. The `clients` send commands and record the replies. Meanwhile the `nemesis` injects faults at
   random moments, for a few virtual seconds. Throughout the run, `checks` applies Raft's
   invariants to what the nodes store, send and apply.
4. The nemesis heals everything. Every member must then serve a write and a read within
   `HEAL_SECONDS`. Some runs go on with a planned stop, handover or removal, which must leave no
   client in doubt.
5. All nodes must hold the same data, and the clients' history must be linearizable. Some runs end
   with one more trial, such as a node whose data differ (`diverging`) or a slow link (`distance`).

A clean run returns a `Report`. A broken rule raises `Violation`, with the end of the trace and the
command that replays the run, such as `python -m tests.sim --replay 4711`.

A replay is exact because every random generator derives from the seed, and time is virtual. One
more draw from a generator shifts all its later draws, so a change to the simulator or the product
can give a seed a different run.

`bugs` breaks the product on purpose, to show that the checks can fail. To choose the faults
yourself, use `cluster.Cluster`, as the tests in `scenarios` do.
"""

from tests.sim.run import Report, Violation, simulate
from tests.sim.shape import Options

__all__ = ["Options", "Report", "Violation", "simulate"]
