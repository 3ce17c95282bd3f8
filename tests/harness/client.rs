//! Unmodified Slurm clients of three releases, run as any user.

use std::fs;
use std::io::Write as _;
use std::os::unix::process::ExitStatusExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::record::Record;
use crate::selection::default_release;

/// Timeout of a client command, in seconds.
const CLIENT_MAX_S: u32 = 240;

/// A release of the Slurm clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Release {
    /// Installed on the host.
    V22_05,
    /// Installed in a side root (see `ci/side-root`).
    V24_11,
    /// Installed in a side root.
    V26_05,
}

impl Release {
    /// All releases, oldest first.
    pub const ALL: [Self; 3] = [Self::V22_05, Self::V24_11, Self::V26_05];

    /// The version string, such as `22.05`.
    pub fn number(self) -> &'static str {
        match self {
            Self::V22_05 => "22.05",
            Self::V24_11 => "24.11",
            Self::V26_05 => "26.05",
        }
    }

    /// The file of one of this release's clients.
    pub fn executable(self, program: &str) -> PathBuf {
        self.root().unwrap_or_else(|| "/".into()).join("usr/bin").join(program)
    }

    /// Adds the launchers of this release's clients to a search path, before the host's clients.
    fn search_path(self, path: &str) -> String {
        let Some(root) = self.root() else { return path.to_owned() };
        let own = root.join("host/bin").display().to_string();
        let mut dirs: Vec<&str> = path.split(':').collect();
        let is_host = |dir: &&str| ["/usr/sbin", "/usr/bin", "/bin"].contains(dir);
        if let Some(index) = dirs.iter().position(is_host) {
            dirs.insert(index, &own);
        }
        dirs.join(":")
    }

    /// The side root that holds this release; `None` for the host's own.
    pub fn root(self) -> Option<PathBuf> {
        match self {
            Self::V22_05 => None,
            _ => Some(cache().join(format!("side-{}", self.number()))),
        }
    }
}

/// Directory in which the `ci` scripts install tools (`FLURM_CACHE`).
pub fn cache() -> PathBuf {
    std::env::var("FLURM_CACHE").unwrap_or("/var/cache/flurm".to_owned()).into()
}

/// A command that runs its further arguments in a side root.
pub(crate) fn in_side_root(root: &Path) -> Command {
    let mut command = Command::new(repository().join("ci/side-root"));
    command.arg("--run").arg(root);
    command
}

/// Root of the repository.
pub fn repository() -> PathBuf {
    let crate_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    crate_dir.parent().expect("the crate is inside the repository").to_owned()
}

/// Result of a client command.
#[derive(Clone, Debug)]
pub struct Ran {
    /// Exit status; 128 or more after a signal.
    pub status: i32,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
    /// Elapsed wall time. For benchmarks; tests must not assert an upper bound on it.
    pub took: Duration,
}

impl Ran {
    /// Returns stdout; panics if the command failed.
    #[track_caller]
    pub fn ok(self) -> String {
        assert!(self.status == 0, "exit status {}: {}{}", self.status, self.out, self.err);
        self.out
    }

    /// Returns stderr; panics if the command succeeded.
    #[track_caller]
    pub fn refused(self) -> String {
        assert!(self.status != 0, "should have been refused: {}{}", self.out, self.err);
        self.err
    }
}

/// Runs client commands with a given release, user and environment. Cheap to clone.
#[derive(Clone, Debug)]
pub struct Client {
    release: Release,
    user: Option<String>,
    folder: PathBuf,
    environment: Vec<(String, String)>,
    /// Wrapper command, such as `unshare`, that executes the rest of the command line.
    wrapper: Vec<String>,
}

impl Client {
    /// A client of the [`default_release`] that runs as root in the directory `dir`.
    pub fn new(slurm_conf: &Path, dir: &Path) -> Self {
        let mut new = Self {
            release: default_release(),
            user: None,
            folder: dir.to_owned(),
            environment: Vec::new(),
            wrapper: Vec::new(),
        };
        new.set("SLURM_CONF", &slurm_conf.display().to_string());
        new.set("PATH", "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin");
        new.set("HOME", &dir.display().to_string());
        new.set("SHELL", "/bin/sh");
        new
    }

    fn set(&mut self, name: &str, value: &str) {
        self.environment.retain(|(other, _)| other != name);
        self.environment.push((name.to_owned(), value.to_owned()));
    }

    /// Selects the client release.
    pub fn release(mut self, release: Release) -> Self {
        self.release = release;
        self
    }

    /// The selected release.
    pub fn of_release(&self) -> Release {
        self.release
    }

    /// Runs as the local user `name`.
    pub fn user(mut self, name: &str) -> Self {
        self.user = Some(name.to_owned());
        self.set("USER", name);
        self.set("LOGNAME", name);
        self
    }

    /// Sets an environment variable.
    pub fn with(mut self, name: &str, value: &str) -> Self {
        self.set(name, value);
        self
    }

    /// Unsets an environment variable.
    pub fn without(mut self, name: &str) -> Self {
        self.environment.retain(|(other, _)| other != name);
        self
    }

    /// Bind-mounts `dir` at `/run/munge`, where configless clients look for the MUNGE socket.
    pub fn munge_at_default(mut self, dir: &Path) -> Self {
        let mounts = "mount -t tmpfs none /run && mkdir /run/munge && \
            mount --bind \"$0\" /run/munge && exec \"$@\"";
        self.wrapper = ["unshare", "--mount", "sh", "-c", mounts].map(str::to_owned).to_vec();
        self.wrapper.push(dir.display().to_string());
        self
    }

