//! Spawning processes, containers that track a job's process tree, and user lookups.

use std::any::Any;
use std::future::Future;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_base::{BitSet, Bounds};
use tokio::io::{AsyncRead, AsyncWrite};

use crate::namespace::Namespaces;
use crate::plugins::{PluginTask, Plugins};

/// Redirection of a standard stream. Files are opened as the target user, after the credentials and
/// the working directory are set.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// `/dev/null`.
    Null,
    /// Read (stdin) or write (stdout, stderr) a file.
    File {
        /// Relative to the working directory.
        path: PathBuf,
        /// Append instead of truncate (stdout, stderr).
        append: bool,
    },
    /// Same as stdout (stderr only).
    SameAsStdout,
    /// Inherited from the spawning process.
    Inherit,
    /// A new pipe; [`Child::take_pipe`] returns the other end.
    Pipe,
    /// Like `Pipe`, but a pseudo-terminal (stdout only), so that programs do not buffer their
    /// output. It does no output processing and is not a controlling terminal.
    RawTerminal,
}

/// One of the three standard streams.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Standard {
    /// Standard input.
    Input,
    /// Standard output.
    Output,
    /// Standard error.
    Error,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Window {
    /// Height.
    pub rows: u16,
    /// Width.
    pub columns: u16,
}

/// The master side of a child's pseudo-terminal.
pub trait Terminal: Send + Sync + 'static {
    /// Sets the window size. The foreground process group receives SIGWINCH.
    fn resize(&self, window: Window) -> io::Result<()>;
}

/// One resource limit (soft), by its `RLIMIT_` name without the prefix, e.g. `NOFILE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// `CPU`, `FSIZE`, `DATA`, `STACK`, `CORE`, `RSS`, `NPROC`, `NOFILE`, `MEMLOCK` or `AS`.
    pub name: String,
    /// Value; `u64::MAX` is unlimited.
    pub soft: u64,
}

/// The NUMA nodes that a process allocates memory from (`set_mempolicy(2)`).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MemoryPolicy {
    /// Any node, the nearest first.
    Default,
    /// Only these nodes.
    Bind(BitSet),
    /// The first of these nodes, and any other once that is full.
    Prefer(BitSet),
}

/// An opaque, runtime-specific connection to pass to a child process. Compares by identity.
#[derive(Clone)]
pub struct Handed(pub Arc<dyn Any + Send + Sync>);

impl std::fmt::Debug for Handed {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Handed")
    }
}

impl PartialEq for Handed {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for Handed {}

/// A process that initializes once and forks for each spawn of its program, so that the children
/// skip loading and configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ForkServer {
    /// Its arguments, `argv[0]` first.
    pub argv: Vec<String>,
    /// Generation of the configuration. A running server with a different value is replaced.
    pub edition: u64,
}

/// Specification of a process to spawn.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Spawn {
    /// Executable.
    pub program: PathBuf,
    /// Arguments, `argv[0]` first.
    pub argv: Vec<String>,
    /// The whole environment, `NAME=value`.
    pub environment: Vec<String>,
    /// Name of an environment variable to set to the child's PID.
    pub own_pid_variable: Option<String>,
    /// Working directory, entered as the target user.
    pub work_dir: PathBuf,
    /// User to run as; `None` keeps the daemon's credentials.
    pub user: Option<User>,
    /// File creation mask; `None` keeps the daemon's own.
    pub umask: Option<u32>,
    /// Soft limits to set.
    pub limits: Vec<Limit>,
    /// The soft and hard limit of the address space, in bytes. It overrides `limits`.
    pub address_space_max: Option<u64>,
    /// CPU affinity, as OS CPU IDs; empty inherits the daemon's. Nonexistent CPUs are ignored.
    pub cpus: BitSet,
    /// Standard input.
    pub stdin: Output,
    /// Standard output.
    pub stdout: Output,
    /// Standard error.
    pub stderr: Output,
    /// Allocates a controlling terminal of this size, owned by the user. It overrides the three
    /// streams; [`Child::take_pipe`] returns its master side for input and output.
    pub terminal: Option<Window>,
    /// Name of an environment variable to set to the descriptor number of one end of a new socket
    /// pair. [`Child::take_channel`] returns the other end.
    pub channel_variable: Option<String>,
    /// A connection that the child obtains from [`crate::Net::handed`].
    pub handed: Option<Handed>,
    /// Container the process starts in, made by [`Proc::container`].
    pub container: Option<String>,
    /// Stops the child before its first instruction so that a debugger can attach. SIGCONT resumes
    /// it.
    pub stopped: bool,
    /// True for a process that must outlive its parent: own session, not killed with the daemon,
    /// never waited for through [`Child`].
    pub detached: bool,
    /// Fork server to use if the runtime supports it. Only for detached processes that differ from
    /// each other in [`Spawn::argv`] and [`Spawn::handed`] alone.
    pub nursery: Option<ForkServer>,
}

