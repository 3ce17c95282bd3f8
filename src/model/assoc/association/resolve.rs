//! Resolution of a job's association and QOS.

use flurm_conf::associations::{Association, Qos};

use super::enforce;
use crate::cluster::index::Index;
use crate::{Cluster, Errno, Job, JobSpec, PartitionName, Refusal};

/// Maximum depth of the account hierarchy; guards against cycles.
const DEPTH_MAX: usize = 100;
/// The QOS used when neither the job nor its association names one.
const QOS_NORMAL: &str = "normal";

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
}
