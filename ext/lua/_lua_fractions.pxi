# The text that a command gets for a script's number: the fewest digits that identify it.

cdef extern from "Python.h":
    char* PyOS_double_to_string(
        double number, char style, int precision, int flags, int* kind
    ) except NULL
    void PyMem_Free(void* block)

cdef double UNIQUE_DIGITS_END = 1e15  # no two decimals of 15 digits are the same double


cdef struct Decimal:  # digits * 10**exponent
    long long digits
    int exponent


def shortest_text(double number, /):
    """Format a finite number as Redis does: 0.00001 and 1234.5, but 1.5e-6 and 1e+19."""
    cdef char[INTEGER_CHARS_MAX] space
    cdef char* end = &space[0] + INTEGER_CHARS_MAX
    cdef char* start
    cdef Decimal decimal
    if is_whole(number) and fabs(number) <= INT64_END / 2:
        start = integer_text(<long long> number, end)
        return word_text(start, end - start)
    if not find_short_decimal(fabs(number), &decimal):
        find_decimal(fabs(number), &decimal)
    while decimal.digits % 10 == 0:
        decimal.digits //= 10
        decimal.exponent += 1
    start = integer_text(decimal.digits, end)
    return decimal_text(number < 0, start, <int> (end - start), decimal.exponent)


@cython.cdivision(True)
cdef bint find_short_decimal(double number, Decimal* decimal) noexcept:
    """The quick way, for numbers such as prices and times."""
    cdef double digits, scale = 1
    cdef int places
    for places in range(1, 23):  # higher powers of ten are not exact
        scale *= 10
        digits = floor(number * scale + 0.5)
        if digits >= UNIQUE_DIGITS_END:
            break
        if digits / scale == number:
            decimal[0] = Decimal(<long long> digits, -places)
            return True
    return False


cdef int find_decimal(double number, Decimal* decimal) except -1:
    """Take the digits of Python's `repr`."""
    cdef char* text = PyOS_double_to_string(number, c"r", 0, 0, NULL)
    cdef char* at = text
    cdef bint is_fraction = False
    decimal[0] = Decimal(0, 0)
    while at[0] and at[0] != c"e":
        if at[0] == c".":
            is_fraction = True
        else:
            decimal.digits = 10 * decimal.digits + (at[0] - c"0")
            if is_fraction:
                decimal.exponent -= 1
        at += 1
    if at[0]:
        decimal.exponent += atoi(at + 1)
    PyMem_Free(text)
    return 0


cdef str decimal_text(bint is_negative, const char* digits, int count, int exponent):
    cdef char[40] text  # the longest has a sign, 17 digits and 7 more letters
    cdef int power = count + exponent - 1  # of the first digit
    cdef bint is_plain = -7 < exponent < 8 or -4 < power < 4
    cdef int point = power + 1 if is_plain else 1  # it comes before this digit
    cdef int place, size = 0
    if is_negative:
        text[0] = c"-"
        size = 1
    for place in range(min(0, point - 1), max(count, point)):
        if place == point:
            text[size] = c"."
            size += 1
        text[size] = digits[place] if 0 <= place < count else c"0"
        size += 1
    if not is_plain:
        size += snprintf(&text[size], sizeof(text) - size, b"e%+d", power)
    return word_text(text, size)
