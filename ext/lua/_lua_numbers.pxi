# `bit` and `math.random`, with the results that Redis has on x86-64. Any of these functions may
# raise a Lua error, so they hold no Python objects.

cdef enum:
    UNSEEDED = -1

# Adding this rounds a number, and leaves the integer in the low bits of the sum.
cdef double ROUNDING_BIAS = 2.0**52 + 2.0**51


cdef int64_t integer_argument(lua_State* lua, int place) noexcept:
    """An argument without its fraction. Processors differ on overflow, so we decide that."""
    cdef double number = luaL_checknumber(lua, place)
    return <int64_t> number if -INT64_END <= number < INT64_END else INT64_MIN


# bit


cdef uint32_t bits_argument(lua_State* lua, int place) noexcept:
    cdef DoubleBits biased
    biased.number = luaL_checknumber(lua, place) + ROUNDING_BIAS
    return <uint32_t> biased.bits


cdef inline int shift_argument(lua_State* lua) noexcept:
    return bits_argument(lua, 2) & 31


cdef int return_bits(lua_State* lua, uint32_t bits) noexcept:
    charge(bounds_of(lua), lua_gettop(lua))
    lua_pushnumber(lua, <int32_t> bits)
    return 1


cdef int bit_tobit(lua_State* lua) noexcept:
    return return_bits(lua, bits_argument(lua, 1))


cdef int bit_not(lua_State* lua) noexcept:
    return return_bits(lua, ~bits_argument(lua, 1))


cdef int bit_and(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    cdef int place
    for place in range(lua_gettop(lua), 1, -1):
        bits &= bits_argument(lua, place)
    return return_bits(lua, bits)


cdef int bit_or(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    cdef int place
    for place in range(lua_gettop(lua), 1, -1):
        bits |= bits_argument(lua, place)
    return return_bits(lua, bits)


cdef int bit_xor(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    cdef int place
    for place in range(lua_gettop(lua), 1, -1):
        bits ^= bits_argument(lua, place)
    return return_bits(lua, bits)


cdef int bit_lshift(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    return return_bits(lua, bits << shift_argument(lua))


cdef int bit_rshift(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    return return_bits(lua, bits >> shift_argument(lua))


cdef int bit_arshift(lua_State* lua) noexcept:
    cdef int32_t bits = <int32_t> bits_argument(lua, 1)
    return return_bits(lua, bits >> shift_argument(lua))


cdef inline uint32_t rotate_left(uint32_t bits, int count) noexcept:
    return bits << (count & 31) | bits >> (-count & 31)


cdef int bit_rol(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    return return_bits(lua, rotate_left(bits, shift_argument(lua)))


cdef int bit_ror(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    return return_bits(lua, rotate_left(bits, -shift_argument(lua)))


cdef int bit_swap(lua_State* lua) noexcept:
    cdef uint32_t bits = bits_argument(lua, 1)
    cdef uint32_t even_bytes = bits & 0x00FF00FF
    return return_bits(lua, rotate_left(even_bytes, 24) | rotate_left(bits - even_bytes, 8))


cdef int bit_tohex(lua_State* lua) noexcept:
    """`tohex(bits, count)`: the last digits, in capitals if `count` is negative."""
    cdef uint32_t bits = bits_argument(lua, 1)
    cdef int64_t place, count = 8
    cdef const char* digits = HEX_DIGITS
    cdef char[8] text
    if lua_gettop(lua) > 1:
        count = <int32_t> bits_argument(lua, 2)
    if count < 0:
        digits = b"0123456789ABCDEF"
        count = -count
    count = min(count, 8)
    for place in range(count):
        text[count - 1 - place] = digits[(bits >> 4 * place) & 15]
    charge(bounds_of(lua), VALUE_STEPS)
    lua_pushlstring(lua, text, count)
    return 1


# math.random, which is the generator `lrand48` of POSIX


cdef int make_random(lua_State* lua) noexcept:
    """`make_random(seed)`: return `math.random`, which calls `seed` unless it has been seeded."""
    lua_pushcclosure(lua, draw_random, 1)
    return 1


cdef int seed_random(lua_State* lua) noexcept:
    cdef int64_t seed = <uint32_t> integer_argument(lua, 1)
    bounds_of(lua).random_state = seed << 16 | 0x330E
    return 0


cdef double draw_fraction(lua_State* lua) noexcept:
    cdef Bounds* bounds = bounds_of(lua)
    cdef uint64_t state
    if bounds.random_state == UNSEEDED:
        lua_pushvalue(lua, LUA_FIRST_UPVALUE)
        lua_call(lua, 0, 1)
        bounds.random_state = <int64_t> lua_tonumber(lua, -1)
        lua_settop(lua, -2)
    state = (<uint64_t> bounds.random_state * 0x5DEECE66DULL + 0xB) & 0xFFFFFFFFFFFFULL
    bounds.random_state = state
    charge(bounds, VALUE_STEPS)
    return <double> ((state >> 17) % 0x7FFFFFFF) / 0x7FFFFFFF


cdef int draw_random(lua_State* lua) noexcept:
    """`math.random([[low,] high])`. Unlike in Redis, the bounds may exceed 32 bits."""
    cdef double fraction = draw_fraction(lua)
    cdef double high, low = 1
    cdef int count = lua_gettop(lua)
    if count == 0:
        lua_pushnumber(lua, fraction)
        return 1
    if count > 2:
        return luaL_error(lua, b"wrong number of arguments")
    if count == 2:
        low = trunc(luaL_checknumber(lua, 1))
    high = trunc(luaL_checknumber(lua, count))
    if low > high or not isfinite(high - low):
        return luaL_argerror(lua, count, b"interval is empty")
    lua_pushnumber(lua, floor(fraction * (high - low + 1)) + low)
    return 1
