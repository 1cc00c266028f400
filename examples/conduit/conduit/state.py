"""The replicated state, and the commands that read and change it.

`me` is the id of the user who sends the request, or None for a visitor.
"""

import re
from collections import Counter
from uuid import uuid4

import msgspec

from pyraft_fast import Index, Machine, Timers, read, write

from .errors import Forbidden, NotFound
from .records import RECORDS, Article, Comment, Favorite, Follow, User
from .schemas import (
    ArticlePatch,
    CommentView,
    FullArticle,
    Listing,
    NewArticle,
    Preview,
    Profile,
    UserPatch,
)

STEP_ITEMS = 200  # that a large job changes in one write, before other writes get their turn


def slugify(title: str) -> str:
    words = re.sub(r"\W+", "-", title.lower()).strip("-")
    return f"{words}-{uuid4().hex[:8]}"


def newest_first(articles: list[Article]) -> list[Article]:
    return sorted(articles, key=lambda article: article.created_at, reverse=True)


class Conduit(Machine):
    last_ids: Counter[str]
    timers: Timers[Conduit]

    users: dict[int, User]
    user_by_name: Index[User] = Index("users", "username", unique=True)
    user_by_email: Index[User] = Index("users", "folded_email", unique=True)

    follows: dict[tuple[int, int], Follow]  # by follower and followed user
    follows_by_follower: Index[Follow] = Index("follows", "follower_id")
    follows_by_followed: Index[Follow] = Index("follows", "followed_id")

    articles: dict[int, Article]
    by_slug: Index[Article] = Index("articles", "slug", unique=True)
    by_date: Index[Article] = Index("articles", "created_at")
    by_author: Index[Article] = Index("articles", "author_id", "created_at")
    by_tag: Index[Article] = Index("articles", "tags", "created_at")
    tag_counts: Counter[str]

    favorites: dict[tuple[int, int], Favorite]  # by user and article
    favorites_by_user: Index[Favorite] = Index("favorites", "user_id")
    favorites_by_article: Index[Favorite] = Index("favorites", "article_id", sums="claps")

    comments: dict[int, Comment]
    comments_by_article: Index[Comment] = Index("comments", "article_id")
    comments_by_author: Index[Comment] = Index("comments", "author_id")

    def _next_id(self, table: str) -> int:
        self.last_ids[table] += 1
        return self.last_ids[table]

    # Users

    @write
    def register(self, username: str, email: str, password_hash: str) -> User:
        """Adds a user. The unique indexes refuse a name or an address that is taken."""
        user = User(self._next_id("users"), username, email, password_hash)
        self.users[user.id] = user
        return user

    @read
    def user(self, id: int) -> User:
        if id not in self.users:
            raise NotFound("user")
        return self.users[id]

    @read
    def find_user(self, email: str) -> User | None:
        return self.user_by_email.get(email.casefold())

    @write
    def update_user(self, me: int, patch: UserPatch, password_hash: str | None = None) -> User:
        user = self.user(me)
        for name, value in patch.model_dump(exclude_unset=True).items():
            setattr(user, name, value)
        if password_hash:
            user.password_hash = password_hash
        return user

    @read
    def profile(self, me: int | None, username: str) -> Profile:
        return self._profile(self._user_named(username), me)

    @write
    def follow(self, me: int, username: str) -> Profile:
        other = self._user_named(username)
        self.follows[me, other.id] = Follow(self.user(me).id, other.id)
        return self._profile(other, me)

    @write
    def unfollow(self, me: int, username: str) -> Profile:
        other = self._user_named(username)
        self.follows.pop((me, other.id), None)
        return self._profile(other, me)

    def _user_named(self, username: str) -> User:
        user = self.user_by_name.get(username)
        if user is None:
            raise NotFound("profile")
        return user

    def _profile(self, user: User, me: int | None) -> Profile:
        following = (me, user.id) in self.follows
        return Profile(username=user.username, bio=user.bio, image=user.image, following=following)

    # Articles

    @write
    def publish(self, me: int, new: NewArticle) -> FullArticle:
        article = Article(
            id=self._next_id("articles"),
            slug=slugify(new.title),
            title=new.title,
            description=new.description,
            tags=sorted(set(new.tag_list)),
            author_id=self.user(me).id,
            created_at=self.now,
            updated_at=self.now,
            body=new.body,
        )
        self.articles[article.id] = article
        self.tag_counts.update(article.tags)
        return self._full(article, me)

    @read
    def article(self, me: int | None, slug: str) -> FullArticle:
        return self._full(self._article(slug), me)

    @write
    def edit(self, me: int, slug: str, patch: ArticlePatch) -> FullArticle:
        article = self._own_article(slug, me)
        if patch.title and patch.title != article.title:
            article.title = patch.title
            article.slug = slugify(patch.title)
        if patch.description:
            article.description = patch.description
        if patch.body:
            article.body = patch.body
        article.updated_at = self.now
        return self._full(article, me)

    @write(grows=False)
    def remove(self, me: int, slug: str) -> None:
        self._remove(self._own_article(slug, me))

    @write
    def favorite(self, me: int, slug: str, claps: int = 1) -> FullArticle:
        article = self._article(slug)
        self.favorites[me, article.id] = Favorite(self.user(me).id, article.id, claps)
        return self._full(article, me)

    @write
    def unfavorite(self, me: int, slug: str) -> FullArticle:
        article = self._article(slug)
        self.favorites.pop((me, article.id), None)
        return self._full(article, me)

    def _article(self, slug: str) -> Article:
        article = self.by_slug.get(slug)
        if article is None:
            raise NotFound("article")
        return article

    def _own_article(self, slug: str, me: int) -> Article:
        article = self._article(slug)
        if article.author_id != me:
            raise Forbidden("article")
        return article

    def _remove(self, article: Article) -> int:
        """Delete an article with all that refers to it, and return how many items that were."""
        favorites = self.favorites_by_article[article.id].keys()
        comments = self.comments_by_article[article.id].keys()
        for pair in favorites:
            del self.favorites[pair]
        for id in comments:
            del self.comments[id]
        self.tag_counts.subtract(article.tags)
        del self.articles[article.id]
        return 1 + len(favorites) + len(comments)

    def _preview(self, article: Article, me: int | None) -> Preview:
        return Preview(
            slug=article.slug,
            title=article.title,
            description=article.description,
            tag_list=article.tags,
            created_at=article.created_at,
            updated_at=article.updated_at,
            favorited=(me, article.id) in self.favorites,
            favorites_count=self.favorites_by_article[article.id].count(),
            claps=self.favorites_by_article[article.id].sum("claps"),
            author=self._profile(self.users[article.author_id], me),
        )

    def _full(self, article: Article, me: int | None) -> FullArticle:
        return FullArticle(**dict(self._preview(article, me)), body=article.body)

    # Lists of articles

    @read
    def listing(
        self,
        me: int | None,
        tag: str | None = None,
        author: str | None = None,
        favorited: str | None = None,
        limit: int = 20,
        offset: int = 0,
    ) -> Listing:
        """The newest articles that pass all the given filters."""
        try:
            writer = self._user_named(author) if author else None
            fan = self._user_named(favorited) if favorited else None
        except NotFound:
            return self._listing([], 0, me)

        # If no index covers the filters, start from the articles of one user, which are few.
        if fan:
            favorites = self.favorites_by_user[fan.id].values()
            articles = [self.articles[favorite.article_id] for favorite in favorites]
        elif writer and tag:
            articles = self.by_author[writer.id].values()
        else:
            index = self._index_for(writer, tag)
            page = index.values(offset=offset, limit=limit, reverse=True)
            return self._listing(page, index.count(), me)

        if writer:
            articles = [article for article in articles if article.author_id == writer.id]
        if tag:
            articles = [article for article in articles if tag in article.tags]
        return self._listing(newest_first(articles)[offset : offset + limit], len(articles), me)

    @read
    def feed(self, me: int, limit: int = 20, offset: int = 0) -> Listing:
        """The newest articles of the authors whom the user follows."""
        articles: list[Article] = []
        count = 0
        for follow in self.follows_by_follower[me].values():
            written = self.by_author[follow.followed_id]
            articles += written.values(limit=offset + limit, reverse=True)
            count += written.count()
        return self._listing(newest_first(articles)[offset : offset + limit], count, me)

    @read
    def tags(self) -> list[str]:
        return [tag for tag, count in self.tag_counts.most_common(20) if count > 0]

    def _index_for(self, writer: User | None, tag: str | None) -> Index[Article]:
        if writer:
            return self.by_author[writer.id]
        if tag:
            return self.by_tag[tag]
        return self.by_date

    def _listing(self, page: list[Article], count: int, me: int | None) -> Listing:
        previews = [self._preview(article, me) for article in page]
        return Listing(articles=previews, articles_count=count)

    # Comments

    @write
    def add_comment(self, me: int, slug: str, body: str) -> CommentView:
        article = self._article(slug)
        comment = Comment(self._next_id("comments"), article.id, self.user(me).id, body, self.now)
        self.comments[comment.id] = comment
        return self._comment_view(comment, me)

    @read
    def comments_of(self, me: int | None, slug: str) -> list[CommentView]:
        comments = self.comments_by_article[self._article(slug).id].values()
        return [self._comment_view(comment, me) for comment in comments]

    @read
    def article_id(self, slug: str) -> int:
        return self._article(slug).id

    @read
    def comments_among(self, me: int | None, ids: list[int]) -> list[CommentView]:
        return [self._comment_view(self.comments[id], me) for id in ids if id in self.comments]

    @write(grows=False)
    def remove_comment(self, me: int, id: int) -> None:
        if id not in self.comments:
            raise NotFound("comment")
        if self.comments[id].author_id != me:
            raise Forbidden("comment")
        del self.comments[id]

    def _comment_view(self, comment: Comment, me: int | None) -> CommentView:
        return CommentView(
            id=comment.id,
            body=comment.body,
            created_at=comment.created_at,
            updated_at=comment.created_at,
            author=self._profile(self.users[comment.author_id], me),
        )

    # Deleting a user, who may have written thousands of articles

    @write(grows=False)
    def delete_user(self, me: int) -> None:
        """Deletes a part of the user's data, and sets a timer for the rest.

        The user goes last, so nothing ever refers to a user who is gone.
        """
        self.user(me)
        if self._delete_some(me):
            self.timers.after(0, key=f"delete {me}").delete_user(me)
        else:
            del self.users[me]
            self.timers.cancel(f"delete {me}")  # a repeated request may have finished the job

    @read(waits=True)
    def until_deleted(self, me: int) -> None:
        if me in self.users:
            self.wait()

    def _delete_some(self, me: int) -> bool:
        """Delete about STEP_ITEMS of a user's items, and return whether there may be more."""
        left = STEP_ITEMS
        while left > 0 and (article := self.by_author[me].get()):
            left -= self._remove(article)
        for table, index in (
            (self.comments, self.comments_by_author),
            (self.favorites, self.favorites_by_user),
            (self.follows, self.follows_by_follower),
            (self.follows, self.follows_by_followed),
        ):
            for key in index[me].keys(limit=max(left, 0)):
                del table[key]
                left -= 1
        return left <= 0

    # Importing; see load.py

    @write
    def load(self, table: str, lines: bytes) -> None:
        """Stores a batch of JSON lines. A batch that is sent twice does no harm."""
        rows = msgspec.json.Decoder(RECORDS[table]).decode_lines(lines)
        for row in rows:
            match row:
                case User():
                    self.users[row.id] = row
                case Follow():
                    self.follows[row.follower_id, row.followed_id] = row
                case Article() if row.id not in self.articles:
                    self.articles[row.id] = row
                    self.tag_counts.update(row.tags)
                case Favorite():
                    self.favorites[row.user_id, row.article_id] = row
                case Comment():
                    self.comments[row.id] = row
        if table in ("users", "articles", "comments"):  # new items get higher ids
            self.last_ids[table] = max([self.last_ids[table], *(row.id for row in rows)])
