"""Two groups without nodes, to which a test applies the entries of a move."""

from random import Random
from types import SimpleNamespace

import pytest

from pyraft_fast._commands.gate import Gate
from pyraft_fast._commands.spec import SPECS
from pyraft_fast._server.groups import chunks
from pyraft_fast._server.groups.codec import encode
from pyraft_fast._server.groups.entries import apply_entry
from pyraft_fast._server.groups.router import DirtyKeys, Router
from pyraft_fast._server.groups.shared import SharedState, content_of
from pyraft_fast._server.groups.slot_checks import slot_checked
from pyraft_fast._server.groups.slots import Slots
from pyraft_fast._server.groups.state import ENTRY, GroupMember, Listing
from pyraft_fast._server.groups.topology import Report
from pyraft_fast._storage.snapshot import Meta, write_snapshot
from pyraft_fast._store.agreement import Agreement
from pyraft_fast._store.store import Store

UPPER = Slots.share(1, 2)  # has "a" and "d", but not "b"


class Group:
    def __init__(self, number, now_ms):
        self.store, self.command_gate = Store(), Gate()
        self.store.agree(Agreement(5))
        self.store.begin(now_ms)
        self.node = SimpleNamespace(
            store=self.store, command_gate=self.command_gate, random=Random(1)
        )
        self.router = Router(self.store, self.command_gate, lambda: None)
        self.listing = Listing(f"g{number}", [GroupMember(str(number), f"127.0.0.1:{number + 1}")])
        self.log("begin", number, 1, self.listing)
        self.state = self.router.state

    def log(self, verb, *arguments):
        return apply_entry(self.router, self.node, [ENTRY, verb, encode(arguments)])

    def run(self, line):
        words = line.split()
        spec = SPECS[words[0]]
        return slot_checked(self.router, spec, spec.function, spec.write)(self.node, words)

    def changes(self):
        return chunks.take_chunk(self.store, self.router.touched, self.router.touched)

    def save(self, path):
        meta = Meta(0, 1, 1, 0, b"", {}, 0, agreement=self.store.agreement.encode())
        write_snapshot(str(path), meta, self.store.dump_items())
        return str(path)


@pytest.fixture
def moving():
    """A source and a target, in the middle of attempt 1. The key "a" has been copied."""
    source, target = Group(0, 1000), Group(1, 500_000)
    source.log("register", 1, target.listing, True)
    target.log("adopt", encode(SharedState(source.state.directory, content_of(source.store))))
    for group in (source, target):
        group.router.topology.receive(0, Report(source.listing.members))
        group.router.topology.receive(1, Report(target.listing.members))
    source.log("plan", [(1, UPPER)])
    source.log("export")
    source.router.touched = DirtyKeys()
    target.log("import", source.state.export)
    source.run("set a 1 px 100")
    source.run("set b 1")
    target.log("put", "g0", 1, 0, source.changes(), False)
    return source, target
