"""All kinds of fault, for code that picks among them."""

from typing import Final

from tests.e2e.damage_faults import DAMAGES
from tests.e2e.faults import FAULTS
from tests.e2e.member_faults import MEMBERSHIPS
from tests.e2e.partition_faults import PARTITIONS
from tests.e2e.scene import Fault
from tests.e2e.shim_faults import SHIM_FAULTS

ON_RIGS: Final[dict[str, Fault]] = {**PARTITIONS, **SHIM_FAULTS, **DAMAGES, **MEMBERSHIPS}
KINDS: Final[dict[str, Fault]] = {**FAULTS, **ON_RIGS}
