"""Hashing is slow on purpose, so it runs in a thread and not in a command."""

import hashlib
import hmac
import os
from asyncio import to_thread


async def hash_password(password: str, salt: str = "") -> str:
    salt = salt or os.urandom(8).hex()
    key = await to_thread(hashlib.scrypt, password.encode(), salt=salt.encode(), n=2**12, r=8, p=1)
    return f"{salt}${key.hex()}"


async def check_password(password: str, password_hash: str) -> bool:
    salt = password_hash.partition("$")[0]
    return hmac.compare_digest(await hash_password(password, salt), password_hash)
