//! Slurm's paths for the cgroups of a job: `system.slice/slurmstepd.scope/JOB/step_STEP` in v2, and
//! `slurm/uid_UID/job_ID/step_STEP` in v1.
//!
//! They name neither the cluster, the node nor the attempt. So an attempt claims them by creating them,
//! and records the claim in an extended attribute of an empty cgroup beside its own. The claim lasts as
//! long as the cgroups, and every process finds it by the container's name.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_base::slurm::{EXTERN_STEP, INTERACTIVE_STEP};
use flurm_base::sync::Mutex;
use flurm_rt::{JobCgroup, JobCgroups, Pending};
use rustix::fs::XattrFlags;

use super::layout::{self, Layout, UNIFIED};
use super::mounts::Mounts;
use super::{CgroupSettings, controllers, make, make_all, make_new, scope};
use crate::disk::blocking;

const SCOPE: &str = "slurmstepd.scope";
const ATTRIBUTE: &str = "trusted.flurm.claim";
/// Prefixes of the lines of [`ATTRIBUTE`]: the name of the job's cgroups, and their parents.
const NAME: &str = "name=";
const PARENT: &str = "parent.";
/// A line of it with [`JobCgroup::accounts`].
const ACCOUNTS: &str = "accounts";
const CLAIM_BYTES_MAX: usize = 8 << 10;

/// Orders this process's claims and its opening of containers.
pub(crate) static CLAIMS: Mutex<()> = Mutex::new(());

/// The cgroups that an attempt has claimed.
pub(crate) struct Claim {
    pub(crate) layout: Layout,
    job: String,
    /// [`JobCgroup::accounts`].
    accounts: bool,
}

impl Claim {
    /// Returns the claim of the container `name` or of its parent.
    ///
    /// # Errors
    /// It exists and cannot be read. Its processes would then be missed.
    pub(crate) fn of(own: &Layout, name: &str) -> io::Result<Option<Self>> {
        use rustix::io::Errno;
        let mut bytes = [0; CLAIM_BYTES_MAX];
        let length = match rustix::fs::getxattr(marker(own, name), ATTRIBUTE, &mut bytes[..]) {
            Err(Errno::NOENT | Errno::NODATA | Errno::NOTSUP) => return Ok(None),
            length => length?,
        };
        let text = String::from_utf8_lossy(&bytes[..length]);
        let job = text.lines().find_map(|line| line.strip_prefix(NAME));
        let (layout, job) =
            Layout::decode(&text, PARENT).zip(job).ok_or(io::ErrorKind::InvalidData)?;
        let accounts = text.lines().any(|line| line == ACCOUNTS);
        Ok(Some(Self { layout, job: job.to_owned(), accounts }))
    }

    /// Creates a container's cgroups, and returns their name in [`Self::layout`].
    pub(crate) fn open(&self, name: &str) -> io::Result<String> {
        let Some((_, part)) = name.split_once('/') else { return Ok(self.job.clone()) };
        let step = part.trim_start_matches("step").replace(&EXTERN_STEP.to_string(), "extern");
        let step = step.replace(&INTERACTIVE_STEP.to_string(), "interactive");
        let name = format!("{}/step_{step}", self.job);
        if let Some(parent) = self.layout.v1("memory").filter(|_| self.accounts) {
            layout::create_group(parent, &name)?;
        }
        self.layout.open(&name).map(|()| name)
    }

    /// Creates the job's cgroup in every hierarchy, or in none.
    fn create(&self) -> io::Result<()> {
        let mut made = Vec::new();
        let result = self.layout.parents().try_for_each(|(key, parent)| {
            make_all(parent)?;
            make_new(&parent.join(&self.job))?;
            made.push(parent.join(&self.job));
            match key {
                "cpuset" => controllers::inherit_cpuset(&parent.join(&self.job)),
                _ => Ok(()),
            }
        });
        if result.is_err() {
            made.iter().for_each(|group| drop(fs::remove_dir(group)));
        }
        result
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        let remove = |(_, parent): (&str, &Path)| {
            let removed = super::remove(&parent.join(&self.job));
            // The user's cgroup goes with the last job.
            let is_own = |dir: &&Path| {
                let last = dir.file_name().unwrap_or_default().to_string_lossy();
                last == name || last.starts_with("uid_")
            };
            parent.ancestors().take_while(is_own).for_each(|dir| drop(fs::remove_dir(dir)));
            removed
        };
        let results: Vec<_> = self.layout.parents().map(remove).collect();
        results.into_iter().collect()
    }
}

fn marker(own: &Layout, name: &str) -> PathBuf {
    own.tracker.join(format!("{}.claim", layout::outer(name).unwrap_or(name)))
}

