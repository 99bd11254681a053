/**
 * The Lua code that builds the sandbox and the Lua 5.1 library of a new state. It receives the
 * libraries as arguments, and returns the table of globals and its read-only view.
 */
export const PRELUDE = `
local G, coroutine, math, string, table, redis, cjson, cmsgpack, struct, bit, math51,
  host = ...
local error, next, type, select, rawget, rawset = error, next, type, select, rawget, rawset
local pcall, load, setmetatable, tonumber = pcall, load, setmetatable, tonumber
local READ_ONLY = "Attempt to modify a readonly table"

local contents = {}
local function readOnly(content)
  local view = setmetatable({}, {
    __index = content,
    __newindex = function() error(READ_ONLY, 2) end,
    __pairs = function()
      return function(_, key) return next(content, key) end
    end,
    __metatable = false,
  })
  contents[view] = content
  return view
end

local globals = setmetatable({}, { __index = function(_, name)
  error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
end })
local env = readOnly(globals)
for name in ("assert error getmetatable ipairs next pairs rawequal select tostring type xpcall")
  :gmatch("%S+") do globals[name] = G[name] end
globals._G, globals._VERSION, globals.unpack = env, "Lua 5.1", table.unpack

function globals.rawget(t, key) return (rawget(contents[t] or t, key)) end
function globals.rawset(t, key, value)
  if contents[t] then error(READ_ONLY, 0) end
  return (rawset(t, key, value))
end
-- A finalizer could run during the script of another caller. Lua 5.1 ignores it on tables.
function globals.setmetatable(t, meta)
  if contents[t] then error(READ_ONLY, 0) end
  local finalizer = nil
  if type(meta) == "table" then finalizer = rawget(meta, "__gc") end
  if finalizer == nil then return (setmetatable(t, meta)) end
  rawset(meta, "__gc", nil)
  setmetatable(t, meta)
  rawset(meta, "__gc", finalizer)
  return t
end
function globals.collectgarbage(option)
  return collectgarbage(option == "count" and option or "collect")
end
function globals.loadstring(text, name)
  return load(host.translate(text), name or text, "t", env)
end
function globals.tonumber(value, base)
  if base == nil or base == 10 then return (tonumber(value)) end
  value = tostring(value)
  value = tonumber(base == 16 and value:gsub("^0[xX]", "") or value, base)
  return value and value + 0
end
local function unwrap(ok, ...)
  local problem = not ok and type((...)) == "table" and (...).err
  if type(problem) == "string" then return ok, problem end
  return ok, ...
end
function globals.pcall(...) return unwrap(pcall(...)) end

for name, implementation in next, math51 do math[name] = implementation end
local log, modf = math.log, math.modf
function math.modf(x)
  local whole, fraction = modf(x)
  return whole + 0, fraction
end
function math.frexp(x)
  if x == 0 or x - x ~= 0 then return x, 0 end
  local exponent = log(math.abs(x), 2) // 1
  x = x / 2 ^ exponent
  if math.abs(x) < 1 then return x, exponent end
  return x / 2, exponent + 1
end
function math.pow(x, y) return x ^ y end
function math.ldexp(x, exponent) return x * 2 ^ exponent end
function math.log10(x) return (log(x, 10)) end
math.atan2, math.mod = math.atan, math.fmod
math.random, math.randomseed = host.random, host.randomseed

function table.getn(t) return #t end
function table.maxn(t)
  local last = 0
  for key in next, t do if type(key) == "number" and key > last then last = key end end
  return last
end
local function each(iterate)
  return function(t, visit)
    for key, value in iterate(t) do
      local result = visit(key, value)
      if result ~= nil then return result end
    end
  end
end
table.foreach, table.foreachi = each(pairs), each(ipairs)

-- Lua 5.1 accepts positions beyond the end of a list.
local insert, remove, sort, unpack = table.insert, table.remove, table.sort, table.unpack
function table.insert(t, at, ...)
  if ... ~= nil and at + 0 > #t then t[at + 0] = ... else insert(t, at, ...) end
end
function table.remove(t, at)
  if at == nil or at + 0 >= 1 and at + 0 <= #t then return (remove(t, at)) end
end

-- Equal elements end up in the same order as in Lua 5.1.
local function quicksort(t, low, high, less)
  while low < high do
    if less(t[high], t[low]) then t[low], t[high] = t[high], t[low] end
    if high - low == 1 then return end
    local i, j = (low + high) // 2, high - 1
    if less(t[i], t[low]) then t[i], t[low] = t[low], t[i]
    elseif less(t[high], t[i]) then t[i], t[high] = t[high], t[i] end
    if high - low == 2 then return end
    local pivot = t[i]
    t[i], t[j], i = t[j], pivot, low
    while true do
      repeat i = i + 1 until not less(t[i], pivot) or i > high
      repeat j = j - 1 until not less(pivot, t[j]) or j < low
      if i > high or j < low then error("invalid order function for sorting") end
      if j < i then break end
      t[i], t[j] = t[j], t[i]
    end
    t[high - 1], t[i] = t[i], t[high - 1]
    if i - low < high - i then quicksort(t, low, i - 1, less) low = i + 1
    else quicksort(t, i + 1, high, less) high = i - 1 end
  end
end
function table.sort(t, less)
  if type(t) == "table" and less then quicksort(t, 1, #t, less) else sort(t) end
end

-- Unlike Lua 5.4, Lua 5.1 finds an empty match directly after another match.
local find, gmatch, gsub, sub = string.find, string.gmatch, string.gsub, string.sub
local function matches(s, pattern)
  local from = 1
  local function advance(first, last, ...)
    if not first then return end
    from = (last < first and first or last) + 1
    return first, last, ... and { ... } or { sub(s, first, last) }
  end
  return function() return advance(find(s, pattern, from)) end
end
function string.gmatch(s, pattern)
  local native = gmatch(s, pattern)
  if sub(pattern, 1, 1) == "^" or not find("", pattern) then return native end
  local iterate = matches(s, pattern)
  return function() return unpack(select(3, iterate()) or {}) end
end
function string.gsub(s, pattern, with, limit)
  local kind = type(with)
  gsub(s, pattern, with, 0)
  if not find("", pattern) and not (kind == "string" and find(with, "%%%D")) then
    return gsub(s, pattern, with, limit)
  end
  limit = math.min(limit or math.huge, sub(pattern, 1, 1) == "^" and 1 or math.huge)
  local parts, at = {}, 1
  for first, last, captures in matches(s, pattern) do
    if #parts + 1 > limit then break end
    local whole, value = sub(s, first, last)
    if kind == "function" then value = with(unpack(captures))
    elseif kind == "table" then value = with[captures[1]]
    else value = gsub(with, "%%(.)", function(c)
      return c == "0" and whole or captures[tonumber(c)] or c
    end) end
    parts[#parts + 1], at = sub(s, at, first - 1) .. (value or whole), last + 1
  end
  return table.concat(parts) .. sub(s, at), #parts
end
string.gfind = string.gmatch

-- Scripts test for these to detect the version of Lua.
table.unpack, table.pack, table.move, coroutine.close, coroutine.isyieldable = nil
string.dump, string.pack, string.packsize, string.unpack = nil
math.type, math.tointeger, math.ult, math.maxinteger, math.mininteger = nil

cjson.null = host.null()
redis.LOG_DEBUG, redis.LOG_VERBOSE, redis.LOG_NOTICE, redis.LOG_WARNING = 0, 1, 2, 3
redis.REPL_NONE, redis.REPL_AOF, redis.REPL_SLAVE, redis.REPL_REPLICA = 0, 1, 2, 2
redis.REPL_ALL, redis.REDIS_VERSION, redis.REDIS_VERSION_NUM = 3, host.version()
for name, library in next, {
  coroutine = coroutine, math = math, string = string, table = table,
  redis = redis, cjson = cjson, cmsgpack = cmsgpack, struct = struct, bit = bit,
} do globals[name] = readOnly(library) end
getmetatable("").__metatable = readOnly({ __index = globals.string })
return globals, env
`;
