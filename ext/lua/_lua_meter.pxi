# Charges a script for work that the interpreter counts as a single instruction.
#
# Every node must stop a script at the same point. Charges therefore depend only on values that the
# script can see, never on time or on allocations, and changing one needs a new agreement level.

cdef extern from *:
    """
    #include <stdint.h>

    /* Lua has no API for the instruction that a hook interrupts, so this reads `savedpc` from the
       head of its lua_State. That layout is the same in every release of Lua 5.1. */
    static inline uint32_t lua_next_instruction(lua_State *lua) {
        struct head {
            void *next;
            unsigned char type, marked, status;
            void *top, *base, *global, *call;
            const uint32_t *savedpc;
        };
        return ((struct head *)lua)->savedpc[-1];
    }
    """
    unsigned int lua_next_instruction(lua_State* lua) noexcept

cdef enum:
    SAMPLE_STEPS = 97  # instructions between two hooks; a prime, so samples move through a loop
    SAMPLE_CHARGE_MAX = 2000000  # so that one unlucky sample cannot end a script
    OP_CONCAT = 21
    OP_LT = 24
    OP_LE = 25
    FIRST_CONSTANT = 256  # in an operand; lower numbers are registers
    CALL_STEPS = 30  # per command
    LIBRARY_STEPS = 120  # per call of a library function that is written in Python
    VALUE_STEPS = 8  # per value passed between Lua and Python
    NUMBER_TEXT_STEPS = 15  # to format a number
    PASSED_BYTES_PER_STEP = 4
    COPIED_BYTES_PER_STEP = 128
    COMPARED_BYTES_PER_STEP = 128
    CODEC_VALUE_STEPS = 4  # per value in JSON or MessagePack
    CODEC_BYTES_PER_STEP = 8


cdef inline void charge(Bounds* bounds, long long steps) noexcept:
    if bounds.is_metered:
        bounds.steps_left -= steps


cdef void stop_if_over(lua_State* lua, Bounds* bounds) noexcept:
    if bounds.is_metered and bounds.steps_left <= 0:
        lua_pushlstring(lua, bounds.too_long, bounds.too_long_size)
        lua_error(lua)


cdef void charge_work(lua_State* lua, long long steps) noexcept:
    """Charge a script, and stop it if no steps are left. Now and then, let other threads run."""
    cdef Bounds* bounds = bounds_of(lua)
    charge(bounds, steps)
    stop_if_over(lua, bounds)
    if bounds.steps_left < bounds.next_breath:
        bounds.next_breath = bounds.steps_left - BREATH_STEPS
        PyEval_RestoreThread(PyEval_SaveThread())


cdef inline size_t string_bytes(lua_State* lua, int place) noexcept:
    return lua_objlen(lua, place) if lua_type(lua, place) == LUA_TSTRING else 0


cdef inline long long passing_steps(lua_State* lua, int place) noexcept:
    return VALUE_STEPS + string_bytes(lua, place) // PASSED_BYTES_PER_STEP


cdef void charge_call(lua_State* lua, int steps) noexcept:
    """Charge for a call into Python with the values on the stack, or stop the script before it."""
    cdef Bounds* bounds = bounds_of(lua)
    cdef int place
    charge(bounds, steps)
    for place in range(1, lua_gettop(lua) + 1):
        charge(bounds, passing_steps(lua, place))
    stop_if_over(lua, bounds)


cdef long long concat_steps(lua_State* lua) noexcept:
    """In a hook: the cost of the next instruction if it is `..`, otherwise 0."""
    cdef unsigned int instruction = lua_next_instruction(lua)
    cdef int place, first = instruction >> 23, last = instruction >> 14 & 511  # its registers
    cdef long long steps = 0
    if instruction & 63 == OP_CONCAT:
        for place in range(first + 1, last + 2):
            steps += string_bytes(lua, place) // COPIED_BYTES_PER_STEP
            steps += NUMBER_TEXT_STEPS * (lua_type(lua, place) == LUA_TNUMBER)
    return steps


cdef long long comparison_steps(lua_State* lua) noexcept:
    """The same for `<` and `<=` on two strings in variables, which stop at the first difference."""
    cdef unsigned int instruction = lua_next_instruction(lua)
    cdef int left = (instruction >> 23) + 1, right = (instruction >> 14 & 511) + 1
    cdef size_t at = 0, size
    cdef const char *one
    cdef const char *other
    if instruction & 63 not in (OP_LT, OP_LE) or max(left, right) > FIRST_CONSTANT:
        return 0
    size = min(string_bytes(lua, left), string_bytes(lua, right))
    if size >= COMPARED_BYTES_PER_STEP:
        one, other = lua_tolstring(lua, left, NULL), lua_tolstring(lua, right, NULL)
        while at < size and one[at] == other[at]:
            at += 1
    return at // COMPARED_BYTES_PER_STEP


