//! Private MariaDB and PostgreSQL servers on the loopback interface.
//!
//! Initialising a data directory takes seconds, so each kind is initialised once in the cache and
//! copied. Neither server syncs to disk: commits survive a killed process, not a power failure.

use std::fs;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use crate::client::cache;
use crate::process::Daemon;
use crate::wait::eventually;

/// The user that owns [`NAME`].
pub const USER: &str = "slurm";
/// The password of [`USER`].
pub const PASSWORD: &str = "not-a-secret";
/// The database that holds the accounting tables.
pub const NAME: &str = "slurm_acct_db";

const MARIADB_OPTIONS: [&str; 10] = [
    "--user=root",
    "--innodb-buffer-pool-size=32M",
    "--innodb-log-file-size=8M",
    "--innodb-log-buffer-size=2M",
    "--innodb-flush-method=nosync",
    "--innodb-doublewrite=0",
    "--innodb-lock-wait-timeout=900",
    "--aria-pagecache-buffer-size=1M",
    "--key-buffer-size=1M",
    "--debug-no-sync",
];

/// A database server program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Server {
    /// MariaDB, for slurmdbd.
    Mariadb,
    /// PostgreSQL, for flurmdbd.
    Postgres,
}

impl Server {
    /// Starts the server on `127.0.0.1:port` and waits until it accepts clients. Creates the
    /// directory `data`, with an empty database, if it does not exist.
    pub fn start(self, data: &Path, port: u16, log: &Path) -> Daemon {
        if !data.exists() {
            run(Command::new("cp").arg("-a").arg(self.template()).arg(data));
        }
        let daemon = Daemon::start(self.command(data, port), log);
        eventually("the database server accepts clients", || {
            assert!(daemon.alive(), "{self:?} has exited: {:?}", fs::read_to_string(log));
            if self.ready(port) { Ok(()) } else { Err("not yet") }
        });
        daemon
    }

    /// The signal that shuts the server down cleanly without waiting for its clients.
    pub fn stop_signal(self) -> &'static str {
        match self {
            Self::Mariadb => "TERM",
            Self::Postgres => "INT",
        }
    }

    /// The signal that ends all of the server's processes at once, as a crash does.
    pub fn kill_signal(self) -> &'static str {
        match self {
            Self::Mariadb => "KILL",
            // SIGKILL would leave the backends running.
            Self::Postgres => "QUIT",
        }
    }

    fn command(self, data: &Path, port: u16) -> Command {
        match self {
            Self::Mariadb => {
                let data = data.display();
                let mut command = Command::new("/usr/sbin/mariadbd");
                command.arg("--no-defaults").args(MARIADB_OPTIONS);
                command.args(["--bind-address=127.0.0.1", &format!("--port={port}")]);
                command.args([format!("--datadir={data}"), format!("--socket={data}/socket")]);
                command.arg(format!("--init-file={data}/init.sql"));
                // A server that starts deletes the temporary tables in this directory.
                command.arg(format!("--tmpdir={data}"));
                command
            }
            Self::Postgres => {
                let mut command = postgres_program("postgres");
                command.arg("-D").arg(data).args(["-h", "127.0.0.1", "-p", &port.to_string()]);
                // The socket is in the data directory. Its absolute path could be too long.
                command.args(["-F", "-B", "16MB", "-k", "."]);
                command.args(["-c", "dynamic_shared_memory_type=mmap"]);
                command
            }
        }
    }

    fn ready(self, port: u16) -> bool {
        match self {
            // Connections queue until the server has run its init file.
            Self::Mariadb => TcpStream::connect(("127.0.0.1", port)).is_ok(),
            Self::Postgres => {
                let mut command = postgres_program("pg_isready");
                command.args(["-q", "-h", "127.0.0.1", "-p", &port.to_string(), "-U", USER]);
                command.status().expect("run pg_isready").success()
            }
        }
    }

    /// Returns the initialised data directory in the cache, which the first call creates.
    fn template(self) -> PathBuf {
        static INITIALISING: Mutex<()> = Mutex::new(());
        let _alone = INITIALISING.lock().unwrap_or_else(PoisonError::into_inner);
        let chosen = chosen_postgres().filter(|_| self == Self::Postgres).unwrap_or_default();
        let name = format!("empty-{self:?}{}", chosen.display()).to_lowercase().replace('/', "-");
        let template = cache().join(&name);
        if !template.exists() {
            // A PID is not unique among the PID namespaces of ci/conformance.
            let unique = fs::read_to_string("/proc/sys/kernel/random/uuid").expect("read a UUID");
            let fresh = cache().join(format!("{name}.{}", unique.trim()));
            fs::create_dir_all(&fresh).expect("create a data directory");
            match self {
                Self::Mariadb => initialise_mariadb(&fresh),
                Self::Postgres => initialise_postgres(&fresh),
            }
            // The rename fails if another process has finished first.
            if fs::rename(&fresh, &template).is_err() {
                fs::remove_dir_all(&fresh).expect("remove a data directory");
            }
        }
        template
    }
}

