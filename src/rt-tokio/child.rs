//! Child setup between fork and exec.
//!
//! The child of a multithreaded process is limited to async-signal-safe calls: no allocation, locks
//! or panics. All data is therefore built before the fork ([`Plan`], [`Prepared`]). The child
//! reports the first failure and its stage through a pipe. A task with SPANK plugins is the
//! exception, from the moment that its streams are open: see [`Task`].
#![expect(unsafe_code, reason = "system calls between fork and exec")]

pub(crate) mod file_status;
pub(crate) mod oom;
mod privileged;

use std::cell::Cell;
use std::ffi::{CStr, CString, NulError};
use std::io;
use std::os::fd::{AsRawFd, OwnedFd, RawFd};
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};
use std::ptr;

use crate::cgroup::TargetCgroup;
use crate::disk::os_path;
use crate::fd_passing;
use crate::limits::ChildLimits;
use crate::namespace::Joined;
use crate::pipe::Pair;
use crate::spank::Task;
use crate::terminal;
use flurm_base::BitSet;
use flurm_base::text::to_bytes;
use flurm_rt::{Output, Spawn, SpawnError, SpawnStage, User};
use libc::{c_char, c_int, c_void, gid_t, mode_t, uid_t};

/// Exit code after a failed setup. The parent reads the cause from the report pipe instead.
const EXIT_NOT_STARTED: c_int = 127;
/// Highest signal number of Linux.
const SIGNAL_MAX: c_int = 64;
/// First descriptor above the standard streams.
pub(crate) const FD_FIRST_OWN: RawFd = 3;
/// Descriptors to mark close-on-exec individually if `close_range(2)` is unavailable.
const FD_MARKED_MAX: RawFd = 1 << 16;
/// Mode of output files, before the umask.
const OUTPUT_MODE: mode_t = 0o666;
/// Mode of directories created for output files, before the umask.
const DIR_MODE: libc::mode_t = 0o755;
/// Tag of a report that carries a PID instead of a failure.
const TAG_PID: u32 = 1_000;
/// Digits of the largest process id.
const PID_DIGITS_MAX: usize = 10;
/// `clone(2)` flags with vfork semantics: the child shares the parent's memory, and the calling
/// thread is suspended, until exec or exit. Avoids copying the address space.
pub(crate) const VFORK_FLAGS: c_int = libc::CLONE_VM | libc::CLONE_VFORK | libc::SIGCHLD;
/// Bytes of one report: a tag and a value.
pub(crate) const REPORT_BYTES: usize = 8;

/// A validated [`Spawn`], in a form that the child can use without allocating.
#[derive(Debug)]
pub(crate) struct Plan {
    program: CString,
    /// Paths to try before `program`.
    candidates: Vec<CString>,
    argv: Vec<CString>,
    environment: Vec<CString>,
    /// Name of the variable to set to the child's PID.
    own_pid_variable: Option<CString>,
    work_dir: CString,
    identity: Option<Identity>,
    umask: Option<mode_t>,
    limits: ChildLimits,
    /// CPUs to run on.
    cpus: Option<libc::cpu_set_t>,
    streams: [Target; 3],
    /// Pseudo-terminal slave that overrides `streams`.
    terminal: Option<OwnedFd>,
    /// Descriptors kept across exec: the channel and the passed connection.
    kept: Vec<OwnedFd>,
    /// `cgroup.procs` of the container's v1 cgroups, open for writing.
    cgroups: Vec<OwnedFd>,
    /// The container's v2 cgroup.
    pub(crate) home: Option<TargetCgroup>,
    /// The mount namespace to join.
    pub(crate) namespace: Option<Joined>,
    /// Set for a task of a step with SPANK plugins.
    pub(crate) task: Option<Task>,
    pub(crate) detached: bool,
    /// Whether to stop before the first instruction.
    pub(crate) stopped: bool,
    /// Whether this is a job's or a user's process, whose `oom_score_adj` is reset.
    expendable: bool,
    /// The daemon's pipe ends, by stream. Take them before forking.
    pub(crate) own_ends: [Option<ParentEnd>; 3],
    /// The pseudo-terminal master. Take it before forking.
    pub(crate) own_terminal: Option<OwnedFd>,
    /// The daemon's end of the channel. Take it before forking.
    pub(crate) own_channel: Option<OwnedFd>,
}

