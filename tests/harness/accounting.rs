//! The accounting storage of a test cluster: its configuration and its daemons.
//!
//! The daemons are named [`DBD`], [`BACKUP_DBD`] and [`DATABASE`], for [`Cluster::start_daemon`],
//! [`Cluster::stop`], [`Cluster::kill`] and [`Cluster::log`].

use std::fs;
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use crate::client::{self, Release};
use crate::cluster::{Cluster, Daemons};
use crate::conf::{self, ClusterSpec};
use crate::database::{self, Server};
use crate::munge;
use crate::process::Daemon;
use crate::wait::eventually;

/// The name of slurmdbd or flurmdbd, at 127.0.0.1.
pub const DBD: &str = "dbd";
/// The name of the second flurmdbd, at 127.0.0.2.
pub const BACKUP_DBD: &str = "dbd2";
/// The name of the database server.
pub const DATABASE: &str = "db";

/// The start of the slurm.conf comment that records the choice, which [`Cluster::adopt`] reads.
pub(crate) const MARKER: &str = "# Accounting=";
/// The keys that slurmdbd.conf takes from slurm.conf.
const SHARED_KEYS: [&str; 7] = [
    "AuthType",
    "AuthInfo",
    "AuthAltTypes",
    "AuthAltParameters",
    "PrivateData",
    "SlurmUser",
    "TrackWCKey",
];

/// The accounting storage of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Accounting {
    /// No accounting storage.
    None,
    /// The controllers' own store. With Slurm's daemons, slurmdbd of their release.
    Embedded,
    /// flurmdbd on SQLite.
    Sqlite,
    /// flurmdbd on PostgreSQL.
    Postgres,
    /// Two flurmdbd instances on one PostgreSQL.
    PostgresPair,
    /// Debian's slurmdbd on MariaDB.
    Slurmdbd(Release),
}

impl Accounting {
    /// Every kind, with its name in `flurm-cluster --accounting`.
    pub const NAMED: [(&str, Self); 8] = [
        ("none", Self::None),
        ("embedded", Self::Embedded),
        ("sqlite", Self::Sqlite),
        ("postgresql", Self::Postgres),
        ("postgresql-pair", Self::PostgresPair),
        ("slurmdbd-22.05", Self::Slurmdbd(Release::V22_05)),
        ("slurmdbd-24.11", Self::Slurmdbd(Release::V24_11)),
        ("slurmdbd-26.05", Self::Slurmdbd(Release::V26_05)),
    ];

    /// Returns the kind with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::NAMED.into_iter().find(|(other, _)| *other == name).map(|(_, kind)| kind)
    }

    /// Returns the name of this kind.
    pub fn name(self) -> &'static str {
        Self::NAMED.into_iter().find(|(_, kind)| *kind == self).expect("every kind is named").0
    }

    /// Returns the kind that slurm.conf `lines` record for a cluster of `daemons`.
    pub(crate) fn recorded<'a>(lines: impl Iterator<Item = &'a str>, daemons: Daemons) -> Self {
        let last = lines.filter_map(|line| Self::named(line.strip_prefix(MARKER)?)).last();
        match (last, daemons) {
            (Some(Self::Embedded), Daemons::Slurm(release)) => Self::Slurmdbd(release),
            (kind, _) => kind.unwrap_or(Self::None),
        }
    }

    /// The database server, if there is one.
    pub(crate) fn server(self) -> Option<Server> {
        match self {
            Self::None | Self::Embedded | Self::Sqlite => None,
            Self::Postgres | Self::PostgresPair => Some(Server::Postgres),
            Self::Slurmdbd(_) => Some(Server::Mariadb),
        }
    }

    /// Names of the slurmdbd or flurmdbd instances.
    pub fn dbd_names(self) -> &'static [&'static str] {
        match self {
            Self::None | Self::Embedded => &[],
            Self::PostgresPair => &[DBD, BACKUP_DBD],
            Self::Sqlite | Self::Postgres | Self::Slurmdbd(_) => &[DBD],
        }
    }
}

/// Returns `shape` with the slurm.conf lines for its storage at `port`, except those it overrides.
pub(crate) fn configured(shape: &ClusterSpec, dir: &Path, port: u16) -> ClusterSpec {
    let kind = shape.storage();
    let mut lines = vec![
        "AccountingStorageType=accounting_storage/slurmdbd".to_owned(),
        "AccountingStorageHost=127.0.0.1".to_owned(),
        format!("AccountingStoragePort={port}"),
        "JobAcctGatherType=jobacct_gather/linux".to_owned(),
    ];
    if kind == Accounting::PostgresPair || (kind == Accounting::Embedded && shape.controllers > 1) {
        lines.push("AccountingStorageBackupHost=127.0.0.2".to_owned());
    }
    if !shape.auth_slurm {
        // Connections to the storage take the MUNGE socket from this key, not from AuthInfo.
        let socket = munge::socket(&dir.join("munge"));
        lines.push(format!("AccountingStoragePass={}", socket.display()));
    }
    lines.retain(|line| shape.lines.iter().all(|own| conf::key(own) != conf::key(line)));
    lines.into_iter().fold(shape.clone(), ClusterSpec::line)
}

