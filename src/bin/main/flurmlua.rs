//! `flurmlua`: runs a site's Lua code in a process isolated from the controller.
//!
//! It calls one function, whose first result sets the exit status and whose second goes to stdout.
//! Logs go to stderr. With `--job-submit` it keeps running and serves job_submit/lua requests.

mod job_submit;

use std::process::ExitCode;

use flurm_bin::logging::escaped;
use mlua::{Lua, MultiValue, Value};

const HELP: &str = "Usage: flurmlua FILE FUNCTION [ARGUMENT...] [-- NAME=VALUE...]
       flurmlua --job-submit FILE
Calls a function of a Lua file with the arguments and, last, a table of the named values; with --job-submit, serves a controller's job_submit/lua requests on stdin.";

/// Slurm's Lua API for logging and return codes, and aliases for Lua 5.1 functions. Logged text may
/// come from a user and may end up in the controller's log, so control characters are escaped.
const PRELUDE: &str = "
unpack = unpack or table.unpack
loadstring = loadstring or load
slurm = { SUCCESS = 0, ERROR = -1, FAILURE = -1 }
for _, level in ipairs({ 'error', 'info', 'verbose', 'debug', 'debug2', 'debug3', 'debug4' }) do
    slurm['log_' .. level] = function(text, ...)
        if select('#', ...) > 0 then text = string.format(text, ...) end
        text = tostring(text):gsub('%c', function(c) return ('\\\\u{%x}'):format(c:byte()) end)
        io.stderr:write('lua: ', level, ': ', text, '\\n')
    end
end
";

fn main() -> ExitCode {
    let mut words: Vec<String> = std::env::args().skip(1).collect();
    if let [option, file] = &words[..]
        && option == "--job-submit"
    {
        return match job_submit::serve(std::path::Path::new(file), PRELUDE) {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => {
                eprintln!("flurmlua: {error}");
                ExitCode::FAILURE
            }
        };
    }
    let named = words.iter().position(|word| word == "--").map(|at| words.split_off(at));
    let [file, function, arguments @ ..] = &words[..] else {
        eprintln!("{HELP}");
        return ExitCode::from(2);
    };
    let named = named.unwrap_or_default();
    match call(file, function, arguments, &named) {
        Ok((code, text)) => {
            print!("{text}");
            if code == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("lua: {file}: {function}: {}", escaped(&error.to_string()));
            print!("{}", error.to_string().lines().next().unwrap_or_default());
            ExitCode::FAILURE
        }
    }
}

fn call(
    file: &str,
    function: &str,
    arguments: &[String],
    named: &[String],
) -> mlua::Result<(i64, String)> {
    let lua = Lua::new();
    lua.load(PRELUDE).exec()?;
    lua.load(std::path::Path::new(file)).exec()?;
    let function: mlua::Function = lua.globals().get(function)?;
    let mut values = MultiValue::new();
    for argument in arguments {
        values.push_back(Value::String(lua.create_string(argument)?));
    }
    let table = lua.create_table()?;
    for (name, value) in named.iter().filter_map(|word| word.split_once('=')) {
        table.set(name, value)?;
    }
    values.push_back(Value::Table(table));
    let mut results = function.call::<MultiValue>(values)?.into_iter();
    let code = match results.next() {
        Some(Value::Integer(code)) => code,
        Some(Value::Number(code)) => code as i64,
        Some(Value::Nil) | None => 0,
        Some(_) => return Err(mlua::Error::runtime("the first return value is not a number")),
    };
    let text = match results.next() {
        Some(Value::String(text)) => text.to_string_lossy(),
        _ => String::new(),
    };
    Ok((code, text))
}
