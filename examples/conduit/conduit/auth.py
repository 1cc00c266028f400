"""Passwords and tokens. Hashing is slow on purpose, so it runs in a thread and not in a command."""

import hashlib
import hmac
import os
from asyncio import to_thread
from typing import Annotated

import jwt
from fastapi import Depends, Header, HTTPException

SECRET = os.environ.get("JWT_SECRET", "for-development-only-for-development-only")


async def hash_password(password: str, salt: str = "") -> str:
    salt = salt or os.urandom(8).hex()
    key = await to_thread(hashlib.scrypt, password.encode(), salt=salt.encode(), n=2**12, r=8, p=1)
    return f"{salt}${key.hex()}"


async def check_password(password: str, password_hash: str) -> bool:
    salt = password_hash.partition("$")[0]
    return hmac.compare_digest(await hash_password(password, salt), password_hash)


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
