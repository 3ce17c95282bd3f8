//! Runs one release's libslurmfull to unpack and repack bodies.

#![expect(clippy::disallowed_types, reason = "the library runs in a process of its own")]

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use flurm_wire::Release;

use crate::side;

/// Where Debian's packages of every release put it.
const LIBRARY: &str = "/usr/lib/x86_64-linux-gnu/slurm-wlm/libslurmfull.so";
/// Timeout for one batch, in seconds. Only detects hangs.
const RUN_MAX_S: &str = "900";
/// The kinds of plugins that programs load and `slurm_init` does not; not every release has each.
const PLUGINS: [&str; 6] = [
    "select_g_init",
    "switch_g_init",
    "slurm_topo_init",
    "topology_g_init",
    "jobacct_gather_init",
    "gres_init",
];
/// Size of a result's header.
const ANSWER_BYTES: usize = 12;

/// A body to be read and written.
#[derive(Clone, Debug)]
pub(crate) struct Question {
    pub(crate) accounting: bool,
    pub(crate) msg_type: u16,
    /// The release to unpack as.
    pub(crate) from: Release,
    /// The release to pack as.
    pub(crate) to: Release,
    /// The body.
    pub(crate) body: Vec<u8>,
}

/// Result of repacking a body.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Answer {
    /// Bytes left unread; `None` if unpacking failed.
    pub(crate) left: Option<u32>,
    /// The repacked body; `None` if packing failed or crashed.
    pub(crate) written: Option<Vec<u8>>,
}

impl Answer {
    /// Whether it read all there was.
    pub(crate) fn is_read(&self) -> bool {
        self.left == Some(0)
    }
}

/// The library of a packaged release.
#[derive(Debug)]
pub(crate) struct Library {
    release: Release,
    dir: PathBuf,
}

impl Library {
    /// Configures the library of `release` and builds its driver program.
    #[expect(clippy::disallowed_methods, reason = "the library wants a configuration in a file")]
    pub(crate) fn new(release: Release) -> Self {
        let name = format!("flurm-library-{}-{release}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        std::fs::create_dir_all(&dir).unwrap();
        let mut conf = String::from(
            "ClusterName=judged\nSlurmctldHost=localhost(127.0.0.1)\nSlurmUser=root\n\
             AuthType=auth/none\nCredType=cred/none\nGresTypes=gpu\n\
             NodeName=n[1-16] NodeAddr=127.0.0.1\nPartitionName=p Nodes=ALL Default=YES\n",
        );
        conf.push_str("TopologyPlugin=topology/tree\nJobAcctGatherType=jobacct_gather/linux\n");
        if release == Release::V22_05 {
            conf.push_str("SelectType=select/cons_tres\n");
        }
        std::fs::write(dir.join("topology.conf"), "SwitchName=s0 Nodes=n[1-16]\n").unwrap();
        std::fs::write(dir.join("slurm.conf"), conf).unwrap();
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/library/repack.c");
        let built = Command::new("cc")
            .args(["-O1", "-Wall", "-Wextra", "-Werror", "-o"])
            .arg(dir.join("repack"))
            .arg(source)
            .arg("-ldl")
            .status();
        assert!(built.is_ok_and(|status| status.success()), "repack.c is not built");
        Self { release, dir }
    }

    /// Repacks each body.
    #[expect(clippy::disallowed_methods, reason = "questions are handed over in a file")]
    pub(crate) fn ask(&self, questions: &[Question]) -> Vec<Answer> {
        let file = self.dir.join("questions");
        std::fs::write(&file, questions.iter().flat_map(bytes_of).collect::<Vec<u8>>()).unwrap();
        let mut line: Vec<String> = ["timeout", RUN_MAX_S].map(str::to_owned).to_vec();
        if let Some(root) = side::root(self.release) {
            let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ci/side-root");
            line.extend([script.display().to_string(), "--run".to_owned()]);
            line.push(root.display().to_string());
        }
        // Preload, because glibc also defines `error`.
        line.extend(["env".to_owned(), format!("LD_PRELOAD={LIBRARY}")]);
        line.push(self.dir.join("repack").display().to_string());
        line.push(LIBRARY.to_owned());
        line.extend(PLUGINS.map(str::to_owned));
        let output = Command::new(&line[0])
            .args(&line[1..])
            .env("SLURM_CONF", self.dir.join("slurm.conf"))
            .stdin(Stdio::from(File::open(file).unwrap()))
            .current_dir("/")
            .output()
            .unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{}: {}: {message}", self.release, output.status);
        answers_in(&output.stdout, questions.len())
    }
}

impl Drop for Library {
    fn drop(&mut self) {
        // Cleanup is best effort.
        let _ = std::fs::remove_dir_all(&self.dir);
    }
}

fn bytes_of(question: &Question) -> Vec<u8> {
    let mut body = question.body.clone();
    if question.accounting {
        body.splice(0..0, question.msg_type.to_be_bytes());
    }
    let mut bytes = vec![u8::from(question.accounting), 0];
    for number in [question.msg_type, question.from.version(), question.to.version()] {
        bytes.extend(number.to_ne_bytes());
    }
    bytes.extend(u32::try_from(body.len()).unwrap().to_ne_bytes());
    bytes.extend(body);
    bytes
}

fn answers_in(mut bytes: &[u8], count: usize) -> Vec<Answer> {
    let mut answers = Vec::new();
    while let Some((head, rest)) = bytes.split_first_chunk::<ANSWER_BYTES>() {
        let number = |at: usize| u32::from_ne_bytes(head[at..at + 4].try_into().unwrap());
        let (left, length) = (number(4), number(8) as usize);
        let (body, rest) = rest.split_at(length);
        bytes = rest;
        let (is_read, is_written) = (head[0] == 1, head[1] == 1);
        let left = is_read.then_some(left);
        answers.push(Answer { left, written: is_written.then(|| body.to_vec()) });
    }
    assert_eq!(answers.len(), count, "as many answers as questions");
    answers
}
