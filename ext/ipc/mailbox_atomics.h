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
 */
#ifndef PYRAFT_FAST_SLOT_ATOMICS_H
#define PYRAFT_FAST_SLOT_ATOMICS_H

#include <stddef.h>
#include <stdint.h>

enum { SLOT_EMPTY = 0, SLOT_FULL = 1, SLOT_ADDING = 2, SLOT_TAKING = 3 };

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
} mailbox_control;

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

#endif
