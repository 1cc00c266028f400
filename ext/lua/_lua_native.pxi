# C functions as Python values, so that a chunk gets just those that it is given.


@cython.final
cdef class NativeFunction:
    """A C function, which becomes a new closure each time it is passed to Lua."""

    cdef lua_CFunction function
    cdef NativeFunction upvalue  # `pairs` and `ipairs` have one


cdef NativeFunction native(lua_CFunction function):
    cdef NativeFunction wrapper = NativeFunction()
    wrapper.function = function
    return wrapper


cdef void push_native(lua_State* lua, NativeFunction wrapper) noexcept:
    if wrapper.upvalue is None:
        lua_pushcclosure(lua, wrapper.function, 0)
    else:
        push_native(lua, wrapper.upvalue)
        lua_pushcclosure(lua, wrapper.function, 1)


cdef object take_native(lua_State* lua):
    """Pop a value of Lua's standard library, and convert it."""
    cdef NativeFunction wrapper
    if lua_type(lua, -1) == LUA_TFUNCTION:
        value = wrapper = native(lua_tocfunction(lua, -1))
        if lua_getupvalue(lua, -1, 1) != NULL:
            wrapper.upvalue = take_native(lua)
    elif lua_type(lua, -1) == LUA_TTABLE:
        value = {}
        lua_pushnil(lua)
        while lua_next(lua, -2):
            name = simple(lua, -2)
            if name in (b"_G", b"newproxy"):  # one contains itself, and the other has a table
                lua_settop(lua, -2)
            else:
                value[name] = take_native(lua)
    else:
        value = simple(lua, -1)
    lua_settop(lua, -2)
    return value


def standard_library():
    """Return Lua's basic functions, and `coroutine`, `debug`, `math`, `string` and `table`."""
    cdef LuaState state = LuaState(0, 0, b"")
    lua_pushcclosure(state.lua, open_libraries, 0)
    lua_call(state.lua, 0, 0)
    lua_pushvalue(state.lua, LUA_GLOBALSINDEX)
    return take_native(state.lua)


# The names and their order shape the heap, so a released level's table never changes.
LEVEL_7_NATIVE = {
    b"are_empty": native(are_empty),
    b"ballast": native(ballast),
    b"bounded": native(call_bounded),
    b"call": native(call_command),
    b"decode_json": native(decode_json),
    b"encode_json": native(encode_json_at_level_7),
    b"explain": native(explain),
    b"fatal": native(fatal),
    b"is_over": native(is_over),
    b"json_null": native(json_null),
    b"meter": native(make_meter),
    b"pack_msgpack": native(pack_msgpack),
    b"redis_call": native(redis_call),
    b"redis_pcall": native(redis_pcall),
    b"refuse_write": native(refuse_write),
    b"search": native(make_search),
    b"set_protocol": native(set_protocol),
    b"set_script": native(set_script),
    b"shown": native(shown),
    b"unpack": native(unpack),
    b"unpack_limit_msgpack": native(unpack_limit_msgpack),
    b"unpack_msgpack": native(unpack_msgpack),
    b"unpack_one_msgpack": native(unpack_one_msgpack),
}
NATIVE = {
    **LEVEL_7_NATIVE,
    b"bit": {
        b"arshift": native(bit_arshift),
        b"band": native(bit_and),
        b"bnot": native(bit_not),
        b"bor": native(bit_or),
        b"bswap": native(bit_swap),
        b"bxor": native(bit_xor),
        b"lshift": native(bit_lshift),
        b"rol": native(bit_rol),
        b"ror": native(bit_ror),
        b"rshift": native(bit_rshift),
        b"tobit": native(bit_tobit),
        b"tohex": native(bit_tohex),
    },
    b"encode_json": native(encode_json),
    b"make_random": native(make_random),
    b"repeating": native(repeating),
    b"seed_random": native(seed_random),
    b"struct": {
        b"pack": native(pack_struct),
        b"size": native(size_struct),
        b"unpack": native(unpack_struct),
    },
    b"tostring": native(to_string),
}
