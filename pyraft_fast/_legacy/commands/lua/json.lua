-- cjson as Redis exposes it. The sandbox defines the patterns STRING_STOP and NUMBER_*.
-- Scripts can see the line numbers and step counts of this file, so a change needs a new level.
local null = ...
local byte, char, find, floor, format, gsub, sub, concat =
  string.byte, string.char, string.find, math.floor, string.format, string.gsub, string.sub,
  table.concat
local error, next, tonumber, tostring, type = error, next, tonumber, tostring, type
local encode_depth_max, decode_depth_max, number_format = 1000, 1000, "%.14g"

-- Encoding

local ESCAPES = { ['"'] = '\\"', ["\\"] = "\\\\", ["/"] = "\\/", ["\b"] = "\\b", ["\f"] = "\\f",
  ["\n"] = "\\n", ["\r"] = "\\r", ["\t"] = "\\t", ["\127"] = "\\u007f" }
for code = 0, 31 do
  ESCAPES[char(code)] = ESCAPES[char(code)] or format("\\u%04x", code)
end

local function quoted(text) return '"' .. gsub(text, '[%z\1-\31"\\/\127]', ESCAPES) .. '"' end

local function refuse(kind, reason)
  error("Cannot serialise " .. kind .. ": " .. reason, 0)
end

-- Returns a table's length as an array, or nil for an object. A very sparse array is an error.
local function length(values)
  local highest, count = 0, 0
  for key in next, values do
    if type(key) ~= "number" or key <= 0 or floor(key) ~= key then return nil end
    if key > highest then highest = key end
    count = count + 1
  end
  if highest > 10 and highest > 2 * count then refuse("table", "excessively sparse array") end
  if highest == 0 then return nil end
  return highest
end

