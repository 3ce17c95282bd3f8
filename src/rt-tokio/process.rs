//! [`Proc`] implementation: spawning and identifying processes.

use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use flurm_rt::{
    MemoryPolicy, Namespaces, PluginTask, Plugins, Proc, Spawn, SpawnError, SpawnStage, StreamsOpen,
};
use tokio::io::AsyncReadExt;
use tokio::net::unix::pipe::Receiver;

use crate::cgroup::{CgroupSettings, Constraints, Placement, SetupError};
use crate::child::{Plan, REPORT_BYTES, Report};
use crate::container::{Containment, SystemContainer, UsageTable};
use crate::fork_server::{self, ForkServerClient};
use crate::namespace::{Joined, MountNamespaces};
use crate::procfs::Stat;
use crate::spank::{Spank, Task};
use crate::wait::SystemChild;
use crate::{spawner, tree};

const NO_CGROUPS: &str = "cgroups are disabled or not writable";

/// The variable that names another syslog socket than `/dev/log`. Step daemons inherit it.
pub const SYSLOG_SOCKET: &str = "FLURM_SYSLOG_SOCKET";

/// The processes of this machine.
///
/// With process-tree containers the caller becomes a subreaper and reaps every unknown child, so it
/// must spawn all its children through this type.
#[derive(Debug)]
pub struct Processes {
    containment: Containment,
    chosen: OnceLock<Placement>,
    usages: UsageTable,
    fork_server: ForkServerClient,
}

impl Processes {
    pub(crate) fn new(containment: Containment) -> Self {
        let (usages, fork_server) = (UsageTable::default(), ForkServerClient::default());
        Self { containment, chosen: OnceLock::new(), usages, fork_server }
    }

    /// Sets up the cgroups of a node daemon, which its step daemons then share. May block.
    ///
    /// # Errors
    /// The settings cannot be followed, or a process or container already exists.
    pub fn set_up_cgroups(&self, settings: &CgroupSettings) -> Result<(), SetupError> {
        let placement = Placement::configure(settings)?;
        self.chosen.set(placement).map_err(|_| SetupError::InUse)
    }

    /// Returns the reasons why some of `constraints` cannot be enforced.
    pub fn unenforceable(&self, constraints: Constraints) -> Vec<String> {
        match &self.placement().current {
            Some(layout) => layout.unenforceable(constraints),
            None if constraints == Constraints::default() => Vec::new(),
            None => vec![format!("{NO_CGROUPS}: mount them, run as root, and check CgroupPlugin")],
        }
    }

    /// Logs the containment backend. Called at daemon startup.
    pub fn log_containment(&self) {
        match &self.placement().current {
            Some(layout) => tracing::info!("jobs are contained by {}", layout.describe()),
            None => tracing::warn!(
                "jobs are contained by process tree, because {NO_CGROUPS}: \
                 a daemonized process can escape tracking"
            ),
        }
    }

    /// Detects the containment backend now, so that forked children inherit the result.
    pub fn look(&self) {
        self.placement();
    }

    /// Where containers are. May block the first time.
    fn placement(&self) -> &Placement {
        self.chosen.get_or_init(|| match self.containment {
            Containment::Best => Placement::detect(),
            Containment::ProcessTree => Placement::default(),
        })
    }

    /// Returns the container of `spawn` if it is tracked by process tree.
    fn tree_of<'a>(&self, spawn: &'a Spawn) -> Option<&'a str> {
        spawn.container.as_deref().filter(|name| self.placement().layout_of(name).is_none())
    }

    /// Builds the [`Plan`] for a spawn and prepares its container.
    fn plan(&self, spawn: &Spawn) -> Result<Plan, SpawnError> {
        let in_fork = |source| SpawnError { stage: SpawnStage::Fork, source };
        if spawn.detached && spawn.container.is_some() {
            let text = "a detached process cannot start in a container";
            return Err(in_fork(io::Error::new(io::ErrorKind::InvalidInput, text)));
        }
        let placement = self.placement();
        let Some(name) = &spawn.container else {
            let mark = placement.current.is_none().then_some((tree::MARK, tree::MARK_OUTSIDE));
            let is_fork_server = spawn.channel_variable.as_deref() == Some(fork_server::CHANNEL);
            if !spawn.detached && !is_fork_server {
                return Plan::new(spawn, Default::default(), mark);
            }
            // It outlives the node daemon, so it leaves that daemon's cgroup.
            let lists = placement.enter_as_step_daemon().map_err(in_fork)?;
            if spawn.nursery.is_none() && !is_fork_server {
                return Plan::new(spawn, (lists, None), mark);
            }
            let mut spawn = spawn.clone();
            spawn.environment.extend(placement.variable());
            #[expect(clippy::disallowed_methods, reason = "the runtime's own variable")]
            let syslog = std::env::var(SYSLOG_SOCKET);
            spawn.environment.extend(syslog.map(|path| format!("{SYSLOG_SOCKET}={path}")));
            // The setting that a test of `ci/honoured` drops.
            #[cfg(debug_assertions)]
            #[expect(clippy::disallowed_methods, reason = "only passed on to the step daemon")]
            if let Ok(item) = std::env::var("FLURM_IGNORE") {
                spawn.environment.push(format!("FLURM_IGNORE={item}"));
            }
            return Plan::new(&spawn, (lists, None), mark);
        };
        let container = SystemContainer::open(placement, name, &self.usages).map_err(in_fork)?;
        let mark = self.tree_of(spawn).map(|name| (tree::MARK, name));
        if mark.is_some() {
            tree::become_reaper(name, &self.usages).map_err(in_fork)?;
        }
        Plan::new(spawn, container.enter().map_err(in_fork)?, mark)
    }
}