    /// Bind-mounts `dir` at `/run/slurm`, where clients look for the SACK socket of auth/slurm.
    pub fn sack_at_default(mut self, dir: &Path) -> Self {
        let mounts = "mount -t tmpfs none /run && mkdir /run/slurm && \
            mount --bind \"$0\" /run/slurm && exec \"$@\"";
        self.wrapper = ["unshare", "--mount", "sh", "-c", mounts].map(str::to_owned).to_vec();
        self.wrapper.push(dir.display().to_string());
        self
    }

    /// Removes the bind mount, so that the client sees the host's `/run`.
    pub fn without_sack(mut self) -> Self {
        self.wrapper.clear();
        self
    }

    /// Sets the working directory.
    pub fn within(mut self, dir: &Path) -> Self {
        self.folder = dir.to_owned();
        self
    }

    /// Builds the command that runs `program` with this client's settings.
    pub fn command(&self, program: &str, arguments: &[&str]) -> Command {
        let mut command = Command::new("timeout");
        command.arg("--kill-after=5").arg(CLIENT_MAX_S.to_string()).args(&self.wrapper);
        if let Some(user) = &self.user {
            let (uid, gid) = identity(user);
            command.args(["setpriv", "--init-groups"]);
            command.args([format!("--reuid={uid}"), format!("--regid={gid}")]);
        }
        command.args(["env", "-i"]);
        command.args(self.environment.iter().map(|(name, value)| match name.as_str() {
            "PATH" => format!("PATH={}", self.release.search_path(value)),
            _ => format!("{name}={value}"),
        }));
        command.arg(program).args(arguments).current_dir(&self.folder);
        command
    }

    /// Runs a program with empty stdin.
    pub fn run(&self, program: &str, arguments: &[&str]) -> Ran {
        self.run_with_input(program, arguments, "")
    }

    /// Runs a program with `input` on stdin.
    pub fn run_with_input(&self, program: &str, arguments: &[&str], input: &str) -> Ran {
        let mut command = self.command(program, arguments);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let started = Instant::now();
        let mut child = command.spawn().unwrap_or_else(|e| panic!("could not run {program}: {e}"));
        let mut stdin = child.stdin.take().expect("stdin is a pipe");
        // The program may exit without reading all input; its exit status reports any failure.
        let _unread = stdin.write_all(input.as_bytes());
        drop(stdin);
        let output = child.wait_with_output().expect("wait for the client");
        let took = started.elapsed();
        let status = output.status.code().or(output.status.signal().map(|signal| 128 + signal));
        let status = status.expect("the client has ended");
        assert!(status != 124, "{program} {arguments:?} did not end within {CLIENT_MAX_S} s");
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Ran { status, out: text(output.stdout), err: text(output.stderr), took }
    }

    /// Submits `body` as a `/bin/sh` script and returns the job ID.
    #[track_caller]
    pub fn sbatch(&self, options: &[&str], body: &str) -> u32 {
        let printed = self.try_sbatch(options, body).ok();
        submitted(&printed).unwrap_or_else(|| panic!("no job id in {printed:?}"))
    }

    /// Like [`Client::sbatch`], for submissions that may be rejected.
    pub fn try_sbatch(&self, options: &[&str], body: &str) -> Ran {
        self.run_with_input("sbatch", options, &format!("#!/bin/sh\n{body}\n"))
    }

    /// Parsed output of `scontrol show job`, or its stderr on failure.
    pub fn find_job(&self, id: u32) -> Result<Record, String> {
        let ran = self.run("scontrol", &["show", "job", &id.to_string()]);
        if ran.status == 0 { Ok(Record::parse(&ran.out)) } else { Err(ran.err) }
    }

    /// Parsed output of `scontrol show job`; panics if the job is unknown.
    #[track_caller]
    pub fn job(&self, id: u32) -> Record {
        self.find_job(id).unwrap_or_else(|e| panic!("scontrol show job {id}: {e}"))
    }

    /// Parsed output of `scontrol show node`.
    #[track_caller]
    pub fn node(&self, name: &str) -> Record {
        Record::parse(&self.run("scontrol", &["show", "node", name]).ok())
    }
}

/// Extracts the job ID from sbatch's output.
pub fn submitted(printed: &str) -> Option<u32> {
    let (_, after) = printed.split_once("Submitted batch job ")?;
    after.split_whitespace().next()?.parse().ok()
}

/// UID and GID of a local user.
pub fn identity(user: &str) -> (u32, u32) {
    let passwd = fs::read_to_string("/etc/passwd").expect("read /etc/passwd");
    let found = passwd.lines().find_map(|line| {
        let mut fields = line.split(':');
        let named = fields.next() == Some(user);
        let uid = fields.nth(1)?.parse().ok()?;
        let gid = fields.next()?.parse().ok()?;
        named.then_some((uid, gid))
    });
    found.unwrap_or_else(|| panic!("no user {user} on this machine"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_job_id_is_found_with_and_without_a_cluster_name() {
        assert_eq!(submitted("Submitted batch job 12\n"), Some(12));
        assert_eq!(submitted("Submitted batch job 13 on cluster a\n"), Some(13));
        assert_eq!(submitted("sbatch: error\n"), None);
    }

    #[test]
    fn users_are_looked_up() {
        assert_eq!(identity("root"), (0, 0));
    }
}
