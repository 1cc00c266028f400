# cython: language_level=3, auto_pickle=False, autotestdict=False
"""Lua 5.1 for scripts: an interpreter with memory and step limits that calls our commands.

We use the Lua library that ships with lupa, but not lupa's binding. That would wrap every value in
a Python object and release the GIL on every call, which costs more than the commands themselves.

Lua raises errors with `longjmp`, which would skip Python's reference counting. So no Lua error may
be raised while we hold a Python object: we bypass metatables, and refuse memory to script code
only. If a reply exceeds the memory limit, the script's next allocation fails.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_GET_SIZE
from cpython.object cimport PyObject
from libc.math cimport INFINITY, fabs, floor, isfinite, isnan, ldexp, trunc
from libc.stddef cimport ptrdiff_t
from libc.stdint cimport INT8_MIN, INT16_MIN, INT32_MIN, UINT8_MAX, UINT16_MAX, UINT32_MAX
from libc.stdint cimport INT32_MAX, INT64_MIN, SIZE_MAX, int32_t, int64_t, uint32_t, uint64_t
from libc.stdio cimport snprintf
from libc.stdlib cimport atoi, calloc, free, malloc, realloc, strtod
from libc.string cimport memcmp, memcpy, memset, strchr, strcmp, strcspn, strlen, strncmp, strpbrk

from lupa import lua51

from pyraft_fast.errors import CommandError, ReplyError
from pyraft_fast.protocol.replies import BigNumber, Boolean, Formatted, Map, Status

cdef extern from "Python.h":
    ctypedef struct PyThreadState
    PyThreadState* PyEval_SaveThread() noexcept
    void PyEval_RestoreThread(PyThreadState* thread) noexcept
    bint PyExceptionInstance_Check(object value)
    bint PyUnicode_IS_COMPACT_ASCII(object text)
    const unsigned char* PyUnicode_1BYTE_DATA(object text)
    Py_ssize_t PyUnicode_GET_LENGTH(object text)

cdef extern from "resp_bytes.h":
    int resp_hex(char digit) noexcept

cdef extern from "escaped_utf8.h":
    bytes escaped_encode(object text)

cdef extern from "word_text.h":
    str word_text(const char* p, Py_ssize_t size)
    str name_text(const char* p, Py_ssize_t size)

include "_lua_strings.pxi"
include "_lua_heap.pxi"
include "_lua_api.pxi"

cdef enum:
    BREATH_STEPS = 1000000  # some milliseconds, after which other threads may run
    ENDING_STEPS = 1000  # the error repeats this often, in case the script catches it
    REPLY_STEPS_MAX = 80000000  # ten million values; a table may contain itself many times
    RESULTS_MAX = 8000  # the most that fit on Lua's stack
    BALLAST_BYTES = 393216
    NAME_PLACE = 1  # in the registry; see `set_script`
    SOURCE_PLACE = 2
    ENTRY_PLACE = 3
    FIRST_KEY = 3  # among the words of EVAL


@cython.final
cdef class LuaState:
    """An interpreter, for one thread at a time.

    A script that takes more than `steps_max` steps ends with the error `too_long`. Its commands are
    answered by `journal.next(words, version of RESP)`. If `is_metered`, the script is also charged
    `journal.steps` after each command, and for the values that it passes. Only a state that
    `has_heap` can be saved and restored (_lua_heap.pxi).
    """

    cdef lua_State* lua
    cdef Bounds bounds
    cdef long long steps_max
    cdef size_t memory_bytes_max
    cdef bytes too_long
    cdef dict functions  # by id; keeps the Python functions alive that Lua calls
    cdef object raised  # an exception from one of them
    cdef readonly object journal
    cdef int protocol

    def __cinit__(
        self,
        size_t memory_bytes_max,
        long long steps_max,
        bytes too_long not None,
        bint is_metered=False,
        bint has_heap=False,
        /,
    ):
        self.bounds.is_metered = is_metered
        self.too_long = too_long
        self.steps_max = steps_max
        self.memory_bytes_max = memory_bytes_max
        self.functions = {}
        self.protocol = 2
        self.bounds.reply_left = REPLY_STEPS_MAX
        self.bounds.most = memory_bytes_max
        self.bounds.too_long = PyBytes_AS_STRING(too_long)
        self.bounds.too_long_size = PyBytes_GET_SIZE(too_long)
        self.bounds.state = <PyObject*> self
        self.bounds.steps_left = steps_max
        if has_heap:
            open_heap(&self.bounds.heap)
        self.lua = lua_newstate(allocate_in_heap if has_heap else allocate, &self.bounds)
        if self.lua == NULL:
            raise MemoryError("no memory for an interpreter of scripts")

    def open_libraries(self):
        """Make Lua's standard library global."""
        if self.bounds.heap.head != NULL:  # without `package`, which copies environment variables
            lua_pushcclosure(self.lua, open_libraries, 0)
            lua_call(self.lua, 0, 0)
        else:
            luaL_openlibs(self.lua)

    def __dealloc__(self):
        if self.bounds.heap.head != NULL:
            clear_heap(&self.bounds.heap)
            munmap(self.bounds.heap.head, self.bounds.heap.size)
        elif self.lua != NULL:
            lua_close(self.lua)

    def save(self):
        """Return an image of the whole heap. Not while a script runs."""
        cdef HeapHead* head = self.bounds.heap.head
        head.used = self.bounds.used
        return extent_of(head, 0, head.top)

    def save_reachable(self):
        """Collect the garbage, and return an image of the rest."""
        cdef size_t before = 0
        while self.bounds.used != before:  # each round halves the table of strings, if it can
            before = self.bounds.used
            lua_gc(self.lua, LUA_GCCOLLECT, 0)
        self.bounds.heap.head.used = self.bounds.used
        return image_in_use(self.bounds.heap.head)

    cpdef restore(self, bytes image):
        """Go back to an image that this state has saved."""
        if image is None:
            raise TypeError("an image is bytes")
        restore_heap(&self.bounds.heap, image)
        self.bounds.used = self.bounds.heap.head.used
        self.bounds.steps_left = self.steps_max
        self.bounds.most = self.memory_bytes_max
        self.bounds.random_state = UNSEEDED
        self.bounds.meters_comparisons = True  # for a library, which is loaded without `begin`

    def clear(self):
        """Free the memory that a script took. Only `restore` or `run` may follow."""
        clear_heap(&self.bounds.heap)

    cpdef begin(self, journal, bint meters_comparisons=False):
        """Prepare to run a script with this journal."""
        self.bounds.meters_comparisons = meters_comparisons
        self.journal = journal
        self.protocol = 2
        self.bounds.heap.is_running = True

    def extend(self, long long steps, size_t memory_bytes_max, /):
        """Give the running script more steps, and another limit for its memory."""
        self.bounds.steps_left += steps
        self.bounds.next_breath += steps
        self.bounds.most = memory_bytes_max

    def run(
        self, bytes image not None, journal, words, Py_ssize_t key_count, name, long long steps, /
    ):
        """Restore an image, and call its entry (`set_script`) with keys, arguments and `name`.

        `words` is a command such as EVAL. The result is like that of a `LuaFunction`.
        """
        cdef lua_State* lua = self.lua
        cdef int status
        cdef locale_t before = uselocale(plain_locale)
        try:
            self.restore(image)
            self.begin(journal, True)
            if name:
                push_text(lua, name)
                lua_rawseti(lua, LUA_REGISTRYINDEX, NAME_PLACE)
            lua_pushcclosure(lua, explain, 0)
            lua_rawgeti(lua, LUA_REGISTRYINDEX, ENTRY_PLACE)
            push_words(lua, words, FIRST_KEY, FIRST_KEY + key_count)
            push_words(lua, words, FIRST_KEY + key_count, len(words))
            push(lua, name, PLAIN)
            count_down_from(lua, steps)
            status = self.call(3, 1, 1)
            return status == 0, read(lua, -1, 0, keeps_raw=status == 0)
        finally:
            self.journal = None
            clear_heap(&self.bounds.heap)
            uselocale(before)

    cdef int call(self, int argument_count, int result_count, int handler_place) except -1:
        """`lua_pcall` within the memory limit. Raises what a Python callback has raised."""
        self.bounds.strict = True
        status = lua_pcall(self.lua, argument_count, result_count, handler_place)
        self.bounds.strict = False
        if self.raised is not None:
            raised, self.raised = self.raised, None
            raise raised
        self.bounds.reply_left = REPLY_STEPS_MAX
        return status

    def load(self, bytes text not None, bytes name not None, /, *arguments):
        """Run a chunk with these arguments, and return the functions that it returns."""
        cdef lua_State* lua = self.lua
        functions = []
        status = luaL_loadbuffer(lua, PyBytes_AS_STRING(text), len(text), PyBytes_AS_STRING(name))
        if not status:
            for argument in arguments:
                push(lua, argument, PLAIN)
            status = lua_pcall(lua, <int> len(arguments), LUA_MULTRET, 0)
        if status:
            raise ValueError(f"cannot load {name.decode()}: {read(lua, -1, 0)}")
        while lua_gettop(lua) > 0:
            functions.append(LuaFunction(self, luaL_ref(lua, LUA_REGISTRYINDEX)))
        return functions[::-1]


