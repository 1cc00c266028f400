# The errors of a script. These functions are part of every image, where C takes up least room.

cdef const char* OUT_OF_MEMORY = b"not enough memory"  # Lua's own message

cdef enum:
    CALLER_DEPTH_MAX = 20  # that are searched for a line of the script


cdef int refuse_write(lua_State* lua) noexcept:
    return luaL_error(lua, b"Attempt to modify a readonly table")


cdef int shown(lua_State* lua) noexcept:
    """`tostring`, without addresses."""
    if lua_gettop(lua) == 0:
        return luaL_error(lua, b"bad argument #1 to 'tostring' (value expected)")
    push_shown(lua, 1)
    return 1


cdef int to_string(lua_State* lua) noexcept:
    """`shown`, except that `cjson.null` has its address, which is the same everywhere."""
    if lua_type(lua, 1) != LUA_TLIGHTUSERDATA:
        return shown(lua)
    lua_pushstring(lua, b"userdata: (nil)")
    return 1


cdef void push_shown(lua_State* lua, int place) noexcept:
    cdef int kind = lua_type(lua, place)
    if kind == LUA_TSTRING:
        lua_pushvalue(lua, place)
    elif kind == LUA_TNUMBER:
        charge(bounds_of(lua), NUMBER_TEXT_STEPS)
        lua_pushvalue(lua, place)
        lua_tolstring(lua, -1, NULL)
    elif kind == LUA_TBOOLEAN and lua_toboolean(lua, place):
        lua_pushstring(lua, b"true")
    elif kind == LUA_TBOOLEAN:
        lua_pushstring(lua, b"false")
    elif not luaL_callmeta(lua, place, b"__tostring"):
        lua_pushstring(lua, lua_typename(lua, kind))


cdef bint is_text(lua_State* lua, int place, const char* text) noexcept:
    if lua_type(lua, place) != LUA_TSTRING or lua_objlen(lua, place) != strlen(text):
        return False
    return strcmp(lua_tolstring(lua, place, NULL), text) == 0


cdef int fatal(lua_State* lua) noexcept:
    """`fatal(raised)`: the error that ends the script whatever it catches, or nothing."""
    cdef Bounds* bounds = bounds_of(lua)
    if is_text(lua, 1, OUT_OF_MEMORY) or is_text(lua, 1, bounds.too_long):
        lua_pushvalue(lua, 1)
        return 1
    if bounds.steps_left <= 0:
        lua_pushlstring(lua, bounds.too_long, bounds.too_long_size)
        return 1
    return 0


cdef void push_position(lua_State* lua) noexcept:
    """Push the script's chunk name, and its current line or nil."""
    cdef lua_Debug frame
    cdef int level
    lua_rawgeti(lua, LUA_REGISTRYINDEX, SOURCE_PLACE)
    for level in range(CALLER_DEPTH_MAX):
        if not lua_getstack(lua, level, &frame):
            break
        lua_getinfo(lua, b"Sl", &frame)
        if is_text(lua, -1, frame.source):
            lua_pushnumber(lua, frame.currentline)
            return
    lua_pushnil(lua)


cdef void push_field(lua_State* lua, int place, const char* name) noexcept:
    lua_pushstring(lua, name)
    lua_rawget(lua, place)


cdef int explain(lua_State* lua) noexcept:
    """The error handler of a script: turn a raised value into the message for the caller."""
    cdef int text = 2, source = 3, line = 4  # places on the stack
    if fatal(lua):
        return 1
    if lua_type(lua, 1) == LUA_TTABLE:
        push_field(lua, 1, b"err")
        if lua_type(lua, text) != LUA_TSTRING:
            lua_pushstring(lua, b"ERR unknown error")
            lua_replace(lua, text)
        push_field(lua, 1, b"source")
        push_field(lua, 1, b"line")
    else:
        lua_pushstring(lua, b"ERR ")
        push_shown(lua, 1)
        lua_concat(lua, 2)
        push_position(lua)
    lua_pushvalue(lua, text)
    if lua_type(lua, source) == LUA_TSTRING and lua_type(lua, line) == LUA_TNUMBER:
        lua_rawgeti(lua, LUA_REGISTRYINDEX, NAME_PLACE)
        lua_pushfstring(
            lua, b" script: %s, on %s:%f.",
            lua_tolstring(lua, -1, NULL), lua_tolstring(lua, source, NULL), lua_tonumber(lua, line),
        )
        lua_replace(lua, -2)
        lua_concat(lua, 2)
    return 1


cdef int redis_pcall(lua_State* lua) noexcept:
    """`redis.pcall`: run a command. An error is returned, with the line that caused it."""
    run_command(lua)
    return 1


cdef int redis_call(lua_State* lua) noexcept:
    """`redis.call`: the same, but an error is raised."""
    return 1 if run_command(lua) else lua_error(lua)


cdef bint run_command(lua_State* lua) noexcept:
    """Push the reply to the command on the stack, and return whether it has succeeded."""
    call_command(lua)
    cdef bint is_error = lua_toboolean(lua, -1)
    lua_settop(lua, -2)
    if is_error:
        push_position(lua)
        lua_setfield(lua, -3, b"line")
        lua_setfield(lua, -2, b"source")
    return not is_error
