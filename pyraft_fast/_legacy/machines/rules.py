"""The levels at which the behaviour of machines changed."""

from typing import Final

DATABASES: Final = 2  # machines have stores
MACHINE_CATALOG: Final = 3  # machines have recorded versions, exact values and pinned names
COMPLETE_VALUES: Final = 4  # a machine's stored values depend on no default
LEASES: Final = 4  # the clock of `Leases` stops during an outage
COMPUTED_WRITES: Final = 5  # the leader runs a machine's write, and the log carries its changes
PYTHON_DICTS: Final = 5  # a machine's dict is assigned, combined and walked like Python's
TIMERS: Final = 5  # a machine may have a field of type Timers
