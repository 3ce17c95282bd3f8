//! The corpus file: an xz stream of [`Site`]s in Slurm's own encoding.

use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

use flurm_base::Time;
use flurm_wire::records::{Identity, JobInfo};
use flurm_wire::{Mem, Message, Reader, Release, Wire, Writer};

use crate::Fallible;

/// The release that was recorded.
pub(crate) const RELEASE: Release = Release::V26_05;
/// The time of everything in the corpus.
pub(crate) const NOW: Time = Time::from_secs(1_800_000_000);
/// The job ID of every drawn job. The background jobs have lower ones.
pub(crate) const JOB_ID: u32 = 1_000;

/// A cluster and the jobs that ran on it, one at a time.
#[derive(Clone, Debug, PartialEq, Wire)]
pub(crate) struct Site {
    pub(crate) slurm_conf: String,
    pub(crate) gres_conf: String,
    /// The kernel's CPU IDs on each node, by socket, core and thread.
    pub(crate) cpu_ids: Vec<Vec<u32>>,
    /// The jobs that keep the cluster partly busy during all cases.
    pub(crate) background: Case,
    pub(crate) cases: Vec<Case>,
}

/// One job with its steps.
#[derive(Clone, Debug, PartialEq, Wire)]
pub(crate) struct Case {
    /// The name under which `ci/differential` draws it.
    pub(crate) id: String,
    /// Its command lines, for reports.
    pub(crate) commands: String,
    pub(crate) user: Identity,
    pub(crate) exchanges: Vec<Exchange>,
}

/// A request to slurmctld or slurmd, and its effects.
#[derive(Clone, Debug, PartialEq, Wire)]
pub(crate) struct Exchange {
    pub(crate) request: Body,
    pub(crate) reply: Body,
    /// The records of the jobs that a submission created, once they ran or were left pending.
    pub(crate) jobs: Vec<JobInfo>,
    /// The processes that a launch request started.
    pub(crate) processes: Vec<Process>,
}

/// An encoded message.
#[derive(Clone, Debug, PartialEq, Wire)]
pub(crate) struct Body {
    msg_type: u16,
    bytes: Mem,
}

impl Body {
    pub(crate) fn of(message: &Message) -> Self {
        Self { msg_type: message.msg_type(), bytes: Mem(message.to_bytes(RELEASE)) }
    }

    pub(crate) fn message(&self) -> Message {
        Message::decode(self.msg_type, RELEASE, &self.bytes.0).expect("an encoded message decodes")
    }
}

/// A batch script or task.
#[derive(Clone, Debug, PartialEq, Wire)]
pub(crate) struct Process {
    pub(crate) node: String,
    pub(crate) local_id: u32,
    /// Its variables, as [`crate::variables::changes`] to those of the previous process. The first
    /// process follows the launch request.
    pub(crate) changes: String,
    /// Its CPU affinity, as a list of ranges.
    pub(crate) cpus: String,
}

pub(crate) fn read(path: &Path) -> Fallible<Vec<Site>> {
    let output = Command::new("xz").arg("-dc").arg(path).stderr(Stdio::inherit()).output();
    let output = output.map_err(|error| format!("could not run xz: {error}"))?;
    if !output.status.success() {
        return Err(format!("could not decompress {}", path.display()).into());
    }
    let mut reader = Reader::new(RELEASE, &output.stdout);
    let mut sites = Vec::new();
    while reader.left() > 0 {
        sites.push(Site::decode(&mut Reader::new(RELEASE, reader.block()?))?);
    }
    Ok(sites)
}

pub(crate) fn write(path: &Path, sites: &[Site]) -> Fallible<()> {
    let mut all = Writer::new(RELEASE);
    for site in sites {
        let mut one = Writer::new(RELEASE);
        site.encode(&mut one);
        all.block(one.bytes());
    }
    let mut xz = Command::new("xz");
    xz.arg("--lzma2=preset=8,nice=273,pb=0").stdin(Stdio::piped()).stdout(File::create(path)?);
    let mut xz = xz.spawn().map_err(|error| format!("could not run xz: {error}"))?;
    xz.stdin.take().expect("stdin is a pipe").write_all(all.bytes())?;
    match xz.wait()?.success() {
        true => Ok(()),
        false => Err(format!("could not compress {}", path.display()).into()),
    }
}