@cython.final
cdef class LuaFunction:
    """A Lua function that returns a success flag and a value."""

    cdef LuaState state
    cdef int place  # in the registry

    def __init__(self, LuaState state not None, int place, /):
        self.state = state
        self.place = place

    def __call__(self, *arguments):
        """Return (True, the value as a reply) or (False, an error message).

        An exception from a Python callback is raised again here.
        """
        cdef LuaState state = self.state
        cdef lua_State* lua = state.lua
        cdef locale_t before = uselocale(plain_locale)
        try:
            lua_rawgeti(lua, LUA_REGISTRYINDEX, self.place)
            for argument in arguments:
                push(lua, argument, PLAIN)
            if state.call(<int> len(arguments), 2, 0):
                return False, read(lua, -1, 0)
            return lua_toboolean(lua, 1) != 0, read(lua, 2, 0)
        finally:
            lua_settop(lua, 0)
            uselocale(before)


# Functions that Lua calls. They must hold no Python object when they call `lua_error`.


cdef int open_libraries(lua_State* lua) noexcept:
    luaopen_base(lua)
    luaopen_table(lua)
    luaopen_string(lua)
    luaopen_math(lua)
    luaopen_debug(lua)
    return 0


cdef int ballast(lua_State* lua) noexcept:
    """A userdata that counts as memory in use, but takes no space because nobody reads it.

    The collector starts when memory use has doubled, so most scripts are over before it does.
    """
    lua_newuserdata(lua, BALLAST_BYTES)
    bounds_of(lua).heap.head.top -= BALLAST_BYTES
    return 1


