/* CRCs of 32 bits with any reflected polynomial, by eight table look-ups per eight bytes (Kounavis
 * and Berry, "slicing-by-8"). The tables' registers are not inverted; `crc_by_table` inverts on the
 * way in and out. */
#ifndef PYRAFT_FAST_CRC_TABLE_H
#define PYRAFT_FAST_CRC_TABLE_H

#include <stddef.h>
#include <stdint.h>

typedef uint32_t crc_table[8][256];

static void crc_table_fill(crc_table t, uint32_t polynomial)
{
    for (uint32_t byte = 0; byte < 256; byte++) {
        uint32_t crc = byte;
        for (int bit = 0; bit < 8; bit++)
            crc = (crc >> 1) ^ (polynomial & (0u - (crc & 1u)));
        t[0][byte] = crc;
    }
    for (int slice = 1; slice < 8; slice++)
        for (int byte = 0; byte < 256; byte++)
            t[slice][byte] = (t[slice - 1][byte] >> 8) ^ t[0][t[slice - 1][byte] & 0xFF];
}

/* The checksum of `data`, continuing from `crc` (0 to start). */
static inline uint32_t crc_by_table(
    const crc_table t, uint32_t crc, const unsigned char *data, size_t size)
{
    crc = ~crc;
    while (size >= 8) {
        uint32_t low = crc ^ ((uint32_t)data[0] | (uint32_t)data[1] << 8 |
                              (uint32_t)data[2] << 16 | (uint32_t)data[3] << 24);
        crc = t[7][low & 0xFF] ^ t[6][(low >> 8) & 0xFF] ^ t[5][(low >> 16) & 0xFF] ^
              t[4][low >> 24] ^ t[3][data[4]] ^ t[2][data[5]] ^ t[1][data[6]] ^ t[0][data[7]];
        data += 8;
        size -= 8;
    }
    while (size--)
        crc = (crc >> 8) ^ t[0][(crc ^ *data++) & 0xFF];
    return ~crc;
}

#endif
