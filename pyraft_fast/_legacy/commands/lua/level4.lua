-- `redis.log` from agreement level 4 on.
--
-- Scripts can see the line numbers and the step counts of sandbox.lua and json.lua, so neither may
-- change for earlier levels.

local write = ...
local concat, error, ipairs, select, sub, type = table.concat, error, ipairs, select, string.sub, type

return function(level, ...)
  if select("#", ...) == 0 then error("redis.log() requires two arguments or more.", 2) end
  if type(level) ~= "number" then error("First argument must be a number (log level).", 2) end
  if not (level >= 0 and level <= 3) then error("Invalid debug level.", 2) end
  local parts = {}
  for _, part in ipairs({ ... }) do
    if type(part) == "string" or type(part) == "number" then
      parts[#parts + 1] = sub(part, 1, 1000)
    end
  end
  write(level, concat(parts, " "))
end