impl Processes {
    /// Forks and execs a program, bypassing the fork server.
    pub(crate) async fn start(
        &self,
        spawn: Spawn,
        candidates: &[PathBuf],
    ) -> Result<SystemChild, SpawnError> {
        let mut plan = self.plan(&spawn)?;
        plan.search(candidates);
        self.carry_out(spawn, plan).await
    }

    /// Forks a child that executes `plan`, which was made from `spawn`.
    async fn carry_out(&self, spawn: Spawn, mut plan: Plan) -> Result<SystemChild, SpawnError> {
        let in_fork = |source| SpawnError { stage: SpawnStage::Fork, source };
        let own_ends = std::mem::take(&mut plan.own_ends);
        let own_terminal = plan.own_terminal.take();
        let own_channel = plan.own_channel.take();
        let mut forked = spawner::fork(plan).await.map_err(in_fork)?;
        let report = forked.report.take().expect("a fork comes with a report");
        // Before the exec, which a hung file may keep the child from reaching.
        if let (Some(pid), Some(name)) = (forked.pid, self.tree_of(&spawn)) {
            tree::add_root(name, pid).map_err(in_fork)?;
        }
        let reported = read_reports(report).await.map_err(in_fork)?;
        let Some(pid) = forked.pid else {
            let pid = reported.map_err(|(stage, source)| SpawnError { stage, source })?;
            let pid = pid.ok_or_else(|| in_fork(io::Error::other("the child reported no PID")))?;
            return Ok(SystemChild::detached(pid));
        };
        let (usages, name) = (self.usages.clone(), spawn.container);
        forked.handed_over = true;
        let child = SystemChild::collected(pid, forked.pidfd.take(), move |ended| {
            if let Some(name) = name {
                usages.add(&name, ended.usage);
            }
        });
        match reported {
            Ok(_) => child
                .with_ends(own_ends, own_terminal)
                .and_then(|child| child.with_channel(own_channel))
                .map_err(in_fork),
            Err((stage, source)) => Err(SpawnError { stage, source }),
        }
    }
}

impl Proc for Processes {
    type Child = SystemChild;
    type Container = SystemContainer;

    async fn spawn(&self, spawn: Spawn) -> Result<SystemChild, SpawnError> {
        match self.fork_server.start(self, &spawn).await {
            Some(Ok(pid)) => Ok(SystemChild::detached(pid)),
            Some(Err(source)) => Err(SpawnError { stage: SpawnStage::Fork, source }),
            None => self.start(spawn, &[]).await,
        }
    }

    async fn spawn_first(
        &self,
        spawn: Spawn,
        candidates: &[PathBuf],
    ) -> Result<SystemChild, SpawnError> {
        self.start(spawn, candidates).await
    }

    async fn spawn_task(&self, spawn: Spawn, order: PluginTask) -> Result<SystemChild, SpawnError> {
        let mut plan = self.plan(&spawn)?;
        let stops = std::mem::take(&mut plan.stopped);
        plan.task = Some(Task { order, stops, is_bound: !spawn.cpus.is_empty() });
        self.carry_out(spawn, plan).await
    }

    async fn spawn_inside(&self, spawn: Spawn, holder: &Path) -> Result<SystemChild, SpawnError> {
        let joined = Joined::open(holder, StreamsOpen::Inside);
        let joined = joined.map_err(|source| SpawnError { stage: SpawnStage::Fork, source })?;
        let mut plan = self.plan(&spawn)?;
        plan.namespace = Some(joined);
        self.carry_out(spawn, plan).await
    }

    async fn set_memory_policy(&self, policy: MemoryPolicy) -> io::Result<()> {
        spawner::run(move || spawner::set_memory_policy(&policy)).await?
    }

    async fn file_status(
        &self,
        path: &Path,
        user: &flurm_rt::User,
    ) -> io::Result<Option<flurm_rt::FileStatus>> {
        crate::child::file_status::as_user(path, user).await
    }

    fn plugins(&self) -> Option<&dyn Plugins> {
        Some(&Spank)
    }

    fn job_cgroups(&self) -> Option<&dyn flurm_rt::JobCgroups> {
        Some(self.chosen.get()?.slurm_paths.as_ref()?)
    }

    fn work_dir(&self) -> PathBuf {
        std::env::current_dir().ok().filter(|dir| dir.is_dir()).unwrap_or_else(|| "/".into())
    }

    fn namespaces(&self) -> Option<&dyn Namespaces> {
        Some(&MountNamespaces)
    }

    async fn container(&self, name: &str) -> io::Result<SystemContainer> {
        SystemContainer::find(self.placement(), name, &self.usages)
    }

    fn alive(&self, pid: u32, started: u64) -> bool {
        self.started_at(pid) == Some(started)
    }

    fn started_at(&self, pid: u32) -> Option<u64> {
        Stat::of(pid).filter(Stat::living).map(|stat| stat.stamp())
    }

    fn own_pid(&self) -> u32 {
        std::process::id()
    }
}

type ExecResult = Result<Option<u32>, (SpawnStage, io::Error)>;

/// Reads the child's reports until it execs or fails.
async fn read_reports(report: OwnedFd) -> io::Result<ExecResult> {
    let mut receiver = Receiver::from_owned_fd(report)?;
    let mut pid = None;
    loop {
        let mut bytes = [0u8; REPORT_BYTES];
        match receiver.read_exact(&mut bytes).await {
            Ok(_) => {}
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(Ok(pid)),
            Err(error) => return Err(error),
        }
        match Report::read(bytes) {
            Report::Pid(reported) => pid = Some(reported),
            Report::Failed(stage, errno) => {
                return Ok(Err((stage, io::Error::from_raw_os_error(errno))));
            }
        }
    }
}