cdef int set_script(lua_State* lua) noexcept:
    """`set_script(name, chunk_name, entry)`: name it in errors, and choose what `run` calls.

    The three take the places of the first three `LuaFunction`s, which can then be collected.
    """
    lua_rawseti(lua, LUA_REGISTRYINDEX, ENTRY_PLACE)
    lua_rawseti(lua, LUA_REGISTRYINDEX, SOURCE_PLACE)
    lua_rawseti(lua, LUA_REGISTRYINDEX, NAME_PLACE)
    return 0


cdef int call_bounded(lua_State* lua) noexcept:
    """`bounded(handler, work)`: `xpcall` with the step limit. It returns the result first."""
    count_down_from(lua, (<LuaState> bounds_of(lua).state).steps_max)
    cdef int status = lua_pcall(lua, 0, 1, 1)
    lua_sethook(lua, NULL, 0, 0)
    lua_pushboolean(lua, status == 0)
    return 2


cdef void count_down_from(lua_State* lua, long long steps) noexcept:
    cdef Bounds* bounds = bounds_of(lua)
    bounds.steps_left = steps
    bounds.next_breath = steps - BREATH_STEPS
    if bounds.is_metered:
        lua_sethook(lua, sample_steps, LUA_MASKCOUNT, SAMPLE_STEPS)
    else:
        lua_sethook(lua, count_steps, LUA_MASKCOUNT, <int> min(steps, BREATH_STEPS))


