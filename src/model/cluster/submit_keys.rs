//! The keys that users attach to submissions, so that a repeated `sbatch` returns the first job.
//! See docs/decisions/idempotency.md.

use flurm_base::{AttemptId, JobId, Span, Time, planted};
use imbl::{OrdMap, OrdSet};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::{Context, Outcome};
use crate::{Cluster, Errno, Refusal, Reply};

/// How long a key is kept after its submission.
const AGE_MAX: Span = Span::secs(7 * 86_400);
/// Most keys of one user. None is evicted early, because its job could then be submitted again.
const USER_KEYS_MAX: u32 = if cfg!(test) { 3 } else { 200_000 };
/// Most keys that one command removes.
const EXPIRIES_MAX: usize = 1_024;

/// A UID, and the digest of the key's text.
type Name = (u32, [u8; 16]);

/// A user's key, with digests of the job that it is attached to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SubmitKey {
    name: Name,
    job: Fingerprint,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Fingerprint {
    request: [u8; 8],
    environment: [u8; 8],
}

impl SubmitKey {
    /// The variable of a job's environment that holds its key. sbatch passes variables with this prefix
    /// whatever `--export` says.
    pub const VARIABLE: &str = "SLURM_SUBMIT_KEY";

    /// Takes the sender, and digests of the key, of the script and options, and of the environment.
    pub const fn new(uid: u32, key: [u8; 16], request: [u8; 8], environment: [u8; 8]) -> Self {
        Self { name: (uid, key), job: Fingerprint { request, environment } }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Entry {
    id: JobId,
    at: Time,
    job: Fingerprint,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct SubmitKeys {
    entries: OrdMap<Name, Entry>,
    by_age: OrdSet<(Time, Name)>,
    counts: OrdMap<u32, u32>,
}

impl SubmitKeys {
    fn insert(&mut self, name: Name, entry: Entry) {
        self.remove(name);
        self.entries.insert(name, entry);
        self.by_age.insert((entry.at, name));
        *self.counts.entry(name.0).or_default() += 1;
    }

    fn remove(&mut self, name: Name) {
        let Some(entry) = self.entries.remove(&name) else { return };
        self.by_age.remove(&(entry.at, name));
        if let Some(count @ 2..) = self.counts.remove(&name.0) {
            self.counts.insert(name.0, count - 1);
        }
    }

    pub(crate) fn expire(&mut self, at: Time) {
        let age = if planted::is("model_purges_submit_keys") { Span(0) } else { AGE_MAX };
        for _ in 0..EXPIRIES_MAX {
            match self.by_age.get_min() {
                Some(&(stored, name)) if stored + age <= at => self.remove(name),
                _ => break,
            }
        }
    }
}

impl Cluster {
    /// The reply to a submission whose key is in use: the first job, or a refusal if that is another one.
    pub fn repeated_submission(&self, key: &SubmitKey, at: Time) -> Option<Reply> {
        let first = self.submit_keys.entries.get(&key.name).filter(|it| at < it.at + AGE_MAX)?;
        let part = if first.job == key.job || planted::is("model_ignores_key_conflicts") {
            flurm_base::sometimes!("a submit key returned its first job");
            let attempt = self.job(first.id).map_or(AttemptId(0), |job| job.attempt);
            return Some(Reply::Submitted { job: first.id, attempt, repeated: true });
        } else if first.job.request == key.job.request {
            "another environment"
        } else {
            "another script, other options or another directory"
        };
        let text = format!("{} belongs to job {}, which has {part}", SubmitKey::VARIABLE, first.id);
        Some(Reply::Refused(Refusal::new(Errno::ESLURM_DUPLICATE_JOB_ID, text)))
    }

    /// Applies a submission unless its key is in use.
    pub(crate) fn submit_once(
        &mut self,
        cx: &mut Context<'_>,
        key: Option<&SubmitKey>,
        submit: impl FnOnce(&mut Self, &mut Context<'_>) -> Outcome,
    ) -> Outcome {
        let Some(key) = key else { return submit(self, cx) };
        self.submit_keys.expire(cx.at);
        if let Some(reply) = self.repeated_submission(key, cx.at) {
            return Ok(reply);
        }
        let uid = key.name.0;
        if self.submit_keys.counts.get(&uid).is_some_and(|count| *count >= USER_KEYS_MAX) {
            let text = format!(
                "UID {uid} has submitted {USER_KEYS_MAX} jobs with {} within a week, which is the limit",
                SubmitKey::VARIABLE
            );
            return Err(Refusal::new(Errno::ESLURM_ACCOUNTING_POLICY, text));
        }
        let reply = submit(self, cx)?;
        if let Reply::Submitted { job: id, .. } = reply {
            self.submit_keys.insert(key.name, Entry { id, at: cx.at, job: key.job });
        }
        Ok(reply)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{ALICE, Fixture, spec};
    use crate::{Command, JobSpec, Operation, Packing};

    fn command(at: Time, (uid, key, job): (u32, u8, u8), spec: JobSpec) -> Command {
        let key = SubmitKey::new(uid, [key; 16], [job; 8], [0; 8]);
        let (spec, submit_key) = (Box::new(spec), Some(key));
        Operation::Submit { key: None, by: ALICE, spec, clusters: None, submit_key }.at(at)
    }

    fn submit(fixture: &mut Fixture, key: (u32, u8, u8)) -> Result<u32, Errno> {
        match fixture.apply(&command(fixture.now, key, spec())).reply {
            Reply::Submitted { job, .. } => Ok(job.0),
            Reply::Refused(refusal) => Err(refusal.errno),
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_key_belongs_to_one_user_and_job_for_a_week() {
        let mut fixture = Fixture::new(1);
        assert_eq!(submit(&mut fixture, (1, 1, 1)), Ok(1));
        assert_eq!(submit(&mut fixture, (2, 1, 1)), Ok(2));
        let (at, job) = (fixture.now, JobId(1));
        fixture.apply(&Operation::Kill { job, by: ALICE, signal: 9, flags: 0 }.at(at));
        fixture.now = at + Span::secs(7 * 86_400 - 1);
        fixture.apply(&Operation::Purge.at(fixture.now));
        fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).unwrap();
        assert!(fixture.cluster.job(job).is_none());
        assert_eq!(submit(&mut fixture, (1, 1, 1)), Ok(1));
        assert_eq!(submit(&mut fixture, (1, 1, 2)), Err(Errno::ESLURM_DUPLICATE_JOB_ID));
        fixture.now = at + Span::secs(7 * 86_400 + 1);
        assert_eq!(submit(&mut fixture, (1, 1, 2)), Ok(3));
        assert_eq!(fixture.cluster.submit_keys.counts, OrdMap::unit(1_u32, 1_u32));
    }

    #[test]
    fn a_user_at_the_limit_loses_no_key_and_hinders_nobody() {
        let mut fixture = Fixture::new(1);
        let keys = [(1, 1), (1, 2), (1, 3), (1, 4), (1, 1), (2, 4)];
        let results = keys.map(|(uid, key)| submit(&mut fixture, (uid, key, 0)));
        assert_eq!(
            results,
            [Ok(1), Ok(2), Ok(3), Err(Errno::ESLURM_ACCOUNTING_POLICY), Ok(1), Ok(4)]
        );
    }

    #[test]
    fn a_packed_submission_keeps_its_key() {
        let mut fixture = Fixture::new(1);
        let plain = command(fixture.now, (1, 1, 1), crate::packing::tests::workflow_job(0, 0));
        let packed = fixture.cluster.pack(&plain, Packing::Incremental).unwrap();
        fixture.apply(&packed);
        assert_eq!(submit(&mut fixture, (1, 1, 1)), Ok(1));
    }
}