local function put(value, out, depth)
  local kind = type(value)
  if kind == "string" then
    out[#out + 1] = quoted(value)
  elseif kind == "number" then
    if value ~= value or value == 1 / 0 or value == -1 / 0 then
      refuse("number", "must not be NaN or Inf")
    end
    out[#out + 1] = format(number_format, value)
  elseif kind == "boolean" then
    out[#out + 1] = tostring(value)
  elseif value == nil or value == null then
    out[#out + 1] = "null"
  elseif kind ~= "table" then
    refuse(kind, "type not supported")
  else
    depth = depth + 1
    if depth > encode_depth_max then
      error("Cannot serialise, excessive depth (" .. depth .. ")", 0)
    end
    local highest = length(value)
    if highest then
      out[#out + 1] = "["
      for at = 1, highest do
        if at > 1 then out[#out + 1] = "," end
        put(value[at], out, depth)
      end
      out[#out + 1] = "]"
    else
      out[#out + 1] = "{"
      local is_first = true
      for key, one in next, value do
        if not is_first then out[#out + 1] = "," end
        is_first = false
        if type(key) == "number" then
          out[#out + 1] = '"' .. format(number_format, key) .. '"'
        elseif type(key) == "string" then
          out[#out + 1] = quoted(key)
        else
          refuse("table", "table key must be a number or string")
        end
        out[#out + 1] = ":"
        put(one, out, depth)
      end
      out[#out + 1] = "}"
    end
  end
end

local function encode(...)
  if select("#", ...) ~= 1 then error("bad argument #1 to 'encode' (expected 1 argument)", 2) end
  local out = {}
  put(..., out, 0)
  return concat(out)
end

-- Decoding

local PLAIN = { ['"'] = '"', ["\\"] = "\\", ["/"] = "/", b = "\b", f = "\f", n = "\n", r = "\r",
  t = "\t" }
local WORDS = { t = { "true", true }, f = { "false", false }, n = { "null", null } }

local TOKENS = { ["{"] = "T_OBJ_BEGIN", ["}"] = "T_OBJ_END", ["["] = "T_ARR_BEGIN",
  ["]"] = "T_ARR_END", ['"'] = "T_STRING", [":"] = "T_COLON", [","] = "T_COMMA", [""] = "T_END" }

local function expected(what, text, at)
  local letter = sub(text, at, at)
  local word = WORDS[letter]
  local found = TOKENS[letter] or find(letter, NUMBER_TOKEN) and "T_NUMBER" or "invalid token"
  if word and sub(text, at, at + #word[1] - 1) == word[1] then
    found = word[2] == null and "T_NULL" or "T_BOOLEAN"
  end
  error("Expected " .. what .. " but found " .. found .. " at character " .. at, 0)
end

local function utf8(code)
  if code < 0x80 then return char(code) end
  if code < 0x800 then return char(0xC0 + floor(code / 64), 0x80 + code % 64) end
  if code < 0x10000 then
    return char(0xE0 + floor(code / 4096), 0x80 + floor(code / 64) % 64, 0x80 + code % 64)
  end
  return char(0xF0 + floor(code / 262144), 0x80 + floor(code / 4096) % 64,
    0x80 + floor(code / 64) % 64, 0x80 + code % 64)
end

local function unit(text, at) -- the four hexadecimal digits at `at`
  local digits = sub(text, at, at + 3)
  return find(digits, "^%x%x%x%x$") and tonumber(digits, 16)
end

local function text_at(text, at) -- `at` is just after the opening quote
  local parts, from = nil, at
  while true do
    local stop = find(text, STRING_STOP, from)
    local letter = stop and sub(text, stop, stop)
    if letter == '"' then
      local rest = sub(text, from, stop - 1)
      if not parts then return rest, stop + 1 end
      parts[#parts + 1] = rest
      return concat(parts), stop + 1
    elseif letter ~= "\\" then
      error("Expected value but found invalid token at character " .. (at - 1), 0)
    end
    parts = parts or {}
    parts[#parts + 1] = sub(text, from, stop - 1)
    local kind = sub(text, stop + 1, stop + 1)
    from = stop + 2
    if kind == "u" then
      local code = unit(text, from)
      from = from + 4
      if code and code >= 0xD800 and code < 0xDC00 then
        local low = sub(text, from, from + 1) == "\\u" and unit(text, from + 2)
        code = low and low >= 0xDC00 and low < 0xE000
          and 0x10000 + (code - 0xD800) * 1024 + low - 0xDC00
        from = from + 6
      elseif code and code >= 0xDC00 and code < 0xE000 then
        code = nil
      end
      if not code then
        error("Expected value but found invalid unicode escape code at character " .. stop, 0)
      end
      parts[#parts + 1] = utf8(code)
    elseif PLAIN[kind] then
      parts[#parts + 1] = PLAIN[kind]
    else
      error("Expected value but found invalid escape code at character " .. stop, 0)
    end
  end
end

local function skip(text, at) return find(text, "[^ \t\r\n]", at) or #text + 1 end

local value_at

local function table_at(text, at, depth, is_object)
  local found, count = {}, 0
  local closing = is_object and "}" or "]"
  if depth > decode_depth_max then
    error("Found too many nested data structures (" .. depth .. ") at character " .. at, 0)
  end
  at = skip(text, at + 1)
  if sub(text, at, at) == closing then return found, at + 1 end
  while true do
    local key
    if is_object then
      if sub(text, at, at) ~= '"' then expected("object key string", text, at) end
      key, at = text_at(text, at + 1)
      at = skip(text, at)
      if sub(text, at, at) ~= ":" then expected("colon", text, at) end
      at = skip(text, at + 1)
    else
      count = count + 1
      key = count
    end
    found[key], at = value_at(text, at, depth)
    at = skip(text, at)
    local letter = sub(text, at, at)
    if letter == closing then return found, at + 1 end
    if letter ~= "," then
      expected(is_object and "comma or object end" or "comma or array end", text, at)
    end
    at = skip(text, at + 1)
  end
end

function value_at(text, at, depth)
  local letter = sub(text, at, at)
  if letter == '"' then return text_at(text, at + 1) end
  if letter == "{" or letter == "[" then return table_at(text, at, depth + 1, letter == "{") end
  local word = WORDS[letter]
  if word and sub(text, at, at + #word[1] - 1) == word[1] then return word[2], at + #word[1] end
  local _, stop = find(text, "^[%w%.%+%-]+", at)
  local number = stop and find(letter, NUMBER_START) and tonumber(sub(text, at, stop))
  if not number then expected("value", text, at) end
  return number, stop + 1
end

local function decode(...)
  local text = ...
  if select("#", ...) ~= 1 then error("bad argument #1 to 'decode' (expected 1 argument)", 2) end
  if type(text) == "number" then text = tostring(text) end
  if type(text) ~= "string" then
    error("bad argument #1 to 'decode' (string expected, got " .. type(text) .. ")", 2)
  end
  local value, at = value_at(text, skip(text, 1), 0)
  at = skip(text, at)
  if at <= #text then expected("the end", text, at) end
  return value
end

-- Settings. They swap in other functions, so that scripts without settings take no extra steps.

local default_length, default_put, default_value_at = length, put, value_at
local DEFAULTS = {
  encode_sparse_array = { false, 2, 10 }, encode_max_depth = { 1000 }, decode_max_depth = { 1000 },
  encode_number_precision = { 14 }, encode_keep_buffer = { true },
  encode_invalid_numbers = { false }, decode_invalid_numbers = { true },
}
local SWITCH = { on = true, off = false, [true] = true, [false] = false }
local chosen = {}

local function setting(name) return unpack(chosen[name] or DEFAULTS[name]) end

local function sparse_length(values)
  local converts, ratio, safe = setting("encode_sparse_array")
  local highest, count = 0, 0
  for key in next, values do
    if type(key) ~= "number" or key <= 0 or floor(key) ~= key then return nil end
    highest, count = math.max(highest, key), count + 1
  end
  if ratio > 0 and highest > safe and highest > ratio * count then
    if converts then return nil end
    refuse("table", "excessively sparse array")
  end
  return highest > 0 and highest or nil
end

local function lenient_put(value, out, depth)
  local text = value ~= value and "nan" or value == 1 / 0 and "inf" or value == -1 / 0 and "-inf"
  if not text then return default_put(value, out, depth) end
  out[#out + 1] = setting("encode_invalid_numbers") == "null" and "null" or text
end

local function strict_value_at(text, at, depth)
  if find(text, "^%-?0[%dxX]", at) or find(text, "^%-[iInN]", at) then
    error("Expected value but found invalid number at character " .. at, 0)
  end
  return default_value_at(text, at, depth)
end

local function apply()
  encode_depth_max, decode_depth_max = setting("encode_max_depth"), setting("decode_max_depth")
  number_format = "%." .. setting("encode_number_precision") .. "g"
  length = chosen.encode_sparse_array and sparse_length or default_length
  put = setting("encode_invalid_numbers") and lenient_put or default_put
  value_at = setting("decode_invalid_numbers") and default_value_at or strict_value_at
end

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

local settings = {}
for name in next, DEFAULTS do
  settings[name] = function(...)
    local values, given = { setting(name) }, { ... }
    for at = 1, #values do
      if given[at] ~= nil then values[at] = checked(name, at, given[at]) end
    end
    chosen[name] = values
    apply()
    return unpack(values)
  end
end

local function reset()
  if next(chosen) == nil then return end
  chosen = {}
  apply()
end

-- Below agreement level 3 settings are accepted and ignored; level3.lua installs the real ones.
local function ignored() end

return {
  encode = encode, decode = decode, null = null, _NAME = "cjson", _VERSION = "2.1.0",
  encode_sparse_array = ignored, encode_max_depth = ignored, decode_max_depth = ignored,
  encode_number_precision = ignored, encode_keep_buffer = ignored, encode_invalid_numbers = ignored,
  decode_invalid_numbers = ignored,
}, settings, reset
