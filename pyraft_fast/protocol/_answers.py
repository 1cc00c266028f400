"""Answers that are encoded already. Whoever passes one on leaves its bytes as they are."""

from pyraft_fast.errors import RaftException


class PackedAnswer:
    """The answer of a machine's write, as the node that ran it has packed it; see `_plain`."""

    def __init__(self, data: bytes) -> None:
        self.data = data


class RawReply:
    """A reply in RESP.

    An error reply may have its `details` (see `_failures`), and the `error` itself if that is at
    hand. `is_for_python` marks the reply for a session that keeps types, whose caller decodes it.
    """

    def __init__(self, data: bytes | bytearray, is_for_python: bool = False) -> None:
        self.data = data
        self.is_for_python = is_for_python
        self.details = ""
        self.typed_value = b""  # the same reply with its Python types, if known; see `_objects`
        self.error: RaftException | None = None
