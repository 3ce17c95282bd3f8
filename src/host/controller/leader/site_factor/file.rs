//! Watches `site_factor.lua` on the leader, and tries a new version before it is committed.

use flurm_base::Span;
use flurm_ctld::FactorBatch;
use flurm_rt::{Clock, Env, Fs};

use super::process::Process;
use crate::controller::state::Controller;
use crate::controller::state::script::ScriptError;

/// Interval between two reads of the file.
const READ_INTERVAL: Span = Span::secs(1);
/// Size limit of the script, in bytes.
const SCRIPT_BYTES_MAX: usize = 256 << 10;

/// The file's text, or why it cannot be read.
type Content = Result<String, Unreadable>;

#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[error("could not read {0}: {1}")]
struct Unreadable(std::path::PathBuf, String);

#[derive(Default)]
pub(super) struct ScriptFile {
    /// The content at the last read, and the monotonic time of that.
    last: Option<(Content, Span)>,
    /// The content that has been dealt with.
    settled: Option<Content>,
    /// The content that was last reported as unusable.
    reported: Option<Content>,
    /// `settled` failed on the sample job, so it gets another try on real ones.
    awaits_jobs: bool,
}

impl ScriptFile {
    /// Returns a text that works and should replace the script in force. Without `is_ordered`, only
    /// a change of the file during this term leads to that.
    pub(super) async fn poll<E: Env>(
        &mut self,
        controller: &Controller<E>,
        term: u64,
        is_ordered: bool,
    ) -> Option<String> {
        let now = controller.env().clock().monotonic();
        if !is_ordered && self.last.as_ref().is_some_and(|(_, at)| now < *at + READ_INTERVAL) {
            return None;
        }
        let content = read(controller).await;
        let before = self.last.replace((content.clone(), now)).map(|(content, _)| content);
        let (in_force, has_jobs) = {
            let replica = controller.locked();
            (replica.cluster().site_factor_script().cloned(), replica.cluster().pending_count() > 0)
        };
        if content.as_deref().is_ok_and(|text| in_force.as_deref() == Some(text)) {
            (self.settled, self.reported, self.awaits_jobs) = (Some(content), None, false);
            return None;
        }
        if !is_ordered && before.is_none() && in_force.is_some() {
            tracing::warn!(
                "site_factor.lua on this controller differs from the script in force; \
                 `scontrol reconfigure` applies it"
            );
            self.settled = Some(content);
            return None;
        }
        // Two equal reads make it unlikely that the file is half written.
        let is_stable = before.is_none_or(|before| before == content);
        let is_new = self.settled.as_ref() != Some(&content) || (self.awaits_jobs && has_jobs);
        if !(is_ordered || (is_stable && is_new)) {
            return None;
        }
        let tried = match &content {
            Ok(text) => trial(controller, term, text).await,
            Err(cause) => Err(ScriptError::Failed(cause.to_string())),
        };
        self.awaits_jobs = tried.is_err() && !has_jobs;
        // A text that works is settled once it is in force, so a failed proposal is repeated.
        self.settled = tried.is_err().then(|| content.clone());
        let Err(cause) = tried else { return content.ok() };
        if is_ordered || self.reported.as_ref() != Some(&content) {
            let kept =
                if in_force.is_some() { "the previous script stays" } else { "no script is" };
            tracing::error!("site_factor.lua is rejected: {cause}; {kept} in force");
        }
        self.reported = Some(content);
        None
    }
}

async fn read<E: Env>(controller: &Controller<E>) -> Content {
    let path = controller.setup().conf_path().with_file_name("site_factor.lua");
    let bytes = controller.env().fs().read(&path, SCRIPT_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| Unreadable(path.clone(), error.to_string()))?;
    Ok(flurm_wire::text::from_bytes(&bytes))
}

/// Loads `text` in a process of its own and calls it for one batch. The results are discarded.
async fn trial<E: Env>(
    controller: &Controller<E>,
    term: u64,
    text: &str,
) -> Result<(), ScriptError> {
    let mut process = Process::start(controller, &format!("site_trial_{term}"), text).await?;
    let batch = controller.with_tables(FactorBatch::trial);
    let results = process.call(&batch).await;
    process.stop(controller).await;
    let failed = results.returned.into_iter().find_map(|(id, one)| Some((Some(id), one.err()?)));
    match failed.or(results.fatal) {
        None => Ok(()),
        Some((None, cause)) => Err(ScriptError::Failed(cause)),
        Some((Some(id), cause)) if id.0 == 0 => Err(ScriptError::OnSampleJob(cause)),
        Some((Some(id), cause)) => Err(ScriptError::OnJob { id, reason: cause }),
    }
}
