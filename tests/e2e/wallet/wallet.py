"""A wallet over HTTP, which the tests of web servers and rollouts run."""

import os

from fastapi import FastAPI, Request, Response
from fastapi.responses import JSONResponse
from ledger import Account, Ledger, NotFound, Refused, Transfer

from pyraft_fast import raft
from pyraft_fast.errors import CommandError, Duplicate, Unavailable

node = raft.make_default_node(variable="NODE", machines=[Ledger])
ledger = node.retrying(10)[Ledger]  # its calls outlast a failover, and take effect once
app = FastAPI(lifespan=node.lifespan)

app.get("/accounts")(ledger.richest)
app.get("/accounts/{name}")(ledger.account)
app.get("/accounts/{name}/payments")(ledger.payments)
app.post("/accounts/{name}/deposits")(ledger.deposit)
app.put("/accounts/{name}/email/{email}")(ledger.set_email)
app.post("/holds/{id}")(ledger.hold)
app.post("/holds/{id}/capture/{target}")(ledger.capture)


@app.put("/transfers/{id}", status_code=201)
async def transfer(id: str, transfer: Transfer, response: Response) -> Transfer:
    """The caller chooses the id, so it can repeat a request that got no answer."""
    if not await ledger.transfer(id, transfer):
        response.status_code = 200
    return transfer


@app.get("/accounts/{name}/reaches/{cents}")
async def reaches(name: str, cents: int) -> Account | None:
    """Wait up to 30 seconds for a balance, and return null if it does not come."""

    def has_reached(state: Ledger) -> Account | None:
        account = state.accounts.get(name)
        return account if account and account.cents >= cents else None

    try:
        return await node.until(Ledger, has_reached, 30)
    except TimeoutError:
        return None


@app.get("/status")
async def status() -> dict[str, str | int | None]:
    return {"node": node.nid, "leader": node.leader, "worker": os.getpid()}


@app.exception_handler(NotFound)
@app.exception_handler(Refused)
@app.exception_handler(Duplicate)
async def refused(request: Request, error: Exception) -> JSONResponse:
    return JSONResponse({"detail": str(error)}, 404 if isinstance(error, NotFound) else 409)


@app.exception_handler(CommandError)
async def invalid(request: Request, error: CommandError) -> JSONResponse:
    """For example, `after` is not a cursor."""
    return JSONResponse({"detail": str(error)}, 400)


@app.exception_handler(Unavailable)
async def unavailable(request: Request, error: Unavailable) -> JSONResponse:
    return JSONResponse({"error": error.code, "detail": str(error)}, 503)
