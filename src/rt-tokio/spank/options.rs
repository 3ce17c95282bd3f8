//! Options that plugins add to srun, sbatch and salloc.
//!
//! srun sends its options in the launch request. All three also export them as variables, which is
//! how those of a job reach its script, its steps, and its prolog and epilog.
#![expect(unsafe_code, reason = "exports functions to C and calls option callbacks")]

use std::ffi::{CStr, c_char, c_int, c_void};

use flurm_base::text::from_bytes;

use crate::spank::load::Loaded;
use crate::spank::state::{self, Phase, State, code};
use crate::spank::strings::{self, leak, leak_text};

/// Prefix of the variables that hold options.
const VARIABLE: &str = "_SLURM_SPANK_OPTION_";
/// Prefix of every job-control variable in a prolog or epilog.
const JOB_CONTROL: &str = "SPANK_";
/// `SPANK_OPTION_MAXLEN`.
const NAME_MAX: usize = 75;

type OptionCallback = unsafe extern "C" fn(c_int, *const c_char, c_int) -> c_int;

/// `struct spank_option`.
#[repr(C)]
pub(super) struct Declared {
    name: *const c_char,
    argument_name: *const c_char,
    usage: *const c_char,
    has_argument: c_int,
    value: c_int,
    callback: Option<OptionCallback>,
}

/// An option that a plugin has registered.
#[derive(Clone)]
pub(super) struct Registered {
    plugin: &'static Loaded,
    name: String,
    value: c_int,
    callback: Option<OptionCallback>,
    /// Set if the user gave it, with its argument.
    given: Option<Option<&'static CStr>>,
}

fn variable(plugin: &Loaded, name: &str) -> String {
    let plain = |byte: u8| if byte.is_ascii_alphanumeric() { char::from(byte) } else { '_' };
    let words: String = format!("{}_{name}", plugin.name).bytes().map(plain).collect();
    format!("{VARIABLE}{words}")
}

/// # Safety
/// The option's name is null or a C string.
unsafe fn register(
    state: &mut State,
    plugin: &'static Loaded,
    option: &Declared,
) -> Result<(), c_int> {
    // SAFETY: guaranteed by the caller.
    let name = unsafe { strings::bytes(option.name) }.ok_or(code::BAD_ARG)?;
    if name.len() > NAME_MAX {
        return Err(code::NOSPACE);
    }
    let (name, value, callback) = (from_bytes(name), option.value, option.callback);
    state.options.push(Registered { plugin, name, value, callback, given: None });
    Ok(())
}

/// Registers a plugin's `spank_options`.
///
/// # Safety
/// `table` is an array that ends with a null name.
pub(super) unsafe fn register_table(plugin: &'static Loaded, mut table: *const Declared) {
    // SAFETY: guaranteed by the caller.
    unsafe {
        while !(*table).name.is_null() {
            // srun has reported a name that is too long.
            let _ = register(&mut state::lock(), plugin, &*table);
            table = table.add(1);
        }
    }
}

/// Calls the callbacks of the given options, and removes their variables from the environment.
pub(super) fn process() {
    let state = state::lock();
    let options = state.options.clone();
    let mut given: Vec<(usize, Option<&'static CStr>)> = Vec::new();
    for sent in state.step().iter().flat_map(|step| &step.options) {
        let is_it =
            |known: &Registered| known.name == sent.name && known.plugin.name == sent.plugin;
        match options.iter().position(is_it) {
            Some(at) => given.push((at, sent.argument.as_deref().map(leak_text))),
            None => tracing::warn!("spank: no plugin {} has an option {}", sent.plugin, sent.name),
        }
    }
    for (at, option) in options.iter().enumerate() {
        let value = state.environment.get(variable(option.plugin, &option.name).as_bytes());
        if value.is_some() && given.iter().all(|(other, _)| *other != at) {
            given.push((at, value.map(leak)));
        }
    }
    drop(state);
    for (at, argument) in given {
        let option = &options[at];
        state::lock().current = Some(option.plugin);
        let text = argument.map_or(std::ptr::null(), CStr::as_ptr);
        // SAFETY: the plugin registered the callback, and the argument is static.
        match option.callback.map_or(0, |callback| unsafe { callback(option.value, text, 1) }) {
            0 => state::lock().options[at].given = Some(argument),
            _ => {
                tracing::error!("spank: {} rejected its option {}", option.plugin.file, option.name)
            }
        }
    }
    state::lock().environment.remove(|entry| {
        entry.strip_prefix(JOB_CONTROL.as_bytes()).unwrap_or(entry).starts_with(VARIABLE.as_bytes())
    });
}

#[unsafe(no_mangle)]
unsafe extern "C" fn spank_option_register(handle: *mut c_void, option: *const Declared) -> c_int {
    state::with(handle, |state| {
        // SAFETY: the plugin passes null or a valid option.
        let option = unsafe { option.as_ref() }.filter(|option| !option.usage.is_null());
        let plugin = state.current.filter(|_| state.phase == Phase::Init);
        let (plugin, option) = plugin.zip(option).ok_or(code::BAD_ARG)?;
        // SAFETY: as above.
        unsafe { register(state, plugin, option) }
    })
}

#[unsafe(no_mangle)]
unsafe extern "C" fn spank_option_getopt(
    handle: *mut c_void,
    option: *const Declared,
    argument: *mut *const c_char,
) -> c_int {
    use Phase::{Exit, Init, InitPostOpt, SlurmdExit, TaskPostFork};
    // SAFETY: the plugin passes null or valid pointers.
    let (option, mut argument) = unsafe { (option.as_ref(), argument.as_mut()) };
    if let Some(argument) = &mut argument {
        **argument = std::ptr::null();
    }
    state::with(handle, |state| {
        let refused = matches!(state.phase, Init | InitPostOpt | TaskPostFork | SlurmdExit | Exit);
        let plugin = state.current.filter(|_| !refused).ok_or(code::NOT_AVAIL)?;
        let option = option.filter(|option| option.has_argument == 0 || argument.is_some());
        let option = option.ok_or(code::BAD_ARG)?;
        // SAFETY: as above.
        let name = from_bytes(unsafe { strings::bytes(option.name) }.ok_or(code::BAD_ARG)?);
        let known = state.options.iter().find(|known| known.name == name);
        let given = match known.filter(|_| state.step().is_ok()) {
            Some(known) => known.given,
            // In a prolog or epilog, no options have been processed.
            None => {
                let name = variable(plugin, &name);
                let names = [format!("{JOB_CONTROL}{name}"), name];
                // SAFETY: `getenv` returns null or a C string, which is copied at once.
                let read = |name: &String| unsafe {
                    strings::bytes(libc::getenv(leak_text(name).as_ptr())).map(leak)
                };
                names.iter().find_map(read).map(Some)
            }
        };
        let given = given.ok_or(code::ERROR)?.filter(|_| option.has_argument != 0);
        if let Some((argument, given)) = argument.zip(given) {
            *argument = given.as_ptr();
        }
        Ok(())
    })
}
