"""Commands and categories that Redis 7 and 8, Valkey and their modules have and we lack.

Rules may name them, so that users can be copied from another server. Any other unknown name is
still refused: accepting `-flushal` would leave FLUSHALL allowed without a warning.
"""

from typing import Final

_NAMES: Final = """
digest failover migrate pfdebug pfselftest psync replicaof slaveof xackdel xdelex
vadd vcard vdim vemb vgetattr vinfo vismember vlinks vrandmember vrange vrem vsetattr vsim
clusterscan hotkeys commandlog commandlog|get commandlog|help commandlog|len commandlog|reset
client|capa client|import-source latency|graph script|debug script|show
cluster|flushslot cluster|syncslots
cluster|addslots cluster|addslotsrange cluster|bumpepoch cluster|count-failure-reports
cluster|delslots cluster|delslotsrange cluster|failover cluster|flushslots cluster|forget
cluster|links cluster|meet cluster|myshardid cluster|replicas cluster|replicate cluster|reset
cluster|saveconfig cluster|set-config-epoch cluster|setslot cluster|slaves cluster|slot-stats
@array @bloom @cms @cuckoo @json @search @tdigest @timeseries @topk
"""
NAMES: Final = frozenset(_NAMES.split())
MODULES: Final = frozenset({"bf", "cf", "cms", "ft", "json", "tdigest", "topk", "ts"})


def is_redis_only(name: str) -> bool:
    """Whether a lower-case name in a rule belongs to one of those servers."""
    module, _, command = name.partition(".")
    return name in NAMES or (module in MODULES and command.isidentifier())
