//! Reads slurm.conf, its companion files and their includes.
//!
//! Parse results are cached per process by file content: a reconfiguration or new term with
//! unchanged files only reads them, and simulated daemons share one parse. Files are read in the
//! same order on a hit and a miss.

use std::cell::RefCell;
use std::io;
use std::io::ErrorKind;
use std::path::Path;
use std::path::PathBuf;
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_conf::associations::{self, Associations, Parsed};
use flurm_conf::{
    BurstConf, CgroupConf, Conf, DbdConf, Diagnostic, FILE_BYTES_MAX, FlurmConf, GresConf,
    HelpersConf, JobContainerConf, Loader, MpiConf, OciConf, ResourcesConf, Topologies,
};
use flurm_rt::{Env, Fs};

/// Maximum files read per configuration, including includes.
const READS_MAX: usize = 2 * flurm_conf::FILES_MAX;
/// Cache capacity per file type.
const CACHED_MAX: usize = 4;

static CONFS: ParseCache<Conf> = ParseCache::new();
static ASSOCIATIONS: ParseCache<Parsed> = ParseCache::new();
static FLURM_CONFS: ParseCache<FlurmConf> = ParseCache::new();
static DBD_CONFS: ParseCache<DbdConf> = ParseCache::new();
static GRES_CONFS: ParseCache<GresConf> = ParseCache::new();
static CGROUP_CONFS: ParseCache<CgroupConf> = ParseCache::new();
static BURST_CONFS: ParseCache<BurstConf> = ParseCache::new();
static HELPERS_CONFS: ParseCache<HelpersConf> = ParseCache::new();
static RESOURCES_CONFS: ParseCache<ResourcesConf> = ParseCache::new();
static MPI_CONFS: ParseCache<MpiConf> = ParseCache::new();
static OCI_CONFS: ParseCache<OciConf> = ParseCache::new();
static TOPOLOGIES: ParseCache<Topologies> = ParseCache::new();

/// Why a configuration file cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum ConfError {
    #[error("{path}: {source}")]
    Open { path: PathBuf, source: io::Error },
    #[error("the configuration includes more than {READS_MAX} files")]
    TooManyFiles,
    #[error("{}", joined(.0))]
    Invalid(Vec<Diagnostic>),
}

/// A file's path and its text or read error.
type File = (String, Result<String, String>);

/// A parse result and its inputs.
struct CacheEntry<T> {
    /// In the order in which the parser asked for them.
    files: Vec<File>,
    /// The slurm.conf that the result depends on.
    basis: Option<Arc<Conf>>,
    value: Arc<T>,
}

/// Recent parse results, oldest first.
struct ParseCache<T> {
    parsed: Mutex<Vec<CacheEntry<T>>>,
}

/// Result of a cache lookup with the files read so far.
enum Next<T> {
    Whole(Arc<T>),
    Wants(String),
    Unknown,
}

impl<T> ParseCache<T> {
    const fn new() -> Self {
        Self { parsed: Mutex::new(Vec::new()) }
    }

    fn after(&self, files: &[File], basis: Option<&Arc<Conf>>) -> Next<T> {
        let parsed = self.parsed.lock();
        let same_basis = |one: &&CacheEntry<T>| match (&one.basis, basis) {
            (None, None) => true,
            (Some(known), Some(given)) => Arc::ptr_eq(known, given),
            (None, Some(_)) | (Some(_), None) => false,
        };
        let mut fitting = parsed.iter().rev().filter(same_basis);
        let Some(found) = fitting.find(|one| one.files.starts_with(files)) else {
            return Next::Unknown;
        };
        match found.files.get(files.len()) {
            None => Next::Whole(found.value.clone()),
            Some((path, _)) => Next::Wants(path.clone()),
        }
    }

    fn keep(&self, files: Vec<File>, basis: Option<&Arc<Conf>>, value: &Arc<T>) {
        let mut parsed = self.parsed.lock();
        if CACHED_MAX <= parsed.len() {
            parsed.remove(0);
        }
        parsed.push(CacheEntry { files, basis: basis.cloned(), value: value.clone() });
        assert!(parsed.len() <= CACHED_MAX, "the parse cache is bounded");
    }
}