#[derive(Debug)]
struct Identity {
    uid: uid_t,
    gid: gid_t,
    groups: Vec<gid_t>,
}

/// Redirection of one standard stream.
#[derive(Debug)]
enum Target {
    Inherited,
    Open {
        path: CString,
        flags: c_int,
        /// Ancestors of an output file, outermost first. Created if missing.
        dirs: Vec<CString>,
    },
    /// The same open file as standard output.
    Stdout,
    /// The child's end of a pipe or of an output-only terminal.
    Pipe(OwnedFd),
}

/// The daemon's end of one of the three standard streams.
#[derive(Debug)]
pub(crate) enum ParentEnd {
    Pipe(OwnedFd),
    Terminal(OwnedFd),
}

/// A message from the child on the report pipe.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Report {
    /// The id of a detached process.
    Pid(u32),
    /// The failed stage and its errno.
    Failed(SpawnStage, i32),
}

/// Returns the child's environment, without the variables that name descriptors or its PID.
fn initial_environment(spawn: &Spawn, mark: Option<(&str, &str)>) -> Vec<String> {
    let mut environment = environment(&spawn.environment, mark);
    environment.extend(oom::inherited_variable().filter(|_| !oom::is_expendable(spawn)));
    // Drop a stale value inherited from the submitter's environment.
    if let Some(own) = &spawn.own_pid_variable {
        environment.retain(|variable| variable.split('=').next() != Some(own));
    }
    environment
}

impl Plan {
    /// Validates and converts `spawn`. `mark` is a variable to add to the environment.
    pub(crate) fn new(
        spawn: &Spawn,
        (cgroups, home): (Vec<OwnedFd>, Option<TargetCgroup>),
        mark: Option<(&str, &str)>,
    ) -> Result<Self, SpawnError> {
        let at = |stage| move |source| SpawnError { stage, source };
        let in_exec = at(SpawnStage::Exec);
        let owner = spawn.user.as_ref().map(|user| user.uid);
        let terminal = spawn
            .terminal
            .map(|window| terminal::Pair::new(window, owner).map_err(at(SpawnStage::Fork)));
        let terminal = terminal.transpose()?;
        let mut own_ends = [None, None, None];
        let [input, output, error] = &mut own_ends;
        let (terminal, own_terminal) = terminal.map(|pair| (pair.child, pair.own)).unzip();
        let (channel, own_channel) = match &spawn.channel_variable {
            Some(_) => channel().map(|(child, own)| (Some(child), Some(own))),
            None => Ok((None, None)),
        }
        .map_err(at(SpawnStage::Fork))?;
        let given = spawn.handed.as_ref().map(fd_passing::copy).transpose();
        let given = given.map_err(at(SpawnStage::Fork))?;
        let mut environment = initial_environment(spawn, mark);
        if let Some(end) = &given {
            environment.push(format!("{}={}", fd_passing::HANDED, end.as_raw_fd()));
        }
        if let (Some(name), Some(end)) = (&spawn.channel_variable, &channel) {
            // Descriptor numbers are the same in the child.
            environment.push(format!("{name}={}", end.as_raw_fd()));
        }
        let own_pid_variable = spawn.own_pid_variable.as_deref().map(CString::new).transpose();
        Ok(Self {
            program: c_path(&spawn.program).map_err(in_exec)?,
            candidates: Vec::new(),
            argv: c_strings(&spawn.argv).map_err(in_exec)?,
            environment: c_strings(&environment).map_err(in_exec)?,
            own_pid_variable: own_pid_variable.map_err(|error| in_exec(error.into()))?,
            work_dir: c_path(&spawn.work_dir).map_err(at(SpawnStage::WorkDir))?,
            identity: spawn.user.as_ref().map(Identity::of),
            umask: spawn.umask,
            limits: ChildLimits::new(&spawn.limits, spawn.address_space_max).map_err(in_exec)?,
            cpus: cpu_set(&spawn.cpus),
            streams: match &terminal {
                Some(_) => [Target::Inherited, Target::Inherited, Target::Inherited],
                None => [
                    Target::input(&spawn.stdin, owner, input).map_err(at(SpawnStage::Stdin))?,
                    Target::output(&spawn.stdout, owner, false, output)
                        .map_err(at(SpawnStage::Stdout))?,
                    Target::output(&spawn.stderr, owner, true, error)
                        .map_err(at(SpawnStage::Stderr))?,
                ],
            },
            cgroups,
            home,
            namespace: spawn.user.as_ref().and_then(|_| Joined::of_children()),
            task: None,
            detached: spawn.detached,
            stopped: spawn.stopped,
            expendable: oom::is_expendable(spawn),
            own_ends,
            own_terminal,
            terminal,
            kept: channel.into_iter().chain(given).collect(),
            own_channel,
        })
    }