impl Spawn {
    /// Runs `program` as the daemon's user in `/`, with no environment, streams or container.
    pub fn new(program: impl Into<PathBuf>, argv: Vec<String>) -> Self {
        Self {
            program: program.into(),
            argv,
            environment: Vec::new(),
            own_pid_variable: None,
            work_dir: PathBuf::from("/"),
            user: None,
            umask: None,
            limits: Vec::new(),
            address_space_max: None,
            cpus: BitSet::new(),
            stdin: Output::Null,
            stdout: Output::Null,
            stderr: Output::Null,
            terminal: None,
            channel_variable: None,
            handed: None,
            container: None,
            stopped: false,
            detached: false,
            nursery: None,
        }
    }
}

/// The stage at which a spawn failed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SpawnStage {
    /// The process could not be created.
    Fork,
    /// The user and groups could not be set.
    Identity,
    /// The working directory could not be entered.
    WorkDir,
    /// Standard input could not be opened.
    Stdin,
    /// Standard output could not be opened.
    Stdout,
    /// Standard error could not be opened.
    Stderr,
    /// The program could not be executed.
    Exec,
}

/// A failed spawn.
#[derive(Debug, thiserror::Error)]
#[error("could not start the process ({stage:?}): {source}")]
pub struct SpawnError {
    /// The stage at which it failed.
    pub stage: SpawnStage,
    /// The underlying OS error.
    pub source: io::Error,
}

/// A wait status, as encoded by `wait(2)`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ExitStatus(pub u32);

impl ExitStatus {
    /// Ended by `exit(code)`.
    pub fn exited(code: u8) -> Self {
        Self(u32::from(code) << 8)
    }

    /// Ended by a signal.
    pub fn signaled(signal: u8) -> Self {
        Self(u32::from(signal & 0x7f))
    }

    /// Exit code, when it exited.
    pub fn code(self) -> Option<u8> {
        if self.0 & 0x7f == 0 { Some((self.0 >> 8) as u8) } else { None }
    }

    /// The terminating signal, if any.
    pub fn signal(self) -> Option<u8> {
        if self.0 & 0x7f == 0 { None } else { Some((self.0 & 0x7f) as u8) }
    }
}

/// Cumulative resource usage of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// User CPU time, microseconds.
    pub user_us: u64,
    /// System CPU time, microseconds.
    pub system_us: u64,
    /// Largest resident set, KiB.
    pub max_rss_kib: u64,
}

/// The identity and extent of a regular file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileStatus {
    /// Its inode number.
    pub inode: u64,
    /// Its length in bytes.
    pub size: u64,
    /// Its modification time, in seconds and nanoseconds.
    pub modified: (i64, i64),
}

/// A started process.
pub trait Child: Send + 'static {
    /// The daemon's end of a pipe: to write to a process's input, or to read its output.
    type Pipe: AsyncRead + AsyncWrite + Unpin + Send + 'static;
    /// The master side of a pseudo-terminal.
    type Terminal: Terminal;

    /// Takes the daemon's end of an [`Output::Pipe`] stream. Dropping it closes the pipe.
    fn take_pipe(&mut self, which: Standard) -> Option<Self::Pipe>;
    /// Takes the daemon's end of the [`Spawn::channel_variable`] socket. Dropping it closes it.
    fn take_channel(&mut self) -> Option<Self::Pipe>;
    /// Takes the terminal requested by [`Spawn::terminal`].
    fn take_terminal(&mut self) -> Option<Self::Terminal>;
    /// Process id.
    fn pid(&self) -> u32;
    /// Waits for the process to exit. Cancel-safe.
    fn wait(&mut self) -> impl Future<Output = io::Result<ExitStatus>> + Send;
}

