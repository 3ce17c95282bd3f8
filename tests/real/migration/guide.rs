//! Runs the `sh` blocks of the migration guides on a test cluster.
//!
//! `systemctl` acts on the cluster's daemons, system paths become the cluster's, and a comment
//! `wait for "TEXT"` repeats its line until that is printed.

use std::cell::RefCell;
use std::net::TcpStream;
use std::process::Command;

use flurm_tests::accounting::DBD;
use flurm_tests::client::repository;
use flurm_tests::cluster::{Daemons, binary};
use flurm_tests::process::Daemon;
use flurm_tests::{Client, Cluster, Release, eventually, ports};

/// A site that runs Slurm of one release.
pub(super) struct Site {
    pub(super) cluster: Cluster,
    release: Release,
    /// The port on which slurmdbd is fenced.
    spare: ports::Held,
    flurmdbd: RefCell<Option<Daemon>>,
}

impl Drop for Site {
    fn drop(&mut self) {
        if let Some(daemon) = self.flurmdbd.take() {
            daemon.signal("KILL");
            daemon.wait_gone();
        }
    }
}

/// The `sh` blocks below a heading of a guide.
pub(super) fn blocks(page: &str, heading: &str) -> Vec<String> {
    let guide = std::fs::read_to_string(repository().join("docs/guide").join(page)).unwrap();
    let section = guide.split("\n## ").find(|section| section.lines().next() == Some(heading));
    let blocks = section.unwrap_or_else(|| panic!("{page} has no {heading}")).split("```sh\n");
    blocks.skip(1).map(|rest| rest.split("```").next().unwrap().to_owned()).collect()
}

impl Site {
    pub(super) fn new(cluster: Cluster, release: Release) -> Self {
        Self { cluster, release, spare: ports::hold(ports::STORAGE, 1), flurmdbd: None.into() }
    }

    /// A root client of the site's release.
    pub(super) fn root(&self) -> Client {
        self.cluster.client().release(self.release)
    }

    /// A root client outside any side root, with FLURM's programs and the site's clients on its path.
    pub(super) fn host(&self) -> Client {
        let launchers = self.release.root().map(|root| format!("{}/host/bin:", root.display()));
        let (own, clients) = (binary("flurm"), launchers.unwrap_or_default());
        let path = format!("{}:{clients}/usr/bin", own.parent().unwrap().display());
        self.cluster.client().release(Release::V22_05).with("PATH", &path)
    }

    /// Runs all blocks of a section, and returns their output.
    #[track_caller]
    pub(super) fn follow(&self, page: &str, heading: &str) -> String {
        blocks(page, heading).iter().map(|block| self.run(block, "n1")).collect()
    }

    /// Runs a block for `node`, and returns its output.
    #[track_caller]
    pub(super) fn run(&self, block: &str, node: &str) -> String {
        let dir = self.cluster.folder.display().to_string();
        let block = block.replace("n1", node).replace("16819", &self.spare.first.to_string());
        let block = block.replace("/etc/slurm", &dir);
        let block = block.replace("/var/lib/flurm", &format!("{dir}/state"));
        let lines = block.lines().map(str::trim).filter(|line| !line.is_empty());
        lines.map(|line| self.run_line(line, node)).collect()
    }

    #[track_caller]
    fn run_line(&self, line: &str, node: &str) -> String {
        println!("$ {line}");
        let (command, comment) = line.split_once("  # ").unwrap_or((line, ""));
        if command.starts_with("systemctl") {
            command.split("&&").for_each(|call| self.systemctl(call, node));
            return String::new();
        }
        let client = if command.starts_with("flurm") { self.host() } else { self.root() };
        let client = client.with("STATE", self.cluster.folder.join("state").to_str().unwrap());
        let client = client.with("HOME", self.cluster.folder.to_str().unwrap());
        let run = || client.run("bash", &["-eo", "pipefail", "-c", command]);
        let Some(wanted) = comment.strip_prefix("wait for ").map(|it| it.trim_matches('"')) else {
            return run().ok();
        };
        eventually(line, || {
            let ran = run();
            let mut words = ran.out.split(|one: char| !one.is_alphanumeric());
            if ran.status == 0 && words.any(|word| word == wanted) { Ok(ran.out) } else { Err(ran) }
        })
    }

    fn systemctl(&self, call: &str, node: &str) {
        let words: Vec<&str> = call.split_whitespace().filter(|word| *word != "--now").collect();
        let ["systemctl", verb, unit] = words[..] else { panic!("unexpected: {call}") };
        let kind =
            if unit.starts_with('f') { Daemons::Flurm } else { Daemons::Slurm(self.release) };
        let names = match unit {
            "flurmctld" => self.cluster.controller_names(),
            "slurmctld" => vec!["c1".to_owned()],
            "slurmd" | "flurmd" => vec![node.to_owned()],
            "slurmdbd" => vec![DBD.to_owned()],
            "flurmdbd" if verb == "enable" => return self.start_flurmdbd(),
            _ => panic!("unexpected: {call}"),
        };
        for name in &names {
            match verb {
                "stop" | "mask" | "disable" => self.cluster.stop(name),
                "start" if name == DBD => self.cluster.start_daemon(name),
                "start" | "enable" | "restart" => self.cluster.switch(name, kind),
                _ => assert_eq!(verb, "unmask"),
            }
        }
    }

    fn start_flurmdbd(&self) {
        let mut command = Command::new(binary("flurmdbd"));
        command.args(["-D", "-f"]).arg(self.cluster.slurmdbd_conf(DBD));
        self.flurmdbd.replace(Some(Daemon::start(command, &self.cluster.log("flurmdbd"))));
        let address = ("127.0.0.1", self.cluster.accounting_port());
        eventually("flurmdbd listens", || TcpStream::connect(address));
    }
}