    /// Makes the child search `candidates` for its program.
    pub(crate) fn search(&mut self, candidates: &[PathBuf]) {
        // A path that contains NUL names no file.
        self.candidates = candidates.iter().filter_map(|path| c_path(path).ok()).collect();
    }
}

/// Creates a socket pair. Returns the child's end, above descriptor 2, and the daemon's.
fn channel() -> io::Result<(OwnedFd, OwnedFd)> {
    let (child, own) = std::os::unix::net::UnixStream::pair()?;
    Ok((rustix::io::fcntl_dupfd_cloexec(&child, FD_FIRST_OWN)?, own.into()))
}

impl Identity {
    fn of(user: &User) -> Self {
        let mut groups = user.groups.clone();
        if !groups.contains(&user.gid) {
            groups.insert(0, user.gid);
        }
        Self { uid: user.uid, gid: user.gid, groups }
    }
}

impl Target {
    fn input(output: &Output, owner: Option<u32>, own: &mut Option<ParentEnd>) -> io::Result<Self> {
        match output {
            Output::Pipe => Self::pipe(true, owner, own),
            Output::Null => Ok(Self::null()),
            Output::File { path, .. } => {
                Ok(Self::Open { path: c_path(path)?, flags: libc::O_RDONLY, dirs: Vec::new() })
            }
            Output::Inherit => Ok(Self::Inherited),
            Output::SameAsStdout => Err(invalid("SameAsStdout is not valid for stdin")),
            Output::RawTerminal => Err(invalid("RawTerminal is not valid for stdin")),
        }
    }

    fn pipe(is_input: bool, owner: Option<u32>, own: &mut Option<ParentEnd>) -> io::Result<Self> {
        let pair = Pair::new(is_input, owner)?;
        *own = Some(ParentEnd::Pipe(pair.own));
        Ok(Self::Pipe(pair.child))
    }

    fn output(
        output: &Output,
        owner: Option<u32>,
        is_stderr: bool,
        own: &mut Option<ParentEnd>,
    ) -> io::Result<Self> {
        match output {
            Output::Pipe => Self::pipe(false, owner, own),
            Output::Null => Ok(Self::null()),
            Output::File { path, append } => {
                // Always `O_APPEND`: several tasks may share the file.
                let start = if *append { 0 } else { libc::O_TRUNC };
                let flags = libc::O_WRONLY | libc::O_CREAT | libc::O_APPEND | start;
                let mut dirs: Vec<&Path> = path.ancestors().skip(1).collect();
                dirs.reverse();
                let dirs = dirs.into_iter().map(c_path).collect::<Result<_, _>>()?;
                Ok(Self::Open { path: c_path(path)?, flags, dirs })
            }
            Output::Inherit => Ok(Self::Inherited),
            Output::SameAsStdout if is_stderr => Ok(Self::Stdout),
            Output::SameAsStdout => Err(invalid("SameAsStdout is not valid for stdout")),
            Output::RawTerminal => {
                let pair = terminal::Pair::raw(owner)?;
                *own = Some(ParentEnd::Terminal(pair.own));
                Ok(Self::Pipe(pair.child))
            }
        }
    }

