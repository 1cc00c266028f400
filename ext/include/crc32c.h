/* CRC-32C (Castagnoli, reflected polynomial 0x82F63B78), as in iSCSI, RFC 3720 appendix B.4.
 *
 * Nearly all x86-64 and arm64 processors have an instruction for it, but neither architecture
 * promises one. So we ask at run time, and fall back on tables. Only the function that uses the
 * instruction is compiled for it, and the package runs on any CPU. Call crc32c_setup() first.
 */
#ifndef PYRAFT_FAST_CRC32C_H
#define PYRAFT_FAST_CRC32C_H

#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "crc_table.h"

static crc_table crc32c_tables;
static int crc32c_uses_hardware;

static uint32_t crc32c_by_table(uint32_t crc, const unsigned char *data, size_t size)
{
    return crc_by_table(crc32c_tables, crc, data, size);
}

#if defined(__x86_64__) && defined(__GNUC__)
#include <cpuid.h>
#include <nmmintrin.h>

__attribute__((target("sse4.2")))
static uint32_t crc32c_by_hardware(uint32_t crc, const unsigned char *data, size_t size)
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

static int crc32c_has_hardware(void)
{
    unsigned int a = 0, b = 0, c = 0, d = 0;
    return __get_cpuid(1, &a, &b, &c, &d) && (c & bit_SSE4_2) != 0;
}

#elif defined(__AARCH64EL__) && defined(__GNUC__) && (defined(__linux__) || defined(__APPLE__))
#ifdef __linux__
#include <sys/auxv.h>
#endif

/* We use the compilers' own names, because <arm_acle.h> of an older clang hides the standard ones
 * unless the whole file is compiled for the instruction. */
#ifdef __clang__
#define CRC32C_TARGET "crc"
#define crc32c_add_word __builtin_arm_crc32cd
#define crc32c_add_byte __builtin_arm_crc32cb
#else
#define CRC32C_TARGET "+crc"
#define crc32c_add_word __builtin_aarch64_crc32cx
#define crc32c_add_byte __builtin_aarch64_crc32cb
#endif

__attribute__((target(CRC32C_TARGET)))
static uint32_t crc32c_by_hardware(uint32_t crc, const unsigned char *data, size_t size)
{
    crc = ~crc;
    while (size >= 8) {
        uint64_t word;
        memcpy(&word, data, 8); /* the data need not be aligned */
        crc = crc32c_add_word(crc, word);
        data += 8;
        size -= 8;
    }
    while (size--)
        crc = crc32c_add_byte(crc, *data++);
    return ~crc;
}

static int crc32c_has_hardware(void)
{
#ifdef __linux__
    return (getauxval(AT_HWCAP) & HWCAP_CRC32) != 0;
#else
    return 1; /* The instruction is mandatory from ARMv8.1 on, and every Mac is newer. */
#endif
}

#else
static uint32_t crc32c_by_hardware(uint32_t crc, const unsigned char *data, size_t size)
{
    return crc32c_by_table(crc, data, size);
}

static int crc32c_has_hardware(void)
{
    return 0;
}
#endif

static void crc32c_setup(void)
{
    crc_table_fill(crc32c_tables, 0x82F63B78u);
    crc32c_uses_hardware = crc32c_has_hardware();
}

/* The checksum of `data`, continuing from `crc` (0 to start). */
static uint32_t crc32c_extend(uint32_t crc, const unsigned char *data, size_t size)
{
    if (crc32c_uses_hardware)
        return crc32c_by_hardware(crc, data, size);
    return crc32c_by_table(crc, data, size);
}

#endif
