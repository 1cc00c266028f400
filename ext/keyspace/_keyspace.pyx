# cython: language_level=3, auto_pickle=False, autotestdict=False, always_allow_keywords=True
"""The dict that holds a database's keys, which handlers see as `node.data`.

A handler treats the data as an ordinary dict, and every node runs it if it writes. Ordinary Python
can easily make nodes differ:

    node.data["a"] = 1                  # in a read, which only one node runs
    node.data["a"]["tags"] = {"x"}      # a set, which a snapshot cannot hold
    node.data["b"] = node.data["a"]     # one dict now, but two after a restart
    node.data["a"] = time.time()        # another value on each node

`Keyspace` is a dict that refuses the first two, makes a copy for the third, and hashes all changes
into a *digest*, by which the nodes notice the fourth. A change inside a stored list or dict, a
*container*, passes a *barrier*, and is examined when the command ends. The keyspace also saves
memory, and avoids long pauses when large dicts grow or are freed.

The parts
---------
Six folders are included here. They form one extension, so that the checks, which run for every key,
can inline the dict's functions. The part *tracker* is the file `_keyspace_tracker.pxi`, and so on.
Each part begins with the parts that it uses, and `tests/repo/test_layers.py` checks that.

`ext/keyspace` is the dict, `PackedDict`. It uses nothing from the others.

    kinds of values          values, stored_list, survey
    saving memory            dict, packed, texts, views, strings, raw
    avoiding pauses          growing_dict, growing_values, freeing

`ext/access` has its subclass `Keyspace`, which decides what the running code may see and change.
Start with the tracker.

    reads and changes        tracker, data, deadlines, guard, reading, copies
    the time of a command    moments
    WATCH, blocked clients   listeners

`ext/checks` checks what write handlers store: storable, enums, notes.

`ext/digests` lets nodes compare their data: digest, changes, outcome, depth.

`ext/journal` makes a handler or script all or nothing. Start with the journal.

    undoing changes          journal, logs, transaction
    hearing of them          barrier, lists, heaps, audit
    knowing where they are   homes, finder, adoption
    checking them            review

`ext/legacy` checks write handlers below level 12, which have no journal, and the values that those
have left behind. `ext/access` calls it in a few places.

`_store` owns the keyspaces, and has the slow paths. Old logs must replay exactly, so some
branches keep what older levels did. `sizes` holds the limits from `_base/thresholds.py`.

Threads
-------
Only the serving thread changes the data. The program's other threads may read at any time, with
only the GIL to protect them. Any Python code that we call, even a finalizer during an allocation,
may let another thread run. So a borrowed pointer must be held or looked up again across such calls.

Packed values
-------------
As Python objects, a hash of five short fields takes a kilobyte. So values that have not been used
recently are *packed* into one object with a type code and their snapshot bytes (`_entry.Packed`).
For example, `HSET user:1 name Ann` creates a packed hash, and `HGET user:1 name` reads its bytes.
`node.data["user:1"]` unpacks it into a dict. That dict is *warm*, and is packed again (*cooled*)
once `warm_max` other collections have been unpacked.

Packing is local to a node and must never be visible. It cannot affect replies, digests, snapshots,
watches, iteration order, or a program that holds a list across two commands.

Plain dict access, such as `dict.get(data, key)` or `store.get_raw`, does not unpack; `Store.find`
does. `Store.peek` and `Store.edit` return a *view* that works on the packed bytes.
`tests/unit/commands/test_packed.py` runs the same commands on a store that always packs and on one
that never does.

Raw texts
---------
As a `str`, binary data take up to four times their size. So a value of 256 bytes or more that is
not ASCII stays bytes, in a `RawText` (`_raw_text.pyx`). The log and snapshots are the same for both
forms.

1. A raw text equals its `str` in every encoding, digest, comparison and length. Nodes may hold
   different forms.
2. A word is raw only where its command's spec declares `values`. Any built-in command may find one
   in a hash, list or stream.
3. A program never gets one. The entries of handler tables decode their replies, and `node.data`
   decodes a container in place when it hands that out.

`tests/unit/commands/test_raw_values.py` runs every data command on both forms.
"""

from collections import deque
from collections.abc import ItemsView, KeysView, ValuesView

