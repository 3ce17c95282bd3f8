//! `flurm dev up`.

use std::fs::{self, OpenOptions};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use flurm_conf::Conf;
use flurm_ctld::Identity;
use flurm_host::Caller;
use flurm_host::admin::{Client, DaemonInfo, Endpoint, Request};
use flurm_rt::Ident;
use flurm_rt_tokio::{Tokio, Users};

use super::config::{self, Config};
use super::directory::Directory;
use super::error::DevError;
use super::members::{self, Role};
use super::{Shape, dashboard, stop};
use crate::cli::setup::files;
use crate::daemon::startup::{own_gid, own_uid};

/// How long the daemons may take to elect a leader and register.
const READY_MAX: Duration = Duration::from_secs(90);
const CALL_MAX: Duration = Duration::from_secs(5);
const POLL_PAUSE: Duration = Duration::from_millis(50);
/// Lines of a log that an error quotes.
const LOG_TAIL: usize = 5;
/// Where daemons are installed; an ordinary user's `PATH` often lacks these.
const SBIN: [&str; 3] = ["/usr/local/sbin", "/usr/sbin", "/sbin"];
/// Variables of the caller's session that would misconfigure a daemon.
const FOREIGN_VARIABLES: [&str; 4] = ["SLURM", "NOTIFY_SOCKET", "WATCHDOG_", "INVOCATION_ID"];

/// The paths of the daemons.
struct Programs {
    munged: PathBuf,
    flurmctld: PathBuf,
    flurmd: PathBuf,
}

/// Creates the cluster if necessary, starts its missing daemons and waits until all are ready.
pub(super) async fn up(dir: &Directory, shape: Shape) -> Result<(), DevError> {
    let programs = Programs::find()?;
    let user = user_name().await?;
    let _lock = dir.create()?;
    if !files::exists(&dir.slurm_conf()) {
        // The directory of a running cluster may have been removed.
        stop::stop_all(dir)?;
        config::create(dir, shape, &user)?;
    }
    let mut config = Config::read(dir)?;
    config.check_shape(dir, shape)?;
    let running: Vec<Role> = members::find(dir).into_iter().map(|(role, _)| role).collect();
    if running.iter().all(|role| *role == Role::Munged) {
        config = config.with_free_ports(dir)?;
    }
    for part in ["log", "run", "spool", "state"] {
        files::create_dir(&dir.path().join(part), 0o755)?;
    }
    let conf = &config.conf;
    let started = match start_missing(dir, conf, &programs, &running) {
        Ok(()) => wait_until_ready(dir, conf).await,
        Err(text) => Err(text),
    };
    if started.is_err() && running.is_empty() {
        stop::stop_all(dir)?;
    }
    started?;
    let (controllers, nodes) = (conf.controllers.len(), conf.nodes.len());
    let shown = dir.path().display();
    eprintln!("The cluster in {shown} is up: {controllers} controller(s), {nodes} node(s).");
    if config.flurm.dashboard {
        dashboard::announce(dir, &caller()).await;
    }
    Ok(())
}

fn caller() -> Caller {
    let own = Identity { uid: own_uid(), gid: own_gid() }.into();
    Caller { own, jwt: None, sockets: Vec::new() }
}

async fn user_name() -> Result<String, DevError> {
    let uid = own_uid();
    let user =
        Users.user_alone(uid).await.map_err(|source| DevError::UserLookup { uid, source })?;
    let missing = || DevError::NoUserName(uid);
    user.map(|user| user.name).ok_or_else(missing)
}

impl Programs {
    /// Prefers the programs that were installed with this one.
    fn find() -> Result<Self, DevError> {
        let own = std::env::current_exe().unwrap_or_default();
        let mut dirs = vec![own.with_file_name("")];
        dirs.extend(own.ancestors().nth(2).map(|prefix| prefix.join("sbin")));
        dirs.extend(std::env::split_paths(&std::env::var_os("PATH").unwrap_or_default()));
        dirs.extend(SBIN.map(PathBuf::from));
        dirs.retain(|dir| dir.has_root());
        let find = |name: &str, remedy: &str| {
            let found = dirs.iter().map(|dir| dir.join(name)).find(|path| path.is_file());
            found.ok_or_else(|| DevError::ProgramMissing {
                name: name.to_owned(),
                remedy: remedy.to_owned(),
            })
        };
        Ok(Self {
            munged: find("munged", "install the package munge, which need not be running")?,
            flurmctld: find("flurmctld", "install it beside flurm")?,
            flurmd: find("flurmd", "install it beside flurm")?,
        })
    }

