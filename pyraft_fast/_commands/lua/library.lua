-- The `redis` table of a library that is being loaded. A change needs a new agreement level; see
-- sandbox.lua.

local host, redis = ...
local lua, FLAGS = host.lua, host.flags
local error, find, ipairs, next, select, type =
  lua.error, lua.string.find, lua.ipairs, lua.next, lua.select, lua.type

local function refuse(text) error({ err = "ERR " .. text }, 0) end

local function text_of(value, complaint)
  if type(value) ~= "string" and type(value) ~= "number" then refuse(complaint) end
  return value .. ""
end

local function read_flags(flags)
  if type(flags) ~= "table" then
    refuse("flags argument to redis.register_function must be a table representing function flags")
  end
  local names = {}
  for at, flag in ipairs(flags) do
    if not FLAGS[flag] then refuse("unknown flag given") end
    names[at] = flag
  end
  return names
end

-- The two forms of its arguments. Each returns a name, a callback, a description and flags.

local function read_positional(name, callback)
  name = text_of(name, "first argument to redis.register_function must be a string")
  if type(callback) ~= "function" then
    refuse("second argument to redis.register_function must be a function")
  end
  return name, callback, false, {}
end

local function read_named(arguments)
  if type(arguments) ~= "table" then
    refuse("calling redis.register_function with a single argument is only applicable to Lua " ..
      "table (representing named arguments).")
  end
  local name, callback, description, flags = nil, nil, false, {}
  for key, value in next, arguments do
    if key == "function_name" then
      name = text_of(value, key .. " argument given to redis.register_function must be a string")
    elseif key == "description" then
      description =
        text_of(value, key .. " argument given to redis.register_function must be a string")
    elseif key == "callback" then
      if type(value) ~= "function" then
        refuse("callback argument given to redis.register_function must be a function")
      end
      callback = value
    elseif key == "flags" then
      flags = read_flags(value)
    else
      refuse("unknown argument given to redis.register_function")
    end
  end
  if not name then refuse("redis.register_function must get a function name argument") end
  if not callback then refuse("redis.register_function must get a callback argument") end
  return name, callback, description, flags
end

local READERS = { read_named, read_positional } -- by the number of arguments
local list, callbacks, is_loading = {}, {}, true

local function register_function(...)
  if not is_loading then
    refuse("redis.register_function can only be called on FUNCTION LOAD command")
  end
  local read = READERS[select("#", ...)]
  if not read then refuse("wrong number of arguments to redis.register_function") end
  local name, callback, description, flags = read(...)
  if not find(name, "^[%w_]+$") then
    refuse("Library names can only contain letters, numbers, or underscores(_) and must be at " ..
      "least one character long")
  end
  if callbacks[name] then refuse("Function already exists in the library") end
  list[#list + 1] = { name, description, flags }
  callbacks[name] = callback
end

-- Ends the loading. Returns the names, descriptions and flags, and the callbacks by name.
local function finish()
  is_loading = false
  return list, callbacks
end

local while_loading = { register_function = register_function, log = redis.log }
for name, value in next, redis do
  if find(name, "^LOG_") or find(name, "^REDIS_VERSION") then while_loading[name] = value end
end

return while_loading, finish
