/* Converts UTF-8 like Python's "surrogateescape", where each invalid byte is a lone surrogate, but
 * several times as fast if there are many such bytes.
 *
 * Binary values (images, compressed or encrypted data) are full of them. A processor cannot predict
 * a branch on a random byte, so the loops take only branches that are rare in such data. Short
 * inputs, and those that start as valid text, are left to Python. */
#ifndef PYRAFT_FAST_ESCAPED_UTF8_H
#define PYRAFT_FAST_ESCAPED_UTF8_H

#include <Python.h>
#include <stdint.h>
#include <string.h>

#include "huge_pages.h"

#define ESCAPED_LEAST 64 /* shorter inputs are left to Python */
#define ESCAPED_PREFIX 256 /* so are those with no invalid byte in this prefix */

static inline int escaped_follows(unsigned char byte) { return (byte & 0xC0) == 0x80; }

/* Whether a multibyte character may start with these two bytes. */
static inline int escaped_may_start(unsigned first, unsigned second) {
    return ((first << 8 | second) & 0xC0C0) == 0xC080;
}

/* The length of the valid multibyte character at `p`, or 0. */
static inline int escaped_length(const unsigned char *p, const unsigned char *end) {
    Py_ssize_t available = end - p;
    unsigned char first = p[0];
    if (first < 0xC2 || first > 0xF4 || available < 2 || !escaped_follows(p[1])) return 0;
    if (first < 0xE0) return 2;
    if (available < 3 || !escaped_follows(p[2])) return 0;
    if (first < 0xF0) {
        if (first == 0xE0 && p[1] < 0xA0) return 0; /* fits into two bytes */
        if (first == 0xED && p[1] > 0x9F) return 0; /* a surrogate */
        return 3;
    }
    if (available < 4 || !escaped_follows(p[3])) return 0;
    if (first == 0xF0 && p[1] < 0x90) return 0; /* fits into three bytes */
    if (first == 0xF4 && p[1] > 0x8F) return 0; /* beyond Unicode */
    return 4;
}

/* Whether a prefix has an invalid byte. A character that is cut off at the end counts. */
static inline int escaped_is_any(const unsigned char *p, const unsigned char *end) {
    while (p < end) {
        int length = *p < 0x80 ? 1 : escaped_length(p, end);
        if (length == 0) return 1;
        p += length;
    }
    return 0;
}

static inline int escaped_has_four(const unsigned char *p, const unsigned char *end) {
    for (; end - p >= 4; p++) {
        uint32_t bytes = (uint32_t)p[0] << 24 | p[1] << 16 | p[2] << 8 | p[3];
        if ((bytes & 0xF8C0C0C0u) == 0xF0808080u && escaped_length(p, end) == 4) return 1;
    }
    return 0;
}

/* Decode `p` to `end` into `out`, and return the number of characters. `kind` is a compile-time
 * constant. `all` receives the bitwise OR of all characters. */
static inline Py_ssize_t escaped_fill(
    int kind, void *out, const unsigned char *p, const unsigned char *end, Py_UCS4 *all
) {
    Py_ssize_t at = 0;
    Py_UCS4 bits = 0;
    while (p < end) {
        Py_UCS4 byte = *p;
        int length = p + 1 < end && escaped_may_start(byte, p[1]) ? escaped_length(p, end) : 0;
        if (length == 0) { /* itself, or its escape */
            byte |= (byte >> 7) * 0xDC00u;
            bits |= byte;
            PyUnicode_WRITE(kind, out, at, byte);
            p++;
        } else {
            Py_UCS4 value;
            if (length == 2)
                value = (byte & 0x1F) << 6 | (p[1] & 0x3Fu);
            else if (length == 3)
                value = (byte & 0x0F) << 12 | (p[1] & 0x3Fu) << 6 | (p[2] & 0x3Fu);
            else
                value = (byte & 0x07) << 18 | (p[1] & 0x3Fu) << 12 | (p[2] & 0x3Fu) << 6 |
                        (p[3] & 0x3Fu);
            bits |= value;
            PyUnicode_WRITE(kind, out, at, value);
            p += length;
        }
        at++;
    }
    *all = bits;
    return at;
}

/* Whether a str survives encoding and decoding. It does not if it has a surrogate that stands for
 * no byte, or escaped bytes that would merge into one character, as U+DCC3 U+DCA9 would. */
static inline int escaped_round_trips(PyObject *text) {
    Py_ssize_t size = PyUnicode_GET_LENGTH(text);
    const void *data = PyUnicode_DATA(text);
    int kind = PyUnicode_KIND(text);
    unsigned char bytes[4] = {0, 0, 0, 0}; /* those escaped from `at` on; 0 for a character */
    for (Py_ssize_t at = size - 1; at >= 0; at--) {
        Py_UCS4 one = PyUnicode_READ(kind, data, at);
        int is_byte = one - 0xDC80u < 0x80u;
        if ((one - 0xD800u < 0x800u) != is_byte) return 0;
        bytes[3] = bytes[2], bytes[2] = bytes[1], bytes[1] = bytes[0];
        bytes[0] = (unsigned char)(one * is_byte);
        if (escaped_may_start(bytes[0], bytes[1]) && escaped_length(bytes, bytes + 4)) return 0;
    }
    return 1;
}

