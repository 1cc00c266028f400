# The library `struct` of Redis. Any of these functions may raise a Lua error, so they hold no
# Python objects.

cdef enum:
    INTEGER_BYTES_MAX = 32  # the largest n in the format `i<n>`
    DEFAULT_ALIGNMENT = 8  # for `!` without a number


cdef struct StructFormat:
    const char* at
    bint is_big_endian
    size_t alignment
    # The current field.
    char kind
    size_t size
    size_t padding  # before it


# Formats


cdef void open_format(lua_State* lua, StructFormat* form) noexcept:
    cdef size_t size
    form.at = luaL_checklstring(lua, 1, &size)
    form.is_big_endian = False
    form.alignment = 1
    charge_work(lua, CODEC_VALUE_STEPS * size)


cdef size_t take_count(lua_State* lua, StructFormat* form, size_t default) noexcept:
    cdef size_t count = 0
    if not is_digit(form.at[0]):
        return default
    while is_digit(form.at[0]):
        count = 10 * count + (form.at[0] - c"0")
        if count > <size_t> INT32_MAX:
            luaL_error(lua, b"integral size overflow")
        form.at += 1
    return count


cdef bint next_field(lua_State* lua, StructFormat* form, size_t offset) noexcept:
    """Go to the field that follows `offset` bytes of data. Return False at the format's end."""
    cdef size_t mask
    while form.at[0]:
        form.kind = form.at[0]
        form.at += 1
        if form.kind in b"<=>":
            form.is_big_endian = form.kind == c">"
        elif form.kind == c"!":
            form.alignment = take_count(lua, form, DEFAULT_ALIGNMENT)
            if form.alignment == 0 or form.alignment & (form.alignment - 1):
                luaL_error(lua, b"alignment %d is not a power of 2", <int> form.alignment)
        elif form.kind != c" ":
            form.size = take_field_size(lua, form)
            form.padding = 0
            if form.size and form.kind != c"c":
                mask = min(form.size, form.alignment) - 1
                form.padding = (mask + 1 - (offset & mask)) & mask
            return True
    return False


cdef size_t take_field_size(lua_State* lua, StructFormat* form) noexcept:
    """The size of the current field, or 0 if that depends on its value."""
    cdef size_t size
    if form.kind in b"bBx":
        return 1
    if form.kind in b"hH":
        return 2
    if form.kind == c"f":
        return 4
    if form.kind in b"lLtTd":
        return 8
    if form.kind == c"s":
        return 0
    if form.kind == c"c":
        return take_count(lua, form, 1)
    if form.kind not in b"iI":
        luaL_argerror(lua, 1, lua_pushfstring(lua, b"invalid format option '%c'", form.kind))
    size = take_count(lua, form, 4)
    if size > INTEGER_BYTES_MAX:
        luaL_error(
            lua, b"integral size %d is larger than limit of %d", <int> size, INTEGER_BYTES_MAX
        )
    return size


cdef inline size_t byte_place(StructFormat* form, size_t rank) noexcept:
    """The place of a byte in the current field. The least significant one has the rank 0."""
    return form.size - 1 - rank if form.is_big_endian else rank


cdef int size_struct(lua_State* lua) noexcept:
    cdef StructFormat form
    cdef size_t size = 0
    open_format(lua, &form)
    while next_field(lua, &form, size):
        if form.kind == c"s":
            luaL_argerror(lua, 1, b"option 's' has no fixed size")
        if form.kind == c"c" and form.size == 0:
            luaL_argerror(lua, 1, b"option 'c0' has no fixed size")
        size += form.padding + form.size
    lua_pushnumber(lua, size)
    return 1


# Packing


cdef int pack_struct(lua_State* lua) noexcept:
    cdef char[CAPACITY_MIN] start
    cdef StructFormat form
    cdef Buffer out
    cdef int place = 2
    open_format(lua, &form)
    lua_pushnil(lua)  # so that the buffer is not taken for a missing argument
    open_buffer(lua, &out, start, CAPACITY_MIN)
    while next_field(lua, &form, out.used):
        for _ in range(form.padding):
            put_byte(lua, &out, 0)
        if form.kind == c"x":
            put_byte(lua, &out, 0)
            continue
        if form.kind in b"cs":
            put_struct_string(lua, &out, &form, place)
        else:
            put_struct_number(lua, &out, &form, luaL_checknumber(lua, place))
        place += 1
    push_string(lua, out.data, out.used)
    return 1


