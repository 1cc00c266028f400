# Adds up the summands at the ends of entries, exactly. Included by _index.pyx.
#
# A summand is the text of an int or a Decimal. A sum has one *term* for each exponent in use:
#
#     12.50 + 0.25 + 3     ──►     1275 * 10**-2 from two summands, and 3 * 10**0 from one
#
# A longer summand is cut into pieces of nine digits, so 64 bits hold the sum of billions. The count
# tells whether an exponent is still in use once a layer has subtracted some entries. So the result
# has as many places as Python's `sum` would give it, whatever the index has held before.
#
# A node of the tree keeps its sum from the first query that needs it until its next change.

cdef enum:
    DIGITS_MAX = 100  # on either side of the point
    UNSUMMABLE = DIGITS_MAX  # in place of an exponent, for longer summands and for infinity
    PIECE_DIGITS = 9

SUMMAND_DIGITS_MAX = DIGITS_MAX


cdef struct Term:
    int64_t exponent, count, coefficient


cdef struct Terms:  # a node's copy ends with its last term
    Py_ssize_t length
    Term items[2 * DIGITS_MAX + 1]


cdef inline void add_term(Terms *terms, Term term, int sign) noexcept:
    cdef Py_ssize_t at = 0
    while at < terms.length and terms.items[at].exponent != term.exponent:
        at += 1
    if at == terms.length:
        terms.items[at] = Term(term.exponent, 0, 0)
        terms.length += 1
    terms.items[at].count += sign * term.count
    terms.items[at].coefficient += sign * term.coefficient


cdef inline bint is_digit(unsigned char byte) noexcept:
    return c"0" <= byte <= c"9"


cdef void add_summand(Terms *terms, Text entry, int sign) noexcept:
    """Add the summand of an entry, which is like "-12.50" or "1.2E+7"."""
    cdef const unsigned char *end = entry.data + entry.size - 1
    cdef const unsigned char *start = summand_start(end)
    cdef int unit = -1 if start[0] == c"-" else 1
    cdef const unsigned char *at = start + (unit < 0)
    cdef int64_t digits = 0, exponent = 0
    cdef bint is_fraction = False
    while is_digit(at[0]) or at[0] == c".":
        if at[0] == c".":
            is_fraction = True
        else:
            digits += 1
            exponent -= is_fraction
        at += 1
    if digits and at < end:  # a Decimal's exponent has at most 18 digits
        exponent += strtoll(<const char *>at + 1, NULL, 10)
    if not digits or exponent < -DIGITS_MAX or exponent + digits > DIGITS_MAX:
        add_term(terms, Term(UNSUMMABLE, 1, 0), sign)
        return

    cdef int64_t piece = 0
    while digits:
        if is_digit(start[0]):
            piece = 10 * piece + start[0] - c"0"
            digits -= 1
            if digits % PIECE_DIGITS == 0:
                add_term(terms, Term(exponent + digits, 1, unit * piece), sign)
                piece = 0
        start += 1


cdef int add_parts(Terms *terms, Node *node, Py_ssize_t low, Py_ssize_t high, int sign) except -1:
    """Add the entries with the ranks from `low` up to `high`, which may lie outside the node."""
    cdef Reading reading
    cdef Node *child = node.children
    low, high = max(low, 0), min(high, node.count)
    if child == NULL:
        begin_reading(&reading, node, low)
        for _ in range(low, high):
            add_summand(terms, read_next(&reading), sign)
        return 0
    while high > 0:
        if low <= 0 and child.count <= high:
            add_whole(terms, child, sign)
        elif low < child.count:
            add_parts(terms, child, low, high, sign)
        low, high = low - child.count, high - child.count
        child += 1
    return 0


cdef inline int add_whole(Terms *terms, Node *node, int sign) except -1:
    cdef Py_ssize_t at
    if node.terms == NULL:
        keep_terms(node)
    for at in range((<Terms *>node.terms).length):
        add_term(terms, (<Terms *>node.terms).items[at], sign)
    return 0


cdef int keep_terms(Node *node) except -1:
    cdef Terms terms
    terms.length = 0
    add_parts(&terms, node, 0, node.count, 1)
    cdef size_t size = <char *>(terms.items + terms.length) - <char *>&terms
    node.terms = memcpy(resized(NULL, size), &terms, size)
    return 0


@cython.final
cdef class Total:
    """An exact sum of some entries' summands."""

    cdef Terms terms

    def add(self, bytes entry not None, /):
        """Add the summand of one entry."""
        add_summand(&self.terms, text_of(entry), 1)

    def value(self, bint is_decimal, /):
        """The sum as a Decimal or an int, or None if a summand is infinite or too long."""
        cdef int64_t lowest = 0
        cdef Term term
        for term in self.terms.items[: self.terms.length]:
            if term.count:
                if term.exponent == UNSUMMABLE:
                    return None
                lowest = min(lowest, term.exponent)

        coefficient = 0
        for term in self.terms.items[: self.terms.length]:
            if term.count:
                coefficient += term.coefficient * POWERS_OF_TEN[term.exponent - lowest]
        return Decimal(f"{coefficient}E{lowest}") if is_decimal or lowest else coefficient


cdef tuple POWERS_OF_TEN = tuple([pow(<object>10, places) for places in range(2 * DIGITS_MAX)])
