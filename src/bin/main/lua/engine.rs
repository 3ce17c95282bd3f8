//! Chooses the Lua version for a script.
//!
//! Slurm runs scripts in the system's Lua library, so that is the version for which a site has
//! written them and installed modules.

use std::ffi::{CStr, OsStr};
use std::fmt;
use std::os::unix::ffi::OsStrExt;

use flurm_rt_tokio::{LuaCallback, LuaData, LuaError, SystemLua};

use super::builtin;

#[derive(Debug, thiserror::Error)]
pub(crate) enum EngineError {
    #[error("could not read {0}: {1}")]
    Read(String, std::io::Error),
    #[error("{0}")]
    Lua(String),
    #[error(transparent)]
    System(#[from] LuaError),
}

/// Memory limit of a script, in bytes.
const MEMORY_MAX: usize = 256 << 20;

/// Versions and their libraries, in order of preference; `None` is the built-in one. Debian and
/// Ubuntu build Slurm with 5.1, and other distributions with their newest version.
const CANDIDATES: [(&str, Option<&CStr>); 15] = [
    ("5.1", Some(c"liblua5.1.so.0")),
    ("5.4", Some(c"liblua5.4.so.0")),
    ("5.4", Some(c"liblua-5.4.so")),
    ("5.4", Some(c"liblua5.4.so.5")),
    ("5.4", Some(c"liblua.so.5.4")),
    ("5.3", Some(c"liblua5.3.so.0")),
    ("5.3", Some(c"liblua-5.3.so")),
    ("5.3", Some(c"liblua5.3.so.5")),
    ("5.3", Some(c"liblua.so.5.3")),
    ("5.2", Some(c"liblua5.2.so.0")),
    ("5.2", Some(c"liblua-5.2.so")),
    ("5.2", Some(c"liblua.so.5.2")),
    ("5.1", Some(c"liblua-5.1.so")),
    ("5.1", Some(c"liblua.so.5.1")),
    ("5.4", None),
];

/// Compiles the file that the native function names.
const COMPILE: &str = "local _, file = (...)()
local chunk, problem = loadfile(file)
if not chunk then error(problem, 0) end";

/// Compiles the site factor script that the native function returns.
const COMPILE_TEXT: &str = "local _, text = (...)()
local chunk, problem = (loadstring or load)(text, '@site_factor.lua')
if not chunk then error(problem, 0) end";

/// A Lua interpreter.
pub(crate) struct Engine {
    version: &'static str,
    /// The system's library and its name; `None` for the built-in Lua.
    library: Option<(SystemLua, &'static CStr)>,
}

impl Engine {
    /// Returns the first installed version that compiles `file`, starting with the one that its
    /// `#!` line names. Does not run the script.
    ///
    /// # Errors
    /// The file is unreadable, or no version compiles it.
    pub(crate) fn for_script(file: &str) -> Result<Self, EngineError> {
        let path = flurm_wire::text::to_bytes(file);
        let source = std::fs::read(OsStr::from_bytes(&path));
        let source = source.map_err(|error| EngineError::Read(file.to_owned(), error))?;
        Self::choose(&source, COMPILE, &path)
    }

    /// Like [`Self::for_script`], for the text of a file. Also returns the text as `loadstring`
    /// takes it, which unlike `loadfile` skips neither a byte order mark nor a `#!` line.
    pub(super) fn for_text(text: &str) -> Result<(Self, String), EngineError> {
        let text = text.trim_start_matches('\u{feff}');
        let code = if text.starts_with('#') { format!("--{text}") } else { text.to_owned() };
        let engine =
            Self::choose(text.as_bytes(), COMPILE_TEXT, &flurm_wire::text::to_bytes(&code));
        engine.map(|engine| (engine, code))
    }

    /// Returns the first version for `source` in which `compile` succeeds on `argument`.
    fn choose(source: &[u8], compile: &str, argument: &[u8]) -> Result<Self, EngineError> {
        let first_line = source.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let first_line = String::from_utf8_lossy(first_line);
        let mut candidates = CANDIDATES;
        if first_line.starts_with("#!") {
            candidates.sort_by_key(|(version, _)| !first_line.contains(&format!("lua{version}")));
        }
        let mut errors = Vec::new();
        for (version, name) in candidates {
            let library = name.map(|name| SystemLua::open(name).map(|library| (library, name)));
            let Ok(library) = library.transpose() else { continue };
            let engine = Self { version, library };
            match engine.execute(compile, &mut |_| Ok(LuaData::Text(argument.to_vec()))) {
                Ok(()) => return Ok(engine),
                Err(error) => errors.push(error.to_string()),
            }
        }
        // The version that got furthest is the one for which the script was written.
        let furthest = errors.into_iter().rev().max_by_key(|error| line_of(error));
        Err(EngineError::Lua(furthest.unwrap_or_default()))
    }

    /// Runs `code` after the definitions of the `slurm` table.
    ///
    /// # Errors
    /// The message of an error that the code does not catch.
    pub(super) fn run(self, code: &str, native: &mut LuaCallback<'_>) -> Result<(), EngineError> {
        if let Some((library, _)) = &self.library {
            library.export_symbols()?;
        }
        let code = [include_str!("versions.lua"), include_str!("slurm.lua"), code].concat();
        self.execute(&code, native)
    }

    fn execute(&self, code: &str, native: &mut LuaCallback<'_>) -> Result<(), EngineError> {
        match &self.library {
            Some((library, _)) => Ok(library.run(code, MEMORY_MAX, native)?),
            None => builtin::run(code, MEMORY_MAX, native)
                .map_err(|error| EngineError::Lua(builtin::message(error))),
        }
    }
}

impl fmt::Display for Engine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.library {
            Some((_, name)) => write!(f, "Lua {} ({})", self.version, name.to_string_lossy()),
            None => write!(f, "Lua {} (built in, without C modules)", self.version),
        }
    }
}

/// Returns the line number in a message of the form `file:line: text`.
fn line_of(error: &str) -> Option<u32> {
    error.split(':').skip(1).find_map(|part| part.parse().ok())
}
