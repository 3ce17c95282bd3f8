//! Private directories (`NamespaceType=namespace/tmpfs`): a mount namespace that is created after
//! an attempt's prolog and removed before its epilog.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_base::{AttemptId, JobId, Span};
use flurm_conf::JobContainerConf;
use flurm_node::namespace::{self, HOLDER, JobNamespace};
use flurm_node::programs::JobFacts;
use flurm_rt::{AsyncRuntime, Child, Clock, Env, ExitStatus, Fs, MountNamespace, Proc, Spawn};

use super::error::NamespaceError;
use crate::conf_files::read_job_container_conf;
use crate::node::job::attempts::{self, Attempt};
use crate::node::job::programs;
use crate::node::state::NodeDaemon;
use crate::spool::plugins::required_namespace;

/// Interval between checks whether a namespace exists yet.
const POLL_INTERVAL: Span = Span::millis(20);

/// Returns whether attempts need [`create`], if only to learn that it fails.
pub(crate) fn is_wanted<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    namespace::is_configured(&daemon.setup().conf()) != Ok(false)
}

/// Reads job_container.conf, and returns it with `BasePath` if this node has one.
async fn settings<E: Env>(
    daemon: &NodeDaemon<E>,
) -> Result<Option<(Arc<JobContainerConf>, String)>, NamespaceError> {
    let (conf, node) = (daemon.setup().conf(), daemon.conf());
    if !namespace::is_configured(&conf).map_err(NamespaceError::Setting)? {
        return Ok(None);
    }
    let own = read_job_container_conf(daemon.env(), daemon.setup().conf_path(), &node.name).await?;
    let Some(pattern) = &own.base_path else { return Ok(None) };
    let (fs, base) = (daemon.env().fs(), namespace::base_path(pattern, &conf, node));
    let failed = |source| NamespaceError::BasePath { pattern: pattern.clone(), source };
    if !own.creates_base_path {
        let named = flurm_conf::Paths::for_node(pattern, node);
        fs.access(Path::new(&named)).await.map_err(failed)?;
    }
    fs.create_folder(Path::new(&base), 0o755).await.map_err(failed)?;
    Ok(Some((own, base)))
}

/// Validates the settings at startup, and removes the directories of jobs that are gone.
///
/// # Errors
/// No job could get its private directories.
pub(crate) async fn recover<E: Env>(daemon: &NodeDaemon<E>) -> Result<(), NamespaceError> {
    let Some((own, base)) = settings(daemon).await? else { return Ok(()) };
    own.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
    for entry in daemon.env().fs().list(Path::new(&base)).await.unwrap_or_default() {
        let Ok(job) = entry.name.parse().map(JobId) else { continue };
        let is_live = daemon.ledger().live().any(|(live, ..)| live == job);
        if !is_live && let Err(text) = remove(daemon, &format!("{base}/{job}")).await {
            tracing::error!(job = job.0, "{text}");
        }
    }
    Ok(())
}

/// Creates an attempt's namespace, replacing what an interrupted try has left.
///
/// # Errors
/// The attempt must not run on this node.
pub(crate) async fn create<E: Env>(
    daemon: &NodeDaemon<E>,
    facts: &JobFacts,
) -> Result<(), NamespaceError> {
    if !is_wanted(daemon) {
        return Ok(());
    }
    let mut made = None;
    if let Some((own, base)) = settings(daemon).await? {
        let (dir, epilog) = (format!("{base}/{}", facts.job), own.clone_epilog.clone());
        let namespace = JobNamespace { dir, entire_step: own.entire_step, epilog };
        remove(daemon, &namespace.dir).await?;
        if let Err(text) = build(daemon, &own, &namespace, facts).await {
            remove(daemon, &namespace.dir).await.unwrap_or_else(|text| tracing::error!("{text}"));
            return Err(text);
        }
        made = Some(namespace);
    }
    let path = daemon.spool().attempt(facts.job, facts.attempt).namespace();
    let written = daemon.env().fs().put(&path, &JobNamespace::encode(made.as_ref()), 0o600).await;
    written.map_err(|source| NamespaceError::Write { path: path.to_path_buf(), source })
}

async fn build<E: Env>(
    daemon: &NodeDaemon<E>,
    own: &JobContainerConf,
    namespace: &JobNamespace,
    facts: &JobFacts,
) -> Result<(), NamespaceError> {
    let (fs, job) = (daemon.env().fs(), facts.job);
    let namespaces = daemon.env().proc().namespaces().ok_or(NamespaceError::Unsupported)?;
    let failed = |source| NamespaceError::Directory { dir: namespace.dir.clone(), source };
    let (dir, holder) = (Path::new(&namespace.dir), PathBuf::from(namespace.holder()));
    let is_new = fs.access(dir).await.is_err();
    fs.create_folder(dir, 0o700).await.map_err(failed)?;
    // `BasePath` may be writable for everyone, and its other contents are not ours to remove.
    if !is_own(daemon, dir).await || !is_new && !fs.list(dir).await.map_err(failed)?.is_empty() {
        return Err(NamespaceError::ForeignDirectory(namespace.dir.clone()));
    }
    fs.put(&holder, b"", 0o600).await.map_err(failed)?;
    let mut environment = vec![
        format!("SLURM_JOB_MOUNTPOINT_SRC={}", namespace.sources(job)),
        format!("SLURM_JOB_UID={}", facts.uid),
        format!("SLURM_JOB_GID={}", facts.gid),
        format!("SLURM_JOB_USER={}", facts.user_name),
        format!("SLURM_JOB_WORK_DIR={}", facts.work_dir),
    ];
    let attempt = daemon.attempt(job, facts.attempt);
    script(&attempt, own.init_script.as_ref(), environment.clone()).await?;
    let mut mounts = Vec::new();
    for dir in &own.dirs {
        let source = namespace.source_of(job, dir).map(PathBuf::from);
        if let Some(source) = &source {
            fs.create_folder(source, 0o700).await.map_err(failed)?;
            fs.set_owner(source, facts.uid, facts.gid).await.map_err(failed)?;
        }
        mounts.push((PathBuf::from(dir), source));
    }
    let wanted = MountNamespace { holder, mounts, follows_machine: own.shared };
    namespaces.create(wanted).await?;
    environment.push(format!("SLURM_NS={}", namespace.holder()));
    script(&attempt, own.clone_script.as_ref(), environment).await
}

