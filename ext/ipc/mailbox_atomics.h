/* A mailbox's control page. Its state says who owns the data area:
 *
 *     EMPTY   the producer, which may store a batch
 *     FULL    neither side: the first to claim it may add to the batch or take it
 *     ADDING  the producer, for the duration of a copy
 *     TAKING  the consumer, for the duration of a copy
 *
 * A consumer that finds nothing sets `asked` and checks again. A producer makes the mailbox FULL
 * and then checks `asked`. With a full fence in both sequences, at least one side sees the
 * other's store, so no batch goes unnoticed. A consumer that will check again anyway does not
 * ask.
 *
 * The page also has two queues of short notes, one for each direction. Each has one writer and one
 * reader, and does not depend on the state.
 */
#ifndef PYRAFT_FAST_SLOT_ATOMICS_H
#define PYRAFT_FAST_SLOT_ATOMICS_H

#include <stddef.h>
#include <stdint.h>

enum { SLOT_EMPTY = 0, SLOT_FULL = 1, SLOT_ADDING = 2, SLOT_TAKING = 3 };

enum { QUEUE_NOTES = 8, SHORT_NOTE_BYTES = 182 };

typedef struct {
    uint64_t awaited;
    uint8_t nid_bytes;
    uint8_t note_bytes;
    char bytes[SHORT_NOTE_BYTES]; /* the node's id, and then the note */
} short_note;

/* Both counters only grow. Note number n is in `notes[n % QUEUE_NOTES]`. */
typedef struct {
    uint64_t put;
    char gap0[64 - 8];
    uint64_t taken;
    char gap1[64 - 8];
    short_note notes[QUEUE_NOTES];
} note_queue;

typedef struct {
    uint64_t magic;
    uint64_t size; /* the size of the data area */
    char gap0[128 - 16];
    uint32_t state;
    uint32_t asked; /* 1: wake the consumer for the next batch */
    uint64_t start;
    uint64_t number;
    uint64_t count;  /* commands */
    uint64_t length; /* bytes of them */
    uint64_t read;   /* a request for a read index, or 0; it does not depend on `state` */
    char gap1[128 - 48];
    note_queue outgoing;
    note_queue incoming;
} mailbox_control;

_Static_assert(sizeof(mailbox_control) <= 4096, "the control page holds all of it");
_Static_assert(offsetof(mailbox_control, state) == 128, "layout of the control page");
_Static_assert(__atomic_always_lock_free(4, 0), "32-bit atomics must not take locks");

/* A single load, so that a value cannot change after it was checked. */
static inline uint64_t mailbox_load_once(const uint64_t *word) {
    return __atomic_load_n(word, __ATOMIC_RELAXED);
}

static inline uint32_t mailbox_state(const mailbox_control *control) {
    return __atomic_load_n(&control->state, __ATOMIC_ACQUIRE);
}

/* Try to claim a FULL mailbox. On success, the other side's earlier writes are visible. */
static inline int mailbox_claim(mailbox_control *control, uint32_t claimed) {
    uint32_t full = SLOT_FULL;
    return __atomic_compare_exchange_n(
        &control->state, &full, claimed, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST);
}

/* Release the mailbox, publishing all earlier writes. */
static inline void mailbox_leave(mailbox_control *control, uint32_t state) {
    __atomic_store_n(&control->state, state, __ATOMIC_SEQ_CST);
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
}

static inline void mailbox_ask(mailbox_control *control) {
    __atomic_store_n(&control->asked, 1, __ATOMIC_SEQ_CST);
    __atomic_thread_fence(__ATOMIC_SEQ_CST);
}

/* Return and clear the `asked` flag. */
static inline int mailbox_take_asked(mailbox_control *control) {
    return __atomic_load_n(&control->asked, __ATOMIC_SEQ_CST) &&
           __atomic_exchange_n(&control->asked, 0, __ATOMIC_SEQ_CST);
}

static inline int mailbox_put_read(mailbox_control *control, uint64_t request) {
    uint64_t none = 0;
    return __atomic_compare_exchange_n(
        &control->read, &none, request, 0, __ATOMIC_SEQ_CST, __ATOMIC_SEQ_CST);
}

static inline uint64_t mailbox_take_read(mailbox_control *control) {
    if (!__atomic_load_n(&control->read, __ATOMIC_SEQ_CST))
        return 0;
    return __atomic_exchange_n(&control->read, 0, __ATOMIC_SEQ_CST);
}

/* Read a queue's counter. The notes that the other side has put or taken up to it are then ours. */
static inline uint64_t queue_load(const uint64_t *counter) {
    return __atomic_load_n(counter, __ATOMIC_ACQUIRE);
}

static inline void queue_store(uint64_t *counter, uint64_t value) {
    __atomic_store_n(counter, value, __ATOMIC_RELEASE);
}

static inline uint8_t queue_load_length(const uint8_t *length) {
    return __atomic_load_n(length, __ATOMIC_RELAXED);
}

#endif
