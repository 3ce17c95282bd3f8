-- Loads a file and calls one of its functions. See call.rs.
local unpack = unpack
local call = ask("arguments")
local chunk, problem = loadfile(call.file)
if not chunk then error(problem, 0) end
chunk()
local callee = _G[call.name]
if type(callee) ~= "function" then error("there is no function " .. call.name, 0) end
local code, text = callee(unpack(call.arguments))
if code ~= nil and type(code) ~= "number" then error("the first return value is not a number", 0) end
ask("returned", code or 0, type(text) == "string" and text or "")