cdef void count_steps(lua_State* lua, void* record) noexcept:
    cdef Bounds* bounds = bounds_of(lua)
    cdef PyThreadState* thread
    bounds.steps_left -= BREATH_STEPS
    if bounds.steps_left > 0:
        thread = PyEval_SaveThread()
        PyEval_RestoreThread(thread)
        return
    lua_sethook(lua, count_steps, LUA_MASKCOUNT, ENDING_STEPS)
    lua_pushlstring(lua, bounds.too_long, bounds.too_long_size)
    lua_error(lua)


cdef int is_over(lua_State* lua) noexcept:
    """Whether the steps are used up."""
    lua_pushboolean(lua, bounds_of(lua).steps_left <= 0)
    return 1


cdef int are_empty(lua_State* lua) noexcept:
    """`are_empty(tables)`, which is faster than the same check in Lua."""
    cdef int place = 1
    while True:
        lua_rawgeti(lua, 1, place)
        if lua_type(lua, 2) == LUA_TNIL:
            break
        lua_pushnil(lua)
        if lua_next(lua, 2):
            lua_pushboolean(lua, False)
            return 1
        lua_settop(lua, 1)
        place += 1
    lua_pushboolean(lua, True)
    return 1


cdef int unpack(lua_State* lua) noexcept:
    """Like Lua's `unpack`, whose 32-bit count can overflow and overrun the stack."""
    cdef double first, last
    cdef Py_ssize_t place, count
    luaL_checktype(lua, 1, LUA_TTABLE)
    first = trunc(luaL_optnumber(lua, 2, 1))
    last = trunc(luaL_optnumber(lua, 3, lua_objlen(lua, 1)))
    if not first <= last:
        return 0
    if last - first >= RESULTS_MAX or not lua_checkstack(lua, <int> (last - first) + 1):
        return luaL_error(lua, b"too many results to unpack")
    count = <Py_ssize_t> (last - first) + 1
    for place in range(count):
        lua_rawgeti(lua, 1, <int> (<Py_ssize_t> first + place))
    return <int> count


cdef int set_protocol(lua_State* lua) noexcept:
    """`set_protocol(2 or 3)`: choose the RESP version of later replies."""
    (<LuaState> bounds_of(lua).state).protocol = <int> lua_tonumber(lua, 1)
    return 0


cdef int call_command(lua_State* lua) noexcept:
    """Run a command, and return its reply and whether that is an error."""
    charge_call(lua, CALL_STEPS)
    cdef int count = serve(lua, False)
    return lua_error(lua) if count < 0 else count


cdef int call_function(lua_State* lua) noexcept:
    charge_call(lua, LIBRARY_STEPS)
    cdef int count = serve(lua, True)
    return lua_error(lua) if count < 0 else count


cdef int serve(lua_State* lua, bint is_function) noexcept:
    """Call into Python. Return the number of results, or -1 with an error on the stack."""
    cdef LuaState state = <LuaState> bounds_of(lua).state
    cdef int count
    state.bounds.strict = False
    try:
        if is_function:
            count = push_all(lua, (<object> lua_touserdata(lua, LUA_FIRST_UPVALUE))(*given(lua)))
        else:
            reply = state.journal.next(words_of(lua, state.journal), state.protocol)
            if state.bounds.is_metered:
                charge(&state.bounds, state.journal.steps)
            push(lua, reply, state.protocol)
            lua_pushboolean(lua, PyExceptionInstance_Check(reply))
            count = 2
    except BaseException as error:  # it is raised again where the script was called
        state.raised = error
        lua_pushlstring(lua, state.bounds.too_long, state.bounds.too_long_size)
        count = -1
    state.bounds.strict = True
    return count


include "_lua_meter.pxi"
include "_lua_errors.pxi"
include "_lua_buffer.pxi"
include "_lua_values.pxi"
include "_lua_fractions.pxi"
include "_lua_search.pxi"
include "_lua_json.pxi"
include "_lua_msgpack.pxi"
include "_lua_numbers.pxi"
include "_lua_struct.pxi"
include "_lua_native.pxi"
