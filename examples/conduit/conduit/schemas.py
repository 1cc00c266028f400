"""The API's requests and answers. Commands use the same classes, so routes only pass them on."""

from datetime import UTC, datetime
from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, PlainSerializer
from pydantic.alias_generators import to_camel


def format_time(time: datetime) -> str:
    """RealWorld's clients expect a fraction, which pydantic leaves out on a whole second."""
    return time.astimezone(UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ")


Timestamp = Annotated[datetime, PlainSerializer(format_time, when_used="json")]


class Schema(BaseModel):
    model_config = ConfigDict(alias_generator=to_camel, populate_by_name=True)


class Login(Schema):
    email: str
    password: str


class Signup(Login):
    username: str


class UserPatch(Schema):
    username: str | None = None
    email: str | None = None
    bio: str | None = None
    image: str | None = None


class Settings(UserPatch):
    password: str | None = None


class Session(Schema):
    email: str
    username: str
    bio: str | None
    image: str | None
    token: str


class Profile(Schema):
    username: str
    bio: str | None
    image: str | None
    following: bool


class NewArticle(Schema):
    title: str = Field(min_length=1, max_length=200)
    description: str
    body: str
    tag_list: list[str] = []


class ArticlePatch(Schema):
    title: str | None = None
    description: str | None = None
    body: str | None = None


class Preview(Schema):
    slug: str
    title: str
    description: str
    tag_list: list[str]
    created_at: Timestamp
    updated_at: Timestamp
    favorited: bool
    favorites_count: int
    claps: int
    author: Profile


class FullArticle(Preview):
    body: str


class Listing(Schema):
    articles: list[Preview]
    articles_count: int


class NewComment(Schema):
    body: str


class CommentView(Schema):
    id: int
    body: str
    created_at: Timestamp
    updated_at: Timestamp
    author: Profile


class CommentNews(Schema):
    """New comments, and the ids of removed ones. With `is_whole`, it has all comments."""

    comments: list[CommentView]
    removed: tuple[int, ...]
    is_whole: bool