impl Cluster {
    /// Path of the slurmdbd.conf of [`DBD`] or [`BACKUP_DBD`].
    pub fn slurmdbd_conf(&self, name: &str) -> PathBuf {
        let dir = if name == DBD { self.folder.clone() } else { self.folder.join(name) };
        dir.join("slurmdbd.conf")
    }

    /// `AccountingStoragePort`.
    pub fn accounting_port(&self) -> u16 {
        port_in(&self.slurm_conf(), "AccountingStoragePort=")
    }

    /// The port of the database server at 127.0.0.1.
    pub fn database_port(&self) -> u16 {
        port_in(&self.slurmdbd_conf(DBD), "StoragePort=")
    }

    /// Names of the accounting daemons, in the order in which they start.
    pub fn storage_names(&self) -> Vec<String> {
        let server = self.accounting().server().map(|_| &DATABASE);
        server.into_iter().chain(self.accounting().dbd_names()).map(|&name| name.into()).collect()
    }

    /// Removes the data directory of a FLURM controller that is not running: its Raft log, its
    /// snapshots and its accounting store.
    pub fn wipe(&self, name: &str) {
        assert!(!self.daemon(name).is_some_and(|daemon| daemon.alive()), "{name} is running");
        let data = self.folder.join(format!("state/flurm-{name}"));
        fs::remove_dir_all(data).expect("remove a controller's data");
    }

    /// Writes the slurmdbd.conf of each instance.
    pub(crate) fn lay_out_storage(&self, database_port: u16) {
        let slurm_conf = fs::read_to_string(self.slurm_conf()).expect("read slurm.conf");
        let shared = slurm_conf.lines().filter(|line| SHARED_KEYS.contains(&conf::key(line)));
        let shared: String = shared.map(|line| format!("{line}\n")).collect();
        let dir = self.folder.display();
        let served = |plugin: &str| {
            let (user, password, name) = (database::USER, database::PASSWORD, database::NAME);
            format!(
                "StorageType=accounting_storage/{plugin}\nStorageHost=127.0.0.1\n\
                 StoragePort={database_port}\nStorageUser={user}\nStoragePass={password}\n\
                 StorageLoc={name}\n"
            )
        };
        let storage = match self.accounting().server() {
            Some(Server::Mariadb) => served("mysql"),
            Some(Server::Postgres) => served("postgresql"),
            None => format!(
                "StorageType=accounting_storage/sqlite\nStorageLoc={dir}/state/accounting.db\n"
            ),
        };
        for name in self.accounting().dbd_names() {
            let text = format!(
                "{shared}DbdHost=localhost\nDbdAddr={}\nDbdPort={}\n\
                 CommunicationParameters=NoInAddrAny\nPidFile={dir}/{name}.pid\n{storage}",
                address(name),
                self.accounting_port(),
            );
            let path = self.slurmdbd_conf(name);
            fs::create_dir_all(path.with_file_name("")).expect("create a directory");
            fs::write(&path, text).expect("write slurmdbd.conf");
            fs::set_permissions(&path, fs::Permissions::from_mode(0o600)).expect("set permissions");
        }
    }

    /// Starts an accounting daemon and waits until it listens.
    pub(crate) fn start_storage(&self, name: &str) -> Daemon {
        if let (DATABASE, Some(server)) = (name, self.accounting().server()) {
            return server.start(&self.folder.join(name), self.database_port(), &self.log(name));
        }
        let mut command = match self.accounting() {
            Accounting::Slurmdbd(release) => match release.root() {
                Some(root) => {
                    let mut command = client::in_side_root(&root);
                    command.arg("slurmdbd");
                    command
                }
                None => Command::new("slurmdbd"),
            },
            _ => Command::new(self.installed("flurmdbd")),
        };
        command.arg("-D").current_dir("/");
        command.env("SLURM_CONF", self.slurmdbd_conf(name).with_file_name("slurm.conf"));
        crate::environment::apply(&self.folder, &mut command);
        let daemon = Daemon::start(command, &self.log(name));
        let address = (address(name), port_in(&self.slurmdbd_conf(name), "DbdPort="));
        eventually("the accounting daemon listens", || {
            assert!(daemon.alive(), "{name} has exited: {}", self.tail(name));
            TcpStream::connect(address)
        });
        daemon
    }
}

fn address(name: &str) -> &'static str {
    if name == BACKUP_DBD { "127.0.0.2" } else { "127.0.0.1" }
}

fn port_in(file: &Path, prefix: &str) -> u16 {
    let text = fs::read_to_string(file).expect("read a configuration file");
    let port = text.lines().find_map(|line| line.strip_prefix(prefix)?.parse().ok());
    port.unwrap_or_else(|| panic!("no {prefix} in {}", file.display()))
}
