"""The routes. Each calls one command, which checks and changes the state in one step."""

import logging
from collections.abc import AsyncIterator
from typing import Annotated

from fastapi import APIRouter, Body, Depends, FastAPI, Header, HTTPException, Query, Request
from fastapi.responses import JSONResponse
from fastapi.sse import EventSourceResponse, ServerSentEvent

from pyraft_fast import raft
from pyraft_fast.errors import Duplicate, Unavailable

from .auth import Me, Visitor, token_of
from .errors import Forbidden, NotFound
from .passwords import check_password, hash_password
from .records import User
from .schemas import (
    ArticlePatch,
    CommentNews,
    CommentView,
    FullArticle,
    Listing,
    Login,
    NewArticle,
    NewComment,
    Profile,
    Session,
    Settings,
    Signup,
    UserPatch,
)
from .state import Conduit

logging.basicConfig(level=logging.INFO, format="%(asctime)s %(process)d %(levelname)s %(message)s")

node = raft.make_default_node(variable="NODE", machines=[Conduit])
node.config_set("raft-read-timeout", "5")  # a read that runs away must not hold up the server
db = node.retrying(timeout=10)[Conduit]  # its calls outlast a failover, and take effect once
api = APIRouter(prefix="/api")

Embedded = Body(embed=True)  # the API wraps each object, as in {"user": {...}}
Limit = Annotated[int, Query(ge=1, le=100)]
Claps = Annotated[int, Query(ge=1, le=50)]
Offset = Annotated[int, Query(ge=0)]


def session_of(user: User) -> Session:
    return Session(
        email=user.email,
        username=user.username,
        bio=user.bio,
        image=user.image,
        token=token_of(user.id),
    )


# Users


@api.post("/users", status_code=201)
async def register(user: Annotated[Signup, Embedded]) -> dict[str, Session]:
    password_hash = await hash_password(user.password)
    return {"user": session_of(await db.register(user.username, user.email, password_hash))}


@api.post("/users/login")
async def login(user: Annotated[Login, Embedded]) -> dict[str, Session]:
    known = await db.find_user(user.email)
    if known is None or not await check_password(user.password, known.password_hash):
        raise HTTPException(401)
    return {"user": session_of(known)}


@api.get("/user")
async def current_user(me: Me) -> dict[str, Session]:
    return {"user": session_of(await db.user(me))}


@api.put("/user")
async def update_user(me: Me, user: Annotated[Settings, Embedded]) -> dict[str, Session]:
    # The arguments of a write go into the Raft log, so the password itself stays here.
    patch = UserPatch(**user.model_dump(exclude={"password"}, exclude_unset=True))
    password_hash = await hash_password(user.password) if user.password else None
    return {"user": session_of(await db.update_user(me, patch, password_hash))}


@api.delete("/user", status_code=204)
async def delete_user(me: Me) -> None:
    await db.delete_user(me)
    await db.until_deleted(me)


@api.get("/profiles/{username}")
async def profile(me: Visitor, username: str) -> dict[str, Profile]:
    return {"profile": await db.profile(me, username)}


@api.post("/profiles/{username}/follow")
async def follow(me: Me, username: str) -> dict[str, Profile]:
    return {"profile": await db.follow(me, username)}


@api.delete("/profiles/{username}/follow")
async def unfollow(me: Me, username: str) -> dict[str, Profile]:
    return {"profile": await db.unfollow(me, username)}


# Articles


@api.get("/articles")
async def listing(
    me: Visitor,
    tag: str | None = None,
    author: str | None = None,
    favorited: str | None = None,
    limit: Limit = 20,
    offset: Offset = 0,
) -> Listing:
    return await db.listing(me, tag, author, favorited, limit, offset)


@api.get("/articles/feed")
async def feed(me: Me, limit: Limit = 20, offset: Offset = 0) -> Listing:
    return await db.feed(me, limit, offset)


@api.post("/articles", status_code=201)
async def publish(me: Me, article: Annotated[NewArticle, Embedded]) -> dict[str, FullArticle]:
    return {"article": await db.publish(me, article)}


@api.get("/articles/{slug}")
async def show(me: Visitor, slug: str) -> dict[str, FullArticle]:
    return {"article": await db.article(me, slug)}


@api.put("/articles/{slug}")
async def edit(
    me: Me, slug: str, article: Annotated[ArticlePatch, Embedded]
) -> dict[str, FullArticle]:
    return {"article": await db.edit(me, slug, article)}


@api.delete("/articles/{slug}", status_code=204)
async def remove(me: Me, slug: str) -> None:
    await db.remove(me, slug)


@api.post("/articles/{slug}/favorite")
async def favorite(me: Me, slug: str, claps: Claps = 1) -> dict[str, FullArticle]:
    return {"article": await db.favorite(me, slug, claps)}


@api.delete("/articles/{slug}/favorite")
async def unfavorite(me: Me, slug: str) -> dict[str, FullArticle]:
    return {"article": await db.unfavorite(me, slug)}


@api.get("/tags")
async def tags() -> dict[str, list[str]]:
    return {"tags": await db.tags()}


# Comments


@api.post("/articles/{slug}/comments")
async def add_comment(
    me: Me, slug: str, comment: Annotated[NewComment, Embedded]
) -> dict[str, CommentView]:
    return {"comment": await db.add_comment(me, slug, comment.body)}


@api.get("/articles/{slug}/comments")
async def comments(me: Visitor, slug: str) -> dict[str, list[CommentView]]:
    return {"comments": await db.comments_of(me, slug)}


@api.get("/articles/{slug}/comments/live", response_class=EventSourceResponse)
async def live_comments(
    me: Visitor,
    article_id: Annotated[int, Depends(db.article_id)],
    last_event_id: Annotated[str | None, Header()] = None,
) -> AsyncIterator[ServerSentEvent]:
    """Server-sent events with an article's comments, and then with those that come and go."""
    changes = node.changes(Conduit, since=last_event_id)
    async for change in changes.of(lambda state: state.comments_by_article[article_id]):
        views = await db.comments_among(me, [*change.items])
        news = CommentNews(comments=views, removed=change.gone, is_whole=change.is_whole)
        yield ServerSentEvent(raw_data=news.model_dump_json(by_alias=True), id=str(change.position))


@api.delete("/articles/{slug}/comments/{id}", status_code=204)
async def remove_comment(me: Me, slug: str, id: int) -> None:
    await db.remove_comment(me, id)


app = FastAPI(lifespan=node.lifespan)
app.include_router(api)


def answer_with(status: int, kind: type[Exception]) -> None:
    """Turn one class of errors into an HTTP status."""

    async def refuse(request: Request, error: Exception) -> JSONResponse:
        return JSONResponse({"errors": {"body": [str(error)]}}, status)

    app.add_exception_handler(kind, refuse)


answer_with(403, Forbidden)
answer_with(404, NotFound)
answer_with(422, Duplicate)
answer_with(503, Unavailable)