    fn null() -> Self {
        Self::Open { path: c"/dev/null".to_owned(), flags: libc::O_RDWR, dirs: Vec::new() }
    }
}

/// Returns the environment with any inherited container marker replaced by `mark`.
fn environment(given: &[String], mark: Option<(&str, &str)>) -> Vec<String> {
    let foreign = |variable: &String| {
        let name = variable.split('=').next().unwrap_or_default();
        name != crate::tree::MARK
    };
    let mut all: Vec<String> = given.iter().filter(|variable| foreign(variable)).cloned().collect();
    if let Some((name, value)) = mark {
        all.push(format!("{name}={value}"));
    }
    all
}

/// Converts to a `cpu_set_t`; `None` if it is empty.
pub(crate) fn cpu_set(cpus: &BitSet) -> Option<libc::cpu_set_t> {
    // SAFETY: all zeros is the empty set, and only CPUs below `CPU_SETSIZE` are added.
    unsafe {
        let mut set: libc::cpu_set_t = std::mem::zeroed();
        let known = cpus.iter().filter(|cpu| *cpu < libc::CPU_SETSIZE as usize);
        known.for_each(|cpu| libc::CPU_SET(cpu, &mut set));
        (libc::CPU_COUNT(&set) > 0).then_some(set)
    }
}

fn c_path(path: &Path) -> io::Result<CString> {
    CString::new(os_path(path).into_os_string().into_vec()).map_err(with_nul)
}

fn c_strings(texts: &[String]) -> io::Result<Vec<CString>> {
    texts.iter().map(|text| CString::new(to_bytes(text)).map_err(with_nul)).collect()
}

fn with_nul(_: NulError) -> io::Error {
    invalid("a path, argument or environment variable contains a NUL byte")
}

fn invalid(text: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidInput, text)
}

impl Report {
    /// Reads what the child wrote.
    pub(crate) fn read(bytes: [u8; REPORT_BYTES]) -> Self {
        let [a, b, c, d, rest @ ..] = bytes;
        let value = i32::from_ne_bytes(rest);
        match u32::from_ne_bytes([a, b, c, d]) {
            TAG_PID => Self::Pid(value.unsigned_abs()),
            tag => Self::Failed(stage(tag), value),
        }
    }
}

const STAGES: [SpawnStage; 7] = [
    SpawnStage::Fork,
    SpawnStage::Identity,
    SpawnStage::WorkDir,
    SpawnStage::Stdin,
    SpawnStage::Stdout,
    SpawnStage::Stderr,
    SpawnStage::Exec,
];

fn stage(tag: u32) -> SpawnStage {
    let index = usize::try_from(tag).unwrap_or(usize::MAX);
    *STAGES.get(index).expect("only our own child writes into the pipe")
}

fn tag(stage: SpawnStage) -> u32 {
    match stage {
        SpawnStage::Fork => 0,
        SpawnStage::Identity => 1,
        SpawnStage::WorkDir => 2,
        SpawnStage::Stdin => 3,
        SpawnStage::Stdout => 4,
        SpawnStage::Stderr => 5,
        SpawnStage::Exec => 6,
    }
}

/// `NAME=` followed by space for the PID, which the child fills in without allocating.
struct OwnPid(Vec<Cell<u8>>);

impl OwnPid {
    fn new(name: &CStr) -> Self {
        let bytes = name.to_bytes().iter().chain(b"=").chain(&[0; PID_DIGITS_MAX + 1]);
        Self(bytes.copied().map(Cell::new).collect())
    }

