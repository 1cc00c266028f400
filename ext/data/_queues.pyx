# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Two queues that compiled modules use without calling into Python.

A list gives up its memory whenever it becomes empty, and a deque's methods are generic calls.
These keep their memory, unless it is more than KEPT_MAX items' worth and they are empty.
"""

cimport cython
from cpython.mem cimport PyMem_Free, PyMem_Realloc
from libc.string cimport memmove

cdef enum:
    KEPT_MAX = 1024


@cython.final
cdef class Numbers:
    """A list of signed 64-bit numbers. Negative places count from the end."""

    def __dealloc__(self):
        PyMem_Free(self.items)

    def __len__(self):
        return self.size

    cpdef append(self, long long number):
        if self.size == self.capacity:
            self.reserve(self.size + self.size // 4 + 8)
        self.items[self.size] = number
        self.size += 1

    cpdef long long at(self, Py_ssize_t place) except? -1:
        return self.items[checked(place, self.size)]

    cpdef put(self, Py_ssize_t place, long long number):
        self.items[checked(place, self.size)] = number

    cpdef drop(self, Py_ssize_t count):
        """Remove the first `count` numbers, or all if there are fewer."""
        count = min(count, self.size)
        if count > 0:
            memmove(self.items, self.items + count, (self.size - count) * sizeof(long long))
            self.keep(self.size - count)

    cpdef keep(self, Py_ssize_t count):
        """Remove all but the first `count` numbers."""
        self.size = max(min(count, self.size), 0)
        if self.capacity > KEPT_MAX and self.size < self.capacity // 4:
            self.reserve(2 * self.size + 8)

    cpdef Py_ssize_t count_up_to(self, long long number) noexcept:
        """How many numbers are at most `number`. They must be in ascending order."""
        cdef Py_ssize_t low = 0, high = self.size, middle
        while low < high:
            middle = (low + high) >> 1
            if self.items[middle] <= number:
                low = middle + 1
            else:
                high = middle
        return low

    cdef int reserve(self, Py_ssize_t capacity) except -1:
        cdef void* items = PyMem_Realloc(self.items, capacity * sizeof(long long))
        if items == NULL:
            raise MemoryError()
        self.items, self.capacity = <long long*> items, capacity
        return 0


@cython.final
cdef class Queue:
    """Objects, first in and first out. Negative places count from the end."""

    def __cinit__(self):
        self.slots = [None] * 4  # a ring whose length is a power of two

    def __len__(self):
        return self.size

    def __iter__(self):
        return iter([self.at(place) for place in range(self.size)])

    cpdef append(self, item):
        if self.size == len(self.slots):
            self.slots, self.start = list(self) + [None] * self.size, 0
        self.slots[(self.start + self.size) & (len(self.slots) - 1)] = item
        self.size += 1

    cpdef at(self, Py_ssize_t place):
        return self.slots[(self.start + checked(place, self.size)) & (len(self.slots) - 1)]

    cpdef popleft(self):
        item = self.at(0)
        self.slots[self.start] = None
        self.start = (self.start + 1) & (len(self.slots) - 1)
        self.size -= 1
        if not self.size:
            self.start = 0  # the same few slots stay in the cache
            if len(self.slots) > KEPT_MAX:
                self.clear()
        return item

    cpdef clear(self):
        self.slots, self.start, self.size = [None] * 4, 0, 0


cdef inline Py_ssize_t checked(Py_ssize_t place, Py_ssize_t size) except -1:
    if not -size <= place < size:
        raise IndexError(f"no item {place} among {size}")
    return place + size if place < 0 else place
