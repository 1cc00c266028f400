# The hot operations at the ends of a long, partly packed list. Included by _elements.pyx.
#
# These are methods of `LongList`; see _store/types/long_lists.py.

cdef object _append = deque.append
cdef object _pop = deque.pop
cdef object _popleft = deque.popleft


@cython.final
cdef class Middle:
    """Everything in a long list before its last elements, which are in the deque itself."""

    cdef public object front  # the first elements, in a deque
    cdef public object blocks
    cdef public object sizes  # of the blocks
    cdef public Py_ssize_t inner  # elements in front and in all blocks
    cdef readonly Py_ssize_t block_size  # an end that is twice as long gives up a block
    cdef public bint is_even  # all blocks have that size
    cdef public size_t changes  # rises when an index gets another element; see `ListIterator`

    def __cinit__(self):
        self.front, self.blocks, self.sizes = deque(), deque(), deque()
        self.inner, self.is_even = 0, True

    def __init__(self, Py_ssize_t block_size, /):
        self.block_size = block_size


@cython.binding(True)
def long_length(self, /):
    """The number of elements."""
    return (<Middle?> self.middle).inner + deque_length(self)


@cython.binding(True)
def long_push(self, value, /):
    """Append an element; returns how many there are."""
    cdef Middle middle = self.middle
    _append(self, value)
    if deque_length(self) >= 2 * middle.block_size:
        self.pack_last()
    return middle.inner + deque_length(self)


@cython.binding(True)
def long_push_first(self, value, /):
    """Put an element in front; returns how many there are."""
    cdef Middle middle = self.middle
    middle.changes += 1
    middle.front.appendleft(value)
    middle.inner += 1
    if deque_length(middle.front) >= 2 * middle.block_size:
        self.pack_first()
    return middle.inner + deque_length(self)


@cython.binding(True)
def long_popleft(self, /):
    """Remove and return the first element; raises IndexError when there is none."""
    cdef Middle middle = self.middle
    middle.changes += 1
    if not deque_length(middle.front) and not self.open_first():
        return _popleft(self)
    value = middle.front.popleft()
    middle.inner -= 1
    return value


@cython.binding(True)
def long_pop(self, index=-1, /):
    """Remove and return the element at `index`; raises IndexError as a list does."""
    (<Middle?> self.middle).changes += 1
    return _pop(self) if index is _last and deque_length(self) else self.pop_at(index)


cdef object _last = -1  # small ints are singletons