    /// Writes the digits, the last one first.
    fn fill(&self, pid: u32) {
        let digits = pid.checked_ilog10().map_or(1, |log| log as usize + 1);
        let start = self.0.len() - 1 - PID_DIGITS_MAX;
        let mut rest = pid;
        for place in self.0[start..start + digits].iter().rev() {
            place.set(b'0' + (rest % 10) as u8);
            rest /= 10;
        }
    }
}

/// A [`Plan`] with the pointer arrays for `execve(2)`.
pub(crate) struct Prepared<'a> {
    plan: &'a Plan,
    argv: Vec<*const c_char>,
    environment: Vec<*const c_char>,
    own_pid: Option<OwnPid>,
    report: RawFd,
    parent: libc::pid_t,
}

impl<'a> Prepared<'a> {
    /// Builds the pointer arrays. The child writes its reports to `report`.
    pub(crate) fn new(plan: &'a Plan, report: &OwnedFd) -> Self {
        let table = |texts: &[CString]| {
            texts.iter().map(|text| text.as_ptr()).chain([ptr::null()]).collect::<Vec<_>>()
        };
        let parent = libc::pid_t::try_from(std::process::id()).expect("process ids fit pid_t");
        let own_pid = plan.own_pid_variable.as_deref().map(OwnPid::new);
        let mut environment = table(&plan.environment);
        if let Some(variable) = &own_pid {
            environment.insert(0, variable.0.as_ptr().cast());
        }
        Self {
            plan,
            argv: table(&plan.argv),
            environment,
            own_pid,
            report: report.as_raw_fd(),
            parent,
        }
    }

    /// Sets up the child and execs. `in_cgroup` is true if it was cloned into its v2 cgroup.
    ///
    /// # Safety
    /// Call only in a child forked by a thread with all signals blocked.
    pub(crate) unsafe fn exec(&self, in_cgroup: bool) -> ! {
        // SAFETY: this is the child, which only makes system calls on data built before the fork.
        unsafe {
            reset_dispositions();
            self.leave_process_group();
            self.set_up_and_exec(in_cgroup)
        }
    }

