# cmsgpack as in Redis: each value takes the shortest form that holds it exactly. Any of these
# functions may raise a Lua error, so they hold no Python objects.

cdef enum:
    PACKED_DEPTH_MAX = 16  # deeper tables become nil


cdef struct Unpacker:
    const unsigned char* at
    const unsigned char* end


cdef union FloatBits:
    float number
    uint32_t bits


cdef union DoubleBits:
    double number
    uint64_t bits


# Packing


cdef int pack_msgpack(lua_State* lua) noexcept:
    cdef char[CAPACITY_MIN] start
    cdef Buffer out
    cdef int place, count = lua_gettop(lua)
    if count == 0:
        return luaL_error(lua, b"bad argument #0 to 'pack' (MessagePack pack needs input.)")
    open_buffer(lua, &out, start, CAPACITY_MIN)
    for place in range(1, count + 1):
        lua_pushvalue(lua, place)
        put_msgpack(lua, &out, 0)
    push_string(lua, out.data, out.used)
    return 1


cdef void put_msgpack(lua_State* lua, Buffer* out, int depth) noexcept:
    """Pop a value and append it."""
    cdef int kind = lua_type(lua, -1)
    charge_work(lua, CODEC_VALUE_STEPS)
    if kind == LUA_TSTRING:
        put_msgpack_string(lua, out)
    elif kind == LUA_TNUMBER:
        put_msgpack_number(lua, out, lua_tonumber(lua, -1))
    elif kind == LUA_TBOOLEAN:
        put_byte(lua, out, 0xC3 if lua_toboolean(lua, -1) else 0xC2)
    elif kind == LUA_TTABLE and depth < PACKED_DEPTH_MAX:
        put_msgpack_table(lua, out, depth + 1)
    else:
        put_byte(lua, out, 0xC0)
    lua_settop(lua, -2)


cdef void put_coded(lua_State* lua, Buffer* out, int code, uint64_t value, int size) noexcept:
    """Append a type's code, and a value of `size` bytes, the highest first."""
    put_byte(lua, out, code)
    while size:
        size -= 1
        put_byte(lua, out, <unsigned char> (value >> 8 * size))


cdef void put_length(lua_State* lua, Buffer* out, int code, size_t length) noexcept:
    """Append a length of two bytes after `code`, or one of four after the next code."""
    if length <= UINT16_MAX:
        put_coded(lua, out, code, length, 2)
    else:
        put_coded(lua, out, code + 1, length, 4)


