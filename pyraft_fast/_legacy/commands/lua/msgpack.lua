-- cmsgpack as in Redis: each value takes the shortest form that holds it exactly.

local double_bytes, double_of, check_keys = ...
local byte, char, sub, concat, floor = string.byte, string.char, string.sub, table.concat, math.floor
local error, next, select, type = error, next, select, type
local NESTING_MAX = 16

local function big_endian(value, size)
  local bytes = {}
  for at = size, 1, -1 do
    bytes[at] = char(value % 256)
    value = floor(value / 256)
  end
  return concat(bytes)
end

local function head(size, short, short_max, codes) -- the header of a string, array or map
  if size <= short_max then return char(short + size) end
  if codes[1] and size < 256 then return char(codes[1], size) end
  if size < 65536 then return char(codes[2]) .. big_endian(size, 2) end
  return char(codes[3]) .. big_endian(size, 4)
end

local function integer(value)
  if value >= 0 then
    if value < 128 then return char(value) end
    if value < 256 then return char(0xCC, value) end
    if value < 65536 then return char(0xCD) .. big_endian(value, 2) end
    if value < 4294967296 then return char(0xCE) .. big_endian(value, 4) end
    return char(0xCF) .. big_endian(value, 8)
  end
  if value >= -32 then return char(256 + value) end
  if value >= -128 then return char(0xD0, 256 + value) end
  if value >= -32768 then return char(0xD1) .. big_endian(65536 + value, 2) end
  if value >= -2147483648 then return char(0xD2) .. big_endian(4294967296 + value, 4) end
  -- Write two halves, since a Lua number cannot hold 64 bits.
  local high = floor(value / 4294967296)
  return char(0xD3) .. big_endian(4294967296 + high, 4) .. big_endian(value - high * 4294967296, 4)
end

local function length(values) -- of an array; nil for a map
  local highest, count = 0, 0
  for key in next, values do
    if type(key) ~= "number" or key <= 0 or floor(key) ~= key then return nil end
    if key > highest then highest = key end
    count = count + 1
  end
  return highest == count and count or nil
end

local function put(value, out, depth)
  local kind = type(value)
  if kind == "string" then
    out[#out + 1] = head(#value, 0xA0, 31, { 0xD9, 0xDA, 0xDB })
    out[#out + 1] = value
  elseif kind == "number" then
    if floor(value) == value and value >= -2 ^ 63 and value < 2 ^ 63 then
      out[#out + 1] = integer(value)
    else
      out[#out + 1] = double_bytes(value)
    end
  elseif kind == "boolean" then
    out[#out + 1] = char(value and 0xC3 or 0xC2)
  elseif kind == "table" and depth < NESTING_MAX then
    local count = length(value)
    if count then
      out[#out + 1] = head(count, 0x90, 15, { nil, 0xDC, 0xDD })
      for at = 1, count do put(value[at], out, depth + 1) end
    else
      check_keys(value, 0)
      count = 0
      for _ in next, value do count = count + 1 end
      out[#out + 1] = head(count, 0x80, 15, { nil, 0xDE, 0xDF })
      for key, one in next, value do
        put(key, out, depth + 1)
        put(one, out, depth + 1)
      end
    end
  else
    out[#out + 1] = char(0xC0)
  end
end

local function pack(...)
  if select("#", ...) == 0 then error("bad argument #0 to 'pack' (MessagePack pack needs input.)", 2) end
  local out = {}
  for at = 1, select("#", ...) do put((select(at, ...)), out, 0) end
  return concat(out)
end

-- Unpacking

local function need(text, at, size)
  if at + size - 1 > #text then error("Missing bytes in input.", 0) end
end

local function unsigned(text, at, size)
  need(text, at, size)
  local value = 0
  for place = at, at + size - 1 do value = value * 256 + byte(text, place) end
  return value, at + size
end

local function signed(text, at, size)
  local value = unsigned(text, at, size)
  if byte(text, at) >= 128 then
    if size < 8 then return value - 256 ^ size, at + size end
    local high, low = unsigned(text, at, 4) - 4294967296, unsigned(text, at + 4, 4)
    return high * 4294967296 + low, at + size
  end
  return value, at + size
end

local value_at

local function text_at(text, at, size)
  need(text, at, size)
  return sub(text, at, at + size - 1), at + size
end

local function array_at(text, at, count)
  local found = {}
  for place = 1, count do found[place], at = value_at(text, at) end
  return found, at
end

local function map_at(text, at, count)
  local found = {}
  for _ = 1, count do
    local key
    key, at = value_at(text, at)
    local value
    value, at = value_at(text, at)
    if key ~= nil and key == key then found[key] = value end
  end
  return found, at
end

local SIZED = { -- code -> the reader, and the bytes in the size field
  [0xD9] = { text_at, 1 }, [0xDA] = { text_at, 2 }, [0xDB] = { text_at, 4 },
  [0xC4] = { text_at, 1 }, [0xC5] = { text_at, 2 }, [0xC6] = { text_at, 4 },
  [0xDC] = { array_at, 2 }, [0xDD] = { array_at, 4 }, [0xDE] = { map_at, 2 }, [0xDF] = { map_at, 4 },
}
local NUMBERS = {
  [0xCC] = { unsigned, 1 }, [0xCD] = { unsigned, 2 }, [0xCE] = { unsigned, 4 },
  [0xCF] = { unsigned, 8 }, [0xD0] = { signed, 1 }, [0xD1] = { signed, 2 }, [0xD2] = { signed, 4 },
  [0xD3] = { signed, 8 },
}

function value_at(text, at)
  need(text, at, 1)
  local code = byte(text, at)
  at = at + 1
  if code < 0x80 then return code, at end
  if code < 0x90 then return map_at(text, at, code - 0x80) end
  if code < 0xA0 then return array_at(text, at, code - 0x90) end
  if code < 0xC0 then return text_at(text, at, code - 0xA0) end
  if code >= 0xE0 then return code - 256, at end
  if code == 0xC0 then return nil, at end
  if code == 0xC2 then return false, at end
  if code == 0xC3 then return true, at end
  if code == 0xCA or code == 0xCB then
    local size = code == 0xCA and 4 or 8
    need(text, at, size)
    return double_of(sub(text, at, at + size - 1)), at + size
  end
  if NUMBERS[code] then return NUMBERS[code][1](text, at, NUMBERS[code][2]) end
  if not SIZED[code] then error("Bad data format in input.", 0) end
  local size
  size, at = unsigned(text, at, SIZED[code][2])
  return SIZED[code][1](text, at, size)
end

local function some(text, at, count_max)
  local found, count = {}, 0
  while at <= #text and count < count_max do
    count = count + 1
    found[count], at = value_at(text, at)
  end
  return found, count, at > #text and -1 or at - 1
end

local function check(name, text)
  if type(text) ~= "string" then
    error("bad argument #1 to '" .. name .. "' (string expected, got " .. type(text) .. ")", 3)
  end
end

return {
  pack = pack,
  unpack = function(text)
    check("unpack", text)
    local found, count = some(text, 1, 1 / 0)
    return unpack(found, 1, count)
  end,
  unpack_one = function(text, offset)
    check("unpack_one", text)
    local found, _, stop = some(text, (offset or 0) + 1, 1)
    return stop, found[1]
  end,
  unpack_limit = function(text, limit, offset)
    check("unpack_limit", text)
    local found, count, stop = some(text, (offset or 0) + 1, limit)
    return stop, unpack(found, 1, count)
  end,
  _NAME = "cmsgpack", _VERSION = "lua-cmsgpack 0.4.0",
}
