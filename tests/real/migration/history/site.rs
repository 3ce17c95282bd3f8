//! A cluster with slurmdbd, and the steps of docs/guide/accounting-migration.md.

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use flurm_tests::accounting::DBD;
use flurm_tests::cluster::binary;
use flurm_tests::database::{self, Server};
use flurm_tests::process::Daemon;
use flurm_tests::{Client, Cluster, Ran, eventually, ports};

/// A cluster whose accounting is being moved.
pub(super) struct Site {
    /// The port of the fenced slurmdbd, that of a trial flurmdbd, and PostgreSQL's.
    ports: ports::Held,
    postgres: Option<Daemon>,
    pub(super) cluster: Cluster,
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some(server) = &self.postgres {
            server.signal(Server::Postgres.kill_signal());
            server.wait_gone();
        }
    }
}

/// Runs a command line whose arguments contain no spaces, and returns its output.
#[track_caller]
pub(super) fn run(client: &Client, line: &str) -> String {
    let words: Vec<&str> = line.split_whitespace().collect();
    client.run(words[0], &words[1..]).ok()
}

/// Waits until a command prints `expected`.
#[track_caller]
pub(super) fn prints(client: &Client, line: &str, expected: &str) {
    let words: Vec<&str> = line.split_whitespace().collect();
    eventually(&format!("{line} prints {expected:?}"), || {
        let ran = client.run(words[0], &words[1..]);
        if ran.out.trim_end() == expected { Ok(()) } else { Err(ran) }
    });
}

/// Returns a configuration without the lines that start with `prefix`.
fn without(text: &str, prefix: &str) -> String {
    text.lines().filter(|line| !line.starts_with(prefix)).flat_map(|line| [line, "\n"]).collect()
}

impl Site {
    /// Writes flurmdbd's configuration, for SQLite or for a new PostgreSQL server.
    pub(super) fn new(cluster: Cluster, uses_postgres: bool) -> Self {
        let mut site = Self { ports: ports::hold(ports::STORAGE, 3), postgres: None, cluster };
        let storage = if uses_postgres {
            let (data, port) = (site.cluster.folder.join("postgres"), site.ports.first + 2);
            site.postgres =
                Some(Server::Postgres.start(&data, port, &site.cluster.log("postgres")));
            let (user, password) = (database::USER, database::PASSWORD);
            format!(
                "StorageType=accounting_storage/postgresql\nStorageHost=127.0.0.1\n\
                 StoragePort={port}\nStorageUser={user}\nStoragePass={password}\n"
            )
        } else {
            format!("StorageType=accounting_storage/sqlite\nStorageLoc={}\n", site.file().display())
        };
        let source = fs::read_to_string(site.cluster.slurmdbd_conf(DBD)).unwrap();
        site.write("flurmdbd.conf", &(without(&without(&source, "Storage"), "PidFile") + &storage));
        site
    }

    /// The SQLite target.
    pub(super) fn file(&self) -> PathBuf {
        self.cluster.work().join("copy.db")
    }

    pub(super) fn write(&self, name: &str, text: &str) -> PathBuf {
        let path = self.cluster.folder.join(name);
        fs::write(&path, text).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).unwrap();
        path
    }

    /// Returns `flurm migrate accounting` with further options.
    pub(super) fn command(&self, options: &[&str]) -> Command {
        let mut command = Command::new(binary("flurm"));
        command.args(["migrate", "accounting", "--to"]);
        command.arg(self.cluster.folder.join("flurmdbd.conf")).args(options);
        command.env("SLURM_CONF", self.cluster.slurm_conf());
        command
    }

    pub(super) fn copy(&self, options: &[&str]) -> Ran {
        let started = std::time::Instant::now();
        let output = self.command(options).output().unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        Ran { status: output.status.code().unwrap_or(255), out, err, took: started.elapsed() }
    }

    /// Restarts slurmdbd on a port that the controllers do not know, and returns that port.
    pub(super) fn fence(&self) -> String {
        self.restart_slurmdbd(self.ports.first);
        self.ports.first.to_string()
    }

    /// Restarts slurmdbd on `port`.
    pub(super) fn restart_slurmdbd(&self, port: u16) {
        self.cluster.stop(DBD);
        let text = fs::read_to_string(self.cluster.slurmdbd_conf(DBD)).unwrap();
        self.write("slurmdbd.conf", &format!("DbdPort={port}\n{}", without(&text, "DbdPort=")));
        self.cluster.start_daemon(DBD);
    }

    /// Starts flurmdbd on the target.
    pub(super) fn start_flurmdbd(&self, port: u16) -> Daemon {
        let text = fs::read_to_string(self.cluster.folder.join("flurmdbd.conf")).unwrap();
        let text = format!("DbdPort={port}\n{}", without(&text, "DbdPort="));
        let mut command = Command::new(binary("flurmdbd"));
        command.args(["-D", "-f"]).arg(self.write(&format!("flurmdbd-{port}.conf"), &text));
        let daemon = Daemon::start(command, &self.cluster.log("flurmdbd"));
        eventually("flurmdbd listens", || {
            assert!(daemon.alive(), "flurmdbd has exited: {}", self.cluster.tail("flurmdbd"));
            TcpStream::connect(("127.0.0.1", port))
        });
        daemon
    }

    /// Starts flurmdbd on a spare port, and returns it with a client.
    pub(super) fn trial(&self) -> (Daemon, Client) {
        let (port, key) = (self.ports.first + 1, "AccountingStoragePort=");
        let text = fs::read_to_string(self.cluster.slurm_conf()).unwrap();
        let conf = self.write("trial.conf", &format!("{}{key}{port}\n", without(&text, key)));
        (
            self.start_flurmdbd(port),
            self.cluster.client().with("SLURM_CONF", conf.to_str().unwrap()),
        )
    }

    /// Runs statements in slurmdbd's database, and returns their output.
    pub(super) fn sql(&self, statements: &str) -> String {
        let mut command = Command::new("mariadb");
        command.args(["--no-defaults", "-N", "-h", "127.0.0.1", "-u", database::USER]);
        command.arg(format!("-p{}", database::PASSWORD));
        command.arg(format!("-P{}", self.cluster.database_port()));
        let output = command.args([database::NAME, "-e", statements]).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    }
}
