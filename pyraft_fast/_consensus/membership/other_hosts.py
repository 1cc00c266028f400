"""Stops a node without a cluster secret whose files have members on other hosts.

It could talk to none of them. Its command line may name no member, as on a cluster's first node.
"""

import asyncio
from collections.abc import Iterable

from pyraft_fast._config.address import host_of, is_other_host
from pyraft_fast._security.secrets import secret_missing
from pyraft_fast.errors import StartError


async def refuse_other_hosts(addresses: Iterable[str]) -> None:
    """Raise StartError if one of these members is known to be on another host."""
    loop = asyncio.get_running_loop()
    for address in addresses:
        if await loop.run_in_executor(None, is_other_host, host_of(address)):
            raise StartError(secret_missing(address))
