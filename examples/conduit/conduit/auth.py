"""Tokens. Anybody with their secret can act as any user, so it has no default."""

import os
from typing import Annotated

import jwt
from fastapi import Depends, Header, HTTPException

SECRET = os.environ.get("JWT_SECRET", "")
if len(SECRET) < 32:
    raise SystemExit(
        "Set JWT_SECRET to at least 32 random characters, the same for all servers: "
        "export JWT_SECRET=$(openssl rand -hex 32)"
    )


def token_of(user_id: int) -> str:
    return jwt.encode({"sub": str(user_id)}, SECRET)


async def visitor(authorization: Annotated[str | None, Header()] = None) -> int | None:
    """The id of the user who sends a request, or None without a token."""
    if not authorization:
        return None
    try:
        claims = jwt.decode(authorization.removeprefix("Token "), SECRET, ["HS256"])
    except jwt.InvalidTokenError:
        raise HTTPException(401) from None
    return int(claims["sub"])


Visitor = Annotated[int | None, Depends(visitor)]


async def member(user_id: Visitor) -> int:
    """The same for a route that needs a token."""
    if user_id is None:
        raise HTTPException(401)
    return user_id


Me = Annotated[int, Depends(member)]