cdef void put_struct_string(lua_State* lua, Buffer* out, StructFormat* form, int place) noexcept:
    cdef size_t size
    cdef const char* text = luaL_checklstring(lua, place, &size)
    if size < form.size:
        luaL_argerror(lua, place + 1, b"string too short")  # Redis counts one too far
    if form.size:
        size = form.size
    charge_work(lua, size // CODEC_BYTES_PER_STEP)
    put(lua, out, text, size)
    if form.kind == c"s":
        put_byte(lua, out, 0)


cdef void put_struct_number(
    lua_State* lua, Buffer* out, StructFormat* form, double number
) noexcept:
    cdef unsigned char[INTEGER_BYTES_MAX] field
    cdef uint64_t bits
    cdef double higher
    cdef size_t rank
    if form.kind in b"fd":
        bits = float_bits(number, form.size)
        for rank in range(form.size):
            field[byte_place(form, rank)] = <unsigned char> (bits >> 8 * rank)
    else:  # the field may be wider than any integer of C, and dividing by 256 is exact
        number = trunc(number) if isfinite(number) else 0
        for rank in range(form.size):
            higher = floor(number / 256)
            field[byte_place(form, rank)] = <unsigned char> (number - 256 * higher)
            number = higher
    put(lua, out, <char*> field, form.size)


cdef uint64_t float_bits(double number, size_t size) noexcept:
    cdef FloatBits narrow
    cdef DoubleBits wide
    if size == sizeof(float):
        narrow.number = <float> number
        return narrow.bits
    wide.number = number
    return wide.bits


# Unpacking


cdef int unpack_struct(lua_State* lua) noexcept:
    """`unpack(format, data, position)`: return the values, and the position after them."""
    cdef StructFormat form
    cdef size_t size, offset = 0
    cdef const char* data
    open_format(lua, &form)
    data = luaL_checklstring(lua, 2, &size)
    if lua_type(lua, 3) > LUA_TNIL:
        if integer_argument(lua, 3) < 1:
            luaL_argerror(lua, 3, b"offset must be 1 or greater")
        offset = integer_argument(lua, 3) - 1
    lua_settop(lua, 2)
    while next_field(lua, &form, offset):
        offset += form.padding
        if offset + form.size > size:
            luaL_argerror(lua, 2, b"data string too short")
        if not lua_checkstack(lua, 2):
            luaL_error(lua, b"stack overflow (too many results)")
        if form.kind in b"cs":
            offset += push_struct_string(lua, &form, data + offset, size - offset)
            continue
        if form.kind != c"x":
            lua_pushnumber(lua, struct_number(&form, <const unsigned char*> data + offset))
        offset += form.size
    lua_pushnumber(lua, offset + 1)
    return lua_gettop(lua) - 2


cdef size_t push_struct_string(
    lua_State* lua, StructFormat* form, const char* data, size_t left
) noexcept:
    """Push the current field, and return the number of bytes that it takes."""
    cdef size_t size = form.size
    if form.kind == c"s":
        size = strlen(data)  # Lua ends every string with a zero
    elif size == 0:
        size = pop_length(lua, left)
    charge_work(lua, size // CODEC_BYTES_PER_STEP)
    if form.kind == c"s" and size == left:
        luaL_error(lua, b"unfinished string in data")
    push_string(lua, data, size)
    return size + 1 if form.kind == c"s" else size


cdef size_t pop_length(lua_State* lua, size_t length_max) noexcept:
    """The length of a field `c0` is the value before it."""
    cdef int64_t length
    if lua_gettop(lua) == 2 or not lua_isnumber(lua, -1):
        luaL_error(lua, b"format 'c0' needs a previous size")
    length = integer_argument(lua, -1)
    if not 0 <= length <= <int64_t> length_max:
        luaL_argerror(lua, 2, b"data string too short")
    lua_settop(lua, -2)
    return length


cdef double struct_number(StructFormat* form, const unsigned char* field) noexcept:
    cdef FloatBits narrow
    cdef DoubleBits wide
    cdef uint64_t bits = 0
    cdef double high = 0  # the part beyond 64 bits
    cdef unsigned char byte
    cdef size_t rank = form.size
    cdef bint is_negative = False
    if form.size and form.kind in b"bhilt":
        is_negative = field[byte_place(form, form.size - 1)] >= 0x80
    while rank:
        rank -= 1
        byte = field[byte_place(form, rank)]
        if is_negative:
            byte = ~byte
        high = 256 * high + (bits >> 56)
        bits = bits << 8 | byte
    if form.kind == c"f":
        narrow.bits = <uint32_t> bits
        return narrow.number
    if form.kind == c"d":
        wide.bits = bits
        return wide.number
    if not is_negative:
        return ldexp(high, 64) + bits
    bits += 1  # completes the two's complement
    if bits == 0:
        high += 1
    return -(ldexp(high, 64) + bits)
