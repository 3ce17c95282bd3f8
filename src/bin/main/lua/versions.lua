-- flurmlua
-- Lets scripts written for Lua 5.1 run in later versions, and the reverse.
do
    unpack = unpack or table.unpack
    loadstring = loadstring or load
    string.gfind = string.gfind or string.gmatch
    math.mod = math.mod or math.fmod
    math.pow = math.pow or function(base, exponent) return base ^ exponent end
    table.getn = table.getn or function(list) return #list end

    table.unpack = table.unpack or unpack
    table.pack = table.pack or function(...) return { n = select("#", ...), ... } end
    math.tointeger = math.tointeger or function(number)
        return type(number) == "number" and number % 1 == 0 and number or nil
    end

    -- 5.1 truncates a fraction for %d but refuses nil for %s. Later versions do the opposite.
    local format, unpack = string.format, unpack
    function string.format(pattern, ...)
        local ok, text = pcall(format, pattern, ...)
        if not ok and type(pattern) == "string" then
            local values, count, at = { ... }, select("#", ...), 0
            for conversion in pattern:gmatch("%%[-+ #%d.]*(.)") do
                if conversion ~= "%" then at = at + 1 end
                local number = tonumber(values[at] or "")
                if conversion == "s" then
                    values[at] = tostring(values[at])
                elseif number and conversion:find("[cdiouxX]") then
                    values[at] = number < 0 and math.ceil(number) or math.floor(number)
                end
            end
            ok, text = pcall(format, pattern, unpack(values, 1, count))
        end
        if not ok then error((text:gsub("to '%?'", "to 'format'")), 2) end
        return text
    end
end