    /// Execs in a grandchild and exits, so that the program is reparented.
    ///
    /// # Safety
    /// As for [`Prepared::exec`]; this child may share the memory of its suspended parent. `stack`
    /// must point to the top of otherwise unused memory.
    pub(crate) unsafe fn exec_detached(&self, stack: *mut c_void) -> ! {
        /// Entry point of the grandchild.
        extern "C" fn entry(prepared: *mut c_void) -> c_int {
            // SAFETY: the parent is suspended until exec, so `prepared` stays valid.
            unsafe { (*prepared.cast::<Prepared<'_>>()).run_grandchild() }
        }
        // SAFETY: plain system calls; the grandchild's stack and argument live until it execs.
        unsafe {
            reset_dispositions();
            self.leave_process_group();
            let own = ptr::from_ref(self).cast_mut().cast();
            if libc::clone(entry, stack, VFORK_FLAGS, own) == -1 {
                self.fail(SpawnStage::Fork);
            }
            libc::_exit(0)
        }
    }

    unsafe fn run_grandchild(&self) -> ! {
        // SAFETY: guaranteed by the caller.
        unsafe {
            // Start another session, because the leader of the current one is about to exit.
            if libc::setsid() == -1 {
                self.fail(SpawnStage::Fork);
            }
            self.report(TAG_PID, libc::getpid());
            self.set_up_and_exec(false)
        }
    }

    unsafe fn set_up_and_exec(&self, in_cgroup: bool) -> ! {
        // SAFETY: guaranteed by the caller.
        unsafe {
            self.enter_cgroups(in_cgroup);
            self.bind();
            if self.plan.expendable {
                reset_oom_score();
            }
            if let Some(umask) = self.plan.umask {
                libc::umask(umask);
            }
            let has_streams = self.enter_namespace();
            if let Some(task) = &self.plan.task {
                self.run_task(task, has_streams);
            }
            if !self.set_credentials() {
                self.fail(SpawnStage::Identity);
            }
            if !self.plan.detached {
                self.die_with_parent();
            }
            if libc::chdir(self.plan.work_dir.as_ptr()) == -1 {
                self.fail(SpawnStage::WorkDir);
            }
            if !has_streams {
                self.open_streams();
            }
            // Apply the job's rlimits only now: a low RLIMIT_NOFILE or RLIMIT_AS could make the
            // set-up above fail.
            if !self.plan.limits.apply() || !self.choose_descriptors() {
                self.fail(SpawnStage::Exec);
            }
            if let Some(variable) = &self.own_pid {
                variable.fill(std::process::id());
            }
            unblock_signals();
            if self.plan.stopped && libc::ptrace(libc::PTRACE_TRACEME) == -1 {
                self.fail(SpawnStage::Exec);
            }
            libc::execve(self.program().as_ptr(), self.argv.as_ptr(), self.environment.as_ptr());
            self.fail(SpawnStage::Exec)
        }
    }

    /// Arranges for exec to close all descriptors but the streams and the plan's kept ones.
    unsafe fn choose_descriptors(&self) -> bool {
        // SAFETY: changes the flags of this child's descriptors.
        unsafe {
            close_others_at_exec();
            self.plan.kept.iter().all(|kept| libc::fcntl(kept.as_raw_fd(), libc::F_SETFD, 0) == 0)
        }
    }

    /// Leaves the daemon's process group. Tasks stay in the session that their step daemon leads:
    /// an orphaned process group ignores the SIGTSTP that `scontrol suspend` sends first.
    unsafe fn leave_process_group(&self) {
        // SAFETY: plain system calls.
        unsafe {
            let beside = self.plan.terminal.is_none() && !self.plan.detached;
            let done = match beside && libc::getsid(0) == self.parent {
                true => libc::setpgid(0, 0),
                false => libc::setsid(),
            };
            if done == -1 {
                self.fail(SpawnStage::Fork);
            }
        }
    }

    /// Sets the CPU affinity. Binding is an optimization, so failure is ignored.
    unsafe fn bind(&self) {
        let Some(cpus) = &self.plan.cpus else { return };
        // SAFETY: the pointer and size describe a valid `cpu_set_t`.
        unsafe { libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), cpus) };
    }

    unsafe fn enter_cgroups(&self, in_cgroup: bool) {
        let home = self.plan.home.iter().filter(|_| !in_cgroup).map(|home| &home.list);
        for procs in self.plan.cgroups.iter().chain(home) {
            // SAFETY: writes one static byte to a descriptor of the plan. "0" means the caller.
            if unsafe { libc::write(procs.as_raw_fd(), c"0".as_ptr().cast(), 1) } == -1 {
                // SAFETY: ends the child.
                unsafe { self.fail(SpawnStage::Fork) }
            }
        }
    }