/// Tracks all processes of a step, including those that daemonize. Uses a cgroup if available,
/// otherwise the process group and the step daemon as subreaper.
pub trait Container: Send + Sync + 'static {
    /// Signals every process. Returns whether there were any.
    fn signal(&self, signal: i32) -> impl Future<Output = io::Result<bool>> + Send;
    /// Sends SIGCONT to every process that no debugger traces. Returns whether the container has
    /// any processes.
    fn wake(&self) -> impl Future<Output = io::Result<bool>> + Send;
    /// Signals the oldest process. Returns whether there was one.
    fn signal_first(&self, signal: i32) -> impl Future<Output = io::Result<bool>> + Send;
    /// Kills every process, including those forked concurrently. Returns whether there were any.
    fn kill(&self) -> impl Future<Output = io::Result<bool>> + Send;
    /// Adds a running process and its future descendants.
    fn adopt(&self, pid: u32) -> impl Future<Output = io::Result<()>> + Send;
    /// Returns the PIDs of all processes.
    fn pids(&self) -> impl Future<Output = io::Result<Vec<u32>>> + Send;
    /// Applies resource limits to all current and future processes.
    ///
    /// # Errors
    /// Names the limits that could not be applied; the others are in effect.
    fn hold(&self, bounds: &Bounds) -> impl Future<Output = io::Result<()>> + Send;
    /// Returns the number of OOM kills.
    fn killed_for_memory(&self) -> impl Future<Output = io::Result<u64>> + Send;
    /// Returns the resource usage so far.
    fn usage(&self) -> impl Future<Output = io::Result<Usage>> + Send;
    /// Removes the empty container.
    fn remove(&self) -> impl Future<Output = io::Result<()>> + Send;
}

/// The processes of one machine.
pub trait Proc: Send + Sync + 'static {
    /// A started process.
    type Child: Child;
    /// A process container.
    type Container: Container;

    /// Starts a process.
    fn spawn(&self, spawn: Spawn) -> impl Future<Output = Result<Self::Child, SpawnError>> + Send;
    /// Like [`Proc::spawn`], but runs the first of `candidates` that is a file which the process's
    /// user may execute, as seen from its working directory. Without one, runs [`Spawn::program`].
    fn spawn_first(
        &self,
        spawn: Spawn,
        candidates: &[PathBuf],
    ) -> impl Future<Output = Result<Self::Child, SpawnError>> + Send {
        use io::ErrorKind::{NotADirectory, NotFound, PermissionDenied};
        async move {
            for program in candidates.iter().filter(|program| **program != spawn.program) {
                match self.spawn(Spawn { program: program.clone(), ..spawn.clone() }).await {
                    Err(SpawnError { stage: SpawnStage::Exec, source })
                        if matches!(source.kind(), NotFound | NotADirectory | PermissionDenied) => {
                    }
                    started => return started,
                }
            }
            self.spawn(spawn).await
        }
    }
    /// Starts a task that runs the task callbacks of the loaded [`Proc::plugins`]. Returns once its
    /// streams are open. The task then waits for [`Plugins::release_tasks`], and reports any later
    /// error itself.
    fn spawn_task(
        &self,
        _spawn: Spawn,
        _task: PluginTask,
    ) -> impl Future<Output = Result<Self::Child, SpawnError>> + Send {
        async {
            Err(SpawnError { stage: SpawnStage::Fork, source: io::ErrorKind::Unsupported.into() })
        }
    }
    /// Like [`Proc::spawn`], in the mount namespace that is mounted on `holder`.
    fn spawn_inside(
        &self,
        _spawn: Spawn,
        _holder: &Path,
    ) -> impl Future<Output = Result<Self::Child, SpawnError>> + Send {
        async {
            Err(SpawnError { stage: SpawnStage::Fork, source: io::ErrorKind::Unsupported.into() })
        }
    }
    /// Sets the memory policy of the processes that are spawned afterwards. Does nothing in runtimes
    /// without NUMA.
    fn set_memory_policy(
        &self,
        _policy: MemoryPolicy,
    ) -> impl Future<Output = io::Result<()>> + Send {
        async { Ok(()) }
    }
    /// Examines the file that a process of `user` would open as a standard stream; `None` if there is
    /// no regular file. Unsupported in simulation.
    fn file_status(
        &self,
        _path: &Path,
        _user: &User,
    ) -> impl Future<Output = io::Result<Option<FileStatus>>> + Send {
        async { Err(io::ErrorKind::Unsupported.into()) }
    }
    /// The host of SPANK plugins, if the runtime has one.
    fn plugins(&self) -> Option<&dyn Plugins> {
        None
    }
    /// Mount namespaces, if the runtime has them.
    fn namespaces(&self) -> Option<&dyn Namespaces> {
        None
    }
    /// Slurm's cgroup paths, if this process can create them.
    fn job_cgroups(&self) -> Option<&dyn crate::JobCgroups> {
        None
    }
    /// Creates or opens a container. Names consist of letters, digits, `_`, `.` and `-`, and are
    /// shared by all processes on the machine.
    ///
    /// `parent/child` nests one level deep. The parent's limits apply to the child, and no process
    /// is spawned directly into the parent.
    fn container(&self, name: &str) -> impl Future<Output = io::Result<Self::Container>> + Send;
    /// Returns whether `pid` is alive and has the [`Proc::started_at`] stamp `started`, which
    /// guards against PID reuse.
    fn alive(&self, pid: u32, started: u64) -> bool;
    /// Returns an opaque start stamp, or `None` if `pid` is not alive.
    fn started_at(&self, pid: u32) -> Option<u64>;
    /// This process's working directory.
    fn work_dir(&self) -> PathBuf {
        "/".into()
    }
    /// This process's own id.
    fn own_pid(&self) -> u32;
}

