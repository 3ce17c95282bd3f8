//! Runtime abstraction: the traits through which components do all I/O.
//!
//! A component is generic over an [`Env`], which `bin` binds to the operating system and `sim` to a
//! simulated world. A lint forbids direct use of clocks, files, sockets, threads and environment
//! variables outside the crates that implement these traits.
//!
//! Tasks, timers, channels, select and Raft's randomness come from openraft's [`AsyncRuntime`], so
//! Raft and FLURM's components share one runtime.

mod database;
mod disk;
mod executor;
mod job_cgroups;
mod namespace;
mod net;
mod plugins;
mod pmix;
mod process;

pub use database::{Database, Location, Snapshot, Stored, Work};
pub use disk::{Access, Entry, File, FolderLock, Fs, OpenMode};
pub use executor::Executor;
pub use job_cgroups::{JobCgroup, JobCgroups};
pub use namespace::{CharacterDevice, MountNamespace, Namespaces, StreamsOpen};
pub use net::{Addr, Listener, Net, Peer, PeerCredential};
pub use openraft_rt::{
    AsyncRuntime, Instant, Mpsc, MpscReceiver, MpscSender, MpscWeakSender, Mutex, Oneshot,
    OneshotSender, Select2, Select3, Select4, TryRecvError, Watch, WatchReceiver, WatchSender,
};
pub use plugins::{
    Callback, CallbackOutcome, JobScripts, Pending, PluginContext, PluginFailure, PluginStack,
    PluginTask, Plugins, PrologEffect, RemoteStep,
};
pub use pmix::{PmixEvent, PmixJob, PmixServer};
pub use process::{
    Child, Container, ExitStatus, FileStatus, ForkServer, Handed, Ident, Limit, MemoryPolicy,
    Output, Proc, Spawn, SpawnError, SpawnStage, Standard, Terminal, Usage, User, Window,
};

use std::pin::Pin;
use std::sync::Arc;

use flurm_base::database_tls::DatabaseTls;
use flurm_base::{Span, Time};
use flurm_store::{Schema, StoreError};

/// All external resources of one machine. Clones are cheap and refer to the same machine.
pub trait Env: Clone + Send + Sync + 'static {
    /// Tasks, timers, channels.
    type Rt: AsyncRuntime;
    /// Sockets.
    type Net: Net;
    /// Files.
    type Fs: Fs;
    /// Clocks.
    type Clock: Clock;
    /// Processes of this machine.
    type Proc: Proc;
    /// User and group lookups.
    type Ident: Ident;

    /// The network of this machine.
    fn net(&self) -> &Self::Net;
    /// The disk of this machine.
    fn fs(&self) -> &Self::Fs;
    /// The clocks of this machine.
    fn clock(&self) -> &Self::Clock;
    /// The process table of this machine.
    fn proc(&self) -> &Self::Proc;
    /// The user database of this machine.
    fn ident(&self) -> &Self::Ident;
    /// Fills `bytes` with unpredictable bytes (seeded ones in simulation).
    fn random(&self, bytes: &mut [u8]);
    /// This machine's host name, without domain.
    fn hostname(&self) -> String;
    /// The daemon's `TZ` variable; `None` selects the machine's time zone.
    fn time_zone(&self) -> Option<String> {
        None
    }
    /// The daemon's `LD_LIBRARY_PATH`, for its helpers that load a vendor's library.
    fn library_path(&self) -> Option<String> {
        None
    }
    /// The daemon's environment, as `NAME=value` entries.
    fn variables(&self) -> Vec<String> {
        Vec::new()
    }
    /// Sleeps by [`Clock::monotonic`]. Unlike the runtime's timers, that runs during a system suspend.
    fn sleep_through_suspend(&self, span: Span) -> impl Future<Output = ()> + Send {
        Self::Rt::sleep(span.duration())
    }
    /// Runs `future`, and the tasks that it spawns, on `executor`. It may start at once, and may
    /// continue if the result is dropped. By default it runs in the task that awaits the result.
    fn run_on<T: Send + 'static>(
        &self,
        _executor: Executor,
        future: Pin<Box<dyn Future<Output = T> + Send>>,
    ) -> Pin<Box<dyn Future<Output = T> + Send>> {
        future
    }
    /// Opens a database, creating or migrating its tables. Unsupported by default.
    fn open_database(
        &self,
        _location: &Location,
        _schema: &'static Schema,
    ) -> Stored<'_, Arc<dyn Database>> {
        Box::pin(async { Err(StoreError::Unavailable("this runtime has no databases".into())) })
    }
    /// Like [`Env::open_database`], with TLS settings for PostgreSQL. By default it refuses all
    /// but [`DatabaseTls::DEFAULT`].
    fn open_database_with(
        &self,
        location: &Location,
        tls: &DatabaseTls,
        schema: &'static Schema,
    ) -> Stored<'_, Arc<dyn Database>> {
        if *tls == DatabaseTls::DEFAULT {
            return self.open_database(location, schema);
        }
        Box::pin(async { Err(StoreError::Unreadable("this runtime has no TLS".into())) })
    }
}

/// Clocks. The wall clock may jump or be skewed; the monotonic clock never goes backwards.
pub trait Clock: Send + Sync + 'static {
    /// Wall-clock time, for records and display. Never use it for timeouts.
    fn wall(&self) -> Time;
    /// Time since an arbitrary point in this boot; only differences are meaningful.
    fn monotonic(&self) -> Span;
    /// Wall time at which this machine booted (whole seconds are enough).
    fn boot(&self) -> Time;
}
