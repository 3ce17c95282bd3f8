//! Engines: the executors, virtual timers and networks that run a world.
//!
//! Components use one runtime, [`SimRt`], which dispatches to the engine of the current thread, so
//! they are compiled once and all engines run the same machine code.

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
pub type EngineNet = cross_check::ExternalNet<cross_check::ExternalKernel>;
/// The network as a process sees it under any engine of this build.
#[cfg(not(madsim))]
pub type EngineNet = crate::world::stream::SimNet;

thread_local! {
    static RUNNING: Cell<Engine> = const { Cell::new(Engine::Own) };
    static LAST_PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// An implementation of task scheduling, timers and networking.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Engine {
    /// Our own engine.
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
    /// The engines in this build, our own first.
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
            _ => format!("`{text}` is not an engine; expected own, madsim or turmoil"),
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

    /// Runs the world until `main` finishes, and returns the world with the output of `main` or the
    /// message of any panic. `main` belongs to no process.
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

/// Installs a hook that silently records panics inside simulations and prints all others.
pub fn remember_panics() {
    let before = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |info| {
        if !crate::world::present() && !crate::tripwire::armed() {
            before(info);
            return;
        }
        let text = info.payload_as_str().unwrap_or("panic without a message");
        let place = info.location().map_or_else(String::new, |place| format!(" at {place}"));
        let text = format!("{text}{place}");
        LAST_PANIC.with_borrow_mut(|last| {
            last.get_or_insert(text);
        });
    }));
}

/// Runs `f` with the tripwires armed, and converts a panic or a violation into an error.
pub(crate) fn guarded<T>(f: impl FnOnce() -> T) -> Result<T, String> {
    LAST_PANIC.with_borrow_mut(|last| *last = None);
    let _before = crate::tripwire::take_tripped();
    let result = {
        let _armed = crate::tripwire::Armed::new();
        catch_unwind(AssertUnwindSafe(f))
    };
    // The cross-check engines use the clock and entropy themselves.
    let tripped = crate::tripwire::take_tripped().filter(|_| Engine::running() == Engine::Own);
    let result = result.map_err(|payload| {
        let recorded = LAST_PANIC.with_borrow_mut(Option::take);
        let words = payload.downcast_ref::<String>().cloned();
        let words = words.or_else(|| payload.downcast_ref::<&str>().map(|s| (*s).to_owned()));
        recorded.or(words).unwrap_or_else(|| "panic without a message".to_owned())
    });
    match tripped {
        Some(what) => Err(format!("the simulation used {what}")),
        None => result,
    }
}

/// Returns the recorded panic message of this thread.
#[cfg(madsim)]
pub(crate) fn last_panic() -> String {
    let recorded = LAST_PANIC.with_borrow(Clone::clone);
    recorded.unwrap_or_else(|| "panic without a message".to_owned())
}
