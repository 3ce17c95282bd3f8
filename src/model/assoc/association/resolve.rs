//! Resolution of a job's association and QOS.

use flurm_conf::associations::{Association, Qos, qos_flags};

use super::enforce;
use crate::cluster::index::Index;
use crate::{
    AssociationSource, CLUSTER_VERSION_LIMITS, Cluster, Errno, Job, JobSpec, PartitionName, Reason,
    Refusal, legacy,
};

/// Maximum depth of the account hierarchy; guards against cycles.
pub(super) const DEPTH_MAX: usize = 100;
/// The QOS used when neither the job nor its association names one.
const QOS_NORMAL: &str = "normal";

impl Cluster {
    /// All associations, parents before children. Empty if none are defined.
    pub fn associations(&self) -> &[Association] {
        &self.settings.accounting.associations.list
    }

    /// A copy that supports only lookups of associations, QOS and nodes: it has no jobs.
    pub(crate) fn rules_only(&self) -> Cluster {
        let directory = self.index.directory.clone();
        Cluster {
            settings: self.settings.clone(),
            partitions: self.partitions.clone(),
            nodes: self.nodes.clone(),
            version: self.version,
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
        let mut key = (account, user.clone(), partition.to_string());
        let mut found = directory.indexes.get(&key);
        // sacctmgr stores partition names in lower case.
        if self.settings.accounting.is_current()
            && key.2.contains(|letter: char| letter.is_ascii_uppercase())
        {
            key.2.make_ascii_lowercase();
            found = found.or_else(|| directory.indexes.get(&key));
        }
        key.2.clear();
        found.or_else(|| directory.indexes.get(&key)).copied()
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
            return self.check_unenforced();
        }
        if self.version() < CLUSTER_VERSION_LIMITS {
            return legacy::rules::resolve_association(self, spec, partitions, any_qos);
        }
        self.drop_unknown_account(spec, partitions);
        let association = self.resolve_account(spec, partitions)?;
        if spec.account.is_none() {
            spec.account = self.default_account(spec.uid).map(str::to_owned);
        }
        if spec.qos.as_ref().is_some_and(|text| text.contains(',')) {
            self.expand_qos(spec)?;
        }
        self.resolve_qos_choices(spec, association, any_qos)
    }

    /// Returns the job's association in its first partition, and gives the job that account.
    pub(crate) fn resolve_account(
        &self,
        spec: &mut JobSpec,
        partitions: &[PartitionName],
    ) -> Result<Option<usize>, Refusal> {
        let account = spec.account.as_deref();
        let find = |partition| self.association_for(spec.uid, account, partition);
        let found: Vec<Option<usize>> = partitions.iter().map(find).collect();
        if self.settings.accounting.enforce & enforce::ASSOCIATIONS != 0
            && found.iter().any(Option::is_none)
        {
            let text = match account {
                Some(account) => format!("the user is not in account {account}"),
                None => "the user has no association".to_owned(),
            };
            return Err(Refusal::new(Errno::ESLURM_INVALID_ACCOUNT, text));
        }
        let own = found.first().copied().flatten();
        spec.account =
            own.map(|at| self.associations()[at].account.clone()).or(spec.account.take());
        Ok(own)
    }

    pub(crate) fn resolve_qos_choices(
        &self,
        spec: &mut JobSpec,
        association: Option<usize>,
        any_qos: bool,
    ) -> Result<(), Refusal> {
        let own = spec.qos.take();
        for name in spec.qos_choices().map(str::to_owned).collect::<Vec<_>>() {
            spec.qos = Some(name);
            self.resolve_qos(spec, association, any_qos)?;
        }
        spec.qos = own;
        self.resolve_qos(spec, association, any_qos)
    }

    /// Without enforcement, the default account replaces one that the storage does not give the user.
    fn drop_unknown_account(&self, spec: &mut JobSpec, partitions: &[PartitionName]) {
        let accounting = &self.settings.accounting;
        let find = |account| self.association_for(spec.uid, account, partitions.first()?);
        if accounting.source == AssociationSource::Storage
            && accounting.enforce & enforce::ASSOCIATIONS == 0
            && find(spec.account.as_deref()).is_none()
            && find(None).is_some()
        {
            spec.account = None;
        }
    }

    /// The account and QOS that a submission gets, for checks that precede it.
    pub fn account_and_qos(&self, spec: &JobSpec) -> (Option<String>, Option<String>) {
        let default = self.partition_default().map(|partition| &partition.conf.name);
        let partition = spec.partitions.first().or(default);
        let found = partition
            .and_then(|name| self.association_for(spec.uid, spec.account.as_deref(), name));
        let account = found.map(|at| self.associations()[at].account.clone());
        let named = spec.qos.clone().or_else(|| self.default_qos(found?).cloned());
        let normal = || self.qos(QOS_NORMAL).map(|qos| qos.name.clone());
        (account.or_else(|| spec.account.clone()), named.or_else(normal))
    }

