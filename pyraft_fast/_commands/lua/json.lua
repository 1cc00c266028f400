-- cjson: its settings, around the encoder and decoder of ext/lua/_lua_json.pxi. A change needs a
-- new agreement level; see sandbox.lua.

local host, shared_settings = ...
local lua, native = host.lua, host.native
local encode_json, decode_json, null = native.encode_json, native.decode_json, native.json_null()
local error, floor, next, select, tonumber, type, unpack =
  lua.error, lua.math.floor, lua.next, lua.select, lua.tonumber, lua.type, lua.unpack

local DEFAULTS = {
  encode_sparse_array = { false, 2, 10 }, encode_max_depth = { 1000 }, decode_max_depth = { 1000 },
  encode_number_precision = { 14 }, encode_keep_buffer = { true },
  encode_invalid_numbers = { false }, decode_invalid_numbers = { true },
}
local SWITCH = { on = true, off = false, [true] = true, [false] = false }

local function checked(name, at, value)
  local problem = "invalid option"
  if type(DEFAULTS[name][at]) == "number" then
    local least, most = at > 1 and 0 or 1, name == "encode_number_precision" and 14 or 2 ^ 31 - 1
    value = tonumber(value)
    if value and value >= least and value <= most then return floor(value) end
    problem = "expected integer between " .. least .. " and " .. most
  elseif SWITCH[value] ~= nil then
    return SWITCH[value]
  elseif value == "null" and name == "encode_invalid_numbers" then
    return value
  end
  error("bad argument #" .. at .. " to '" .. name .. "' (" .. problem .. ")", 3)
end

-- `settings` holds those that the script has changed.
local function new(settings)
  local json = { null = null, _NAME = "cjson", _VERSION = "2.1.0" }

  local function setting(name) return settings[name] or DEFAULTS[name] end

  function json.new() return new({}) end

  for name in next, DEFAULTS do
    json[name] = function(...)
      local values, arguments = { unpack(setting(name)) }, { ... }
      for at = 1, #values do
        if arguments[at] ~= nil then values[at] = checked(name, at, arguments[at]) end
      end
      settings[name] = values
      return unpack(values)
    end
  end

  function json.encode(...)
    if select("#", ...) ~= 1 then error("bad argument #1 to 'encode' (expected 1 argument)", 2) end
    local sparse = setting("encode_sparse_array")
    return encode_json(
      ..., setting("encode_max_depth")[1], setting("encode_number_precision")[1],
      setting("encode_invalid_numbers")[1], sparse[1], sparse[2], sparse[3]
    )
  end

  function json.decode(...)
    if select("#", ...) ~= 1 then error("bad argument #1 to 'decode' (expected 1 argument)", 2) end
    local kind = type(...)
    if kind ~= "string" and kind ~= "number" then
      error("bad argument #1 to 'decode' (string expected, got " .. kind .. ")", 2)
    end
    return decode_json(..., setting("decode_max_depth")[1], setting("decode_invalid_numbers")[1])
  end

  return json
end

return new(shared_settings)