cdef void sample_steps(lua_State* lua, void* record) noexcept:
    """The hook of a metered script. The instruction it interrupts stands for the 96 before it.

    In `while true do s = s .. 'x' end` every fourth sample is the `..`. When `s` has 128,000 bytes,
    that sample is charged 97 * 1,000 steps, which makes 1,000 per round on average.
    """
    cdef Bounds* bounds = bounds_of(lua)
    cdef long long steps = concat_steps(lua)
    if bounds.meters_comparisons:
        steps += comparison_steps(lua)
    charge_work(lua, SAMPLE_STEPS + min(SAMPLE_STEPS * steps, SAMPLE_CHARGE_MAX))


cdef int spend(lua_State* lua) noexcept:
    """`spend(steps)`: charge that many, and stop the script if none are left."""
    charge(bounds_of(lua), <long long> lua_tonumber(lua, 1))
    stop_if_over(lua, bounds_of(lua))
    return 0


cdef inline int call_wrapped(lua_State* lua) noexcept:
    """Run the C function in the first upvalue in this frame, so that its errors read as usual."""
    return lua_tocfunction(lua, LUA_FIRST_UPVALUE)(lua)


cdef int call_priced(lua_State* lua) noexcept:
    cdef double steps = lua_tonumber(lua, LUA_FIRST_UPVALUE - 1)
    cdef int count
    if lua_type(lua, 1) == LUA_TSTRING or lua_type(lua, 1) == LUA_TTABLE:
        steps += lua_objlen(lua, 1) * lua_tonumber(lua, LUA_FIRST_UPVALUE - 2)
    charge(bounds_of(lua), <long long> steps + lua_gettop(lua))
    stop_if_over(lua, bounds_of(lua))
    count = call_wrapped(lua)
    if count > 0:
        steps = string_bytes(lua, -count) * lua_tonumber(lua, LUA_FIRST_UPVALUE - 3)
        charge(bounds_of(lua), <long long> steps + count)
    return count


cdef int priced(lua_State* lua) noexcept:
    """`priced(f, per_call, per_input, per_output)`: wrap a C function that has no upvalues.

    The prices are steps per call, per byte or element of the first argument, and per byte of the
    first result. They are exact in binary, so that no machine rounds differently.
    """
    lua_settop(lua, 4)
    lua_pushcclosure(lua, call_priced, 4)
    return 1


cdef int call_shifting(lua_State* lua) noexcept:
    cdef double moved
    if lua_type(lua, 1) == LUA_TTABLE:
        if lua_gettop(lua) >= lua_tonumber(lua, LUA_FIRST_UPVALUE - 1):
            moved = lua_objlen(lua, 1) - luaL_optnumber(lua, 2, lua_objlen(lua, 1))
            if moved > 0:
                charge(bounds_of(lua), <long long> min(moved, DIGITS_END) // 2)
                stop_if_over(lua, bounds_of(lua))
    return call_wrapped(lua)


cdef int shifting(lua_State* lua) noexcept:
    """`shifting(f, count)`: wrap `table.insert` or `remove`, charging for the elements it moves.

    The second argument of `f` is a position if it gets at least `count` arguments.
    """
    lua_pushcclosure(lua, call_shifting, 2)
    return 1


cdef int call_repeating(lua_State* lua) noexcept:
    cdef size_t size
    cdef double count
    luaL_checklstring(lua, 1, &size)
    count = trunc(luaL_checknumber(lua, 2))
    if size == 0 or not count > 0:  # repeating "" would loop without counting steps
        lua_pushstring(lua, b"")
        return 1
    if size * count > lua_tonumber(lua, LUA_FIRST_UPVALUE - 1):
        return luaL_error(lua, b"resulting string too large")
    charge_work(lua, VALUE_STEPS + size * <size_t> count // PASSED_BYTES_PER_STEP)
    return call_wrapped(lua)


cdef int repeating(lua_State* lua) noexcept:
    """`repeating(f, bytes_max)`: wrap `string.rep`, limiting its result and charging for it."""
    lua_pushcclosure(lua, call_repeating, 2)
    return 1


cdef int call_resume(lua_State* lua) noexcept:
    cdef lua_State* thread = lua_tothread(lua, 1)
    if thread != NULL:
        bounds_of(lua).strict = False
        lua_checkstack(thread, lua_gettop(lua) + 1)
        bounds_of(lua).strict = True
    return call_wrapped(lua)


cdef int resuming(lua_State* lua) noexcept:
    """`resuming(f)`: wrap `coroutine.resume` so that it allocates nothing for a stopped coroutine.

    Lua exits the process if such an allocation is refused. So we grow the coroutine's stack first,
    and keep the two messages alive that Lua might have to create.
    """
    lua_pushlstring(lua, "C stack overflow", 16)
    lua_pushlstring(lua, "error in error handling", 23)
    lua_pushcclosure(lua, call_resume, 3)
    return 1


cdef int make_meter(lua_State* lua) noexcept:
    """Return `spend`, `priced`, `shifting` and `resuming`."""
    lua_pushcclosure(lua, spend, 0)
    lua_pushcclosure(lua, priced, 0)
    lua_pushcclosure(lua, shifting, 0)
    lua_pushcclosure(lua, resuming, 0)
    return 4
