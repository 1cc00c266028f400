/* Looks at msgpack without decoding it. */
#ifndef PYRAFT_FAST_MSGPACK_BYTES_H
#define PYRAFT_FAST_MSGPACK_BYTES_H

#include <Python.h>

#include "entry_bytes.h"

/* Half of the depth that the log takes, which leaves room for the lists around an argument. */
#define ARGUMENT_DEPTH_MAX 16

/* For the leads 0xC0 to 0xDF: the bytes of the length that follows, and those of fixed size. */
static const unsigned char LENGTH_BYTES[32] = {
    0, 0, 0, 0, 1, 2, 4, 1, 2, 4, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 4, 2, 4, 2, 4,
};
static const unsigned char FIXED_BYTES[32] = {
    0, 0, 0, 0, 0, 0, 0, 1, 1, 1, 4, 8, 1, 2, 4, 8, 1, 2, 4, 8, 2, 3, 5, 9, 17, 0, 0, 0, 0, 0, 0, 0,
};

/* The position after the value that begins at `start`, or -1 if it is cut short. */
static inline Py_ssize_t end_of_value(const unsigned char *data, Py_ssize_t start, Py_ssize_t size)
{
    int64_t at = start;
    for (int64_t owed = 1; owed > 0; owed--) {
        if (owed > size - at) /* each value takes a byte at least */
            return -1;
        int lead = data[at++];
        if (lead < 0x80 || lead >= 0xE0)
            continue;
        if (lead < 0xA0) {
            owed += (lead & 0x0F) * (lead < 0x90 ? 2 : 1);
        } else if (lead < 0xC0) {
            at += lead & 0x1F;
        } else {
            int width = LENGTH_BYTES[lead - 0xC0];
            if (width > size - at)
                return -1;
            int64_t length = (int64_t)get_be(data + at, width);
            at += width + FIXED_BYTES[lead - 0xC0];
            if (lead < 0xDC)
                at += length;
            else
                owed += length * (lead < 0xDE ? 1 : 2);
        }
    }
    return at <= size ? (Py_ssize_t)at : -1;
}

static inline int is_ascii(const unsigned char *data, Py_ssize_t size)
{
    uint64_t bits = 0;
    if (size < 8) {
        for (Py_ssize_t at = 0; at < size; at++)
            bits |= data[at];
    } else {
        bits = get_le(data + size - 8, 8);
        for (Py_ssize_t at = 0; at < size - 8; at += 8)
            bits |= get_le(data + at, 8);
    }
    return !(bits & 0x8080808080808080u);
}

/* Whether bytes are UTF-8 without surrogates, which callers and the log write differently. */
static inline int is_whole_text(const unsigned char *data, Py_ssize_t size)
{
    if (is_ascii(data, size))
        return 1;
    PyObject *text = PyUnicode_DecodeUTF8((const char *)data, size, NULL);
    if (text == NULL) {
        PyErr_Clear();
        return 0;
    }
    Py_DECREF(text);
    return 1;
}

static inline int is_text_lead(int lead)
{
    return (lead & 0xE0) == 0xA0 || (0xD9 <= lead && lead <= 0xDB);
}

/* The log's dicts have texts, bytes and integers as keys. */
static inline int is_key_lead(int lead)
{
    int is_integer = lead < 0x80 || lead >= 0xE0 || (0xCC <= lead && lead <= 0xD3);
    return is_text_lead(lead) || is_integer || (0xC4 <= lead && lead <= 0xC6);
}

/* Like `end_of_value`, but also -1 for a value that the log cannot hold, or for one with more than
 * `depth` levels of containers. */
static Py_ssize_t end_of_loggable(const unsigned char *data, Py_ssize_t at, Py_ssize_t size, int depth)
{
    if (at >= size)
        return -1;
    int lead = data[at];
    int width = (lead & 0xE0) == 0xC0 ? LENGTH_BYTES[lead - 0xC0] : 0;
    int is_map = (lead & 0xF0) == 0x80 || lead == 0xDE || lead == 0xDF;
    int is_array = (lead & 0xF0) == 0x90 || lead == 0xDC || lead == 0xDD;
    Py_ssize_t body = at + 1 + width;
    if (!is_map && !is_array) {
        Py_ssize_t end = end_of_value(data, at, size);
        if (end >= 0 && is_text_lead(lead))
            return is_whole_text(data + body, end - body) ? end : -1;
        int is_constant = lead == 0xC0 || lead == 0xC2 || lead == 0xC3;
        return is_key_lead(lead) || is_constant || lead == 0xCB ? end : -1;
    }
    if (depth == 0 || body > size)
        return -1;
    uint64_t count = (width ? get_be(data + at + 1, width) : lead & 0x0F) * (is_map ? 2 : 1);
    at = body;
    for (uint64_t number = 0; number < count && at >= 0; number++) {
        if (is_map && number % 2 == 0 && (at >= size || !is_key_lead(data[at])))
            return -1;
        at = end_of_loggable(data, at, size, depth - 1);
    }
    return at;
}

/* The same for a call's argument that can stay packed, which only a container does. */
static inline Py_ssize_t end_of_argument(const unsigned char *data, Py_ssize_t at, Py_ssize_t size)
{
    int is_container = at < size && ((data[at] & 0xE0) == 0x80 || (data[at] & 0xFC) == 0xDC);
    return is_container ? end_of_loggable(data, at, size, ARGUMENT_DEPTH_MAX) : -1;
}

static inline Py_ssize_t skip_digits(const unsigned char **at)
{
    const unsigned char *start = *at;
    while ('0' <= **at && **at <= '9')
        ++*at;
    return *at - start;
}

/* Matches -?([0-9]+(\.[0-9]+)?(E[+-][0-9]{1,9})?|Infinity). A zero byte must follow the text. */
static inline int is_decimal_text(const unsigned char *text, Py_ssize_t size)
{
    const unsigned char *end = text + size, *at = text + (text[0] == '-');
    if (!skip_digits(&at))
        return end - at == 8 && !memcmp(at, "Infinity", 8);
    if (at[0] == '.') {
        at += 1;
        if (!skip_digits(&at))
            return 0;
    }
    if (at[0] == 'E' && (at[1] == '+' || at[1] == '-')) {
        at += 2;
        Py_ssize_t digits = skip_digits(&at);
        if (digits < 1 || digits > 9)
            return 0;
    }
    return at == end;
}

#endif