/// Reads slurm.conf at `path`.
pub(crate) async fn read_conf<E: Env>(env: &E, path: &Path) -> Result<Arc<Conf>, ConfError> {
    let conf = read(env, path, None, &CONFS, flurm_conf::parse).await?;
    warn(&conf.warnings);
    Ok(conf)
}

/// Reads helpers.conf beside slurm.conf, if `NodeFeaturesPlugins` uses it.
pub(crate) async fn read_helpers_conf<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Conf,
) -> Result<Option<Arc<HelpersConf>>, ConfError> {
    if !HelpersConf::is_used(conf) {
        return Ok(None);
    }
    let path = conf_path.with_file_name("helpers.conf");
    let helpers = read(env, &path, None, &HELPERS_CONFS, HelpersConf::parse).await?;
    warn(&helpers.warnings);
    Ok(Some(helpers))
}

/// Reads resources.yaml beside slurm.conf, where there is one.
pub(crate) async fn read_resources<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Arc<Conf>,
) -> Result<Arc<ResourcesConf>, ConfError> {
    let path = conf_path.with_file_name("resources.yaml");
    if !exists(env, &path).await? {
        return Ok(Arc::default());
    }
    let parse = |load: Loader<'_>, root: &str| ResourcesConf::parse(load, root, conf);
    let resources = read(env, &path, Some(conf), &RESOURCES_CONFS, parse).await?;
    warn(&resources.warnings);
    Ok(resources)
}

/// Reads the keys of slurm.conf that name the daemons and the authentication.
pub(crate) async fn read_connection_conf<E: Env>(
    env: &E,
    path: &Path,
) -> Result<Arc<Conf>, ConfError> {
    read(env, path, None, &ParseCache::new(), flurm_conf::parse_connection).await
}

/// Reads flurm.conf beside slurm.conf, where there is one.
pub(crate) async fn read_flurm_conf<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Arc<Conf>,
) -> Result<Arc<FlurmConf>, ConfError> {
    let path = conf_path.with_file_name("flurm.conf");
    if !exists(env, &path).await? {
        if let Next::Whole(flurm) = FLURM_CONFS.after(&[], Some(conf)) {
            return Ok(flurm);
        }
        let flurm = Arc::new(FlurmConf::without_file(conf).map_err(ConfError::Invalid)?);
        FLURM_CONFS.keep(Vec::new(), Some(conf), &flurm);
        return Ok(flurm);
    }
    let parse = |load: Loader<'_>, root: &str| FlurmConf::parse(load, root, conf);
    let flurm = read(env, &path, Some(conf), &FLURM_CONFS, parse).await?;
    warn(&flurm.warnings);
    Ok(flurm)
}

/// Reads associations.conf beside slurm.conf, where there is one.
pub(crate) async fn read_associations<E: Env>(
    env: &E,
    conf_path: &Path,
) -> Result<Option<Associations>, ConfError> {
    let path = conf_path.with_file_name("associations.conf");
    let parsed = read_optional(env, &path, &ASSOCIATIONS, associations::parse).await?;
    let Some(parsed) = parsed else { return Ok(None) };
    warn(&parsed.warnings);
    Ok(Some(parsed.associations.clone()))
}

/// Reads slurmdbd.conf beside slurm.conf, where there is one.
pub(crate) async fn read_dbd_conf<E: Env>(
    env: &E,
    conf_path: &Path,
) -> Result<Arc<DbdConf>, ConfError> {
    let path = conf_path.with_file_name("slurmdbd.conf");
    if !exists(env, &path).await? {
        return Ok(Arc::default());
    }
    read_dbd_file(env, &path).await
}

/// Reads slurmdbd.conf at `path`.
pub(crate) async fn read_dbd_file<E: Env>(env: &E, path: &Path) -> Result<Arc<DbdConf>, ConfError> {
    let conf = read(env, path, None, &DBD_CONFS, DbdConf::parse).await?;
    warn(&conf.warnings);
    Ok(conf)
}

