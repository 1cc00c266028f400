"""A node made of plain Python: one dict, and commands that change its values in place."""

from tests.e2e.exact_data.programs import unshared


class Members(set):
    """A Redis set. A loop over it may remove members, and meets all that are left."""

    def __iter__(self):
        return (member for member in list(super().__iter__()) if member in self)

    def copy(self):
        return Members(self)


def as_stored(word):
    return unshared(word) if isinstance(word, (dict, list, tuple)) else str(word)


class PlainNode:
    def __init__(self):
        self.data = {}

    def run(self, handler):
        """Nothing is shared once a handler has returned."""
        answer = handler(self)
        self.data = unshared(self.data)
        return answer

    def call(self, name, *words):
        return unshared(getattr(self, name)(*words))

    def get_handler_func(self, name):
        return lambda node, words: self.call(*words)

    def _drop_if_empty(self, key):
        if not self.data.get(key):
            self.data.pop(key, None)

    def _take(self, key, place, count=None):
        items = self.data.get(key)
        if not items:
            return None
        taken = [items.pop(place) for _ in range(min(count or 1, len(items)))]
        self._drop_if_empty(key)
        return taken if count else taken[0]

    def rpush(self, key, *words):
        self.data.setdefault(key, []).extend(map(as_stored, words))
        return len(self.data[key])

    def lpush(self, key, *words):
        self.data.setdefault(key, [])[:0] = map(as_stored, reversed(words))
        return len(self.data[key])

    def lpop(self, key, count=None):
        return self._take(key, 0, count)

    def rpop(self, key, count=None):
        return self._take(key, -1, count)

    def lmpop(self, key_count, key, end, option, count):
        taken = self._take(key, 0 if end == "left" else -1, count)
        return taken and [key, taken]

    def lmove(self, source, target, source_end, target_end):
        if not self.data.get(source):
            return None
        item = self.data[source].pop(0 if source_end == "left" else -1)
        items = self.data.setdefault(target, [])
        items.insert(0 if target_end == "left" else len(items), item)
        self._drop_if_empty(source)
        return item

    def lrange(self, key, start, last):
        return self.data.get(key, [])[start : last + 1 or None]

    def ltrim(self, key, start, last):
        self.data.get(key, [])[:] = self.lrange(key, start, last)
        self._drop_if_empty(key)
        return True

    def lset(self, key, place, word):
        self.data[key][place] = as_stored(word)
        return True

    def lrem(self, key, count, word):
        items = self.data.get(key, [])
        removed = items.count(word)
        items[:] = [item for item in items if item != word]
        self._drop_if_empty(key)
        return removed

    def linsert(self, key, where, pivot, word):
        if key not in self.data:
            return 0
        if pivot not in self.data[key]:
            return -1
        self.data[key].insert(self.data[key].index(pivot), as_stored(word))
        return len(self.data[key])

    def hset(self, key, field, word):
        is_new = field not in self.data.setdefault(key, {})
        self.data[key][field] = as_stored(word)
        return int(is_new)

    def hget(self, key, field):
        return self.data[key].get(field)

    def hdel(self, key, field):
        was_there = field in self.data[key]
        self.data[key].pop(field, None)
        return int(was_there)

    def hincrby(self, key, field, amount):
        old = self.data[key].get(field, "0")
        self.data[key][field] = type(old)(int(old) + amount)
        return int(old) + amount

    def sadd(self, key, *words):
        self.data.setdefault(key, Members()).update(words)

    def srem(self, key, word):
        self.data[key].remove(word)
        self._drop_if_empty(key)

    def rename(self, old, new):
        self.data[new] = self.data.pop(old)
        return True

    def copy(self, source, target, option):
        self.data[target] = unshared(self.data[source])
        return 1
