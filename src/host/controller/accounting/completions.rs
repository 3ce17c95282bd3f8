//! Logs finished jobs as `JobCompType` asks, on the leader.
//!
//! An entry is trimmed after it has been logged, so a failover may repeat the last few.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use flurm_ctld::accounting::completion::{Completion, Sink};
use flurm_model::{JobRecord, OutboxAct, Queue, Record};
use flurm_rt::{AsyncRuntime, Env, File, Fs, OpenMode};

use super::error::AccountingError;
use super::{Outage, propose};
use crate::controller::state::Controller;
use crate::site_program::{self, SiteProgram};

const SUBJECT: &str = "JobCompLoc";
/// Pause when there is nothing to log, and after a failure.
const LINGER: Duration = Duration::from_millis(100);
const RETRY_DELAY: Duration = Duration::from_secs(1);
/// Lines per write.
const LINES_MAX: usize = 1_000;
/// How long the script may run for one job.
const SCRIPT_MAX: Duration = Duration::from_secs(60);

/// Runs until `term` ends or completions are no longer logged.
pub(super) async fn run<E: Env>(controller: &Controller<E>, term: u64) {
    let mut outage = Outage::default();
    while controller.leading() == Some(term)
        && controller.locked().cluster().settings().recording.completions
    {
        match log_some(controller).await {
            Ok(true) => outage.end(SUBJECT),
            Ok(false) => E::Rt::sleep(LINGER).await,
            Err(error) => {
                outage.fail(SUBJECT, error.to_string());
                E::Rt::sleep(RETRY_DELAY).await;
            }
        }
    }
}

/// Logs and trims the next entries, and returns whether there were any.
async fn log_some<E: Env>(controller: &Controller<E>) -> Result<bool, AccountingError> {
    let sink = Sink::of(&controller.setup().conf()).ok_or(AccountingError::NoJobCompType)?;
    let (epoch, entries, zone) = {
        let replica = controller.locked();
        let outbox = replica.cluster().outbox(Queue::Completions);
        let most = if matches!(sink, Sink::File(_)) { LINES_MAX } else { 1 };
        let entries = outbox.after(0).take(most).map(|(number, record)| (number, record.clone()));
        (
            outbox.epoch(),
            entries.collect::<Vec<(u64, Arc<Record>)>>(),
            replica.cluster().settings().zone.clone(),
        )
    };
    let Some(&(through, _)) = entries.last() else { return Ok(false) };
    let (cluster, mut lines) = (super::cluster_name(controller), String::new());
    let tracked = controller.locked().cluster().settings().accounting.tres.clone();
    for (_, record) in &entries {
        let Record::Job(job, _) = &**record else { continue };
        let mut job = job.clone();
        // GRES and licenses count only if AccountingStorageTRES names them.
        job.requested.retain(|(name, _)| !name.contains('/') || tracked.contains(name));
        let job = &*job;
        let Some(end) = &job.end else { continue };
        let (user, group) = names(controller, job).await;
        let cluster = has_association(controller, job).then_some(cluster.as_str());
        let completion = Completion { job, end, user: &user, group: &group, cluster };
        match &sink {
            Sink::File(_) => lines.push_str(&completion.line(&zone)),
            Sink::Script(path) => run_script(controller, path, &completion).await,
        }
    }
    if let Sink::File(path) = &sink {
        let appended =
            append(controller.env(), Path::new(path), flurm_wire::text::to_bytes(&lines)).await;
        appended.map_err(|source| AccountingError::CompletionLog { path: path.clone(), source })?;
    }
    let trim = OutboxAct::Trim { queue: Queue::Completions, epoch, through };
    propose(controller, trim).await?;
    Ok(true)
}

fn has_association<E: Env>(controller: &Controller<E>, job: &JobRecord) -> bool {
    let (replica, request) = (controller.locked(), &job.request);
    job.partitions.first().zip(request.account.as_deref()).is_some_and(|(partition, account)| {
        replica.cluster().association_for(request.uid, Some(account), partition).is_some()
    })
}

/// The names of a job's user and group; `nobody` where the lookup fails, as in Slurm.
async fn names<E: Env>(controller: &Controller<E>, job: &JobRecord) -> (String, String) {
    let (users, request) = (controller.setup().users(), &job.request);
    let user = match &request.user_name {
        Some(name) => Some(name.clone()),
        None => users.user_by_id(request.uid).await.ok().flatten().map(|user| user.name),
    };
    let group = users.group_name(request.gid).await.ok().flatten();
    (user.unwrap_or_else(|| "nobody".into()), group.unwrap_or_else(|| "nobody".into()))
}

/// Opens the file for each write, so that it can be rotated.
async fn append<E: Env>(env: &E, path: &Path, bytes: Vec<u8>) -> std::io::Result<()> {
    let file = env.fs().open(path, OpenMode::Create).await?;
    let length = file.len().await?;
    if length == 0 {
        env.fs().set_mode(path, 0o644).await?;
    }
    file.write_at(length, bytes).await?;
    file.sync().await
}

/// A script that fails is not run again for the same job, as in Slurm.
async fn run_script<E: Env>(controller: &Controller<E>, path: &str, completion: &Completion<'_>) {
    let job = completion.job.key;
    let program = SiteProgram {
        container: controller.container_name(format_args!("jobcomp_{}", job.index)),
        command: path.to_owned(),
        arguments: Vec::new(),
        environment: completion.environment(),
        limit: SCRIPT_MAX,
    };
    if let Err(text) = site_program::run(controller.env(), program).await {
        tracing::error!(job = job.job.0, "{SUBJECT}: {text}");
    }
}
