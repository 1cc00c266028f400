"""The stored records. They refer to each other by id, like the rows of tables."""

from dataclasses import dataclass
from datetime import datetime


@dataclass
class User:
    id: int
    username: str
    email: str
    password_hash: str
    bio: str | None = None
    image: str | None = None

    @property
    def folded_email(self) -> str:
        return self.email.casefold()


@dataclass
class Follow:
    follower_id: int
    followed_id: int


@dataclass
class Article:
    id: int
    slug: str
    title: str
    description: str
    tags: list[str]
    author_id: int
    created_at: datetime
    updated_at: datetime
    body: str


@dataclass
class Favorite:
    user_id: int
    article_id: int
    claps: int = 1


@dataclass
class Comment:
    id: int
    article_id: int
    author_id: int
    body: str
    created_at: datetime


# In the order of an import: rows come after those that they refer to.
RECORDS: dict[str, type] = {
    "users": User,
    "follows": Follow,
    "articles": Article,
    "favorites": Favorite,
    "comments": Comment,
}