/// A passwd entry with the user's groups.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct User {
    /// User id.
    pub uid: u32,
    /// Primary group id.
    pub gid: u32,
    /// Login name.
    pub name: String,
    /// GECOS field, which starts with the full name.
    pub gecos: String,
    /// Home directory.
    pub home: PathBuf,
    /// Login shell.
    pub shell: PathBuf,
    /// Supplementary group ids, primary included.
    pub groups: Vec<u32>,
}

/// User and group lookups, and PAM sessions.
pub trait Ident: Send + Sync + 'static {
    /// Looks a user up by id. `Ok(None)` when there is none.
    fn user_by_id(&self, uid: u32) -> impl Future<Output = io::Result<Option<User>>> + Send;
    /// Like [`Ident::user_by_id`], but may skip the slow lookup of supplementary groups.
    fn user_alone(&self, uid: u32) -> impl Future<Output = io::Result<Option<User>>> + Send {
        self.user_by_id(uid)
    }
    /// Looks a user up by name. `Ok(None)` when there is none.
    fn user_by_name(&self, name: &str) -> impl Future<Output = io::Result<Option<User>>> + Send;
    /// Looks up a user's uid and primary gid, and may skip the slow lookup of other groups.
    fn user_ids(&self, name: &str) -> impl Future<Output = io::Result<Option<(u32, u32)>>> + Send {
        async move { Ok(self.user_by_name(name).await?.map(|user| (user.uid, user.gid))) }
    }
    /// The name of a group. `Ok(None)` when there is none.
    fn group_name(&self, gid: u32) -> impl Future<Output = io::Result<Option<String>>> + Send;
    /// Looks up a GID by group name. `Ok(None)` when there is none.
    fn group_id(&self, name: &str) -> impl Future<Output = io::Result<Option<u32>>> + Send;
    /// Opens a PAM session (service `slurm`) for a user. Processes spawned afterwards inherit its
    /// limits. Does nothing in runtimes without PAM.
    fn open_session(
        &self,
        _user: &str,
        _host: &str,
    ) -> impl Future<Output = io::Result<()>> + Send {
        async { Ok(()) }
    }
    /// Closes the PAM session.
    fn close_session(&self) -> impl Future<Output = io::Result<()>> + Send {
        async { Ok(()) }
    }
}