/* The same answer, but quickly for the usual str, which has no surrogate at all. */
static inline int escaped_survives(PyObject *text) {
    Py_ssize_t size = PyUnicode_GET_LENGTH(text);
    const void *data = PyUnicode_DATA(text);
    int kind = PyUnicode_KIND(text), has_surrogate = 0;
    if (kind == PyUnicode_1BYTE_KIND) return 1;
    for (Py_ssize_t at = 0; at < size; at++) /* the mask matches U+D800 to U+DFFF */
        has_surrogate |= (PyUnicode_READ(kind, data, at) & 0xFFFFF800u) == 0xD800;
    return !has_surrogate || escaped_round_trips(text);
}

/* The str of some bytes, or NULL with an error set. */
static inline PyObject *escaped_decode(const char *data, Py_ssize_t size) {
    const unsigned char *p = (const unsigned char *)data, *end = p + size;
    PyObject *text;
    Py_ssize_t length;
    Py_UCS4 all;
    int has_four;
    if (size < ESCAPED_LEAST || !escaped_is_any(p, p + Py_MIN(size, ESCAPED_PREFIX)))
        return PyUnicode_DecodeUTF8(data, size, "surrogateescape");
    has_four = escaped_has_four(p, end);
    text = PyUnicode_New(size, has_four ? 0x10FFFF : 0xFFFF);
    if (text == NULL) return NULL;
    use_huge_pages(text, (size_t)size * (has_four ? 4 : 2));
    length = has_four ? escaped_fill(PyUnicode_4BYTE_KIND, PyUnicode_DATA(text), p, end, &all)
                      : escaped_fill(PyUnicode_2BYTE_KIND, PyUnicode_DATA(text), p, end, &all);
    if (all < 0x100) { /* no escapes after all, and a str must use its narrowest form */
        Py_DECREF(text);
        return PyUnicode_DecodeUTF8(data, size, "surrogateescape");
    }
    if (length < size && PyUnicode_Resize(&text, length) < 0) {
        Py_XDECREF(text);
        return NULL;
    }
    return text;
}

/* Whether a str is long enough, and has an escaped byte in its prefix. */
static inline int escaped_is_binary(PyObject *text) {
    Py_ssize_t length = PyUnicode_GET_LENGTH(text);
    const void *data = PyUnicode_DATA(text);
    int kind = PyUnicode_KIND(text);
    if (kind == PyUnicode_1BYTE_KIND || length < ESCAPED_LEAST) return 0;
    for (Py_ssize_t at = 0; at < Py_MIN(length, ESCAPED_PREFIX); at++)
        if (PyUnicode_READ(kind, data, at) - 0xDC80u < 0x80u) return 1;
    return 0;
}

/* Encode a str into `out`. Returns the end, or NULL for a surrogate that stands for no byte. */
static inline char *escaped_write(PyObject *text, char *out) {
    Py_ssize_t length = PyUnicode_GET_LENGTH(text);
    const void *data = PyUnicode_DATA(text);
    int kind = PyUnicode_KIND(text);
    for (Py_ssize_t at = 0; at < length; at++) {
        Py_UCS4 one = PyUnicode_READ(kind, data, at);
        if (one >> 8 == (one >> 7 & 1) * 0xDCu) { /* ASCII, or an escaped byte */
            *out++ = (char)one;
            continue;
        }
        if (one < 0x800) {
            *out++ = (char)(0xC0 | one >> 6);
        } else if (one < 0x10000) {
            if (one - 0xD800u < 0x800u) return NULL;
            *out++ = (char)(0xE0 | one >> 12);
            *out++ = (char)(0x80 | (one >> 6 & 0x3F));
        } else {
            *out++ = (char)(0xF0 | one >> 18);
            *out++ = (char)(0x80 | (one >> 12 & 0x3F));
            *out++ = (char)(0x80 | (one >> 6 & 0x3F));
        }
        *out++ = (char)(0x80 | (one & 0x3F));
    }
    return out;
}

/* The bytes of a str, or NULL with Python's own error set. */
static inline PyObject *escaped_encode(PyObject *text) {
    if (PyUnicode_Check(text) && escaped_is_binary(text)) {
        int char_bytes_max = PyUnicode_KIND(text) == PyUnicode_2BYTE_KIND ? 3 : 4;
        Py_ssize_t size_max = PyUnicode_GET_LENGTH(text) * char_bytes_max;
        PyObject *data = PyBytes_FromStringAndSize(NULL, size_max);
        char *end;
        if (data == NULL) return NULL;
        end = escaped_write(text, PyBytes_AS_STRING(data));
        if (end != NULL) return _PyBytes_Resize(&data, end - PyBytes_AS_STRING(data)) ? NULL : data;
        Py_DECREF(data);
    }
    return PyUnicode_AsEncodedString(text, "utf-8", "surrogateescape");
}

#endif
