"""Periodic jobs. Each run happens on one of the live nodes.

python3 scheduler.py -i 1 -a 127.0.0.1:5010
redis-cli -p 5010 schedule.every greet 5 hello
"""

import asyncio

from pyraft_fast import RaftException, raft
from pyraft_fast.ready import Schedule


async def main():
    async with raft.make_default_node(machines=[Schedule]) as node:
        while True:
            try:
                run = await node[Schedule].claim(lease=10, wait=None, owner=node.nid)
                print(f"{run.due:%T} {run.name}: {run.body}", flush=True)
                await node[Schedule].done(run.name, run.due, node.nid)
            except RaftException:  # no leader right now
                await asyncio.sleep(0.5)


if __name__ == "__main__":
    asyncio.run(main())
