/* The words of commands, from bytes to str: those that clients send, and those in the log. */
#ifndef PYRAFT_FAST_WORD_TEXT_H
#define PYRAFT_FAST_WORD_TEXT_H

#include <Python.h>
#include <stdint.h>
#include <string.h>

#include "escaped_utf8.h"
#include "huge_pages.h"

#define NAMES_KNOWN 256 /* a power of two */
#define NAME_BYTES_MAX 16

typedef struct {
    uint64_t low, high; /* the name, padded with zero bytes */
    Py_ssize_t size;
    PyObject *word;
} known_name;

static known_name known_names[NAMES_KNOWN];

static inline int text_is_ascii(const char *p, Py_ssize_t size) {
    const uint64_t high = 0x8080808080808080ull;
    uint64_t all = 0, part;
    uint32_t head, tail;
    if (size >= 8) {
        const char *last = p + size - 8;
        for (; p < last; p += 8) {
            memcpy(&part, p, 8);
            all |= part;
            if (all & high) return 0;
        }
        memcpy(&part, last, 8);
        return ((all | part) & high) == 0;
    }
    if (size >= 4) {
        memcpy(&head, p, 4);
        memcpy(&tail, p + size - 4, 4);
        return ((head | tail) & 0x80808080u) == 0;
    }
    while (size) all |= (unsigned char)p[--size];
    return (all & 0x80) == 0;
}

/* Decode UTF-8, turning each invalid byte into a lone surrogate. */
static inline PyObject *word_text(const char *p, Py_ssize_t size) {
    PyObject *word;
    if (size > 1 && text_is_ascii(p, size)) {
        word = PyUnicode_New(size, 127);
        if (word == NULL) return NULL;
        use_huge_pages(word, (size_t)size);
        memcpy(PyUnicode_1BYTE_DATA(word), p, (size_t)size);
        return word;
    }
    return escaped_decode(p, size);
}

/* Like word_text, with a cache for command names. There are few of them, and a cached str
 * already knows its hash. The cache never affects the result. */
static inline PyObject *name_text(const char *p, Py_ssize_t size) {
    uint64_t low = 0, high = 0;
    known_name *known;
    PyObject *word;
    if (size < 2 || size > NAME_BYTES_MAX) return word_text(p, size);
    if (size >= 8) {
        memcpy(&low, p, 8);
        memcpy(&high, p + 8, (size_t)(size - 8));
    } else {
        memcpy(&low, p, (size_t)size);
    }
    known = &known_names[((low ^ high * 31) * 0x9E3779B97F4A7C15ull) >> 56];
    if (known->low == low && known->high == high && known->size == size) {
        Py_INCREF(known->word);
        return known->word;
    }
    word = word_text(p, size);
    if (word != NULL) {
        PyObject *former = known->word;
        Py_INCREF(word);
        known->low = low;
        known->high = high;
        known->size = size;
        known->word = word;
        Py_XDECREF(former);
    }
    return word;
}

#endif
