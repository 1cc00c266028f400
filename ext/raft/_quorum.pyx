# cython: language_level=3, autotestdict=False
"""Majority arithmetic: which index a majority holds, and whether a vote is decided.

The Raft core decides who votes, and that an entry of an older term is never committed by counting
(thesis section 3.6.2). A majority of n is n // 2 + 1, so any two majorities share a voter.
"""

from pyraft_fast.errors import InvariantError

include "limits.pxi"


cpdef long long commit_index(Numbers matches) except? -1:
    """The highest index that a majority of `matches` (one index per voter) has reached.

    Empties `matches`, ready for the next count. Raises InvariantError for no voters or more than
    MEMBERS_MAX. Thesis section 3.5, rule for leaders.
    """
    if matches is None or not 0 < matches.size <= MEMBERS_MAX:
        raise InvariantError(f"invariant broken: a quorum has 1 to {MEMBERS_MAX} voters")
    cdef long long* held = matches.items
    cdef long long index
    cdef Py_ssize_t count = matches.size
    cdef Py_ssize_t at, done

    for done in range(1, count):  # insertion puts them highest first; there are a handful
        index, at = held[done], done
        while at > 0 and held[at - 1] < index:
            held[at] = held[at - 1]
            at -= 1
        held[at] = index

    matches.size = 0
    # A majority of five is three, so 9 7 7 4 2 gives 7. Four need three too, so 9 7 4 2 gives 4.
    return held[count // 2]


def vote_result(long granted, long rejected, long voters, /):
    """1 when a majority granted, -1 when no majority can be had any more, 0 while it is open.

    Raises InvariantError when there are no voters, or more answers than voters.
    """
    if voters < 1 or granted < 0 or rejected < 0 or granted > voters - rejected:
        raise InvariantError(
            "invariant broken: votes of known voters "
            f"({granted} granted, {rejected} rejected, {voters} voters)"
        )
    cdef long majority = voters // 2 + 1
    if granted >= majority:
        return 1
    if rejected > voters - majority:
        return -1
    return 0
