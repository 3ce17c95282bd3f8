//! A daemon's description of its configuration files.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use flurm_base::sync::Mutex;
use flurm_base::{Span, fnv1a};
use flurm_conf::{Conf, FILE_BYTES_MAX, words};
use flurm_rt::{Clock, Env, Fs};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::admin::Build;
use crate::setup::Files;
use crate::{Role, Setup, configless};

/// The files beside slurm.conf that a report depends on.
const SIDE_FILES: [&str; 8] = [
    "flurm.conf",
    "helpers.conf",
    "resources.yaml",
    "associations.conf",
    "topology.conf",
    "topology.yaml",
    "burst_buffer.conf",
    "burst_buffer_lua.conf",
];
/// How long a report is reused. Only the includes of [`SIDE_FILES`] can change unnoticed meanwhile.
const REUSE_MAX: Span = Span::secs(600);
/// How long a report of invalid files is reused; their includes are unknown.
const INVALID_REUSE_MAX: Span = Span::secs(2);
/// Number of edited keys that a report names.
const EDITED_MAX: usize = 32;

/// A checksum of the value of each key that slurm.conf sets.
pub(super) type Checksums = BTreeMap<String, u32>;

/// The reply to [`Request::Files`](crate::admin::Request::Files). It contains no value of a key,
/// except for the cluster's name.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FilesReport {
    /// The `ClusterName` that the daemon has loaded.
    pub cluster_name: String,
    /// slurm.conf as the daemon has loaded it.
    pub(super) loaded: Checksums,
    /// slurm.conf on disk; `None` if a file is invalid.
    pub(super) on_disk: Option<Checksums>,
    /// The keys of slurm.conf and flurm.conf that differ between the two.
    pub(super) edited: Vec<String>,
    /// Whether the files are a configless node's copy of the controllers'.
    pub(super) is_copy: bool,
    /// `DebugFlags=NO_CONF_HASH`.
    pub(super) exempts_nodes: bool,
    /// A controller's digest of the replicated part of the files on disk.
    pub(super) digest: Option<u64>,
    /// That of the configuration in force.
    pub(crate) digest_in_force: Option<u64>,
    /// The executable, on which such digests depend.
    pub(crate) build: Build,
}

/// The last report. Any user may ask for one, and parsing is costly and logs warnings.
#[derive(Clone, Default)]
pub(crate) struct ReportCache(Arc<Mutex<Option<Arc<Cached>>>>);

struct Cached {
    loaded: Weak<Files>,
    /// slurm.conf and its includes.
    paths: Vec<String>,
    contents: [u8; 32],
    /// In monotonic time.
    expires: Span,
    report: FilesReport,
}

/// Describes the files of the daemon that `setup` belongs to. `dynamic` names the node that a
/// `flurmd -Z` has added to its own slurm.conf, and that is left out.
pub(crate) async fn of_daemon<E: Env>(setup: &Setup<E>, dynamic: Option<&str>) -> FilesReport {
    let (loaded, now) = (setup.files(), setup.env().clock().monotonic());
    let last = setup.report_cache().0.lock().clone();
    let last = last.filter(|last| last.loaded.ptr_eq(&Arc::downgrade(&loaded)));
    let mut paths = last.as_ref().map_or(&loaded.conf.files, |last| &last.paths).clone();
    // Read before the files are parsed, so that an edit in between is seen by the next request.
    let contents = contents(setup, &paths).await;
    if let Some(last) = last.filter(|last| last.contents == contents && now < last.expires) {
        return last.report.clone();
    }
    let flags = loaded.conf.number("DebugFlags").unwrap_or(0);
    let mut report = FilesReport {
        cluster_name: loaded.conf.cluster_name.clone(),
        loaded: checksums(&loaded.conf, dynamic),
        is_copy: configless::cache::directory(&loaded.conf).is_some(),
        exempts_nodes: flags & words::NO_CONF_HASH != 0,
        ..FilesReport::default()
    };
    let mut expires = now + INVALID_REUSE_MAX;
    if let Some((read, digest)) = read(setup).await {
        let edits = loaded.changes_in(&read).into_iter();
        report.edited = edits.take(EDITED_MAX).map(|field| field.key).collect();
        (report.on_disk, report.digest) = (Some(checksums(&read.conf, dynamic)), digest);
        (paths, expires) = (read.conf.files.clone(), now + REUSE_MAX);
    }
    let cached = Cached {
        loaded: Arc::downgrade(&loaded),
        paths,
        contents,
        expires,
        report: report.clone(),
    };
    *setup.report_cache().0.lock() = Some(Arc::new(cached));
    report
}

/// Returns the files on disk and, on a controller, their digest; `None` if they are invalid.
async fn read<E: Env>(setup: &Setup<E>) -> Option<(Files, Option<u64>)> {
    let files = setup.read_without_effects().await.ok()?;
    let digest = match setup.role() {
        Role::Controller => Some(setup.cluster_config(&files).await.ok()?.settings.files.digest),
        Role::Node => None,
    };
    Some((files, digest))
}

async fn contents<E: Env>(setup: &Setup<E>, paths: &[String]) -> [u8; 32] {
    let mut all: Vec<PathBuf> = paths.iter().map(|path| Path::new(path).to_owned()).collect();
    all.extend(SIDE_FILES.map(|name| setup.conf_path().with_file_name(name)));
    let mut hash = Sha256::new();
    for path in all {
        let bytes = setup.env().fs().read(&path, FILE_BYTES_MAX).await.ok();
        hash.update(bytes.as_ref().map_or(u64::MAX, |bytes| bytes.len() as u64).to_le_bytes());
        hash.update(bytes.unwrap_or_default());
    }
    hash.finalize().into()
}

/// Daemons of different releases compare these, so defaults are left out.
fn checksums(conf: &Conf, dynamic: Option<&str>) -> Checksums {
    let set = conf.settings.iter().filter(|(_, setting)| setting.set);
    let mut all: Checksums = set.map(|(key, it)| (key.clone(), fnv1a(it.text.bytes()))).collect();
    let controllers = conf.controllers.iter().map(|it| format!("{} {}\n", it.name, it.addr));
    all.insert("SlurmctldHost".to_owned(), fnv1a(controllers.flat_map(String::into_bytes)));
    let nodes = conf.nodes.iter().filter(|it| dynamic != Some(it.name.as_str())).map(|it| {
        let size = (it.cpus, it.sockets, it.threads_per_core, it.real_memory_mib);
        let gres = it.gres.as_deref().unwrap_or_default();
        format!("{} {} {} {} {size:?} {gres}\n", it.name, it.hostname, it.addr, it.port)
    });
    all.insert("NodeName".to_owned(), fnv1a(nodes.flat_map(String::into_bytes)));
    all
}
