"""Writes made-up data for load.py: one file per table, with one JSON object per line."""

import argparse
import asyncio
import json
import random
from collections.abc import Callable, Iterable
from datetime import UTC, datetime, timedelta
from itertools import accumulate
from pathlib import Path
from typing import Any

from conduit.passwords import hash_password

START = datetime(2022, 1, 1, tzinfo=UTC)
TAGS = 5000

Row = dict[str, Any]


def time_of(id: int) -> str:
    return (START + timedelta(minutes=40 * id)).isoformat()


def popular(count: int, skew: float) -> Callable[[], int]:
    """A function that draws ids up to `count`. As on a real site, a few are drawn very often."""
    ids = range(1, count + 1)
    weights = list(accumulate(1 / id**skew for id in ids))
    return lambda: random.choices(ids, cum_weights=weights)[0]


def make_tables(article_count: int) -> dict[str, Iterable[Row]]:
    user_ids = range(1, max(2, article_count // 10) + 1)
    ids = range(1, article_count + 1)
    some_author = popular(len(user_ids), 0.75)
    some_article = popular(article_count, 0.6)
    some_tag = popular(TAGS, 1)
    words = ["".join(random.choices("abcdefghijklmnop", k=2 + n % 8)) for n in range(5000)]
    paragraphs = [" ".join(random.choices(words, k=75)) for _ in range(3000)]
    password_hash = asyncio.run(hash_password("password"))

    def user(id: int) -> Row:
        return {
            "id": id,
            "username": f"user{id}",
            "email": f"user{id}@example.org",
            "password_hash": password_hash,
            "bio": f"bio of {id}",
        }

    def article(id: int) -> Row:
        return {
            "id": id,
            "slug": f"article-{id}",
            "title": f"Title {id}",
            "description": random.choice(paragraphs)[:100],
            "tags": sorted({f"tag{some_tag()}" for _ in range(3)}),
            "author_id": some_author(),
            "created_at": time_of(id),
            "updated_at": time_of(id),
            "body": "\n\n".join(random.choices(paragraphs, k=random.randint(2, 10))),
        }

    def comment(id: int) -> Row:
        return {
            "id": id,
            "article_id": some_article(),
            "author_id": random.choice(user_ids),
            "body": random.choice(paragraphs)[:150],
            "created_at": time_of(id),
        }

    follows = {(random.choice(user_ids), some_author()) for _ in ids}
    follows |= {(user_ids[-1], some_author()) for _ in range(260)}  # one user has a long feed
    favorites = {(random.choice(user_ids), some_article()) for _ in range(3 * article_count)}
    return {
        "users": map(user, user_ids),
        "follows": ({"follower_id": one, "followed_id": other} for one, other in sorted(follows)),
        "articles": map(article, ids),
        "favorites": ({"user_id": fan, "article_id": id} for fan, id in sorted(favorites)),
        "comments": map(comment, ids),
    }


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--articles", type=int, default=50_000)
    args = parser.parse_args()
    random.seed(1)
    args.folder.mkdir(parents=True, exist_ok=True)
    for table, rows in make_tables(args.articles).items():
        with open(args.folder / f"{table}.jsonl", "w") as file:
            for row in rows:
                print(json.dumps(row), file=file)


if __name__ == "__main__":
    main()