/// Reads gres.conf beside slurm.conf, where there is one.
pub(crate) async fn read_gres_conf<E: Env>(
    env: &E,
    conf_path: &Path,
) -> Result<Arc<GresConf>, ConfError> {
    let path = conf_path.with_file_name("gres.conf");
    Ok(read_optional(env, &path, &GRES_CONFS, GresConf::parse).await?.unwrap_or_default())
}

/// Reads cgroup.conf beside slurm.conf, where there is one.
pub(crate) async fn read_cgroup_conf<E: Env>(
    env: &E,
    conf_path: &Path,
) -> Result<Arc<CgroupConf>, ConfError> {
    let path = conf_path.with_file_name("cgroup.conf");
    Ok(read_optional(env, &path, &CGROUP_CONFS, CgroupConf::parse).await?.unwrap_or_default())
}

/// Reads mpi.conf beside slurm.conf, where there is one.
pub(crate) async fn read_mpi_conf<E: Env>(
    env: &E,
    conf_path: &Path,
) -> Result<Arc<MpiConf>, ConfError> {
    let path = conf_path.with_file_name("mpi.conf");
    Ok(read_optional(env, &path, &MPI_CONFS, MpiConf::parse).await?.unwrap_or_default())
}

/// Reads burst_buffer.conf beside slurm.conf, or burst_buffer_lua.conf, where there is one.
pub(crate) async fn read_burst_conf<E: Env>(
    env: &E,
    conf_path: &Path,
) -> Result<Arc<BurstConf>, ConfError> {
    for name in ["burst_buffer.conf", "burst_buffer_lua.conf"] {
        let path = conf_path.with_file_name(name);
        if let Some(conf) = read_optional(env, &path, &BURST_CONFS, BurstConf::parse).await? {
            return Ok(conf);
        }
    }
    Ok(Arc::default())
}

/// Reads oci.conf beside slurm.conf; without one there are no containers.
pub(crate) async fn read_oci_conf<E: Env>(
    env: &E,
    conf_path: &Path,
) -> Result<Option<Arc<OciConf>>, ConfError> {
    read_optional(env, &conf_path.with_file_name("oci.conf"), &OCI_CONFS, OciConf::parse).await
}

/// Reads a node's settings from job_container.conf beside slurm.conf.
pub(crate) async fn read_job_container_conf<E: Env>(
    env: &E,
    conf_path: &Path,
    node: &str,
) -> Result<Arc<JobContainerConf>, ConfError> {
    let path = conf_path.with_file_name("job_container.conf");
    let parse = |load: Loader<'_>, root: &str| JobContainerConf::parse(load, root, node);
    // Not cached, because the result depends on the node.
    read(env, &path, None, &ParseCache::new(), parse).await
}

/// Reads topology.yaml beside slurm.conf, or else topology.conf if `TopologyPlugin` uses it.
pub(crate) async fn read_topologies<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Arc<Conf>,
) -> Result<Arc<Topologies>, ConfError> {
    let yaml = conf_path.with_file_name("topology.yaml");
    let is_yaml = exists(env, &yaml).await?;
    if !is_yaml && !flurm_ctld::has_switches(conf) {
        return Topologies::without_file(conf).map(Arc::new).map_err(ConfError::Invalid);
    }
    let path = if is_yaml { yaml } else { conf_path.with_file_name("topology.conf") };
    let parse = |load: Loader<'_>, root: &str| match is_yaml {
        true => Topologies::parse_yaml(load, root, conf),
        false => Topologies::parse_conf(load, root, conf),
    };
    read(env, &path, Some(conf), &TOPOLOGIES, parse).await
}

/// Whether an optional file exists. Other open errors propagate, so that a permission or disk
/// problem cannot silently drop a site's limits.
async fn exists<E: Env>(env: &E, path: &Path) -> Result<bool, ConfError> {
    match env.fs().open(path, flurm_rt::OpenMode::Read).await {
        Ok(_) => Ok(true),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(ConfError::Open { path: path.to_path_buf(), source: error }),
    }
}

