"""Carry notes between the members' serving processes, outside of Raft.

Apart from `readiness` reports, notes are opaque bytes to this process. They use the existing links,
never block, and are dropped if a link is down.
"""

from pyraft_fast._base.limits import NOTE_BYTES_MAX
from pyraft_fast._base.serialization import convert
from pyraft_fast._consensus.transport.frames import FrameType, NoteHeader
from pyraft_fast._consensus.transport.peers import PeerLinks
from pyraft_fast._native._wire import Frame, encode_frame
from pyraft_fast._raft.membership import Membership


def send_note(
    links: PeerLinks, membership: Membership, nid: str, note: bytes, awaited: int = 0
) -> None:
    """Send a note to member `nid`, or to all members if ""."""
    if len(note) > NOTE_BYTES_MAX:
        return
    header = {"note": note, "awaited": awaited} if awaited else {"note": note}
    frame = [encode_frame(FrameType.NOTE, header)]
    for member in membership.members:  # there is no link to this node itself
        if nid in ("", member.nid):
            links.send(member.nid, frame)


def read_note(frame: Frame) -> NoteHeader:
    """The note in a frame; raises ProtocolError."""
    return convert(frame.header, NoteHeader, "a note")
