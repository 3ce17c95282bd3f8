//! The production runtime: [`flurm_rt::Env`] on tokio and Linux.
//!
//! This is the operating-system layer and the only crate with `unsafe`. It contains no job policy.
//!
//! Requires a tokio runtime with the I/O and time drivers enabled.

mod allocator;
mod cgroup;
mod child;
mod clock;
mod container;
mod daemon;
mod database;
mod disk;
mod dns;
mod executors;
mod fd_passing;
mod fork_server;
mod ident;
mod library;
mod limits;
mod local_time;
mod lua;
mod memory;
mod namespace;
mod net;
pub mod nvml;
mod pam;
mod pipe;
mod pmix;
mod process;
mod procfs;
pub mod reload;
mod spank;
mod spawner;
mod spill;
mod terminal;
mod tree;
mod wait;

pub use allocator::Allocator;
pub use cgroup::{CgroupSettings, Constraints, probe_device_filter};
pub use child::oom::{set_node_daemon_oom_score, set_step_daemon_oom_score};
pub use clock::SystemClock;
pub use container::{Containment, SystemContainer};
pub use daemon::{Readiness, become_user, detach, silence};
pub use database::read_database;
pub use disk::{Disk, DiskFile};
pub use dns::srv_records;
pub use fd_passing::{HANDED, keep_handed};
pub use fork_server::{CHANNEL as NURSERY, serve_as_nursery};
pub use ident::{Users, host_aliases, host_name_of};
pub use limits::raise_open_files;
pub use local_time::{local_now, local_time};
pub use lua::{LuaCallback, LuaData, LuaError, SystemLua};
pub use memory::forget_code;
pub use net::{Network, SocketListener, Stream, guard};
pub use openraft_rt_tokio::TokioRuntime;
pub use pmix::{OpenPmix, pmix_version};
pub use process::Processes;
pub use process::SYSLOG_SOCKET;
pub use terminal::SystemTerminal;
pub use wait::SystemChild;

use std::pin::Pin;
use std::sync::{Arc, OnceLock};

use flurm_base::database_tls::DatabaseTls;
use flurm_rt::{Database, Env, Executor, Location, Stored};
use flurm_store::Schema;

use crate::executors::Executors;

/// The real environment. Cloning is cheap.
#[derive(Clone)]
pub struct Tokio(Arc<Machine>);

struct Machine {
    net: Network,
    disk: Disk,
    clock: SystemClock,
    processes: Processes,
    users: Users,
    executors: OnceLock<Executors>,
}

impl Tokio {
    /// Uses the best process containment available.
    pub fn new() -> Self {
        Self::contained_by(Containment::Best)
    }

    /// Like [`Tokio::new`], but runs short file operations inline. For daemons that tolerate
    /// milliseconds of latency.
    pub fn with_files_in_place() -> Self {
        Self::on(Containment::Best, Disk { in_place: true })
    }

    /// Uses the given process containment.
    pub fn contained_by(containment: Containment) -> Self {
        Self::on(containment, Disk::default())
    }

    /// Starts a thread for each [`Executor`] but the main one, which is the calling runtime. Until
    /// then, [`Env::run_on`] runs everything in the calling task.
    pub fn start_executors(&self) -> std::io::Result<()> {
        let executors = Executors::start()?;
        self.0.executors.get_or_init(|| executors);
        Ok(())
    }

    fn on(containment: Containment, disk: Disk) -> Self {
        Self(Arc::new(Machine {
            net: Network,
            disk,
            clock: SystemClock,
            processes: Processes::new(containment),
            users: Users,
            executors: OnceLock::new(),
        }))
    }
}

impl Default for Tokio {
    fn default() -> Self {
        Self::new()
    }
}

impl Env for Tokio {
    type Rt = TokioRuntime;
    type Net = Network;
    type Fs = Disk;
    type Clock = SystemClock;
    type Proc = Processes;
    type Ident = Users;

    fn net(&self) -> &Network {
        &self.0.net
    }

    fn fs(&self) -> &Disk {
        &self.0.disk
    }

    fn clock(&self) -> &SystemClock {
        &self.0.clock
    }

    fn proc(&self) -> &Processes {
        &self.0.processes
    }

    fn ident(&self) -> &Users {
        &self.0.users
    }

    fn random(&self, bytes: &mut [u8]) {
        use rustix::rand::{GetRandomFlags, getrandom};
        let mut filled = 0;
        while filled < bytes.len() {
            match getrandom(&mut bytes[filled..], GetRandomFlags::empty()) {
                Ok(count) => filled += count,
                Err(rustix::io::Errno::INTR) => {}
                Err(errno) => unreachable!("getrandom failed: {errno}"),
            }
        }
    }

    fn hostname(&self) -> String {
        let node = rustix::system::uname();
        let full = node.nodename().to_string_lossy().into_owned();
        full.split('.').next().unwrap_or_default().to_owned()
    }

    #[expect(clippy::disallowed_methods, reason = "this is the runtime's way to read `TZ`")]
    fn time_zone(&self) -> Option<String> {
        std::env::var("TZ").ok()
    }

    #[expect(clippy::disallowed_methods, reason = "this is the runtime's way to read the variable")]
    fn library_path(&self) -> Option<String> {
        std::env::var("LD_LIBRARY_PATH").ok()
    }

    fn variables(&self) -> Vec<String> {
        let entry = |(name, value): (std::ffi::OsString, std::ffi::OsString)| {
            Some(format!("{}={}", name.to_str()?, value.to_str()?))
        };
        std::env::vars_os().filter_map(entry).collect()
    }

    async fn sleep_through_suspend(&self, span: flurm_base::Span) {
        clock::sleep_through_suspend(span.duration()).await;
    }

    fn run_on<T: Send + 'static>(
        &self,
        executor: Executor,
        future: Pin<Box<dyn Future<Output = T> + Send>>,
    ) -> Pin<Box<dyn Future<Output = T> + Send>> {
        match self.0.executors.get() {
            Some(executors) => executors.run(executor, future),
            None => future,
        }
    }

    fn open_database(
        &self,
        location: &Location,
        schema: &'static Schema,
    ) -> Stored<'_, Arc<dyn Database>> {
        self.open_database_with(location, &DatabaseTls::DEFAULT, schema)
    }

    fn open_database_with(
        &self,
        location: &Location,
        tls: &DatabaseTls,
        schema: &'static Schema,
    ) -> Stored<'_, Arc<dyn Database>> {
        Box::pin(database::open(location.clone(), tls.clone(), schema))
    }
}
