//! Resolution of a job's association and QOS, and the usage charged to them.

use std::collections::BTreeMap;

use flurm_base::{JobId, Span, Time};
use flurm_conf::associations::{AdminLevel, Association, Associations, Qos, Rights};
use serde::{Deserialize, Serialize};

use crate::assoc::usage::{Rates, Usage};
use crate::cluster::index::Index;
use crate::{Amounts, Cluster, Errno, Job, JobSpec, PartitionName, Refusal};

/// `AccountingStorageEnforce` as Slurm's bits (slurm.h, `ACCOUNTING_ENFORCE_*`).
pub mod enforce {
    /// A job needs an association.
    pub const ASSOCIATIONS: u16 = 1 << 0;
    /// Association and QOS limits are enforced.
    pub const LIMITS: u16 = 1 << 1;
    /// A job starts only if it can run to its time limit within the remaining usage limits.
    pub const SAFE: u16 = 1 << 4;
    /// A job needs a QOS that its association allows.
    pub const QOS: u16 = 1 << 3;
}

/// Accounting configuration: associations, QOS, privileges and their enforcement.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accounting {
    /// `AccountingStorageEnforce` as bits of [`enforce`].
    pub enforce: u16,
    /// Accounts, users and QOS.
    pub associations: Associations,
    /// UIDs by user name.
    pub uids: BTreeMap<String, u32>,
    /// Admin levels and account coordinators.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub rights: Rights,
}

impl Accounting {
    /// The `AdminLevel` of a user, if any.
    pub fn admin_level(&self, uid: u32) -> Option<AdminLevel> {
        let mut levels = self.rights.admins.iter();
        levels.find(|(name, _)| self.is(name, uid)).map(|(_, level)| *level)
    }

    /// Whether a user coordinates an account or one of its ancestors.
    pub fn coordinates(&self, uid: u32, account: &str) -> bool {
        let users = self.rights.coordinators.get(account);
        users.is_some_and(|users| users.iter().any(|name| self.is(name, uid)))
    }

    fn is(&self, name: &str, uid: u32) -> bool {
        self.uids.get(name) == Some(&uid)
    }
}

/// Maximum depth of the account hierarchy; guards against cycles.
const DEPTH_MAX: usize = 100;
/// The QOS used when neither the job nor its association names one.
const QOS_NORMAL: &str = "normal";

/// An association's account, user and partition; the last two may be empty.
pub(crate) type Key = (String, String, String);

/// Lookup tables for associations, their parents and user names.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Directory {
    indexes: BTreeMap<Key, usize>,
    parents: Vec<Option<usize>>,
    names: BTreeMap<u32, String>,
}

impl Directory {
    pub(crate) fn of(accounting: &Accounting) -> Self {
        let list = &accounting.associations.list;
        let indexes: BTreeMap<Key, usize> =
            list.iter().enumerate().map(|(at, one)| (key_of(one), at)).collect();
        let parent = |one: &Association| {
            let parent = (one.parent.clone(), String::new(), String::new());
            indexes.get(&parent).copied()
        };
        let parents = list.iter().map(parent).collect();
        let names = accounting.uids.iter().map(|(name, uid)| (*uid, name.clone())).collect();
        Self { indexes, parents, names }
    }
}

pub(crate) fn key_of(one: &Association) -> Key {
    (one.account.clone(), one.user.clone(), one.partition.clone())
}

impl Cluster {
    /// All associations, parents before children. Empty without an associations file.
    pub fn associations(&self) -> &[Association] {
        &self.settings.accounting.associations.list
    }

    /// A copy that supports only association and QOS lookups: it has no jobs or nodes.
    pub(crate) fn rules_only(&self) -> Cluster {
        let directory = self.index.directory.clone();
        Cluster {
            settings: self.settings.clone(),
            partitions: self.partitions.clone(),
            index: Index { directory, ..Index::default() },
            ..Cluster::default()
        }
    }

    /// Looks up a QOS by name.
    pub fn qos(&self, name: &str) -> Option<&Qos> {
        self.settings.accounting.associations.qos.iter().find(|qos| qos.name == name)
    }

    /// Every QOS, in configuration order.
    pub fn qos_all(&self) -> &[Qos] {
        &self.settings.accounting.associations.qos
    }

    /// The index of an association's parent.
    pub fn association_above(&self, at: usize) -> Option<usize> {
        self.index.directory.parents.get(at).copied().flatten()
    }

    /// Indexes of an association and its ancestors, nearest first.
    pub(crate) fn associations_up(&self, at: usize) -> impl Iterator<Item = usize> {
        std::iter::successors(Some(at), |at| self.association_above(*at)).take(DEPTH_MAX)
    }

