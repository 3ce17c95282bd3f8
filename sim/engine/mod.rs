//! Engines: executors, timers and networks with virtual time under which a world runs.
//!
//! Components see one runtime, [`SimRt`], which hands tasks and timers to the engine of its thread. So
//! all engines run the very same machine code, and it is built once.

mod channel;
#[cfg(madsim)]
pub mod cross_check;
#[cfg(madsim)]
pub mod madsim;
mod mutex;
mod oneshot;
pub mod own;
mod runtime;
#[cfg(madsim)]
pub mod turmoil;
mod watch;

use std::cell::{Cell, RefCell};
use std::panic::{AssertUnwindSafe, catch_unwind};

pub use channel::{Receiver, Sender, SimMpsc, WeakSender};
pub use mutex::{Guard, SimMutex};
pub use oneshot::{Closed, OneReceiver, OneSender, SimOneshot};
pub use runtime::{Cancelled, Elapsed, Join, SimInstant, SimRng, SimRt, Sleep, Timeout};
pub use watch::{SimWatch, Watched, WatchedReceiver, WatchedSender};

use crate::world::{LocalFuture, World};

/// The network as a process sees it under any engine of this build.
#[cfg(madsim)]
pub type EngineNet = cross_check::JudgeNet<cross_check::Judge>;
/// The network as a process sees it under any engine of this build.
#[cfg(not(madsim))]
pub type EngineNet = crate::world::stream::SimNet;

thread_local! {
    static RUNNING: Cell<Engine> = const { Cell::new(Engine::Own) };
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Who polls tasks, keeps timers and carries bytes between machines.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// Our own.
    #[default]
    Own,
    /// madsim.
    #[cfg(madsim)]
    Madsim,
    /// turmoil.
    #[cfg(madsim)]
    Turmoil,
}

impl Engine {
    /// Those of this build, our own first.
    pub const ALL: &[Self] = &[
        Self::Own,
        #[cfg(madsim)]
        Self::Madsim,
        #[cfg(madsim)]
        Self::Turmoil,
    ];

    /// Reads a name from the command line.
    ///
    /// # Errors
    /// This build has no such engine.
    pub fn parse(text: &str) -> Result<Self, String> {
        let known = Self::ALL.iter().copied().find(|engine| engine.name() == text);
        known.ok_or_else(|| match text {
            "madsim" | "turmoil" => {
                format!("{text} needs a build with --cfg madsim; run ci/special")
            }
            _ => format!("`{text}` is no engine"),
        })
    }

    /// Its name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Own => "own",
            #[cfg(madsim)]
            Self::Madsim => "madsim",
            #[cfg(madsim)]
            Self::Turmoil => "turmoil",
        }
    }

    /// Drives a world until `main` ends; gives it back with what `main` returned. `main` belongs to
    /// no process; a panic anywhere comes back as words.
    pub fn run<T: 'static>(
        self,
        world: World,
        main: impl FnOnce() -> LocalFuture<T> + 'static,
    ) -> (World, Result<T, String>) {
        let before = RUNNING.replace(self);
        let ran = match self {
            Self::Own => own::run_world(world, main),
            #[cfg(madsim)]
            Self::Madsim => madsim::Madsim::run(world, main),
            #[cfg(madsim)]
            Self::Turmoil => turmoil::Turmoil::run(world, main),
        };
        RUNNING.set(before);
        ran
    }

    /// The engine of this thread's world.
    fn running() -> Self {
        RUNNING.get()
    }
}

/// Makes panics inside simulations quiet and remembered; others are printed as ever.
pub fn remember_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if !crate::world::present() && !crate::tripwire::armed() {
            before(info);
            return;
        }
        let text = info.payload_as_str().unwrap_or("a panic without words");
        let place = info.location().map_or_else(String::new, |place| format!(" at {place}"));
        let text = format!("{text}{place}");
        LAST_PANIC.with_borrow_mut(|last| {
            last.get_or_insert(text);
        });
    }));
}

/// Runs `f`; a panic becomes words.
pub(crate) fn guarded<T>(f: impl FnOnce() -> T) -> Result<T, String> {
    LAST_PANIC.with_borrow_mut(|last| *last = None);
    let _before = crate::tripwire::take_tripped();
    let result = {
        let _armed = crate::tripwire::Armed::new();
        catch_unwind(AssertUnwindSafe(f))
    };
    // The judges themselves ask for the time and for entropy.
    let tripped = crate::tripwire::take_tripped().filter(|_| Engine::running() == Engine::Own);
    let result = result.map_err(|payload| {
        let told = LAST_PANIC.with_borrow_mut(Option::take);
        let words = payload.downcast_ref::<String>().cloned();
        let words = words.or_else(|| payload.downcast_ref::<&str>().map(|s| (*s).to_owned()));
        told.or(words).unwrap_or_else(|| "a panic without words".to_owned())
    });
    match tripped {
        Some(what) => Err(format!("a simulation reached for {what}")),
        None => result,
    }
}

/// What the last panic on this thread said.
#[cfg(madsim)]
pub(crate) fn last_panic() -> String {
    let told = LAST_PANIC.with_borrow(Clone::clone);
    told.unwrap_or_else(|| "a panic without words".to_owned())
}

// Released names.
#[cfg(madsim)]
#[doc(hidden)]
pub use self::cross_check as judge;
