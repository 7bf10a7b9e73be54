-- The globals of scripts: those of Lua that are harmless, and what Redis adds.
--
-- All scripts of a thread share one state, but nothing of one may be seen by the next. So scripts get empty tables in
-- place of the globals and of each library: they read through them, and cannot write. What a script leaves in such a table
-- by a detour is found afterwards (`is_intact`), and the state is thrown away.
--
-- `native` has functions in Rust. What can fail is one of them if possible: a function in Lua that is called by
-- `return f()` takes the place of its caller, and the error would not say where it arose.

local native = ...
local collectgarbage, error, next, rawset, select, setmetatable, type = collectgarbage, error, next, rawset, select, setmetatable, type
local pcall, unpack, xpcall = pcall, unpack, xpcall
local concat, insert = table.concat, table.insert
local find, gsub, sub = string.find, string.gsub, string.sub
local floor, huge = math.floor, math.huge

local guarded, guards = {}, {}
local locked = {}

local readonly = "Attempt to modify a readonly table"

local function refuse()
    error(readonly, 2)
end

local function guard(library)
    local empty = setmetatable({}, { __index = library, __newindex = refuse, __metatable = locked })
    guarded[empty] = true
    guards[#guards + 1] = empty
    return empty
end

-- What `getmetatable` returns for all of them, and for strings.
setmetatable(locked, { __newindex = refuse, __metatable = locked })
guarded[locked] = true
guards[1] = locked

-- The functions of Redis in Rust, such as `call` and `pcall`, are added to it.
local redis = native.redis
redis.REDIS_VERSION = "7.2.4"
redis.REDIS_VERSION_NUM = 0x070204
redis.LOG_DEBUG = 0
redis.LOG_VERBOSE = 1
redis.LOG_NOTICE = 2
redis.LOG_WARNING = 3
redis.REPL_NONE = 0
redis.REPL_AOF = 1
redis.REPL_SLAVE = 2
redis.REPL_REPLICA = 2
redis.REPL_ALL = 3

local function is_one_text(...)
    return select("#", ...) == 1 and type((...)) == "string"
end

function redis.status_reply(...)
    if not is_one_text(...) then
        return { err = "ERR wrong number or type of arguments" }
    end
    return { ok = (...) }
end

function redis.error_reply(...)
    if not is_one_text(...) then
        return { err = "ERR wrong number or type of arguments" }
    end
    local text = gsub((...), "^%-", "")
    if not find(text, " ", 1, true) then
        text = "ERR " .. text
    end
    return { err = (gsub(text, "[\r\n]+$", "")) }
end

-- Only effects are replicated, and always all of them.
function redis.replicate_commands()
    return true
end

local globals = { redis = guard(redis) }
for _, name in ipairs({
    "assert", "error", "getmetatable", "ipairs", "next", "pairs", "rawequal", "rawget", "select", "tonumber", "tostring",
    "type", "_VERSION",
}) do
    globals[name] = _G[name]
end
local libraries = {}
for name, functions in next, native.libraries do
    local library = {}
    libraries[name] = library
    for key, value in next, _G[name] or {} do
        library[key] = value
    end
    for key, value in next, functions do
        library[key] = value
    end
    globals[name] = guard(library)
end

local strings = libraries.string
strings.gfind = nil
getmetatable("").__index = strings
getmetatable("").__metatable = locked

-- Refuses an argument as a function in C does it: at the line that called the function.
local function refuse_argument(name, number, expected, value)
    local what = " (" .. expected .. " expected, got " .. type(value) .. ")"
    error("bad argument #" .. number .. " to '" .. name .. "'" .. what, 3)
end

function strings.gmatch(text, pattern)
    if type(text) == "number" then
        text = tostring(text)
    elseif type(text) ~= "string" then
        refuse_argument("gmatch", 1, "string", text)
    end
    local from = 0
    local function advance(first, last, ...)
        if first == nil then
            from = #text + 1
            return nil
        end
        from = last > first and last or last + 1
        return ...
    end
    return function()
        if from > #text then
            return nil
        end
        return advance(native.search(text, pattern, from, false))
    end
end

-- Where a match begins and ends, and what takes its place.
local function replaced(new, first, last, ...)
    if first == nil then
        return nil
    end
    if type(new) == "table" then
        return first, last, new[(...)]
    end
    return first, last, new(...)
end

function strings.gsub(text, pattern, new, most)
    local kind = type(new)
    if kind == "string" or kind == "number" then
        return native.replace(text, pattern, new, most)
    end
    if kind ~= "table" and kind ~= "function" then
        error("bad argument #3 to 'gsub' (string/function/table expected)", 2)
    end
    if type(text) == "number" then
        text = tostring(text)
    elseif type(text) ~= "string" then
        refuse_argument("gsub", 1, "string", text)
    end
    local is_anchored = sub(pattern, 1, 1) == "^"
    if is_anchored then
        pattern = sub(pattern, 2)
    end
    local parts, count, from = {}, 0, 0
    while count < (most or huge) and from <= #text do
        local first, last, value = replaced(new, native.search(text, pattern, from, is_anchored))
        if first == nil then
            break
        end
        count = count + 1
        if not value then
            value = sub(text, first + 1, last)
        elseif type(value) ~= "string" and type(value) ~= "number" then
            error("invalid replacement value (a " .. type(value) .. ")", 2)
        end
        parts[#parts + 1] = sub(text, from + 1, first) .. value
        from = last
        if first == last then
            parts[#parts + 1] = sub(text, last + 1, last + 1)
            from = last + 1
        end
        if is_anchored then
            break
        end
    end
    parts[#parts + 1] = sub(text, from + 1)
    return concat(parts), count
end

-- What comes first. Errors look like those of Lua's own `sort`: without a line of this text.
local function is_less(one, other)
    local kind = type(one)
    if (kind == "number" or kind == "string") and kind == type(other) then
        return one < other
    end
    local ok, result = pcall(function()
        return one < other
    end)
    if not ok then
        error(type(result) == "string" and gsub(result, "^roundtable:%d+: ", "") or result, 0)
    end
    return result
end

-- Sorts a part of a list by the method of Lua's own `sort`, so that equal entries end up in the same order. That one
-- cannot be stopped while it compares. Returns false if the order contradicts itself.
local function sort_part(list, first, last, less)
    while first < last do
        if less(list[last], list[first]) then
            list[first], list[last] = list[last], list[first]
        end
        if last - first == 1 then
            return true
        end
        local middle = floor((first + last) / 2)
        if less(list[middle], list[first]) then
            list[first], list[middle] = list[middle], list[first]
        elseif less(list[last], list[middle]) then
            list[last], list[middle] = list[middle], list[last]
        end
        if last - first == 2 then
            return true
        end
        local pivot = list[middle]
        list[middle], list[last - 1] = list[last - 1], pivot
        local low, high = first, last - 1
        while true do
            low = low + 1
            while less(list[low], pivot) do
                if low > last then
                    return false
                end
                low = low + 1
            end
            high = high - 1
            while less(pivot, list[high]) do
                if high < first then
                    return false
                end
                high = high - 1
            end
            if high < low then
                break
            end
            list[low], list[high] = list[high], list[low]
        end
        list[last - 1], list[low] = list[low], list[last - 1]
        -- The shorter side now, the longer one in the next round: so the depth stays small.
        local from, to
        if low - first < last - low then
            from, to, first = first, low - 1, low + 1
        else
            from, to, last = low + 1, last, low - 1
        end
        if not sort_part(list, from, to, less) then
            return false
        end
    end
    return true
end

local tables = libraries.table

function tables.sort(list, less)
    if type(list) ~= "table" then
        refuse_argument("sort", 1, "table", list)
    elseif less ~= nil and type(less) ~= "function" then
        refuse_argument("sort", 2, "function", less)
    end
    if not sort_part(list, 1, #list, less or is_less) then
        error("invalid order function for sorting", 2)
    end
end

-- Lua's own `insert` would move two thousand million entries to make room at a negative position.
function tables.insert(list, ...)
    local count, position, value = select("#", ...), ...
    if type(list) ~= "table" then
        refuse_argument("insert", 1, "table", list)
    elseif count == 1 then
        insert(list, position)
    elseif count == 2 then
        local number = tonumber(position)
        if not number then
            refuse_argument("insert", 2, "number", position)
        elseif not (number >= 0 and number < 2147483648) then
            error("bad argument #2 to 'insert' (position out of bounds)", 2)
        end
        insert(list, number, value)
    else
        error("wrong number of arguments to 'insert'", 2)
    end
end

-- Lua 5.1 cuts the bounds to 32 bits, and does not notice when the number of results overflows: it would write beyond
-- its stack.
function globals.unpack(list, first, last)
    local count = (last or #list) - (first or 1) + 1
    if not (count < 8000) then
        error("too many results to unpack", 2)
    elseif count < 1 then
        return
    end
    if first == nil and last == nil then
        return unpack(list)
    end
    return unpack(list, first or 1, last or #list)
end

function globals.rawset(object, key, value)
    if guarded[object] then
        error(readonly, 0)
    end
    return rawset(object, key, value)
end

function globals.setmetatable(object, new)
    if guarded[object] then
        error(readonly, 0)
    end
    return setmetatable(object, new)
end

-- It collects by itself.
function globals.collectgarbage(option)
    return option == "count" and collectgarbage("count") or 0
end

-- An error as scripts expect it: those of commands are tables, all others are texts.
local function error_of(object)
    if type(object) == "userdata" then
        return native.error(object)
    end
    return object
end

-- `pcall` returns the text of either.
local function caught(ok, first, ...)
    if ok then
        return true, first, ...
    end
    first = error_of(first)
    local text = type(first) == "table" and first.err
    if type(text) == "string" then
        return false, text
    end
    return false, first
end

function globals.pcall(f, ...)
    return caught(pcall(f, ...))
end

local resume = coroutine.resume

local function resumed(ok, first, ...)
    if ok then
        return true, first, ...
    end
    return false, error_of(first)
end

function libraries.coroutine.resume(...)
    return resumed(resume(...))
end

-- The handler runs after the function has ended: while an error is raised, nothing could interrupt it.
local function handled(handler, ok, first, ...)
    if ok then
        return true, first, ...
    end
    return false, (handler(error_of(first)))
end

function globals.xpcall(f, handler)
    return handled(handler, pcall(f))
end

local environment = guard(globals)
globals._G = environment

function globals.loadstring(text, name)
    return native.load(environment, text, name)
end

function globals.load(parts, name)
    local text = ""
    for part in parts do
        if part == "" then
            break
        end
        text = text .. part
    end
    return native.load(environment, text, name)
end

setmetatable(globals, {
    __index = function(_, name)
        error("Script attempted to access nonexistent global variable '" .. tostring(name) .. "'", 2)
    end,
})

return {
    environment = environment,
    globals = globals,
    run = function(script)
        return xpcall(script, native.locate)
    end,
    is_intact = function()
        for number = 1, #guards do
            if next(guards[number]) ~= nil then
                return false
            end
        end
        return true
    end,
}
