"""Orders over HTTP. Each web server has a node inside, and the one that leads ships the orders.

NODE="-i 1 -a 127.0.0.1:5010" uvicorn orders:app --port 8001
curl -X PUT "localhost:8001/orders/a?item=pen"
"""

from fastapi import FastAPI

from pyraft_fast import Machine, raft, read, write


class Orders(Machine):
    new: dict[str, str]
    shipped: dict[str, str]

    @write
    def add(self, id: str, item: str) -> bool:
        if id in self.new or id in self.shipped:
            return False
        self.new[id] = item
        return True

    @write(waits=True)
    def ship(self) -> str:
        if not self.new:
            self.wait()
        id = next(iter(self.new))
        self.shipped[id] = self.new.pop(id)
        return id

    @read
    def is_shipped(self, id: str) -> bool:
        return id in self.shipped


async def ship(node, token):
    while id := await node[Orders].ship():
        print(f"node {node.nid} ships {id}", flush=True)


node = raft.make_default_node(variable="NODE", machines=[Orders], leader_tasks=[ship])
node.config_set("raft-read-timeout", "5")  # a read that runs away must not hold up the server
app = FastAPI(lifespan=node.lifespan)
app.put("/orders/{id}")(node[Orders].add)
app.get("/orders/{id}")(node[Orders].is_shipped)
