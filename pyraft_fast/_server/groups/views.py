"""The cluster as clients and monitoring see it. A group is a shard, and its leader the master."""

from typing import Any, Final

from pyraft_fast._base.limits import SLOTS
from pyraft_fast._commands.admin.info import split_addr
from pyraft_fast._server.groups.agent import Agent
from pyraft_fast._server.groups.gossip import member_id
from pyraft_fast._server.groups.slots import Slots
from pyraft_fast._server.groups.state import GroupMember, Move
from pyraft_fast._server.groups.topology import Report
from pyraft_fast.protocol.replies import Map, Verbatim

SHOWN_MOVES: Final = 5  # finished ones on the status page


def _is_up(report: Report, member: GroupMember) -> bool:
    return report.is_serving and member.id not in report.down


def _flat(slots: Slots) -> list[int]:
    return [end for ends in slots.ranges for end in ends]


class TopologyView:
    """One node's view at one moment. Raises ClusterDown until its group has joined."""

    def __init__(self, agent: Agent) -> None:
        agent.gossip.report()
        router = agent.local_node.router
        self._agent, self._state, self._topology = agent, router.joined, router.topology
        self._groups = [
            (number, report, router.topology.slots_of(number))
            for number, report in router.topology.reports.items()
        ]

    def myid(self) -> str:
        """CLUSTER MYID."""
        return member_id(self._state.token, self._agent.local_node.settings.nid)

    def slots(self) -> list[object]:
        """CLUSTER SLOTS."""
        found: list[Any] = []
        for _, report, slots in self._groups:
            master, *replicas = report.members
            shown = [master, *(local_node for local_node in replicas if _is_up(report, local_node))]
            nodes = [[*split_addr(member.address), member.id, Map({})] for member in shown]
            found += [[first, last, *nodes] for first, last in slots.ranges]
        return sorted(found)

    def shards(self) -> list[Map]:
        """CLUSTER SHARDS."""

        def node(report: Report, member: GroupMember) -> Map:
            host, port = split_addr(member.address)
            return Map(
                {
                    "id": member.id,
                    "port": port,
                    "ip": host,
                    "endpoint": host,
                    "role": "master" if member is report.members[0] else "replica",
                    "replication-offset": 0,
                    "health": "online" if _is_up(report, member) else "fail",
                }
            )

        return [
            Map(
                {
                    "slots": _flat(slots),
                    "nodes": [node(report, member) for member in report.members],
                }
            )
            for _, report, slots in self._groups
        ]

    def nodes(self) -> Verbatim:
        """CLUSTER NODES."""
        lines = []
        for number, report, slots in self._groups:
            master = report.members[0]
            for member in report.members:
                host, port = split_addr(member.address)
                is_up = _is_up(report, member)
                flags = "myself," if member.id == self.myid() else ""
                flags += ("master" if member is master else "slave") + ("" if is_up else ",fail")
                words = [member.id, f"{host}:{port}@{port + 1}", flags]
                words += ["-" if member is master else master.id, "0 0", str(self._epoch(number))]
                words.append("connected" if is_up else "disconnected")
                if member is master:
                    words += [str(a) if a == b else f"{a}-{b}" for a, b in slots.ranges]
                lines.append(" ".join(words) + "\n")
        return Verbatim("".join(lines))

    def _epoch(self, number: int) -> int:
        return max(
            (claim.epoch for claim in self._topology.claims if claim.owner == number), default=0
        )

    def info(self) -> Verbatim:
        """CLUSTER INFO. As with `cluster-require-full-coverage no`, other groups may be down."""
        state, groups = self._state, self._groups
        served = sum(len(slots) for _, report, slots in groups if report.is_serving)
        fields = {
            "enabled": 1,
            "state": "ok" if self._agent.local_node.is_current else "fail",
            "slots_assigned": SLOTS,
            "slots_ok": served,
            "slots_pfail": 0,
            "slots_fail": SLOTS - served,
            "known_nodes": sum(len(report.members) for _, report, _ in groups),
            "size": sum(bool(slots) for _, _, slots in groups),
            "current_epoch": max(claim.epoch for claim in self._topology.claims),
            "my_epoch": self._epoch(state.number),
            "my_group": state.number,
        }
        return Verbatim("".join(f"cluster_{name}:{value}\r\n" for name, value in fields.items()))

    def migrations(self) -> list[Map]:
        """CLUSTER GETSLOTMIGRATIONS, with the fields of Valkey."""
        return [self._migration(move) for move in self._state.unfinished + self._state.history]

    def _migration(self, move: Move) -> Map:
        masters = {number: report.members[0].id for number, report, _ in self._groups}
        return Map(
            {
                "name": move.name,
                "operation": "EXPORT" if move.source == self._state.number else "IMPORT",
                "slot_ranges": str(move.slots),
                "target_node": masters.get(move.target, ""),
                "source_node": masters.get(move.source, ""),
                "create_time": move.created_ms // 1000,
                "last_update_time": move.updated_ms // 1000,
                "state": move.phase,
                "message": move.message,
            }
        )

    def groups(self) -> list[object]:
        """RAFT.GROUPS."""
        return [
            Map(
                {
                    "group": number,
                    "is_mine": int(number == self._state.number),
                    "is_up": int(report.is_serving),
                    "leader_id": report.members[0].id,
                    "addresses": [member.address for member in report.members],
                    "slots": [list(ends) for ends in slots.ranges],
                    "voters": len(report.voters),
                    "down": [one.address for one in report.members if not _is_up(report, one)],
                }
            )
            for number, report, slots in self._groups
        ]

    def figures(self) -> dict[str, object]:
        """The figures for metrics and the status page."""
        groups = [
            {"group": number, "slots": len(slots), "up": report.is_serving}
            | {"leader": report.members[0].address, "here": number == self._state.number}
            for number, report, slots in self._groups
        ]
        unfinished, dropped = self._state.unfinished, self._agent.forwarder.dropped
        moves = [
            {"source": move.source, "target": move.target, "slots": len(move.slots)}
            | {"state": move.phase, "message": move.message}
            for move in unfinished + self._state.history[:SHOWN_MOVES]
        ]
        return {
            "groups": groups,
            "moves": moves,
            "slot_moves": len(unfinished),
            "relay_dropped": dropped,
        }