    /// A user's default account.
    pub fn default_account(&self, uid: u32) -> Option<&str> {
        let user = self.index.directory.names.get(&uid)?;
        self.settings.accounting.associations.default_accounts.get(user).map(String::as_str)
    }

    /// The index of the association for a user, account and partition. A partition-specific
    /// association takes precedence.
    pub fn association_for(
        &self,
        uid: u32,
        account: Option<&str>,
        partition: &PartitionName,
    ) -> Option<usize> {
        let directory = &self.index.directory;
        let user = directory.names.get(&uid)?;
        let account = account.or_else(|| self.default_account(uid))?.to_ascii_lowercase();
        let own = (account.clone(), user.clone(), partition.to_string());
        let found = directory.indexes.get(&own);
        found.or_else(|| directory.indexes.get(&(account, user.clone(), String::new()))).copied()
    }

    /// Whether a user has an association with an account, in any partition.
    pub fn is_in_account(&self, uid: u32, account: &str) -> bool {
        let directory = &self.index.directory;
        let Some(user) = directory.names.get(&uid) else { return false };
        let first = (account.to_ascii_lowercase(), user.clone(), String::new());
        let found = directory.indexes.range(first.clone()..).next();
        found.is_some_and(|((account, user, _), _)| (account, user) == (&first.0, &first.1))
    }

    /// The index of a job's association.
    pub fn association_of(&self, job: &Job) -> Option<usize> {
        self.association_for(job.spec.uid, job.spec.account.as_deref(), &job.partition)
    }

    /// Fills in the default account and QOS and validates both (`_valid_job_part`,
    /// `_determine_and_validate_qos`). `any_qos` permits a QOS that the association does not list.
    pub(crate) fn resolve_association(
        &self,
        spec: &mut JobSpec,
        partitions: &[PartitionName],
        any_qos: bool,
    ) -> Result<(), Refusal> {
        if self.settings.accounting.associations.list.is_empty() {
            return Ok(());
        }
        let account = spec.account.as_deref();
        let find = |partition| self.association_for(spec.uid, account, partition);
        let found: Vec<Option<usize>> = partitions.iter().map(find).collect();
        let enforced = self.settings.accounting.enforce;
        if enforced & enforce::ASSOCIATIONS != 0 && found.iter().any(Option::is_none) {
            let text = match account {
                Some(account) => format!("the user is not in account {account}"),
                None => "the user has no association".to_owned(),
            };
            return Err(Refusal::new(Errno::InvalidAccount, text));
        }
        let found = found.first().copied().flatten();
        if let Some(at) = found {
            spec.account = Some(self.settings.accounting.associations.list[at].account.clone());
        }
        self.resolve_qos(spec, found, any_qos)
    }

    fn resolve_qos(
        &self,
        spec: &mut JobSpec,
        found: Option<usize>,
        any_qos: bool,
    ) -> Result<(), Refusal> {
        let up = || found.into_iter().flat_map(|at| self.associations_up(at));
        let default =
            up().find_map(|at| self.settings.accounting.associations.list[at].qos_default.clone());
        let name = spec.qos.as_ref().map(|name| name.to_ascii_lowercase()).or(default);
        let name = name.unwrap_or_else(|| QOS_NORMAL.to_owned());
        let refused = |text: String| Err(Refusal::new(Errno::InvalidQos, text));
        if self.qos(&name).is_none() {
            return refused(format!("unknown QOS {name}"));
        }
        let lists = up().map(|at| &self.settings.accounting.associations.list[at].qos);
        let allowed = lists.into_iter().find(|names| !names.is_empty());
        let allowed = any_qos || allowed.is_none_or(|names| names.contains(&name));
        if self.settings.accounting.enforce & enforce::QOS != 0 && !allowed {
            return refused(format!("the association does not allow QOS {name}"));
        }
        spec.qos = Some(name);
        Ok(())
    }

    /// Usage per second of a job's allocation.
    pub(crate) fn rates(&self, job: &Job) -> Rates {
        let mut amounts = Amounts::held(job);
        amounts.billing = self.billing(&job.partition, &amounts);
        let qos = job.spec.qos.as_deref().and_then(|name| self.qos(name));
        let factor = qos.map_or(1_000, |qos| u64::from(qos.usage_thousandths));
        Rates { amounts, factor }
    }

