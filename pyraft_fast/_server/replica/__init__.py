"""Puts together the *replica*: this node's copy of one Raft group, without any clients.

The other folders of `_server` each have one job, such as batching writes or taking snapshots, and
know little of each other. Here those *parts* are built, in seven subsystems:

    agreement ◄─ checks ◄─ paths ◄─ log ◄─ cluster ◄─ memory ◄─ machines

A subsystem may use those to its left directly. Anything else goes through `Replica`: a subsystem
names what it needs in its `...Owner` protocol, and hears of rare events by overriding a method of
`Subsystem`. For example, to do something when the node loses the leadership, extend `role_changed`
in the subsystem that has the part.

Code outside this package asks a subsystem, as in `replica.agreement.is_settling()`, or is given the
part that it works with. It never goes through a subsystem and on into a part, and
tests/repo/test_layers.py checks that.

`turn` does the work for every entry, `sweeper` fails overdue commands, and `housekeeping` looks
after the data in the background. `readiness` says whether the node should get clients.

Everything here runs in the serving thread. A replica opens no sockets, and takes its clocks and its
disk from a `System`, so the simulator can run it unchanged.
"""
