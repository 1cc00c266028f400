/* CRC-32C (Castagnoli, reflected polynomial 0x82F63B78), as in iSCSI, RFC 3720 appendix B.4.
 *
 * The SSE4.2 instruction is used if cpuid reports it, and tables otherwise. So this file needs
 * no machine flags, and the package runs on any CPU. Call crc32c_setup() first.
 */
#ifndef PYRAFT_FAST_CRC32C_H
#define PYRAFT_FAST_CRC32C_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "crc_table.h"

#if defined(__x86_64__) && (defined(__GNUC__) || defined(__clang__))
#define CRC32C_HAS_SSE42 1
#include <cpuid.h>
#include <nmmintrin.h>
#else
#define CRC32C_HAS_SSE42 0
#endif

static crc_table crc32c_tables;
static int crc32c_uses_sse42;

static uint32_t crc32c_by_table(uint32_t crc, const unsigned char *data, size_t size)
{
    return crc_by_table(crc32c_tables, crc, data, size);
}

#if CRC32C_HAS_SSE42
__attribute__((target("sse4.2")))
static uint32_t crc32c_by_sse42(uint32_t crc, const unsigned char *data, size_t size)
{
    uint64_t wide = (uint32_t)~crc;
    while (size >= 8) {
        uint64_t word;
        memcpy(&word, data, 8); /* the data need not be aligned */
        wide = _mm_crc32_u64(wide, word);
        data += 8;
        size -= 8;
    }
    crc = (uint32_t)wide;
    while (size--)
        crc = _mm_crc32_u8(crc, *data++);
    return ~crc;
}

static int crc32c_cpu_has_sse42(void)
{
    unsigned int a = 0, b = 0, c = 0, d = 0;
    return __get_cpuid(1, &a, &b, &c, &d) && (c & bit_SSE4_2) != 0;
}
#else
static uint32_t crc32c_by_sse42(uint32_t crc, const unsigned char *data, size_t size)
{
    return crc32c_by_table(crc, data, size);
}

static int crc32c_cpu_has_sse42(void)
{
    return 0;
}
#endif

static void crc32c_setup(void)
{
    crc_table_fill(crc32c_tables, 0x82F63B78u);
    crc32c_uses_sse42 = crc32c_cpu_has_sse42();
}

/* The checksum of `data`, continuing from `crc` (0 to start). */
static uint32_t crc32c_extend(uint32_t crc, const unsigned char *data, size_t size)
{
    if (crc32c_uses_sse42)
        return crc32c_by_sse42(crc, data, size);
    return crc32c_by_table(crc, data, size);
}

#endif
