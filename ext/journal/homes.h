/* The table of homes, and the methods that consult it. _keyspace_homes.pxi says what a home is.
 *
 * The table is indexed by address, like a page table. So it never has to be rebuilt, a `Home` never
 * moves, and a pass over neighbouring records stays within a few pages. */
#ifndef PYRAFT_FAST_HOMES_H
#define PYRAFT_FAST_HOMES_H

#include <Python.h>
#include <stddef.h>

#define HOME_OBJECT_BITS 6 /* no two containers start within 64 bytes of each other */
#define HOME_PAGE_BITS 8
#define HOME_REGION_BITS 17 /* twice that, with the others, covers addresses of 48 bits */

typedef struct {
    PyObject *parent;
    size_t place;
    PyObject *log;
    uint32_t shift;
    uint8_t offset; /* the low bits of the container's address, plus 1; 0 if the slot is free */
    uint8_t depth, ordinal, is_muted;
} Home;

typedef struct {
    Home homes[1 << HOME_PAGE_BITS];
    int count;
} home_page;

static home_page **home_regions[1 << HOME_REGION_BITS];
static home_page *spare_home_page; /* a record that comes and goes must not cost a page each time */

#define HOME_BITS(container, skipped, count) (((size_t) (container) >> (skipped)) & ((1 << (count)) - 1))
#define HOME_OFFSET(container) (HOME_BITS(container, 0, HOME_OBJECT_BITS) + 1)
#define HOME_SLOT(container) HOME_BITS(container, HOME_OBJECT_BITS, HOME_PAGE_BITS)
#define HOME_PAGE(container) HOME_BITS(container, HOME_OBJECT_BITS + HOME_PAGE_BITS, HOME_REGION_BITS)
#define HOME_REGION(container) \
    home_regions[HOME_BITS(container, HOME_OBJECT_BITS + HOME_PAGE_BITS + HOME_REGION_BITS, HOME_REGION_BITS)]

/* The entry for an address, or NULL. The object need not exist any more. */
static inline Home *entry_at(PyObject *container) {
    home_page **region = HOME_REGION(container);
    home_page *page = region ? region[HOME_PAGE(container)] : NULL;
    Home *home = page ? &page->homes[HOME_SLOT(container)] : NULL;
    return home && home->offset == HOME_OFFSET(container) ? home : NULL;
}

/* Add a blank entry for a container that has none. */
static Home *add_entry(PyObject *container) {
    if (!HOME_REGION(container))
        HOME_REGION(container) = PyMem_RawCalloc(1 << HOME_REGION_BITS, sizeof(home_page *));
    if (!HOME_REGION(container)) return (Home *) PyErr_NoMemory();
    home_page **page = &HOME_REGION(container)[HOME_PAGE(container)];
    if (!*page) {
        *page = spare_home_page ? spare_home_page : PyMem_RawCalloc(1, sizeof(home_page));
        spare_home_page = NULL;
        if (!*page) return (Home *) PyErr_NoMemory();
    }
    Home *home = &(*page)->homes[HOME_SLOT(container)];
    if (home->offset) Py_FatalError("two stored containers have the same slot");
    home->offset = HOME_OFFSET(container);
    (*page)->count++;
    return home;
}

static void remove_entry(PyObject *container) {
    Home *home = entry_at(container);
    if (!home) return;
    size_t place = home->place;
    home_page **page = &HOME_REGION(container)[HOME_PAGE(container)];
    *home = (Home){0};
    if (--(*page)->count == 0) {
        PyMem_RawFree(spare_home_page);
        spare_home_page = *page;
        *page = NULL;
    }
    if (!(place & 1)) Py_XDECREF((PyObject *) place);
}

/* A method of one of our classes. It calls `noting` for a container in the table, and else `plain`. */
typedef struct {
    PyObject_HEAD
    vectorcallfunc call;
    PyObject *plain, *noting;
} guarded_method;

static PyObject *call_guarded(PyObject *method, PyObject *const *given, size_t count, PyObject *names) {
    const guarded_method *both = (guarded_method *) method;
    const Home *home = PyVectorcall_NARGS(count) ? entry_at(given[0]) : NULL;
    return PyObject_Vectorcall(home && !home->is_muted ? both->noting : both->plain, given, count, names);
}

static PyObject *bind_guarded(PyObject *method, PyObject *container, PyObject *kind) {
    (void) kind;
    return container ? PyMethod_New(method, container) : Py_NewRef(method);
}

static PyObject *attribute_of_plain(PyObject *method, PyObject *name) {
    return PyObject_GetAttr(((guarded_method *) method)->plain, name);
}

static PyTypeObject guarded_method_kind = {
    PyVarObject_HEAD_INIT(NULL, 0)
    .tp_name = "pyraft_fast.method",
    .tp_basicsize = sizeof(guarded_method),
    .tp_vectorcall_offset = offsetof(guarded_method, call),
    .tp_call = PyVectorcall_Call,
    .tp_getattro = attribute_of_plain,
    .tp_descr_get = bind_guarded,
    .tp_flags = Py_TPFLAGS_DEFAULT | Py_TPFLAGS_HAVE_VECTORCALL | Py_TPFLAGS_METHOD_DESCRIPTOR,
};

/* Classes keep their methods for good, so these references are never released. */
static PyObject *new_guarded_method(PyObject *plain, PyObject *noting) {
    if (PyType_Ready(&guarded_method_kind) < 0) return NULL;
    guarded_method *both = PyObject_New(guarded_method, &guarded_method_kind);
    if (!both) return NULL;
    both->call = call_guarded;
    both->plain = Py_NewRef(plain);
    both->noting = Py_NewRef(noting);
    return (PyObject *) both;
}

/* Python clears this slot for a class with `__iadd__`, and `operator.iconcat` would then copy. */
static void concat_in_place(PyObject *kind) {
    ((PyTypeObject *) kind)->tp_as_sequence->sq_inplace_concat = PyNumber_InPlaceAdd;
}

/* Make the instances of a class of ours leave the table when they are freed. */
static void remove_entries_of(PyObject *kind) { ((PyTypeObject *) kind)->tp_finalize = remove_entry; }

#endif
