/* Fixed-width numbers at any address, little-endian for records and big-endian for packed values,
 * whatever the byte order of the machine. With a constant width, each is one or two instructions.
 */
#ifndef PYRAFT_FAST_ENTRY_BYTES_H
#define PYRAFT_FAST_ENTRY_BYTES_H

#include <stdint.h>
#include <string.h>

#if __BYTE_ORDER__ == __ORDER_LITTLE_ENDIAN__
#define LITTLE_64(value) (value)
#else
#define LITTLE_64(value) __builtin_bswap64(value)
#endif
#define ALWAYS_INLINE static inline __attribute__((always_inline))

ALWAYS_INLINE void put_le(unsigned char *at, uint64_t value, int width)
{
    value = LITTLE_64(value);
    memcpy(at, &value, (size_t)width);
}

ALWAYS_INLINE uint64_t get_le(const unsigned char *at, int width)
{
    uint64_t value = 0;
    memcpy(&value, at, (size_t)width);
    return LITTLE_64(value);
}

static inline void put_be(unsigned char *at, uint64_t value, int width)
{
    for (int i = 0; i < width; i++)
        at[i] = (unsigned char)(value >> (8 * (width - 1 - i)));
}

static inline uint64_t get_be(const unsigned char *at, int width)
{
    uint64_t value = 0;
    for (int i = 0; i < width; i++)
        value = value << 8 | at[i];
    return value;
}

#endif