    /// Sets the parent-death signal, then checks that the parent has not died already. Must follow
    /// the change of credentials, which clears the signal.
    unsafe fn die_with_parent(&self) {
        // SAFETY: plain system calls.
        unsafe {
            libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL);
            if libc::getppid() != self.parent {
                libc::_exit(EXIT_NOT_STARTED);
            }
        }
    }

    unsafe fn open_streams(&self) {
        if let Some(terminal) = &self.plan.terminal {
            // SAFETY: a descriptor of the plan; this child leads a session that has no terminal.
            return unsafe { self.take_terminal(terminal.as_raw_fd()) };
        }
        let places = [
            (libc::STDIN_FILENO, SpawnStage::Stdin),
            (libc::STDOUT_FILENO, SpawnStage::Stdout),
            (libc::STDERR_FILENO, SpawnStage::Stderr),
        ];
        for (target, (fd, stage)) in self.plan.streams.iter().zip(places) {
            // SAFETY: paths are C strings of the plan; descriptors are this child's own.
            unsafe {
                match target {
                    Target::Inherited => {}
                    Target::Pipe(end) => {
                        if libc::dup2(end.as_raw_fd(), fd) == -1 {
                            self.fail(stage);
                        }
                    }
                    Target::Stdout => {
                        if libc::dup2(libc::STDOUT_FILENO, fd) == -1 {
                            self.fail(stage);
                        }
                    }
                    Target::Open { path, flags, dirs } => {
                        let flags = flags | libc::O_CLOEXEC | libc::O_NOCTTY;
                        let open = || retry(|| libc::open(path.as_ptr(), flags, OUTPUT_MODE));
                        let mut opened = open();
                        if opened == -1 && *libc::__errno_location() == libc::ENOENT {
                            for dir in dirs {
                                // Most exist already; the second open reports other errors.
                                libc::mkdir(dir.as_ptr(), DIR_MODE);
                            }
                            opened = open();
                        }
                        if opened == -1 || !place(opened, fd) {
                            self.fail(stage);
                        }
                    }
                }
            }
        }
    }

    unsafe fn take_terminal(&self, terminal: RawFd) {
        // SAFETY: plain system calls on a descriptor of this child.
        unsafe {
            if libc::ioctl(terminal, libc::TIOCSCTTY, 0) == -1 {
                self.fail(SpawnStage::Stdin);
            }
            for fd in [libc::STDIN_FILENO, libc::STDOUT_FILENO, libc::STDERR_FILENO] {
                if libc::dup2(terminal, fd) == -1 {
                    self.fail(SpawnStage::Stdin);
                }
            }
        }
    }

    /// Searches for the program, with the user's credentials. As in `execvp(3)`, a file without
    /// execute permission is chosen only if there is no other, so that the error names the cause.
    unsafe fn program(&self) -> &CStr {
        let mut denied = None;
        for path in &self.plan.candidates {
            // SAFETY: a C string of the plan; all zero bytes are a valid `stat`.
            unsafe {
                let mut stat: libc::stat = std::mem::zeroed();
                let found = libc::stat(path.as_ptr(), &mut stat) == 0;
                if !found || stat.st_mode & libc::S_IFMT != libc::S_IFREG {
                    continue;
                }
                if libc::access(path.as_ptr(), libc::X_OK) == 0 {
                    return path;
                }
            }
            denied = denied.or(Some(path));
        }
        denied.unwrap_or(&self.plan.program)
    }

    unsafe fn fail(&self, stage: SpawnStage) -> ! {
        // SAFETY: errno is this thread's own; `_exit` runs no handlers of the daemon.
        unsafe {
            self.report(tag(stage), *libc::__errno_location());
            libc::_exit(EXIT_NOT_STARTED)
        }
    }

    unsafe fn report(&self, tag: u32, value: c_int) {
        let mut bytes = [0u8; REPORT_BYTES];
        bytes[..4].copy_from_slice(&tag.to_ne_bytes());
        bytes[4..].copy_from_slice(&value.to_ne_bytes());
        // SAFETY: the buffer is valid. A pipe write this short is atomic, and fails only if the
        // parent is gone.
        retry(|| unsafe { libc::write(self.report, bytes.as_ptr().cast(), REPORT_BYTES) as c_int });
    }
}

/// Moves `opened` to the standard descriptor `fd` and keeps it open across exec.
unsafe fn place(opened: RawFd, fd: RawFd) -> bool {
    // SAFETY: both are descriptors of this child.
    unsafe {
        if opened == fd {
            return libc::fcntl(fd, libc::F_SETFD, 0) == 0;
        }
        let placed = libc::dup2(opened, fd) == fd;
        // A descriptor below 3 is replaced by a later stream.
        if opened >= FD_FIRST_OWN {
            libc::close(opened);
        }
        placed
    }
}