/// The node daemon's means to make claims.
#[derive(Clone, Debug)]
pub(crate) struct SlurmPaths {
    pub(super) own: Arc<Layout>,
    /// Has the claims that were made under `IgnoreSystemd`.
    pub(super) earlier: Option<Arc<Layout>>,
    pub(super) mounts: Arc<Mounts>,
    pub(super) settings: CgroupSettings,
    pub(super) has_systemd: bool,
}

impl SlurmPaths {
    /// Returns the parent of the jobs' v2 cgroups, given FLURM's own.
    fn scope(&self, own: &Path) -> io::Result<PathBuf> {
        let base = own.parent().unwrap_or(own);
        let slice = self.settings.slice.as_deref();
        let dir = match self.has_systemd {
            true => base.with_file_name(SCOPE),
            false => base.join(slice.unwrap_or("system.slice")).join(SCOPE),
        };
        if !self.has_systemd {
            make_all(&dir)?;
            layout::enable_above(base, &dir);
        } else if !dir.join(super::LEAF).is_dir() {
            scope::find_or_start(SCOPE, slice)?;
            super::evacuate(&dir)?;
        }
        Ok(dir)
    }

    /// Returns the parents of a job's cgroups by hierarchy.
    fn parents(&self, job: &JobCgroup) -> io::Result<Vec<(String, PathBuf)>> {
        let mut parents = Vec::new();
        for key in ["freezer", "cpuacct", "devices", "memory", "cpuset"] {
            let Some(mount) = self.mounts.v1(key) else { continue };
            let own = self.own.v1(key).and_then(Path::parent);
            let base = own.filter(|_| !self.has_systemd).unwrap_or(&mount.point);
            // On a hybrid host, FLURM itself needs neither of these. Tools that read v1 do.
            let is_read = key == "cpuacct" && job.accounts
                || key == "devices" && self.settings.constraints.devices;
            if own.is_some() || is_read {
                parents.push((key.to_owned(), base.join(format!("slurm/uid_{}", job.uid))));
            }
        }
        if let Some(own) = self.own.v2() {
            parents.push((UNIFIED.to_owned(), self.scope(own)?));
        }
        Ok(parents)
    }

    fn claim(&self, name: &str, job: &JobCgroup) -> io::Result<()> {
        let parents = self.parents(job)?;
        let _ordered = CLAIMS.lock();
        if self.own.tracker.join(name).is_dir() || Claim::of(&self.own, name)?.is_some() {
            return Ok(());
        }
        let sluid = job.sluid.clone().filter(|_| parents.iter().all(|(key, _)| key == UNIFIED));
        let below = |level: Option<&str>| {
            let parents = parents.iter().map(|(key, parent)| {
                (key.clone(), level.map_or_else(|| parent.clone(), |level| parent.join(level)))
            });
            let layout = Layout::new(parents.collect()).ok_or(io::ErrorKind::Unsupported)?;
            let own = sluid.clone().unwrap_or_else(|| format!("job_{}", job.job));
            let claim = Claim { layout, job: own, accounts: job.accounts };
            claim.create().map(|()| claim)
        };
        // Another node daemon of this machine may have the same job ID.
        let claim = below(None).or_else(|_| below(Some(name)))?;
        if let (Some((_, scope)), Some(parent)) = (parents.last(), claim.layout.v2()) {
            layout::enable_above(scope, &parent.join(&claim.job));
        }
        let (marker, text) = (marker(&self.own, name), claim.layout.encode(PARENT));
        let text =
            format!("{text}{NAME}{}\n{}", claim.job, if job.accounts { ACCOUNTS } else { "" });
        let recorded = make(&marker).and_then(|()| {
            Ok(rustix::fs::setxattr(&marker, ATTRIBUTE, text.as_bytes(), XattrFlags::empty())?)
        });
        if recorded.is_err() {
            let _ = (fs::remove_dir(marker), claim.remove(name));
        }
        recorded
    }
}

/// The record goes first: one without its cgroups could lead to those of a later attempt.
fn release_claim(own: &Layout, name: &str) -> io::Result<()> {
    let _ordered = CLAIMS.lock();
    let Some(claim) = Claim::of(own, name)? else { return Ok(()) };
    if !super::pids(&claim.layout.tracker.join(&claim.job))?.is_empty() {
        return Err(io::ErrorKind::ResourceBusy.into());
    }
    fs::remove_dir(marker(own, name))?;
    claim.remove(name)
}

impl JobCgroups for SlurmPaths {
    fn place(&self, name: &str, job: JobCgroup) -> Pending<io::Result<()>> {
        let (paths, name) = (self.clone(), name.to_owned());
        Box::pin(blocking(move || paths.claim(&name, &job)))
    }

    fn release(&self, name: &str) -> Pending<io::Result<()>> {
        let mut layouts = [&self.own].into_iter().chain(&self.earlier);
        let Some(own) = layouts.find(|own| marker(own, name).is_dir()).cloned() else {
            return Box::pin(async { Ok(()) });
        };
        let name = name.to_owned();
        Box::pin(blocking(move || release_claim(&own, &name)))
    }
}
