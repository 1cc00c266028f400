# Text that a C function builds for a script. Lua owns the memory, so an error leaks nothing.

cdef enum:
    CAPACITY_MIN = 256  # spare bytes
    INTEGER_CHARS_MAX = 20


cdef struct Buffer:
    char* data
    size_t used, capacity
    int place  # its index on the stack


cdef inline void open_buffer(lua_State* lua, Buffer* buffer, char* start, size_t size) noexcept:
    """Begin in the caller's own memory, and push a slot for more."""
    lua_pushnil(lua)
    buffer.data, buffer.capacity = start, size
    buffer.used, buffer.place = 0, lua_gettop(lua)


cdef void put(lua_State* lua, Buffer* buffer, const char* data, size_t size) noexcept:
    cdef char* larger
    if buffer.capacity - buffer.used < size:
        buffer.capacity = 2 * (buffer.used + size) + CAPACITY_MIN
        larger = <char*> lua_newuserdata(lua, buffer.capacity)
        memcpy(larger, buffer.data, buffer.used)
        lua_replace(lua, buffer.place)
        buffer.data = larger
    memcpy(buffer.data + buffer.used, data, size)
    buffer.used += size


cdef inline void put_byte(lua_State* lua, Buffer* buffer, unsigned char byte) noexcept:
    if buffer.used < buffer.capacity:
        buffer.data[buffer.used] = <char> byte
        buffer.used += 1
    else:
        put(lua, buffer, <char*> &byte, 1)


@cython.cdivision(True)
cdef char* integer_text(long long number, char* end) noexcept:
    """Write the digits of a number so that they stop at `end`, and return their start."""
    cdef long long rest = -number if number < 0 else number
    while True:
        end -= 1
        end[0] = <char> (c"0" + rest % 10)
        rest //= 10
        if rest == 0:
            break
    if number < 0:
        end -= 1
        end[0] = c"-"
    return end