    fn munged(&self, dir: &Directory) -> Command {
        let mut command = Command::new(&self.munged);
        // `--force` permits a socket that not all users can reach; `Directory` has checked the path.
        command.args(["--force", "--num-threads=10", "--group-update-time=-1"]);
        command.args(["--origin=127.0.0.1", "--socket"]).arg(dir.munge_socket());
        command.arg("--key-file").arg(dir.path().join("munge.key"));
        command.arg("--pid-file").arg(dir.path().join("run/munged.pid"));
        command.arg("--seed-file").arg(dir.path().join("run/munged.seed"));
        command.arg("--log-file").arg(dir.log("munged"));
        command
    }
}

fn start_missing(
    dir: &Directory,
    conf: &Conf,
    programs: &Programs,
    running: &[Role],
) -> Result<(), DevError> {
    if !running.contains(&Role::Munged) {
        wait_until_detached(dir, "munged", spawn(dir, "munged", programs.munged(dir))?)?;
    }
    let daemon = |program: &Path, option: &str, name: &str| {
        let mut command = Command::new(program);
        command.arg("-f").arg(dir.slurm_conf()).args([option, name, "-L"]).arg(dir.log(name));
        spawn(dir, name, command)
    };
    let mut children = Vec::new();
    for name in conf.controllers.iter().map(|host| &host.name) {
        if !running.contains(&Role::Controller(name.clone())) {
            children.push((name, daemon(&programs.flurmctld, "--host", name)?));
        }
    }
    for name in conf.nodes.iter().map(|node| &node.name) {
        if !running.contains(&Role::Node(name.clone())) {
            children.push((name, daemon(&programs.flurmd, "-N", name)?));
        }
    }
    children.into_iter().try_for_each(|(name, child)| wait_until_detached(dir, name, child))
}

/// Starts a daemon, which detaches by itself. Until then its errors go to its log.
fn spawn(dir: &Directory, name: &str, mut command: Command) -> Result<Child, DevError> {
    let log = OpenOptions::new().create(true).append(true).mode(0o600).open(dir.log(name));
    let log = log.map_err(|source| DevError::File { path: dir.log(name), source })?;
    for (variable, _) in std::env::vars_os() {
        if FOREIGN_VARIABLES.iter().any(|it| variable.to_string_lossy().starts_with(it)) {
            command.env_remove(variable);
        }
    }
    command.current_dir("/").stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
    let program = command.get_program().display().to_string();
    command.spawn().map_err(|source| DevError::Run { program: program.clone(), source })
}

fn wait_until_detached(dir: &Directory, name: &str, mut child: Child) -> Result<(), DevError> {
    match child.wait() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(with_log(dir, name, &format!("did not start ({status})"))),
        Err(error) => Err(DevError::Wait { name: name.to_owned(), source: error }),
    }
}

/// Waits until every controller has a quorum and serves accounting, and every node has registered.
async fn wait_until_ready(dir: &Directory, conf: &Conf) -> Result<(), DevError> {
    let client = Client::new(Tokio::new(), &dir.slurm_conf(), caller())
        .await
        .map_err(|error| DevError::Client(error.into()))?;
    let nodes = conf.nodes.iter().map(|node| {
        let endpoint =
            Endpoint { name: node.name.clone(), host: node.addr.clone(), port: node.port };
        (Role::Node(node.name.clone()), endpoint)
    });
    let controllers = client.controllers().iter();
    let controllers = controllers.map(|one| (Role::Controller(one.name.clone()), one.clone()));
    let deadline = Instant::now() + READY_MAX;
    for (role, daemon) in controllers.chain(nodes) {
        while let Err(cause) = is_ready(&client, conf, &daemon).await {
            if members::find(dir).iter().all(|(other, _)| *other != role) {
                return Err(with_log(dir, &daemon.name, "has exited"));
            }
            if Instant::now() > deadline {
                return Err(with_log(dir, &daemon.name, &format!("is not ready ({cause})")));
            }
            tokio::time::sleep(POLL_PAUSE).await;
        }
    }
    Ok(())
}

async fn is_ready(client: &Client<Tokio>, conf: &Conf, daemon: &Endpoint) -> Result<(), DevError> {
    let info = client.call::<DaemonInfo>(daemon, &Request::Daemon, CALL_MAX).await;
    if !info?.is_ready {
        return Err(DevError::NoLeader);
    }
    if daemon.host == conf.text("AccountingStorageHost") {
        let port = flurm_ctld::accounting::storage_port(conf);
        let connected = std::net::TcpStream::connect((daemon.host.as_str(), port));
        connected.map_err(DevError::Accounting)?;
    }
    Ok(())
}

/// Formats a daemon's failure with the end of its log.
fn with_log(dir: &Directory, name: &str, failure: &str) -> DevError {
    let bytes = fs::read(dir.log(name)).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    let tail = lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n  ");
    DevError::Daemon {
        name: name.to_owned(),
        failure: failure.to_owned(),
        log: dir.log(name),
        tail,
    }
}
