//! The effects of a configuration, found by applying it to a copy of the state.

use flurm_base::Time;
use flurm_model::{Cluster, Config, Hold, Job, JobBase, Operation, Refusal, Reply, Tuning};
use serde::{Deserialize, Serialize};

use super::compare::{changes, group_nodes};
use super::fields::{field, named_fields};
use super::{Change, Field, Subject, Verb, keys};

/// Maximum length of each list of a [`Preview`], which must fit in one reply.
const LISTED_MAX: usize = 2_000;

/// The effect of a reconfiguration on a job, most severe first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum JobEffect {
    /// It ends for good.
    Ended,
    /// It is terminated and runs again.
    Requeued,
    /// It continues on fewer nodes.
    Shrunk,
    /// It is pending and cannot start.
    Held,
}

/// A job that a configuration affects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AffectedJob {
    /// Job ID.
    pub id: u32,
    /// Its owner's name or uid.
    pub user: String,
    /// The effect on the job.
    pub effect: JobEffect,
    /// The reason.
    pub reason: String,
}

/// The result of a dry run of a reconfiguration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Preview {
    /// The differences from the configuration in force.
    pub changes: Vec<Change>,
    /// The changes made with scontrol that are lost.
    pub reverted: Vec<Change>,
    /// The affected jobs, by effect and ID.
    pub jobs: Vec<AffectedJob>,
    /// The number of entries that the lists above leave out.
    pub omitted: usize,
}

impl Preview {
    /// Applies `config` to a copy of `before`. Takes time in proportion to the size of the state.
    ///
    /// # Errors
    /// The state refuses the configuration.
    pub fn of(before: &Cluster, config: Config, at: Time) -> Result<Self, Refusal> {
        let mut after = before.clone();
        let applied = after.apply(&Operation::configure(Box::new(config)).at(at));
        if let Reply::Refused(refusal) = applied.reply {
            return Err(refusal);
        }
        let affected = |job: &Job| affected_job(job, &after);
        let mut jobs: Vec<AffectedJob> = before.jobs().filter_map(affected).collect();
        jobs.sort_by_key(|job| (job.effect, job.id));
        let mut changes = changes(&before.config_in_force(), &after.config_in_force());
        let mut reverted = reverted(before, &after);
        let omitted = cut(&mut changes) + cut(&mut reverted) + cut(&mut jobs);
        Ok(Self { changes, reverted, jobs, omitted })
    }

    /// Adds the result of [`super::file_changes`], except the keys that are already listed.
    pub fn add_file_changes(&mut self, mut fields: Vec<Field>) {
        let count = self.changes.iter().take_while(|it| it.subject == Subject::Setting).count();
        let listed = self.changes[..count].iter().flat_map(|it| &it.fields);
        let listed: Vec<&str> = listed.flat_map(|it| it.key.split('/')).collect();
        fields.retain(|it| !listed.iter().any(|key| key.eq_ignore_ascii_case(&it.key)));
        self.changes.splice(count..count, fields.into_iter().map(Change::setting));
    }

    /// Whether nothing would change.
    pub fn is_empty(&self) -> bool {
        self.changes.is_empty() && self.reverted.is_empty() && self.jobs.is_empty()
    }

    /// Whether a job would end, or lose processes.
    pub fn terminates_jobs(&self) -> bool {
        self.jobs.iter().any(|job| job.effect != JobEffect::Held)
    }
}

/// Truncates a list, and returns the number of entries removed.
fn cut<T>(list: &mut Vec<T>) -> usize {
    list.drain(list.len().min(LISTED_MAX)..).count()
}

fn affected_job(old: &Job, after: &Cluster) -> Option<AffectedJob> {
    let new = after.job(old.id)?;
    let nodes = |job: &Job| job.allocation.as_ref().map_or(0, |it| it.shares.len());
    let is_started = old.base != JobBase::Pending;
    let is_held_anew = old.hold != new.hold || old.reason_text != new.reason_text;
    let effect = match new.base {
        _ if old.base.is_terminal() => return None,
        JobBase::Pending if is_started => JobEffect::Requeued,
        _ if is_started && old.attempt != new.attempt => JobEffect::Requeued,
        base if base.is_terminal() => JobEffect::Ended,
        JobBase::Pending if new.hold == Hold::Admin && is_held_anew => JobEffect::Held,
        _ if is_started && nodes(new) < nodes(old) => JobEffect::Shrunk,
        _ => return None,
    };
    let reason = match (effect, &new.failed_node) {
        (JobEffect::Shrunk, _) => format!("{} of {} nodes remain", nodes(new), nodes(old)),
        (_, Some(node)) if is_started => match after.node(node).is_none_or(|it| it.removed) {
            true => format!("node {node} was removed"),
            false => format!("node {node} was set DOWN"),
        },
        _ => new.reason_text.to_string(),
    };
    let user = old.spec.user_name.clone().unwrap_or_else(|| old.spec.uid.to_string());
    Some(AffectedJob { id: old.id.0, user, effect, reason })
}

/// The differences in the current values that the configured values do not account for.
fn reverted(before: &Cluster, after: &Cluster) -> Vec<Change> {
    let mut all: Vec<Change> =
        tuning(before.tuning(), after.tuning()).into_iter().map(Change::setting).collect();
    let mut nodes = Vec::new();
    for old in before.nodes() {
        let Some(new) = after.node(&old.conf.name) else { continue };
        let mut fields = Vec::new();
        if old.conf != old.configured {
            let by_hand = keys::node(&old.configured, &old.conf);
            fields = only_keys_of(&by_hand, keys::node(&old.conf, &new.conf));
        }
        fields.extend(field("ActiveFeatures", &old.features_active, &new.features_active));
        if !fields.is_empty() {
            nodes.push(Change::new(Subject::Node, old.conf.name.as_str(), Verb::Changed, fields));
        }
    }
    all.extend(group_nodes(nodes));
    for old in before.partitions() {
        let name = old.conf.name.as_str();
        let (verb, fields) = match after.partition(name) {
            None if old.by_hand => (Verb::Removed, Vec::new()),
            None => continue,
            Some(new) if old.by_hand => (Verb::Changed, keys::partition(&old.conf, &new.conf)),
            Some(new) => {
                let by_hand = keys::partition(&old.configured, &old.conf);
                (Verb::Changed, only_keys_of(&by_hand, keys::partition(&old.conf, &new.conf)))
            }
        };
        if verb == Verb::Removed || !fields.is_empty() {
            all.push(Change::new(Subject::Partition, name, verb, fields));
        }
    }
    all
}

fn only_keys_of(wanted: &[Field], mut fields: Vec<Field>) -> Vec<Field> {
    fields.retain(|field| wanted.iter().any(|it| it.key == field.key));
    fields
}

fn tuning(old: &Tuning, new: &Tuning) -> Vec<Field> {
    named_fields!(old, new;
        "setdebug" => log_level, "setdebugflags (bits on)" => flags_on,
        "setdebugflags (bits off)" => flags_off, "schedloglevel" => scheduler_log,
        "fsdampeningfactor" => dampening,
    )
}
