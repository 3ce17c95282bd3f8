//! A test cluster whose database server is configured for production.
//!
//! The harness runs its servers with small caches and without syncing, which would distort the
//! comparison. Here both get a 1 GiB cache and sync every commit.

use std::process::Command;

use flurm_tests::accounting::{DATABASE, DBD};
use flurm_tests::database::Server;
use flurm_tests::process::Daemon;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually};

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    database: Option<(Server, Daemon)>,
}

impl Site {
    pub(crate) fn start(kind: Accounting) -> Self {
        let (shape, server) = match kind {
            Accounting::Slurmdbd(release) => {
                (ClusterSpec::small().real_of(release), Some(Server::Mariadb))
            }
            Accounting::Postgres => (ClusterSpec::small(), Some(Server::Postgres)),
            _ => (ClusterSpec::small(), None),
        };
        let name = format!("flurm-bench-{}-{}", std::process::id(), kind.name());
        let shape = shape.default_timeout().nodes(1).accounting(kind).line("MaxJobCount=100000");
        let cluster = Cluster::lay_out(&shape, &std::env::temp_dir().join(name));
        let database = server.map(|server| (server, start_database(&cluster, server)));
        let site = Self { cluster, database };
        let storage = kind.dbd_names().iter().map(|name| (*name).to_owned());
        for name in storage.chain(site.cluster.controller_names()).chain(site.cluster.node_names())
        {
            site.cluster.start_daemon(&name);
        }
        site.cluster.wait_idle();
        site
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some((server, daemon)) = &self.database {
            daemon.signal(server.kill_signal());
            daemon.wait_gone();
        }
    }
}

fn start_database(cluster: &Cluster, server: Server) -> Daemon {
    // The harness creates the data directory. MariaDB ignores SIGTERM until it has served a client.
    cluster.start_daemon(DATABASE);
    cluster.start_daemon(DBD);
    cluster.kill(DBD);
    let running = cluster.daemon(DATABASE).expect("a database server");
    let program = std::fs::read_link(format!("/proc/{}/exe", running.pid)).expect("its program");
    cluster.stop(DATABASE);
    let (data, port) = (cluster.folder.join(DATABASE), cluster.database_port());
    let data = data.display();
    let (user, options, ready) = match server {
        Server::Mariadb => (
            "root",
            format!(
                "--no-defaults --user=root --datadir={data} --socket={data}/socket \
                 --bind-address=127.0.0.1 --port={port} --innodb-buffer-pool-size=1G \
                 --innodb-log-file-size=256M --innodb-lock-wait-timeout=900"
            ),
            "ready for connections",
        ),
        Server::Postgres => (
            "postgres",
            format!("-D {data} -k {data} -h 127.0.0.1 -p {port} -B 1GB"),
            "ready to accept connections",
        ),
    };
    let mut command = Command::new("setpriv");
    command.args([format!("--reuid={user}"), format!("--regid={user}"), "--clear-groups".into()]);
    command.arg(program).args(options.split(' ')).current_dir("/");
    let log = cluster.log("production-db");
    let daemon = Daemon::start(command, &log);
    eventually("the database server accepts clients", || {
        let text = std::fs::read_to_string(&log).unwrap_or_default();
        if text.contains(ready) { Ok(()) } else { Err(text) }
    });
    daemon
}
