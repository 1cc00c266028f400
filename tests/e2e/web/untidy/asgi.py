"""The shop for uvicorn."""

from fastapi import FastAPI
from shop import answer, node

app = FastAPI(lifespan=node.lifespan)
app.get("/{path:path}")(answer)
