"""Feature flags. A client on port + 100 gets a line for each flag, and for each change.

python3 flags.py -i 1 -a 127.0.0.1:5010
redis-cli -p 5010 config.set dark-mode on
nc 127.0.0.1 5110
"""

import asyncio
import json
from contextlib import closing, suppress

from pyraft_fast import RaftException, raft
from pyraft_fast.ready import Config


async def tell(reader, writer):
    version = 0
    with closing(writer), suppress(RaftException):
        while not writer.is_closing():
            news = await node[Config].newer(version, wait=60)
            version = news.version
            for flag in news.values.items():
                writer.write(json.dumps(flag).encode() + b"\n")


async def main():
    async with node, await asyncio.start_server(tell, node.ip, node.port + 100):
        await node.wait_stopped()


if __name__ == "__main__":
    node = raft.make_default_node(machines=[Config])
    asyncio.run(main())
