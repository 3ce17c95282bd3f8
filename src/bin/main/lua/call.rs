//! Calls one function of a script, as burst buffers do.

use std::io::Write;
use std::process::ExitCode;

use flurm_bin::logging::escaped;
use flurm_ctld::ScriptLevel;
use flurm_rt_tokio::LuaData;

use super::error::CallError;
use super::values::{record, sequence, text};
use super::{Engine, slurm};

/// Calls `function` with the `words` before the last `--` and a table of the `NAME=VALUE` words after it.
/// Its first result sets the exit status and its second goes to stdout. Logs go to stderr.
pub(crate) fn call(file: &str, function: &str, words: &[String]) -> ExitCode {
    let at = words.iter().rposition(|word| word == "--").unwrap_or(words.len());
    let named = words[at..].iter().filter_map(|word| word.split_once('='));
    let named = record(named.map(|(name, value)| (name, text(value))));
    let arguments = sequence(1, words[..at].iter().map(|word| text(word)).chain([named]));
    let call = record([("file", text(file)), ("name", text(function)), ("arguments", arguments)]);
    let (mut succeeded, mut output) = (false, Vec::new());
    let mut native = |request: &[LuaData]| {
        match slurm::operation(request)? {
            ("arguments", _) => return Ok(call.clone()),
            ("returned", [LuaData::Number(code), LuaData::Text(text)]) => {
                (succeeded, output) = (*code == 0.0, text.clone());
            }
            ("get_qos_priority", _) => {}
            (name, arguments) => return Ok(slurm::perform(name, arguments, &mut log)?),
        }
        Ok(LuaData::Nil)
    };
    let engine = Engine::for_script(file);
    if let Err(error) = engine.and_then(|engine| engine.run(include_str!("call.lua"), &mut native))
    {
        let error = error.to_string();
        eprintln!("lua: {file}: {function}: {}", escaped(&error));
        (succeeded, output) = (false, error.lines().next().unwrap_or_default().into());
    }
    let mut stdout = std::io::stdout();
    let written = stdout.write_all(&output).and_then(|()| stdout.flush());
    if succeeded && written.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Logged text may come from a user, so control characters are escaped.
fn log(level: ScriptLevel, text: String) -> Result<(), CallError> {
    let level = match level {
        ScriptLevel::Error => "error",
        ScriptLevel::Info => "info",
        ScriptLevel::Debug => "debug",
        ScriptLevel::Trace => "debug2",
    };
    eprintln!("lua: {level}: {}", escaped(&text));
    Ok(())
}