fn initialise_mariadb(data: &Path) {
    run(Command::new("mariadb-install-db")
        .args(["--no-defaults", "--skip-test-db", &format!("--datadir={}", data.display())])
        .args(MARIADB_OPTIONS)
        .env("TMPDIR", data));
    let statements = format!(
        "CREATE USER IF NOT EXISTS {USER}@localhost IDENTIFIED BY '{PASSWORD}';\n\
         GRANT ALL ON {NAME}.* TO {USER}@localhost;\n"
    );
    fs::write(data.join("init.sql"), statements).expect("write init.sql");
}

fn initialise_postgres(data: &Path) {
    run(Command::new("chown").arg("postgres:").arg(data));
    // It makes the copies small, and came with version 11.
    let small = chosen_postgres().is_none().then_some("--wal-segsize=1");
    run(postgres_program("initdb").arg("-D").arg(data).args(small).args([
        "--no-sync",
        "--no-locale",
        "--encoding=UTF8",
        "--auth-host=scram-sha-256",
        "--auth-local=peer",
    ]));
    let script = data.join("init.sql");
    let statements = format!(
        "CREATE USER {USER} CREATEDB PASSWORD '{PASSWORD}'\nCREATE DATABASE {NAME} OWNER {USER}\n"
    );
    fs::write(&script, statements).expect("write init.sql");
    let input = fs::File::open(&script).expect("open init.sql");
    run(postgres_program("postgres").args(["--single", "-F", "-D"]).arg(data).stdin(input));
}

/// The installation whose server replaces the newest one.
fn chosen_postgres() -> Option<PathBuf> {
    std::env::var_os("FLURM_POSTGRES").map(PathBuf::from)
}

fn newest_postgres() -> PathBuf {
    let versions = fs::read_dir("/usr/lib/postgresql").expect("ci/packages installs PostgreSQL");
    versions.flatten().map(|entry| entry.path()).max().expect("a PostgreSQL version")
}

/// A command that runs psql as [`USER`] on [`NAME`], without the caller's environment.
pub fn psql(host: &str, port: u16) -> Command {
    let mut command = Command::new(newest_postgres().join("bin/psql"));
    command.env_clear().env("PGPASSWORD", PASSWORD);
    command.args(["-Xw", "-h", host, "-p", &port.to_string(), NAME, USER]);
    command
}

/// A command that runs a program of PostgreSQL's server, which refuses to run as root.
fn postgres_program(name: &str) -> Command {
    let prefix = chosen_postgres().unwrap_or_else(newest_postgres);
    let mut command = Command::new("setpriv");
    command.args(["--reuid=postgres", "--regid=postgres", "--clear-groups"]);
    command.arg(prefix.join("bin").join(name)).current_dir("/");
    command
}

fn run(command: &mut Command) {
    let output = command.output().unwrap_or_else(|e| panic!("could not run {command:?}: {e}"));
    assert!(output.status.success(), "{command:?}: {}", String::from_utf8_lossy(&output.stderr));
}
