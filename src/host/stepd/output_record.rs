//! Records which files a batch script has opened as its output, and how it left them. `flurm logs`
//! serves no others.

use std::collections::BTreeSet;
use std::io;
use std::path::Path;
use std::time::Duration;

use flurm_base::JobId;
use flurm_node::batch::BatchOrder;
use flurm_node::output::{OutputFile, OutputRecord};
use flurm_rt::{AsyncRuntime, Env, FileStatus, Fs, Output, Proc, Spawn, User};

use crate::spool::{AttemptDir, Spool};

/// The longest that a hung file system delays a job, for each look at a file.
const STATUS_MAX: Duration = Duration::from_secs(2);
/// The records that a node keeps, besides those of running jobs. One job in 256 removes the others.
const RECORDS_MAX: usize = 20_000;

/// A file's status; `Ok(None)` if there is no regular file.
type Status = io::Result<Option<FileStatus>>;

/// Follows the output files of one attempt.
pub(super) struct OutputRecorder {
    job: JobId,
    user: User,
    appends: bool,
    /// The status of each file before the launch.
    before: Vec<Status>,
    record: OutputRecord,
    /// The record as it was last stored.
    stored: Option<OutputRecord>,
}

impl OutputRecorder {
    /// Call it before anything opens the files of `script`. `None` if the runtime cannot examine files.
    pub(super) async fn new<E: Env>(env: &E, order: &BatchOrder, script: &Spawn) -> Option<Self> {
        let user = script.user.clone()?;
        let (mut files, mut before, mut appends) = (Vec::new(), Vec::new(), false);
        for stream in [&script.stdout, &script.stderr] {
            let Output::File { path, append } = stream else { continue };
            let status = status(env, path, &user).await;
            if status.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::Unsupported) {
                return None;
            }
            let path = path.to_string_lossy().into_owned();
            files.push(OutputFile { path, inode: None, start: 0, end: None });
            before.push(status);
            appends = *append;
        }
        let continues = appends && order.restart_count > 0;
        let record = OutputRecord { attempt: order.attempt, uid: order.uid, continues, files };
        Some(Self { job: order.job, user, appends, before, record, stored: None })
    }

    /// Records the files of a script that has started.
    pub(super) async fn start<E: Env>(&mut self, env: &E, dir: &AttemptDir) {
        self.update(env, dir, true, false).await;
    }

    /// Records how the attempt has left its files. Without a start, they may have an error message.
    pub(super) async fn end<E: Env>(mut self, env: &E, dir: &AttemptDir) {
        self.update(env, dir, self.stored.is_some(), true).await;
        let mut number = [0];
        env.random(&mut number);
        if number == [0]
            && let Err(error) = remove_old(env, &dir.outputs(), self.job).await
        {
            tracing::warn!("could not remove old records of output files: {error}");
        }
    }

    async fn update<E: Env>(&mut self, env: &E, dir: &AttemptDir, has_run: bool, is_end: bool) {
        for (file, before) in self.record.files.iter_mut().zip(&self.before) {
            let Ok(Some(now)) = status(env, Path::new(&file.path), &self.user).await else {
                continue;
            };
            let is_opened = has_run || before.as_ref().is_ok_and(|before| *before != Some(now));
            if file.inode.is_none() && is_opened {
                file.inode = Some(now.inode);
                file.start = match before {
                    Ok(Some(before)) if self.appends && before.inode == now.inode => before.size,
                    Err(_) if self.appends => now.size,
                    _ => 0,
                };
            }
            if is_end && file.inode == Some(now.inode) {
                file.end = Some((now.size, now.modified));
            }
        }
        if self.stored.as_ref() != Some(&self.record) {
            if let Err(error) = self.store(env, &dir.outputs()).await {
                tracing::warn!(job = self.job.0, "could not record the output files: {error}");
            }
            self.stored = Some(self.record.clone());
        }
    }

    async fn store<E: Env>(&self, env: &E, records: &Path) -> io::Result<()> {
        if self.stored.is_none() {
            env.fs().create_folder(records, 0o700).await?;
        }
        env.fs().put(&records.join(self.job.to_string()), &self.record.encode(), 0o600).await
    }
}

async fn status<E: Env>(env: &E, path: &Path, user: &User) -> Status {
    if path == Path::new("/dev/null") {
        return Ok(None);
    }
    let status = E::Rt::timeout(STATUS_MAX, Box::pin(env.proc().file_status(path, user))).await;
    status.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
}

/// Keeps the records of running jobs, and of those whose IDs are nearest to `latest`.
async fn remove_old<E: Env>(env: &E, records: &Path, latest: JobId) -> io::Result<()> {
    let attempts = env.fs().list(records.parent().unwrap_or(records)).await?;
    let running = BTreeSet::from_iter(attempts.iter().filter_map(|it| Spool::parse(&it.name)));
    let entries = env.fs().list(records).await?;
    let mut jobs = Vec::from_iter(entries.iter().filter_map(|it| it.name.parse().ok()).map(JobId));
    jobs.retain(|job| !running.iter().any(|(running, _)| running == job));
    jobs.sort_by_key(|job| job.0.abs_diff(latest.0));
    for job in jobs.iter().skip(RECORDS_MAX) {
        env.fs().remove(&records.join(job.to_string())).await?;
    }
    Ok(())
}