/// Removes an attempt's namespace and files. Its processes must have ended.
pub(crate) async fn destroy<E: Env>(attempt: &Attempt<E>) {
    let (daemon, job) = (&attempt.daemon, attempt.job);
    if daemon.env().proc().namespaces().is_none() {
        return;
    }
    let record = attempt.dir().namespace();
    let dir = match attempts::decoded(daemon, &record, JobNamespace::decode).await {
        Some(Some(namespace)) => {
            let environment = vec![format!("SLURM_NS={}", namespace.holder())];
            let ran = script(attempt, namespace.epilog.as_ref(), environment).await;
            ran.unwrap_or_else(|text| tracing::error!(job = job.0, "{text}"));
            namespace.dir
        }
        // A reboot erases the record, but not the files.
        _ => match settings(daemon).await {
            Ok(Some((_, base))) => format!("{base}/{job}"),
            _ => return,
        },
    };
    remove(daemon, &dir).await.unwrap_or_else(|text| tracing::error!(job = job.0, "{text}"));
}

/// Returns the holder of a job's namespace, for sbcast, whose request may precede the job's launch.
///
/// # Errors
/// The job should have a namespace, but none appeared in time.
pub(crate) async fn holder<E: Env>(
    daemon: &NodeDaemon<E>,
    job: JobId,
) -> Result<Option<PathBuf>, NamespaceError> {
    if !is_wanted(daemon) {
        return Ok(None);
    }
    let (env, conf) = (daemon.env(), daemon.setup().conf());
    let deadline = env.clock().monotonic() + conf.times.message_timeout;
    loop {
        let live = daemon.ledger().live().find(|(id, ..)| *id == job);
        let attempt = live.map_or(AttemptId(0), |(_, attempt, _)| attempt);
        match required_namespace(env, &conf, &daemon.spool().attempt(job, attempt)).await {
            Err(_) if env.clock().monotonic() < deadline => {}
            found => return Ok(found?.map(|namespace| namespace.holder().into())),
        }
        E::Rt::sleep(POLL_INTERVAL.duration()).await;
    }
}

/// Returns whether `dir` is no symbolic link and only this daemon's user can change it.
async fn is_own<E: Env>(daemon: &NodeDaemon<E>, dir: &Path) -> bool {
    let (fs, uid) = (daemon.env().fs(), daemon.setup().own_uid());
    let access = fs.access(dir).await;
    let is_private = access.is_ok_and(|found| found.uid == uid && found.unix_mode & 0o022 == 0);
    is_private && fs.read_link(dir).await.is_err()
}

/// Removes `dir` if it is a job's directory.
async fn remove<E: Env>(daemon: &NodeDaemon<E>, dir: &str) -> Result<(), NamespaceError> {
    let (env, holder) = (daemon.env(), Path::new(dir).join(HOLDER));
    let Some(namespaces) = env.proc().namespaces() else { return Ok(()) };
    if !is_own(daemon, Path::new(dir)).await || env.fs().access(&holder).await.is_err() {
        return Ok(());
    }
    let failed = |cause| NamespaceError::Remove { dir: dir.to_owned(), source: Box::new(cause) };
    namespaces.release(&holder).map_err(|error| failed(error.into()))?;
    // In a process, because the user chose how deep the tree is. The holder goes last: it marks
    // the directory as a job's if this is interrupted.
    let script = r#"rm -rf --one-file-system "$0"/.[0-9]* && exec rm -rf --one-file-system "$0""#;
    let spawn = Spawn {
        environment: vec!["PATH=/usr/bin:/bin".to_owned()],
        ..Spawn::new("/bin/sh", ["sh", "-c", script, dir].map(str::to_owned).to_vec())
    };
    let mut child = env.proc().spawn(spawn).await.map_err(|error| failed(error.into()))?;
    match child.wait().await.map_err(|error| failed(error.into()))? {
        ExitStatus(0) => Ok(()),
        ExitStatus(status) => Err(failed(NamespaceError::RemoveStatus(status))),
    }
}

async fn script<E: Env>(
    attempt: &Attempt<E>,
    script: Option<&(String, Span)>,
    mut environment: Vec<String>,
) -> Result<(), NamespaceError> {
    let Some((program, limit)) = script else { return Ok(()) };
    environment.extend([
        format!("SLURM_JOB_ID={}", attempt.job),
        format!("SLURM_CONF={}", attempt.daemon.setup().conf_path().display()),
        format!("SLURMD_NODENAME={}", attempt.daemon.conf().name),
    ]);
    let (argv, limit) = (vec![program.clone()], Some(*limit));
    match programs::run_in_own_container(attempt, argv, "namespace", environment, limit).await {
        0 => Ok(()),
        status => Err(NamespaceError::Script { program: program.clone(), status }),
    }
}