from pyraft_fast._native import _entry
from pyraft_fast._native._ranks import Ranks

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_Check, PyBytes_GET_SIZE
from cpython.dict cimport (
    PyDict_Check,
    PyDict_Clear,
    PyDict_Contains,
    PyDict_Copy,
    PyDict_DelItem,
    PyDict_GetItemWithError,
    PyDict_Next,
    PyDict_SetItem,
    PyDict_Size,
)
from cpython.float cimport PyFloat_AS_DOUBLE, PyFloat_Check
from cpython.list cimport PyList_Check, PyList_GET_ITEM
from cpython.long cimport PyLong_AsLongLongAndOverflow, PyLong_Check
from cpython.object cimport Py_TYPE, PyObject, PyTypeObject, visitproc
from cpython.pyport cimport PY_SSIZE_T_MAX
from cpython.sequence cimport PySequence_Fast_GET_ITEM, PySequence_Fast_GET_SIZE
from cpython.set cimport PyFrozenSet_Check, PySet_Check, PySet_GET_SIZE
from cpython.tuple cimport PyTuple_Check, PyTuple_GET_ITEM, PyTuple_New, PyTuple_SET_ITEM
from cpython.unicode cimport (
    PyUnicode_Check,
    PyUnicode_DATA,
    PyUnicode_GET_LENGTH,
    PyUnicode_KIND,
)
from libc.limits cimport LLONG_MAX
from libc.string cimport memcpy, memmove, memset, strlen

from pyraft_fast._native._deadlines cimport DeadlineTable
from pyraft_fast._native._entry_level cimport STORED_LIKE_WORDS, entry_allows
from pyraft_fast._native._raw_text cimport (
    NO_DEPTH,
    RAW_BYTES_MIN,
    RawText,
    decode_raw,
    long_word,
    raw_counter,
    raw_text_in,
)
from pyraft_fast._native._scalars cimport (
    encode_scalar,
    has_foreign_zone,
    is_tagged_scalar,
    scalar_text,
    with_fixed_zone,
)

cdef extern from "pythread.h":
    unsigned long PyThread_get_thread_ident() nogil

ctypedef unsigned long long u64

include "limits.pxi"
include "thresholds.pxi"

# The dict. Each file uses only those before it.
include "_keyspace_stored_list.pxi"
include "_keyspace_values.pxi"
include "_keyspace_survey.pxi"
include "_keyspace_texts.pxi"
include "_keyspace_packed.pxi"
include "_keyspace_growing_dict.pxi"
include "_keyspace_growing_values.pxi"
include "_keyspace_dict.pxi"
include "_keyspace_strings.pxi"
include "_keyspace_raw.pxi"
include "_keyspace_views.pxi"
include "_keyspace_freeing.pxi"

# The checks
cdef object _nothing = object()  # stands for "no key" or "no value", since None can be either

include "_keyspace_digest.pxi"
include "_keyspace_storable.pxi"
include "_keyspace_enums.pxi"

cdef class Keyspace(PackedDict)
cdef class StoredContainers(ValueCheck)
cdef class Journal

include "_keyspace_guard.pxi"
include "_keyspace_changes.pxi"
include "_keyspace_listeners.pxi"
include "_keyspace_notes.pxi"
include "_keyspace_tracker.pxi"
include "_keyspace_reading.pxi"
include "_keyspace_copies.pxi"
include "_keyspace_deadlines.pxi"
include "_keyspace_moments.pxi"
include "_keyspace_outcome.pxi"
include "_keyspace_data.pxi"

# The journal
include "_keyspace_homes.pxi"
include "_keyspace_logs.pxi"
include "_keyspace_finder.pxi"
include "_keyspace_adoption.pxi"
include "_keyspace_barrier.pxi"
include "_keyspace_lists.pxi"
include "_keyspace_heaps.pxi"
include "_keyspace_audit.pxi"
include "_keyspace_review.pxi"
include "_keyspace_journal.pxi"
include "_keyspace_transaction.pxi"

# The checks below level 12
include "_keyspace_old_notes.pxi"
include "_keyspace_sharing.pxi"
include "_keyspace_writing.pxi"
include "_keyspace_handler.pxi"
include "_keyspace_full_check.pxi"
