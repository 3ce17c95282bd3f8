//! Runs Debian's Slurm clients with a minimal configuration.

#![expect(clippy::disallowed_types, reason = "real clients are real processes")]

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use flurm_base::BoxError;
use flurm_wire::messages::NodeAddrsAnswer;
use flurm_wire::{Message, Release};

use crate::cases::Answer;
use crate::munge::Sealer;
use crate::side;

/// Where Debian's packages of every release put Slurm's library.
const LIBRARY: &str = "/usr/lib/x86_64-linux-gnu/slurm-wlm/libslurmfull.so";
/// Name of the helper program that calls the library directly.
pub(crate) const ANSWERS: &str = "answers";
/// Client timeout, in seconds. Only detects hangs.
const CLIENT_MAX_S: &str = "180";

/// The clients of one release.
#[derive(Debug)]
pub(crate) struct Clients {
    release: Release,
    dir: PathBuf,
    sealer: Sealer,
}

impl Clients {
    /// Configures the clients of `release` to connect to `port`.
    #[expect(clippy::disallowed_methods, reason = "real clients read real files")]
    pub(crate) fn new(release: Release, port: u16) -> Self {
        let name = format!("flurm-decoders-{}-{release}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&dir).unwrap();
        let mut conf = format!(
            "ClusterName=judged\nSlurmctldHost=localhost(127.0.0.1)\nSlurmctldPort={port}\n\
             SlurmUser=root\nScronParameters=enable\nAuthType=auth/none\nCredType=cred/none\nMessageTimeout=20\n\
             SlurmdPort={port}\nNodeName=n[1-16] NodeAddr=127.0.0.1\nPartitionName=p Nodes=ALL Default=YES\n"
        );
        // Plugins that read parts of replies.
        conf.push_str("PriorityType=priority/multifactor\nTopologyPlugin=topology/tree\n");
        if release == Release::V22_05 {
            conf.push_str("SelectType=select/cons_tres\n");
        }
        std::fs::write(dir.join("slurm.conf"), &conf).unwrap();
        let subdir = dir.join("sealed");
        std::fs::create_dir_all(&subdir).unwrap();
        let socket = format!("AuthInfo=socket={}\n", Sealer::socket(&dir).display());
        let sealed = conf.replace("CredType=cred/none", "CredType=cred/munge") + &socket;
        std::fs::write(subdir.join("slurm.conf"), sealed).unwrap();
        conf.push_str("AccountingStorageType=accounting_storage/slurmdbd\n");
        conf.push_str("AccountingStorageHost=127.0.0.1\nAccountingStorageTRES=gres/gpu\n");
        conf.push_str(&format!("AccountingStoragePort={port}\n"));
        conf.push_str("GresTypes=gpu\nTrackWCKey=yes\n");
        let subdir = dir.join("accounting");
        std::fs::create_dir_all(&subdir).unwrap();
        std::fs::write(subdir.join("slurm.conf"), conf).unwrap();
        std::fs::write(dir.join("topology.conf"), "SwitchName=s0 Nodes=n[1-16]\n").unwrap();
        build_answers(&dir.join(ANSWERS));
        let sealer = Sealer::start(&dir);
        Self { release, dir, sealer }
    }

    /// Wraps node addresses in a munge credential; returns other replies unchanged.
    pub(crate) fn seal(&self, answer: Answer) -> Answer {
        let Answer::Sealed(addrs) = answer else { return answer };
        let net_cred = Some(self.sealer.seal(&addrs.signed_bytes(self.release)));
        Answer::Controller(Message::ResponseNodeAliasAddrs(NodeAddrsAnswer { net_cred }))
    }

    /// Runs a client with the configuration in subdirectory `part`, and returns its output. With
    /// `fails`, a nonzero exit is accepted.
    pub(crate) fn run(&self, part: &str, words: &[&str], fails: bool) -> Result<String, BoxError> {
        let mut line: Vec<String> = ["timeout", CLIENT_MAX_S].map(str::to_owned).to_vec();
        if let Some(root) = side::root(self.release) {
            let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ci/side-root");
            line.extend([script.display().to_string(), "--run".to_owned()]);
            line.push(root.display().to_string());
        }
        if words[0] == ANSWERS {
            // Preload, because glibc also defines `error`.
            line.extend(["env".to_owned(), format!("LD_PRELOAD={LIBRARY}")]);
            line.push(self.dir.join(ANSWERS).display().to_string());
        } else {
            line.push(words[0].to_owned());
        }
        line.extend(words[1..].iter().map(|word| (*word).to_owned()));
        let output = Command::new(&line[0])
            .args(&line[1..])
            .env_clear()
            .env("PATH", "/usr/sbin:/usr/bin:/sbin:/bin")
            .env("SLURM_CONF", self.dir.join(part).join("slurm.conf"))
            .env("TZ", "UTC")
            .env("LC_ALL", "C")
            .stdin(Stdio::null())
            .current_dir("/")
            .output()
            .map_err(|error| format!("{}: {error}", line[0]))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        // A signal or timeout is never an expected failure.
        let complained = fails && matches!(output.status.code(), Some(0..100));
        if !output.status.success() && !complained {
            let status = output.status;
            return Err(
                format!("{status}: {}{}", text(&output.stdout), text(&output.stderr)).into()
            );
        }
        // Some clients print the host name, and some write only to stderr.
        let host = hostname();
        let message = if output.stdout.is_empty() { &output.stderr } else { &output.stdout };
        Ok(text(message).replace(&format!(" {host} "), " HOST "))
    }
}

fn build_answers(program: &Path) {
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/decoders/answers.c");
    let built = Command::new("cc")
        .args(["-O1", "-Wall", "-Wextra", "-Werror", "-o"])
        .arg(program)
        .arg(source)
        .arg("-ldl")
        .status();
    assert!(built.is_ok_and(|status| status.success()), "answers.c is not built");
}

/// The short host name.
#[expect(clippy::disallowed_methods, reason = "the kernel tells it in a file")]
fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim().split('.').next().unwrap_or_default().to_owned()
}

impl Drop for Clients {
    fn drop(&mut self) {
        self.sealer.stop();
        // Cleanup is best effort.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}
