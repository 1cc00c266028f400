"""Stops a node without a cluster secret whose files have members that would need one.

Those are the members on other hosts, or all if its clients must log in. Its command line may name
no member, as on a cluster's first node.
"""

import asyncio
from collections.abc import Iterable

from pyraft_fast._config.address import host_of, is_other_host
from pyraft_fast._config.settings import Settings
from pyraft_fast._security.secrets import login_bypassed, secret_missing
from pyraft_fast.errors import StartError


async def refuse_strangers(settings: Settings, addresses: Iterable[str]) -> None:
    """Raise StartError if one of these members is known to need a secret."""
    loop = asyncio.get_running_loop()
    for address in addresses:
        if settings.admits_no_nodes:
            raise StartError(login_bypassed(settings.port))
        if await loop.run_in_executor(None, is_other_host, host_of(address)):
            raise StartError(secret_missing(address))