    /// Charges a finished attempt to its association, that association's ancestors and its QOS.
    pub(crate) fn charge_usage(&mut self, id: JobId) {
        let job = &self.jobs[&id];
        let (Some(start), Some(end)) = (job.start, job.end) else { return };
        let rates = self.rates(job);
        let names = self.applicable_qos(&job.spec, &job.partition).into_iter();
        let names: Vec<String> = names.map(|at| self.qos_all()[at].name.clone()).collect();
        let up = self.association_of(job).into_iter().flat_map(|at| self.associations_up(at));
        let keys: Vec<Key> = up.map(|at| key_of(&self.associations()[at])).collect();
        let (since, half_life) = (self.use_counts_since(end), self.half_life());
        let start = start.max(since);
        let used = Usage::of_run(start, end, &rates, half_life);
        for key in keys {
            let sum = self.usage.entry(key).or_default();
            *sum = sum.since(since).plus(&used, half_life);
        }
        for name in names {
            let half_life = self.half_life_of(&name);
            let used = Usage::of_run(start, end, &rates, half_life);
            let sum = self.qos_usage.entry(name).or_default();
            *sum = sum.since(since).plus(&used, half_life);
        }
    }

    /// Drops usage that has decayed to zero, so that entries of deleted associations disappear.
    pub(crate) fn purge_decayed_usage(&mut self, at: Time) {
        let half_life = self.half_life();
        let since = self.use_counts_since(at);
        self.usage.retain(|_, usage| !usage.since(since).decayed(at, half_life).is_gone());
        let mut all = std::mem::take(&mut self.qos_usage);
        all.retain(|name, usage| {
            !usage.since(since).decayed(at, self.half_life_of(name)).is_gone()
        });
        self.qos_usage = all;
    }

    /// The usage half-life of a QOS; zero (no decay) with the `NoDecay` flag.
    fn half_life_of(&self, qos: &str) -> Span {
        let stays = self.qos(qos).is_some_and(|qos| qos.flags.iter().any(|flag| flag == "nodecay"));
        if stays { Span(0) } else { self.half_life() }
    }

    /// The start of the current `PriorityUsageResetPeriod`; earlier usage is ignored.
    fn use_counts_since(&self, at: Time) -> Time {
        let reset = self.settings.priority.as_ref().and_then(|rules| rules.reset);
        reset.map_or(Time::default(), |reset| reset.began(at, &self.settings.zone))
    }

    /// Usage of each QOS at `now`, including running jobs, indexed like [`Self::qos_all`].
    pub(crate) fn qos_usage_at(&self, now: Time) -> Vec<Usage> {
        let since = self.use_counts_since(now);
        let known = |qos: &Qos| {
            let used = self.qos_usage.get(&qos.name).cloned().unwrap_or_default();
            used.since(since).decayed(now, self.half_life_of(&qos.name))
        };
        let mut all: Vec<Usage> = self.qos_all().iter().map(known).collect();
        for job in self.holding().filter(|job| job.end.is_none()) {
            let Some(start) = job.start.map(|start| start.max(since)) else { continue };
            let rates = self.rates(job);
            for at in self.applicable_qos(&job.spec, &job.partition) {
                let half_life = self.half_life_of(&self.qos_all()[at].name);
                let used = Usage::of_run(start, now.max(start), &rates, half_life);
                all[at] = all[at].plus(&used, half_life);
            }
        }
        all
    }

    pub(crate) fn half_life(&self) -> Span {
        self.settings.priority.as_ref().map_or(Span(0), |rules| rules.half_life)
    }

    /// Usage that running jobs can still accrue before their time limits, summed over each
    /// association and its descendants. Indexed like [`Self::associations`].
    pub fn usage_to_come(&self, now: Time) -> Vec<Usage> {
        let mut all = vec![Usage::default(); self.associations().len()];
        for job in self.holding().filter(|job| job.end.is_none()) {
            let (Some(end), Some(at)) = (job.time_limit_end(), self.association_of(job)) else {
                continue;
            };
            let to_come = Usage::of_run(now, end.max(now), &self.rates(job), Span(0));
            for at in self.associations_up(at) {
                all[at] = all[at].plus(&to_come, Span(0));
            }
        }
        all
    }

    /// Usage of each association at `now`, including running jobs, indexed like
    /// [`Self::associations`].
    pub fn usage_at(&self, now: Time) -> Vec<Usage> {
        let (since, half_life) = (self.use_counts_since(now), self.half_life());
        let list = &self.settings.accounting.associations.list;
        let known = |one| self.usage.get(&key_of(one)).cloned().unwrap_or_default();
        let mut all: Vec<Usage> =
            list.iter().map(|one| known(one).since(since).decayed(now, half_life)).collect();
        if list.is_empty() {
            return all;
        }
        for job in self.holding().filter(|job| job.end.is_none()) {
            let (Some(start), Some(at)) = (job.start, self.association_of(job)) else { continue };
            let start = start.max(since);
            let used = Usage::of_run(start, now.max(start), &self.rates(job), half_life);
            for at in self.associations_up(at) {
                all[at] = all[at].plus(&used, half_life);
            }
        }
        all
    }
}
