/* Direct I/O for the log: whole blocks from aligned memory, bypassing the page cache.
 *
 * A small synced write through the cache is copied, marked dirty, looked up again, and written
 * as a whole page. We write the same blocks straight to the disk. The start of the first block
 * comes from the previous write, or else from the file. The end of the last block is zeros, as
 * the caller guarantees.
 */
#ifndef PYRAFT_FAST_PEN_DIRECT_H
#define PYRAFT_FAST_PEN_DIRECT_H

#include "platform.h"

enum { DIRECT_BLOCK = 4096 };

enum { ASK_TYPE = 0x1, ASK_INODE = 0x100, ASK_SIZE = 0x200, ASK_ALIGNMENT = 0x2000 };

typedef struct {
    uint32_t mask; /* which fields are valid */
    uint32_t block_size;
    uint64_t attributes;
    uint32_t links, user, group;
    uint16_t mode, unused;
    uint64_t inode, size, blocks, attributes_known;
    uint64_t times[8];
    uint32_t special_major, special_minor, device_major, device_minor;
    uint64_t mount;
    uint32_t memory_align, offset_align;
    uint64_t rest[12];
} info; /* struct statx, which older headers lack or have in part */

typedef struct {
    int has_file;  /* `device` and `inode` are valid */
    uint64_t device;
    uint64_t inode;
    off_t size;    /* of that file */
    int fd;        /* that file with O_DIRECT, or -1 if unsupported */
    off_t known_to; /* unless -1, the first block of `bytes` has the file up to here, then zeros */
    char *bytes; /* the blocks of the write under way ... */
    size_t capacity;
    size_t length;
    off_t start;
    off_t end; /* ... and where its own bytes end */
} direct;

static void direct_begin(direct *d) {
    memset(d, 0, sizeof *d);
    d->fd = -1;
    d->known_to = -1;
}

/* Discard the cached last block, so that it is read from the file next time. */
static void direct_forget(direct *d) { d->known_to = -1; }

/* Stop using direct I/O for this file. */
static void direct_refuse(direct *d) {
    if (d->fd >= 0)
        close(d->fd);
    d->fd = -1;
    d->known_to = -1;
}

/* Close the file, whose space would otherwise stay in use after it is deleted. */
static void direct_release(direct *d) {
    direct_refuse(d);
    d->has_file = 0;
}

/* Ask the kernel about a file, and for nothing but what `mask` names. */
static int direct_ask(int fd, unsigned int mask, info *found) {
    memset(found, 0, sizeof *found);
    return describe_file(fd, mask, found) == 0 && (found->mask & mask) == mask;
}

/* Whether the kernel (Linux 6.1 or later) reports direct I/O for this file. Without that, it may
 * accept the write and silently use the cache.
 */
static int direct_is_possible(int fd) {
    info found;
    return direct_ask(fd, ASK_ALIGNMENT, &found) && found.memory_align != 0 &&
           found.offset_align != 0 && DIRECT_BLOCK % found.memory_align == 0 &&
           DIRECT_BLOCK % found.offset_align == 0;
}

/* Get the identity and size of a regular file.
 *
 * Do not ask for its timestamps. Since Linux 6.13, that makes the next write record a precise
 * time. Otherwise writes within one clock tick share a time, and only the first dirties the
 * inode, which ext4 without a journal has to write in each sync.
 */
static int direct_identify(int fd, info *found) {
    return direct_ask(fd, ASK_TYPE | ASK_INODE | ASK_SIZE, found) && S_ISREG(found->mode);
}

/* Reopen the file of `fd` with O_DIRECT, unless that is already done. */
static int direct_open(direct *d, int fd, const info *found) {
    const uint64_t device = (uint64_t)found->device_major << 32 | found->device_minor;
    if (d->has_file && d->device == device && d->inode == found->inode)
        return d->fd >= 0;
    direct_refuse(d);
    d->has_file = 1;
    d->device = device;
    d->inode = found->inode; /* cannot be reused while the file is open */
    if (!direct_is_possible(fd))
        return 0;
    d->fd = reopen_uncached(fd);
    return d->fd >= 0;
}

static int direct_has_space(direct *d, size_t length) {
    void *bytes;
    size_t capacity = d->capacity ? d->capacity : 1 << 16;
    if (length <= d->capacity)
        return 1;
    while (capacity < length)
        capacity *= 2;
    if (posix_memalign(&bytes, DIRECT_BLOCK, capacity) != 0)
        return 0;
    free(d->bytes);
    d->known_to = -1;
    d->bytes = bytes;
    d->capacity = capacity;
    return 1;
}

/* Fill in the `before` bytes that precede the write in its first block. */
static int direct_read_before(direct *d, int fd, off_t start, size_t before) {
    size_t done = 0;
    while (done < before) {
        ssize_t count = pread(fd, d->bytes + done, before - done, start + (off_t)done);
        if (count < 0 && errno == EINTR)
            continue;
        if (count <= 0)
            return 0;
        done += (size_t)count;
    }
    return 1;
}

/* Prepare the blocks for a write to `fd`. Returns 0 if it must go through the cache. */
static int direct_stage(direct *d, int fd, int is_same_file, const char *data, size_t length, off_t offset) {
    const off_t start = offset - offset % DIRECT_BLOCK;
    const size_t before = (size_t)(offset - start);
    const size_t blocks = (before + length + DIRECT_BLOCK - 1) / DIRECT_BLOCK;
    const size_t total = blocks * DIRECT_BLOCK;
    info found;
    if (length == 0)
        return 0;
    if (!is_same_file || d->known_to != offset) { /* else this continues the last direct write */
        if (!direct_identify(fd, &found) || !direct_open(d, fd, &found))
            return 0;
        d->size = (off_t)found.size;
    }
    if (start + (off_t)total > d->size) /* it would grow by more than is written */
        return 0;
    if (!direct_has_space(d, total))
        return 0;
    const int continues = before > 0 && d->known_to == offset;
    d->known_to = -1;
    if (!continues && !direct_read_before(d, fd, start, before))
        return 0;
    memcpy(d->bytes + before, data, length);
    if (!continues || blocks > 1)
        memset(d->bytes + before + length, 0, total - before - length);
    d->start = start;
    d->length = total;
    d->end = offset + (off_t)length;
    return 1;
}

/* The staged blocks are durable. */
static void direct_landed(direct *d) {
    if (d->length > DIRECT_BLOCK)
        memcpy(d->bytes, d->bytes + d->length - DIRECT_BLOCK, DIRECT_BLOCK);
    d->known_to = d->end;
}

/* Write and sync the staged blocks. Returns 0 or an errno. */
static int direct_write(direct *d) {
    size_t done = 0;
    while (done < d->length) {
        ssize_t count = write_synced(d->fd, d->bytes + done, d->length - done, d->start + (off_t)done);
        if (count < 0 && errno == EINTR)
            continue;
        if (count < 0)
            return errno;
        if (count == 0)
            return EIO; /* the file takes no more */
        done += (size_t)count;
    }
    direct_landed(d);
    return 0;
}

/* Whether an error means that direct I/O is unsupported. If so, nothing was written. */
static int direct_is_unable(int error) {
    return error == EINVAL || error == EOPNOTSUPP || error == ENOSYS;
}

#endif
