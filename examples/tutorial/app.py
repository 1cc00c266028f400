from fastapi import FastAPI
from fastapi.responses import JSONResponse
from seats import Seats, Taken

from pyraft_fast import raft
from pyraft_fast.errors import Unavailable

node = raft.make_default_node(variable="NODE", machines=[Seats])
seats = node.retrying(timeout=10)[Seats]
app = FastAPI(lifespan=node.lifespan)


@app.put("/seats/{seat}")
async def book(seat: str, name: str):
    return {"owner": await seats.book(seat, name)}


@app.get("/seats/{seat}")
async def owner(seat: str):
    return {"owner": await seats.owner(seat)}


@app.exception_handler(Taken)
async def taken(request, error):
    return JSONResponse({"error": error.args[0]}, 409)


@app.exception_handler(Unavailable)
async def unavailable(request, error):
    return JSONResponse({"error": error.code}, 503)
