"""A static check that a write is deterministic.

`check_pure` reads the syntax tree of a write and of all program code that it uses. It refuses
anything that can differ between nodes, or between a run and its replay after a restart:

- Clocks, random numbers, files, the network and the like (`rules.py`). Libraries are not read.
- Program variables that change, or that were computed from any of the above.
- Results that depend on the order of a set (`order.py`).

`check.py` walks from definition to definition, and `analyzer.py` reads each one. `sources.py` finds
syntax trees, `lookup.py` resolves names, and `values.py` infers types. `exemptions.py` holds the
`pure` decorator, and `handlers.py` applies the check to handler tables. Code that the check cannot
follow passes; `machines/guard.py` can watch it at run time.
"""

from __future__ import annotations

from pyraft_fast.machines.purity.check import check_pure
from pyraft_fast.machines.purity.exemptions import pure

__all__ = ["check_pure", "pure"]