fn retry(mut call: impl FnMut() -> c_int) -> c_int {
    loop {
        let rc = call();
        // SAFETY: reads this thread's errno.
        if rc != -1 || unsafe { *libc::__errno_location() } != libc::EINTR {
            return rc;
        }
    }
}

/// Resets all signal dispositions to the default. Uses the raw system call because glibc reserves
/// two signals.
unsafe fn reset_dispositions() {
    /// Covers the kernel's `struct sigaction`; all zeros means `SIG_DFL`.
    const DEFAULT: [u64; 8] = [0; 8];
    /// Bytes of the kernel's signal set.
    const SET_BYTES: usize = 8;
    for signal in 1..=SIGNAL_MAX {
        // SAFETY: the buffer is only read and is larger than the kernel's structure. SIGKILL and
        // SIGSTOP fail harmlessly with EINVAL.
        unsafe {
            let none = ptr::null_mut::<u64>();
            libc::syscall(libc::SYS_rt_sigaction, signal, DEFAULT.as_ptr(), none, SET_BYTES);
        }
    }
}

unsafe fn unblock_signals() {
    // SAFETY: the set is a local.
    unsafe {
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&mut none);
        libc::sigprocmask(libc::SIG_SETMASK, &none, ptr::null_mut());
    }
}

/// Resets `oom_score_adj` so that jobs do not inherit the daemon's OOM protection.
unsafe fn reset_oom_score() {
    // SAFETY: uses static strings and a descriptor of this child. If the file is not writable,
    // there is no protection to drop.
    unsafe {
        let path = c"/proc/self/oom_score_adj".as_ptr();
        let fd = libc::open(path, libc::O_WRONLY | libc::O_CLOEXEC);
        if fd != -1 {
            libc::write(fd, c"0".as_ptr().cast(), 1);
            libc::close(fd);
        }
    }
}

/// Marks every descriptor above 2 close-on-exec, in case one was opened without the flag.
unsafe fn close_others_at_exec() {
    // SAFETY: marks descriptors of this child only.
    unsafe {
        let first = FD_FIRST_OWN as libc::c_uint;
        let mark = libc::CLOSE_RANGE_CLOEXEC;
        if libc::syscall(libc::SYS_close_range, first, libc::c_uint::MAX, mark) == 0 {
            return;
        }
        for fd in FD_FIRST_OWN..FD_MARKED_MAX {
            libc::fcntl(fd, libc::F_SETFD, libc::FD_CLOEXEC);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_stage_survives_the_pipe() {
        for stage_sent in STAGES {
            let mut bytes = [0; REPORT_BYTES];
            bytes[..4].copy_from_slice(&tag(stage_sent).to_ne_bytes());
            bytes[4..].copy_from_slice(&13i32.to_ne_bytes());
            assert_eq!(Report::read(bytes), Report::Failed(stage_sent, 13));
        }
    }

    #[test]
    fn a_mark_is_never_inherited_and_never_doubled() {
        let given: Vec<String> = ["A=1", "FLURM_CONTAINER=outer", "B"].map(str::to_owned).to_vec();
        assert_eq!(environment(&given, None), ["A=1", "B"]);
        let mark = Some((crate::tree::MARK, "inner"));
        assert_eq!(environment(&given, mark), ["A=1", "B", "FLURM_CONTAINER=inner"]);
    }

    #[test]
    fn the_pid_variable_is_filled_in() {
        for (pid, expected) in
            [(0, "A=0"), (7, "A=7"), (4_194_304, "A=4194304"), (u32::MAX, "A=4294967295")]
        {
            let variable = OwnPid::new(c"A");
            variable.fill(pid);
            let bytes: Vec<u8> = variable.0.iter().map(Cell::get).collect();
            assert_eq!(CStr::from_bytes_until_nul(&bytes).unwrap().to_str().unwrap(), expected);
        }
    }
}
