"""`@no_growth`, which lets a write handler run on a node whose memory is full."""

from pyraft_fast._commands.growth import no_growth

__all__ = ["no_growth"]