/// Like [`read`], for a file that need not exist.
async fn read_optional<E: Env, T>(
    env: &E,
    path: &Path,
    known: &ParseCache<T>,
    parse: impl Fn(Loader<'_>, &str) -> Result<T, Vec<Diagnostic>> + Send,
) -> Result<Option<Arc<T>>, ConfError> {
    if !exists(env, path).await? {
        return Ok(None);
    }
    read(env, path, None, known, parse).await.map(Some)
}

fn warn(warnings: &[Diagnostic]) {
    for warning in warnings {
        tracing::warn!("{warning}");
    }
}

/// Parsing is pure and asks for files by name, so files are read until it asks for no new one.
async fn read<E: Env, T>(
    env: &E,
    root: &Path,
    basis: Option<&Arc<Conf>>,
    known: &ParseCache<T>,
    parse: impl Fn(Loader<'_>, &str) -> Result<T, Vec<Diagnostic>> + Send,
) -> Result<Arc<T>, ConfError> {
    let mut files: Vec<File> = Vec::new();
    let root = root.to_string_lossy().into_owned();
    let mut wanted = root.clone();
    for _ in 0..READS_MAX {
        let bytes = env.fs().read(Path::new(&wanted), FILE_BYTES_MAX).await;
        let text =
            bytes.and_then(|bytes| flurm_conf::decode(&bytes)).map_err(|error| error.to_string());
        files.push((wanted, text));
        wanted = match known.after(&files, basis) {
            Next::Whole(value) => return Ok(value),
            Next::Wants(path) => path,
            Next::Unknown => match try_parse(&files, &root, &parse) {
                (_, Some(path)) => path,
                (parsed, None) => {
                    let value = Arc::new(parsed.map_err(ConfError::Invalid)?);
                    known.keep(files, basis, &value);
                    return Ok(value);
                }
            },
        };
    }
    Err(ConfError::TooManyFiles)
}

/// Parses from the files read so far; the second value is the first file that was missing.
fn try_parse<T>(
    files: &[File],
    root: &str,
    parse: &impl Fn(Loader<'_>, &str) -> Result<T, Vec<Diagnostic>>,
) -> (Result<T, Vec<Diagnostic>>, Option<String>) {
    let missing = RefCell::new(None);
    let load = |path: &str| match files.iter().find(|(name, _)| name == path) {
        Some((_, text)) => text.clone().map_err(io::Error::other),
        None => {
            missing.borrow_mut().get_or_insert_with(|| path.to_owned());
            Err(io::Error::other("not read yet"))
        }
    };
    let parsed = parse(&load, root);
    (parsed, missing.into_inner())
}

fn joined(diagnostics: &[Diagnostic]) -> String {
    let lines: Vec<String> = diagnostics.iter().map(Diagnostic::to_string).collect();
    lines.join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, text: &str) -> File {
        (path.to_owned(), Ok(text.to_owned()))
    }

    #[test]
    fn the_same_files_are_known_and_others_are_not() {
        let known: ParseCache<u8> = ParseCache::new();
        let (main, part) = (file("a", "Include b"), file("b", "x"));
        known.keep(vec![main.clone(), part.clone()], None, &Arc::new(1));
        let wants = known.after(std::slice::from_ref(&main), None);
        assert!(matches!(wants, Next::Wants(path) if path == "b"));
        assert!(matches!(known.after(&[main.clone(), part], None), Next::Whole(one) if *one == 1));
        assert!(matches!(known.after(&[main, file("b", "y")], None), Next::Unknown));
        assert!(matches!(known.after(&[file("a", "")], None), Next::Unknown));
    }

    #[test]
    fn only_the_newest_are_remembered() {
        let known: ParseCache<usize> = ParseCache::new();
        for number in 0..=CACHED_MAX {
            known.keep(vec![file("a", &number.to_string())], None, &Arc::new(number));
        }
        assert!(matches!(known.after(&[file("a", "0")], None), Next::Unknown));
        assert!(matches!(known.after(&[file("a", "1")], None), Next::Whole(one) if *one == 1));
    }
}
