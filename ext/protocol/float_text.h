/* Formats a double. Integers get all their digits, as in Redis 7.2 and later. Other values get
 * the fewest digits that round-trip: 1734780000000000000, -910454729.69, 0.1, 1e+20, 1.5e-7. */
#ifndef PYRAFT_FAST_FLOAT_TEXT_H
#define PYRAFT_FAST_FLOAT_TEXT_H

#include <Python.h>
#include <math.h>
#include <string.h>

#define FLOAT_TEXT_MAX 32      /* "-1.2345678901234567e-308" has 24 */
#define FLOAT_WHOLE_MAX 0x1p62 /* a whole number up to here is written as one */

/* Write a whole number and return its length. sprintf would take ten times as long. */
static int whole_text(char *out, double value) {
    char digits[FLOAT_TEXT_MAX], *end = digits + FLOAT_TEXT_MAX, *at = end;
    unsigned long long left = (unsigned long long)fabs(value);

    do *--at = (char)('0' + left % 10);
    while (left /= 10);
    if (signbit(value)) *--at = '-';
    memcpy(out, at, (size_t)(end - at));
    return (int)(end - at);
}

/* Write `value` to `out` and return its length, or -1 with MemoryError set. */
static int float_text(char *out, double value) {
    char *shortest, *zero;
    int count;

    if (fabs(value) <= FLOAT_WHOLE_MAX && value == (double)(long long)value)
        return whole_text(out, value);
    shortest = PyOS_double_to_string(value, 'r', 0, 0, NULL);
    if (shortest == NULL) return -1;
    zero = strstr(shortest, "e-0"); /* Python pads the exponent to two digits */
    if (zero) memmove(zero + 2, zero + 3, strlen(zero + 3) + 1);
    count = (int)strlen(shortest);
    memcpy(out, shortest, (size_t)count);
    PyMem_Free(shortest);
    return count;
}

#endif
