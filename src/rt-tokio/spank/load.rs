//! Finds, opens and validates plugins.
#![expect(unsafe_code, reason = "reads the symbols of shared objects")]

use std::ffi::{CStr, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::sync::Once;

use flurm_base::spank::Plugin;
use flurm_base::text::from_bytes;
use flurm_rt::{JobScripts, PluginContext, PluginStack};

use crate::library::SharedLibrary;
use crate::spank::state::{self, Phase, SYMBOLS, code};
use crate::spank::strings::{Strings, leak, leak_text};
use crate::spank::{log, options, task};

#[derive(Debug, thiserror::Error)]
pub(super) enum LoadError {
    #[error(transparent)]
    Library(#[from] crate::library::LibraryError),
    #[error("{0}")]
    Unusable(&'static str),
    #[error("could not prepare for SPANK plugins: {0}")]
    Prepare(std::io::Error),
    #[error("spank: could not load required plugin {0}: {1}")]
    Required(String, Box<Self>),
}

/// `SLURM_VERSION_NUMBER` of 22.05.0, the first release with today's error codes.
const OLDEST: u32 = 22 << 16 | 5 << 8;
/// libslurm's major version in each release, by `SLURM_VERSION_NUMBER` without its last byte.
const LIBSLURM: [(u32, u32); 8] = [
    (22 << 8 | 5, 38),
    (23 << 8 | 2, 39),
    (23 << 8 | 11, 40),
    (24 << 8 | 5, 41),
    (24 << 8 | 11, 42),
    (25 << 8 | 5, 43),
    (25 << 8 | 11, 44),
    (26 << 8 | 5, 45),
];

/// `spank_f`.
pub(super) type Function = unsafe extern "C" fn(*mut c_void, c_int, *const *const c_char) -> c_int;

/// A loaded plugin.
pub(super) struct Loaded {
    /// `plugin_name`.
    pub(super) name: String,
    /// The file's name, for messages.
    pub(super) file: String,
    /// `SLURM_VERSION_NUMBER` of the header that it was compiled with.
    pub(super) version: u32,
    pub(super) required: bool,
    pub(super) arguments: Strings,
    functions: [Option<Function>; SYMBOLS.len()],
    library: SharedLibrary,
}

// SAFETY: nothing in it changes after loading, and `dlsym` is thread-safe.
unsafe impl Sync for Loaded {}

impl Loaded {
    pub(super) fn function(&self, phase: Phase) -> Option<Function> {
        self.functions[phase as usize]
    }

    /// Returns whether `slurm_spank_init_failure_mode` is `ESPANK_JOB_FAILURE`; `None` without one.
    pub(super) fn blames_job(&self) -> Option<bool> {
        let mode = self.library.at(c"slurm_spank_init_failure_mode").ok()?;
        // SAFETY: spank.h declares it as an `int`.
        Some(unsafe { *mode.cast::<c_int>() } == code::JOB_FAILURE)
    }

    fn open(plugin: &Plugin, stack: &PluginStack) -> Result<Self, LoadError> {
        let mut found = stack.dirs.iter().map(|dir| Path::new(dir).join(&plugin.path));
        let path = found.find(|path| path.is_file()).unwrap_or_else(|| plugin.path.clone().into());
        let file = leak_text(&path.to_string_lossy());
        // A plugin may refer to symbols that only srun has, so only an actual use is an error.
        let complete = SharedLibrary::open(file, libc::RTLD_NOW);
        let library = complete.clone().or_else(|_| SharedLibrary::open(file, libc::RTLD_LAZY))?;
        let at =
            |name| library.at(name).map_err(|_| LoadError::Unusable("it lacks SPANK_PLUGIN()"));
        at(c"plugin_type")?;
        // SAFETY: `SPANK_PLUGIN` defines these as a C string and an `unsigned int`.
        let (name, version) = unsafe {
            (CStr::from_ptr(at(c"plugin_name")?.cast()), *at(c"plugin_version")?.cast::<u32>())
        };
        if version < OLDEST {
            return Err(LoadError::Unusable("it was compiled for a Slurm release before 22.05"));
        }
        provide_libslurm(library, complete.is_ok(), version, &stack.slurm_conf);
        // SAFETY: spank.h declares these symbols as `spank_f`.
        let function = |at| unsafe { std::mem::transmute::<*mut c_void, Function>(at) };
        let functions = SYMBOLS.map(|name| library.at(name).ok().map(function));
        if functions.iter().all(Option::is_none) {
            return Err(LoadError::Unusable("it defines no callback"));
        }
        if let Ok(init) = library.at(c"init") {
            // SAFETY: the entry point of every Slurm plugin has this type.
            let init =
                unsafe { std::mem::transmute::<*mut c_void, extern "C" fn() -> c_int>(init) };
            if init() != 0 {
                return Err(LoadError::Unusable("its init() failed"));
            }
        }
        Ok(Self {
            name: from_bytes(name.to_bytes()),
            file: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            version,
            required: plugin.required,
            arguments: Strings::of(&plugin.arguments),
            functions,
            library,
        })
    }
}

/// slurmstepd contains an initialized libslurm, which plugins call with or without linking to it.
/// Initializes the one that the plugin links to. If symbols are missing, loads that of its release.
fn provide_libslurm(plugin: SharedLibrary, is_complete: bool, version: u32, slurm_conf: &Path) {
    static INITIALIZED: Once = Once::new();
    let load = || {
        let (_, major) = LIBSLURM.iter().find(|(release, _)| *release == version >> 8)?;
        let file = leak_text(&format!("libslurm.so.{major}"));
        let library = SharedLibrary::open(file, libc::RTLD_LAZY | libc::RTLD_GLOBAL);
        let library = library.inspect_err(|text| tracing::debug!("spank: {text}")).ok()?;
        library.at(c"slurm_init").ok()
    };
    let linked = plugin.at(c"slurm_init").ok();
    let Some(init) = linked.or_else(|| if is_complete { None } else { load() }) else { return };
    // SAFETY: slurm.h declares `void slurm_init(const char *conf)`.
    let init = unsafe { std::mem::transmute::<*mut c_void, extern "C" fn(*const c_char)>(init) };
    INITIALIZED.call_once(|| init(leak(slurm_conf.as_os_str().as_bytes()).as_ptr()));
}

/// Loads the plugins of a stack.
pub(super) fn stack(stack: PluginStack) -> Result<JobScripts, LoadError> {
    if let PluginContext::Remote(step) = &stack.context {
        let prepared = log::serve_children().and_then(|()| task::close_gate());
        prepared.map_err(LoadError::Prepare)?;
        let mut state = state::lock();
        state.argv = Strings::of(&step.argv);
        state.environment = Strings::of(&step.environment);
    }
    state::lock().context = Some(stack.context.clone());
    let mut scripts = JobScripts::default();
    for plugin in &stack.plugins {
        let loaded: &'static Loaded = match Loaded::open(plugin, &stack) {
            Ok(loaded) => Box::leak(Box::new(loaded)),
            Err(text) if plugin.required => {
                return Err(LoadError::Required(plugin.path.clone(), Box::new(text)));
            }
            Err(text) => {
                // Once for the node daemon, not for every step.
                if matches!(stack.context, PluginContext::Slurmd) {
                    tracing::warn!("spank: skipping optional plugin {}: {text}", plugin.path);
                }
                continue;
            }
        };
        scripts.prolog |= loaded.function(Phase::JobProlog).is_some();
        scripts.epilog |= loaded.function(Phase::JobEpilog).is_some();
        state::lock().plugins.push(loaded);
        if let Ok(table) = loaded.library.at(c"spank_options") {
            // SAFETY: spank.h declares it as an array of options that ends with a null name.
            unsafe { options::register_table(loaded, table.cast()) };
        }
    }
    Ok(scripts)
}