cdef void put_msgpack_string(lua_State* lua, Buffer* out) noexcept:
    cdef size_t size
    cdef const char* text = lua_tolstring(lua, -1, &size)
    charge_work(lua, size // CODEC_BYTES_PER_STEP)
    if size < 32:
        put_byte(lua, out, 0xA0 + size)
    elif size <= UINT8_MAX:
        put_coded(lua, out, 0xD9, size, 1)
    else:
        put_length(lua, out, 0xDA, size)
    put(lua, out, text, size)


cdef void put_msgpack_number(lua_State* lua, Buffer* out, double number) noexcept:
    cdef FloatBits narrow
    cdef DoubleBits wide
    if -INT64_END <= number < INT64_END and is_whole(number):
        put_msgpack_integer(lua, out, <int64_t> number)
        return
    narrow.number, wide.number = <float> number, number
    if narrow.number == number:
        put_coded(lua, out, 0xCA, narrow.bits, 4)
    else:
        put_coded(lua, out, 0xCB, wide.bits, 8)


cdef void put_msgpack_integer(lua_State* lua, Buffer* out, int64_t number) noexcept:
    if -32 <= number < 128:
        put_byte(lua, out, <unsigned char> number)
    elif number > <int64_t> UINT32_MAX:
        put_coded(lua, out, 0xCF, number, 8)
    elif number > <int64_t> UINT8_MAX:
        put_length(lua, out, 0xCD, number)
    elif number > 0:
        put_coded(lua, out, 0xCC, number, 1)
    elif number >= INT8_MIN:
        put_coded(lua, out, 0xD0, <uint64_t> number, 1)
    elif number >= INT16_MIN:
        put_coded(lua, out, 0xD1, <uint64_t> number, 2)
    elif number >= INT32_MIN:
        put_coded(lua, out, 0xD2, <uint64_t> number, 4)
    else:
        put_coded(lua, out, 0xD3, <uint64_t> number, 8)


cdef void put_msgpack_table(lua_State* lua, Buffer* out, int depth) noexcept:
    cdef double keys = 0
    cdef int place, count
    cdef bint is_array
    if not lua_checkstack(lua, 4):
        luaL_error(lua, b"stack overflow")
    is_array = array_length(lua, &keys) == keys
    count = <int> keys
    if count < 16:
        put_byte(lua, out, (0x90 if is_array else 0x80) + count)
    else:
        put_length(lua, out, 0xDC if is_array else 0xDE, count)
    if is_array:
        for place in range(1, count + 1):
            lua_rawgeti(lua, -1, place)
            put_msgpack(lua, out, depth)
        return
    lua_pushnil(lua)
    while lua_next(lua, -2):
        lua_pushvalue(lua, -2)
        put_msgpack(lua, out, depth)
        put_msgpack(lua, out, depth)


# Unpacking


cdef int unpack_msgpack(lua_State* lua) noexcept:
    """`unpack(text)`: all its values."""
    return push_values(lua, 0, INFINITY) - 1


cdef int unpack_one_msgpack(lua_State* lua) noexcept:
    """`unpack_one(text, offset)`: the next offset, or -1 at the end, and a value."""
    return push_values(lua, luaL_optnumber(lua, 2, 0), 1)


cdef int unpack_limit_msgpack(lua_State* lua) noexcept:
    """`unpack_limit(text, limit, offset)`: the next offset, and at most `limit` values."""
    return push_values(lua, luaL_optnumber(lua, 3, 0), luaL_checknumber(lua, 2))


cdef int push_values(lua_State* lua, double offset, double count_max) noexcept:
    """Push the next offset and the values in the first argument. Return how many that makes."""
    cdef size_t size
    cdef const unsigned char* start = <const unsigned char*> luaL_checklstring(lua, 1, &size)
    cdef Unpacker unpacker
    cdef int count = 0
    if not offset >= 0:
        return luaL_error(lua, b"Invalid request to unpack with offset of %f.", offset)
    unpacker.at = start + (<size_t> offset if offset < size else size)
    unpacker.end = start + size
    lua_settop(lua, 2)
    while unpacker.at < unpacker.end and count < count_max:
        push_msgpack(lua, &unpacker, 0)
        count += 1
    lua_pushnumber(lua, unpacker.at - start if unpacker.at < unpacker.end else -1)
    lua_replace(lua, 2)
    return count + 1


cdef void refuse_msgpack(lua_State* lua, const char* message) noexcept:
    lua_pushstring(lua, message)
    lua_error(lua)


cdef const unsigned char* take_bytes(lua_State* lua, Unpacker* unpacker, uint64_t size) noexcept:
    if size > <uint64_t> (unpacker.end - unpacker.at):
        refuse_msgpack(lua, b"Missing bytes in input.")
    unpacker.at += size
    return unpacker.at - size


cdef uint64_t take_unsigned(lua_State* lua, Unpacker* unpacker, int size) noexcept:
    cdef const unsigned char* data = take_bytes(lua, unpacker, size)
    cdef uint64_t value = 0
    cdef int place
    for place in range(size):
        value = value << 8 | data[place]
    return value


cdef int64_t take_signed(lua_State* lua, Unpacker* unpacker, int size) noexcept:
    cdef int unused_bits = 64 - 8 * size
    return <int64_t> (take_unsigned(lua, unpacker, size) << unused_bits) >> unused_bits


cdef void push_msgpack(lua_State* lua, Unpacker* unpacker, int depth) noexcept:
    cdef int code = take_bytes(lua, unpacker, 1)[0]
    charge_work(lua, CODEC_VALUE_STEPS)
    if depth > CODEC_DEPTH_MAX or not lua_checkstack(lua, 4):
        refuse_msgpack(lua, b"stack overflow")
    if code < 0x80 or code >= 0xE0:
        lua_pushnumber(lua, <signed char> code)
    elif code < 0x90:
        push_msgpack_map(lua, unpacker, code - 0x80, depth)
    elif code < 0xA0:
        push_msgpack_array(lua, unpacker, code - 0x90, depth)
    elif code < 0xC0:
        push_msgpack_string(lua, unpacker, code - 0xA0)
    elif code == 0xC0:
        lua_pushnil(lua)
    elif code == 0xC2 or code == 0xC3:
        lua_pushboolean(lua, code == 0xC3)
    elif 0xC4 <= code <= 0xC6:
        push_msgpack_string(lua, unpacker, take_unsigned(lua, unpacker, 1 << (code - 0xC4)))
    elif 0xCA <= code <= 0xD3:
        lua_pushnumber(lua, take_number(lua, unpacker, code))
    elif 0xD9 <= code <= 0xDB:
        push_msgpack_string(lua, unpacker, take_unsigned(lua, unpacker, 1 << (code - 0xD9)))
    elif code == 0xDC or code == 0xDD:
        push_msgpack_array(lua, unpacker, take_unsigned(lua, unpacker, 2 << (code - 0xDC)), depth)
    elif code == 0xDE or code == 0xDF:
        push_msgpack_map(lua, unpacker, take_unsigned(lua, unpacker, 2 << (code - 0xDE)), depth)
    else:
        refuse_msgpack(lua, b"Bad data format in input.")


cdef double take_number(lua_State* lua, Unpacker* unpacker, int code) noexcept:
    cdef FloatBits narrow
    cdef DoubleBits wide
    if code == 0xCA:
        narrow.bits = <uint32_t> take_unsigned(lua, unpacker, 4)
        return narrow.number
    if code == 0xCB:
        wide.bits = take_unsigned(lua, unpacker, 8)
        return wide.number
    if code < 0xD0:
        return take_unsigned(lua, unpacker, 1 << (code - 0xCC))
    return take_signed(lua, unpacker, 1 << (code - 0xD0))


cdef void push_msgpack_string(lua_State* lua, Unpacker* unpacker, uint64_t size) noexcept:
    cdef const unsigned char* data = take_bytes(lua, unpacker, size)
    charge_work(lua, size // COPIED_BYTES_PER_STEP)
    push_string(lua, <const char*> data, size)


cdef void push_msgpack_array(
    lua_State* lua, Unpacker* unpacker, uint64_t count, int depth
) noexcept:
    cdef uint64_t place
    lua_createtable(lua, 0, 0)  # the size of a table with holes would change its `#`
    for place in range(count):
        push_msgpack(lua, unpacker, depth + 1)
        lua_rawseti(lua, -2, <int> place + 1)


cdef void push_msgpack_map(lua_State* lua, Unpacker* unpacker, uint64_t count, int depth) noexcept:
    cdef uint64_t _
    lua_createtable(lua, 0, 0)
    for _ in range(count):
        push_msgpack(lua, unpacker, depth + 1)
        push_msgpack(lua, unpacker, depth + 1)
        if is_key(lua, -2):
            lua_rawset(lua, -3)
        else:
            lua_settop(lua, -3)


cdef inline bint is_key(lua_State* lua, int place) noexcept:
    """Whether a value can be the key of a table, as all but nil and NaN can."""
    if lua_type(lua, place) == LUA_TNUMBER:
        return not isnan(lua_tonumber(lua, place))
    return lua_type(lua, place) != LUA_TNIL