    /// Refuses a job if associations are enforced and there are none.
    fn check_unenforced(&self) -> Result<(), Refusal> {
        let accounting = &self.settings.accounting;
        if accounting.enforce & enforce::ASSOCIATIONS == 0 {
            return Ok(());
        }
        let cause = match accounting.source {
            AssociationSource::Unspecified => return Ok(()),
            AssociationSource::None | AssociationSource::File => {
                "there is neither an associations.conf nor an accounting storage"
            }
            AssociationSource::Storage => {
                "the accounting storage has not sent any associations yet"
            }
        };
        let text = format!("AccountingStorageEnforce is set, but {cause}");
        Err(Refusal::new(Errno::ESLURM_INVALID_ACCOUNT, text))
    }

    /// The QOS that an association allows; `None` if it allows any.
    pub fn allowed_qos(&self, at: usize) -> Option<&[String]> {
        let mut up = self.associations_up(at).map(|at| &self.associations()[at]);
        up.find(|one| one.allows_no_qos || !one.qos.is_empty()).map(|one| &one.qos[..])
    }

    /// The QOS of a job that names none: the association's default, or its only one
    /// (`assoc_mgr_get_default_qos_info`).
    fn default_qos(&self, at: usize) -> Option<&String> {
        let mut up = self.associations_up(at);
        let named = up.find_map(|at| self.associations()[at].qos_default.as_ref());
        named.or_else(|| match self.allowed_qos(at) {
            Some([only]) if self.settings.accounting.is_current() => Some(only),
            _ => None,
        })
    }

    fn allows_qos(&self, association: Option<usize>, name: &String) -> bool {
        let allowed = association.and_then(|at| self.allowed_qos(at));
        allowed.is_none_or(|names| names.contains(name))
    }

    fn resolve_qos(
        &self,
        spec: &mut JobSpec,
        found: Option<usize>,
        any_qos: bool,
    ) -> Result<(), Refusal> {
        let accounting = &self.settings.accounting;
        let default = || self.default_qos(found?).cloned();
        let name = spec.qos.as_ref().map(|name| name.to_ascii_lowercase()).or_else(default);
        let name = name.unwrap_or_else(|| QOS_NORMAL.to_owned());
        let refused = |text: String| Err(Refusal::new(Errno::ESLURM_INVALID_QOS, text));
        let is_enforced = accounting.enforce & enforce::QOS != 0;
        let qos = self.qos(&name);
        // Keeping a job history does not oblige a site to define its QOS.
        if qos.is_none() && (is_enforced || accounting.source != AssociationSource::Storage) {
            return refused(format!("unknown QOS {name}"));
        }
        let allowed = any_qos || self.allows_qos(found, &name);
        if is_enforced && !allowed {
            return refused(format!("the association does not allow QOS {name}"));
        }
        if let Some(qos) = qos.filter(|_| accounting.is_current()) {
            if qos.has(qos_flags::REQUIRES_RESERVATION) && spec.requests.reservation.is_none() {
                return refused(format!("QOS {name} can only be used in a reservation"));
            }
            let names_it = |own: &str| own.eq_ignore_ascii_case(&name);
            let mut of_partitions = self.partitions().filter_map(|one| one.conf.qos.as_deref());
            if qos.has(qos_flags::RELATIVE) && of_partitions.any(names_it) {
                return refused(format!("QOS {name} is relative to a partition"));
            }
        }
        spec.qos = Some(name);
        Ok(())
    }

    /// With `TrackWCKey`, gives a job without a wckey its user's default, marked by `*`. Validates
    /// the wckey if `AccountingStorageEnforce` has `wckeys`.
    pub(crate) fn resolve_wckey(&self, spec: &mut JobSpec) -> Result<(), Refusal> {
        let accounting = &self.settings.accounting;
        if !accounting.tracks_wckeys {
            return Ok(());
        }
        let name = self.index.directory.names.get(&spec.uid);
        let user = name.and_then(|name| accounting.associations.users.get(name));
        let is_enforced = accounting.enforce & enforce::WCKEYS != 0;
        let refused = |text: String| Err(Refusal::new(Errno::ESLURM_INVALID_WCKEY, text));
        let Some(wckey) = &spec.requests.wckey else {
            let default = user.and_then(|user| user.default_wckey.as_deref());
            if is_enforced && default.is_none() {
                return refused("the user has no default wckey".to_owned());
            }
            spec.requests.wckey = Some(format!("*{}", default.unwrap_or_default()));
            return Ok(());
        };
        let name = wckey.trim_start_matches('*').to_ascii_lowercase();
        if is_enforced && !user.is_some_and(|user| user.wckeys.contains_key(&name)) {
            return refused(format!("the user does not have wckey {wckey}"));
        }
        Ok(())
    }

    /// The reason why a job may not start in a partition since its association or QOS changed.
    pub fn association_reason(&self, spec: &JobSpec, partition: &PartitionName) -> Option<Reason> {
        let accounting = &self.settings.accounting;
        if !accounting.is_current() || accounting.enforce & enforce::ASSOCIATIONS == 0 {
            return None;
        }
        let found = self.association_for(spec.uid, spec.account.as_deref(), partition);
        if found.is_none() {
            return Some(Reason::InvalidAccount);
        }
        let name = spec.qos.as_ref().filter(|_| accounting.enforce & enforce::QOS != 0)?;
        let name = name.to_ascii_lowercase();
        let is_allowed = spec.requests.is_qos_granted || self.allows_qos(found, &name);
        (!is_allowed || self.qos(&name).is_none()).then_some(Reason::InvalidQos)
    }
}
