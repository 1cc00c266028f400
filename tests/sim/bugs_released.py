"""Faults of earlier releases, put back. Runs with random features must find them unaided."""

from functools import partial
from typing import Final

import tests.sim.bug
from tests.sim.bug import Bug

bug = partial(tests.sim.bug.bug, has_features=True)
SUPERVISOR: Final = "_server.time_limits.call_supervisor:CallSupervisor"

RELEASED: Final[list[Bug]] = [
    bug(
        "ack-after-fatal-error",
        "consensus goes on for 100 ms after an unexpected exception",
        (
            "_consensus.parent:ParentPipe.fatal",
            "self._exit(pipe.EXIT_FATAL)",
            "self._dispatch = id; asyncio.get_running_loop().call_later(0.1, self._exit, 1)",
        ),
        ("_consensus.driver:Driver._send_synced", "message.index > stable", "False"),
        seeds=59,
    ),
    bug(
        "swallowed-os-error",
        "consensus ignores an OSError that nothing has caught",
        (
            "_consensus.__main__:ConsensusProcess._unhandled",
            '"socket" in context',
            "isinstance(error, OSError)",
        ),
        (
            "_consensus.transport.snapshots:SnapshotSender.start",
            'raise failed("read", snapshot.path, error) from error',
            "raise",
        ),
        seeds=140,
    ),
    bug(
        "consensus-death-unseen",
        "serving reads the pipe only once when consensus has died",
        (
            "_server.link.child:ConsensusChild._readable",
            "self._receive_all()",
            "return self._receive_all()",
        ),
        seeds=6,
        first_seed=8,
    ),
    bug(
        "wait-drops-answer",
        "a worker's time runs out while its write takes a job",
        (
            "_server.clients.features.waiters:Waits.dismiss",
            "waiter.is_trying and waiter.command.write",
            "False",
        ),
        seeds=6,
    ),
    bug(
        "restore-after-a-failover",
        "a restore takes the entries without a session for its own",
        (
            "_tools.replay.player:Player._set_up",
            "running_digest)\n",
            "running_digest)\n    applier.incarnation = 0\n",
        ),
        seeds=8,
    ),
    bug(
        "key-set-in-a-write",
        "a machine's write may change the leader's `node.data`",
        (
            "machines._execution.executor:MachineExecutor._compute",
            "self._begin_write()",
            "pass",
        ),
        seeds=10,
    ),
    bug(
        "repair-behind-a-machine-write",
        "the declaration of a repair waits behind the writes of its node",
        (
            "_server.repair.repair:Repair._declare",
            "self._link.propose_control(declaration.words())",
            "self._host.engine.thread.service.replica.paths.proposer.write_ahead("
            "declaration.words(), __import__('pyraft_fast')._store.targets.SYSTEM_TARGET)",
        ),
        seeds=52,
    ),
    bug(
        "preferred-leader-hangs",
        "leadership returns to a node whose program hangs",
        ("_raft.transfer:is_fit", " and said.applied >= raft.term_start", ""),
        ("_raft.placement:Placement.on_heartbeat_due", "raft.fitness[peer.nid].tick", "raft.ticks"),
        (
            "_raft.transfer:_chosen",
            "return peer",
            "if raft.settings_of(nid).priority < raft.config.priority:\n"
            "        raise MembershipError('leadership would return')\n    return peer",
        ),
        seeds=26,
    ),
    bug(
        "full-node-takes-the-lead",
        "priority gives the leadership to a node that refuses writes",
        ("_raft.transfer:is_fit", " and said.takes_writes", ""),
        ("_raft.transfer:_rank", "raft.fitness.get(nid, UNREPORTED).takes_writes,", ""),
        (
            "_raft.placement:Placement.on_heartbeat_due",
            "NOBODY if is_unfit else raft.config.priority",
            "raft.config.priority",
        ),
        seeds=48,
    ),
    bug(
        "clock-in-a-handler-costs-a-node",
        "a node stops when a handler has differed on it twice",
        ("_server.repair.repair:Repair._applied", " and not declaration.culprit", ""),
        seeds=13,
        first_seed=19,
    ),
    bug(
        "crash-travels",
        "a write that has crashed its node runs unguarded on the next",
        (f"{SUPERVISOR}._id_of", "name, arguments_crc(words)", "'', 0"),
        seeds=53,
    ),
    bug(
        "timer-crashes-for-ever",
        "a timer that has crashed its node runs unguarded on the next",
        (f"{SUPERVISOR}._id_of", "return TIMER_FOR + name, checksum", "return '', 0"),
        seeds=15,
        first_seed=13,
    ),
    bug(
        "read-crash-travels",
        "a read that has crashed its node runs unguarded on the next",
        ("_server.time_limits.read_suspects:ReadSuspects.report", "call.has_crashed", "False"),
        seeds=45,
    ),
    bug(
        "endless-write",
        "the other nodes do not hear of a write that hangs",
        ("_consensus.call_watch:CallWatch._poll", "self._send(call.encode())", "pass"),
        seeds=65,
    ),
    bug(
        "slow-timers-hold-all",
        "all due timers run before any other write",
        (
            "_server.machine_writes.driver:MachineWriteDriver._run_calls",
            "entry.first.skips_timers and",
            "False and",
        ),
        seeds=8,
        first_seed=64,
    ),
    bug(
        "staging-copy-joins-production",
        "a node on a copied disk dials the addresses in its files",
        ("_consensus.membership.relocation:Relocation.begin", "other_count > 0", "False"),
        seeds=10,
        first_seed=12,
    ),
]
