//! A partition's limits and access lists (`_part_access_check`, `job_limits_check`).
//!
//! `EnforcePartLimits` decides whether a job that violates them is refused or stays pending.

use crate::{
    Cluster, EnforcePartLimits, Errno, Job, JobSpec, Limit, MEMORY_SET, PartitionConf,
    PartitionState, Reason, Refusal, enforce, job_spec,
};

/// An access list that excludes a job.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Exclusion {
    Qos,
    Group,
    Account,
}

fn lists(names: &[String], name: &str) -> bool {
    names.iter().any(|listed| listed.eq_ignore_ascii_case(name))
}

impl Cluster {
    fn is_slurm_user(&self, uid: u32) -> bool {
        uid == 0 || uid == self.settings.slurm_uid
    }

    fn excludes(&self, list: Exclusion, spec: &JobSpec, conf: &PartitionConf) -> bool {
        let fails = |allowed: &[String], denied: &[String], has: &dyn Fn(&[String]) -> bool| {
            if allowed.is_empty() { !denied.is_empty() && has(denied) } else { !has(allowed) }
        };
        match list {
            Exclusion::Qos => fails(&conf.allow_qos, &conf.deny_qos, &|names| {
                spec.qos.as_deref().is_some_and(|qos| lists(names, qos))
            }),
            Exclusion::Group => fails(&conf.allow_groups, &[], &|names| {
                let is_listed = |group: &String| names.contains(group);
                let groups = spec.requests.details.groups.as_ref();
                self.is_slurm_user(spec.uid) || groups.is_none_or(|it| it.iter().any(is_listed))
            }),
            // A listed account includes its descendants.
            Exclusion::Account => {
                self.settings.accounting.enforce & enforce::ASSOCIATIONS != 0
                    && fails(&conf.allow_accounts, &conf.deny_accounts, &|names| {
                        let own =
                            self.association_for(spec.uid, spec.account.as_deref(), &conf.name);
                        let mut up = own.into_iter().flat_map(|own| self.associations_up(own));
                        up.any(|at| lists(names, &self.associations()[at].account))
                    })
            }
        }
    }

    /// Whether a job passes the entry rules, and an access list leaves it pending and not refused.
    pub(super) fn waits_for_list(&self, spec: &JobSpec, conf: &PartitionConf) -> bool {
        self.settings.enforce_part_limits == EnforcePartLimits::No
            && self.entry_error(spec, conf, spec.uid).is_none()
            && self.list_error(spec, conf).is_some()
    }

    /// The error for a job that a partition does not take from `sender`, whatever it requests.
    fn entry_error(&self, spec: &JobSpec, conf: &PartitionConf, sender: u32) -> Option<Errno> {
        let has_reservation = spec.requests.reservation.is_some() && !spec.requests.is_attracted();
        if conf.reservation_required && !has_reservation
            || conf.root_only && !self.is_slurm_user(sender)
        {
            return Some(Errno::ESLURM_ACCESS_DENIED);
        }
        (conf.no_root && spec.uid == 0).then_some(Errno::ESLURM_USER_ID_MISSING)
    }

    fn list_error(&self, spec: &JobSpec, conf: &PartitionConf) -> Option<Errno> {
        let errors = [
            (Exclusion::Qos, Errno::ESLURM_INVALID_QOS),
            (Exclusion::Group, Errno::ESLURM_JOB_MISSING_REQUIRED_PARTITION_GROUP),
            (Exclusion::Account, Errno::ESLURM_INVALID_ACCOUNT),
        ];
        errors
            .into_iter()
            .find(|(list, _)| self.excludes(*list, spec, conf))
            .map(|(_, errno)| errno)
    }

    /// The error for a job that a partition's access rules exclude, under any `EnforcePartLimits`.
    pub fn access_error(&self, spec: &JobSpec, conf: &PartitionConf, sender: u32) -> Option<Errno> {
        if self.unknown_users().contains(&spec.uid) {
            return Some(Errno::ESLURM_USER_ID_MISSING);
        }
        self.entry_error(spec, conf, sender).or_else(|| self.list_error(spec, conf))
    }

    /// Stops at the first nodes that suffice, because this is on the submit path.
    fn has_cpus(&self, conf: &PartitionConf, cpus: u32) -> bool {
        let (cpus, count) = (u64::from(cpus), conf.nodes.len() as u64);
        let nodes = conf.nodes.iter().filter_map(|name| self.node(name));
        let mut sums = nodes.scan(0, |sum, node| {
            *sum += u64::from(node.conf.cpus);
            Some(*sum)
        });
        cpus <= u64::from(conf.cpus_per_node_max.or(u32::MAX)) * count
            && (cpus <= count || sums.any(|sum| sum >= cpus))
    }

    /// The first rule of a partition that a job violates. Its size counts only while the partition
    /// starts jobs, and `--nodelist` only for a new job.
    fn partition_error(
        &self,
        spec: &JobSpec,
        conf: &PartitionConf,
        sender: u32,
        is_new: bool,
    ) -> Option<Errno> {
        if let Some(errno) = self.entry_error(spec, conf, sender) {
            return Some(errno);
        }
        let (size, exempt, is_up) = (&spec.size, self.exemptions(spec), conf.state.starts());
        if is_up && !self.has_cpus(conf, size.cpus_min) {
            return Some(Errno::ESLURM_TOO_MANY_REQUESTED_CPUS);
        }
        if is_up && size.nodes_min as usize > conf.nodes.len() {
            return Some(Errno::ESLURM_INVALID_NODE_COUNT);
        }
        let mut required = spec.nodes_required.iter().filter_map(|name| self.node(name));
        if is_new
            && !spec.chooses_among_nodes()
            && required.any(|node| !self.has_member(&conf.name, node))
        {
            return Some(Errno::ESLURM_REQUESTED_NODES_NOT_IN_PARTITION);
        }
        let too_few = size.nodes_min < exempt.nodes_min(conf);
        let too_many =
            Limit::Max(size.nodes_max.unwrap_or(size.nodes_min)) > exempt.nodes_max(conf);
        if is_up && (too_few || too_many) {
            return Some(Errno::ESLURM_INVALID_NODE_COUNT);
        }
        if is_up && spec.time_limit > Some(exempt.time_max(conf)) {
            return Some(Errno::ESLURM_INVALID_TIME_LIMIT);
        }
        let is_enforced = self.settings.enforce_part_limits != EnforcePartLimits::No;
        is_enforced.then(|| self.list_error(spec, conf)).flatten()
    }

    /// Combines the errors of a job's partitions according to `EnforcePartLimits`.
    fn enforce(
        &self,
        spec: &JobSpec,
        error: impl Fn(&PartitionConf) -> Option<Errno>,
    ) -> Result<(), Refusal> {
        let mut errors = self.partitions_of(spec).map(error);
        let errno = match self.settings.enforce_part_limits {
            EnforcePartLimits::No => None,
            EnforcePartLimits::All => errors.flatten().next(),
            EnforcePartLimits::Any => errors.try_fold(None, |_, errno| errno.map(Some)).flatten(),
        };
        errno.map_or(Ok(()), |errno| Err(errno.into()))
    }

    fn partitions_of(&self, spec: &JobSpec) -> impl Iterator<Item = &PartitionConf> + Clone {
        spec.partitions.iter().filter_map(|name| Some(&*self.partition(name)?.conf))
    }

    /// Validates a request of `sender` against its partitions (`_valid_job_part`).
    pub(crate) fn check_partitions(&self, spec: &JobSpec, sender: u32) -> Result<(), Refusal> {
        let (all, mode) = (self.partitions_of(spec), self.settings.enforce_part_limits);
        if (mode == EnforcePartLimits::Any || spec.partitions.len() == 1)
            && let Some(errno) = all.clone().find_map(|conf| self.entry_error(spec, conf, sender))
        {
            return Err(errno.into());
        }
        let under = |qos: &str| job_spec! { qos: Some(qos.to_owned()), ..spec.clone() };
        let others: Vec<JobSpec> = spec.qos_choices().skip(1).map(under).collect();
        self.enforce(spec, |conf| {
            let mut choices = std::iter::once(spec).chain(&others);
            choices.find_map(|spec| self.partition_error(spec, conf, sender, true))
        })?;
        // The widest of the limits applies even while the partitions are down.
        let (size, exempt) = (&spec.size, self.exemptions(spec));
        let none_allows = |allows: &dyn Fn(&PartitionConf) -> bool| !all.clone().any(allows);
        let is_enforced = mode != EnforcePartLimits::No;
        if is_enforced
            && (none_allows(&|conf| exempt.nodes_max(conf) >= Limit::Max(size.nodes_min))
                || none_allows(&|conf| {
                    size.nodes_max.is_none_or(|max| max >= exempt.nodes_min(conf))
                }))
        {
            return Err(Errno::ESLURM_INVALID_NODE_COUNT.into());
        }
        let (shortest, errno) = match spec.time_min {
            Some(minutes) => (Some(Limit::Max(minutes)), Errno::ESLURM_INVALID_TIME_MIN_LIMIT),
            None => (spec.time_limit.filter(|_| is_enforced), Errno::ESLURM_INVALID_TIME_LIMIT),
        };
        match none_allows(&|conf| shortest <= Some(exempt.time_max(conf))) {
            true => Err(errno.into()),
            false => Ok(()),
        }
    }

    /// With `EnforcePartLimits`, refuses a request for more than `MaxMemPerNode`.
    pub(crate) fn check_partition_memory(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let is_requested = spec.requests.bitflags & MEMORY_SET != 0;
        self.enforce(spec, |conf| {
            (is_requested && self.request_in(spec, conf).is_none())
                .then_some(Errno::ESLURM_INVALID_TASK_MEMORY)
        })
    }

    /// With `EnforcePartLimits`, refuses a job that exceeds a limit through one of its defaults.
    pub(crate) fn check_defaults(&self, spec: &JobSpec) -> Result<(), Refusal> {
        self.enforce(spec, |conf| {
            let reason = self.reason_in(spec, conf).filter(|it| *it != Reason::PartitionDown);
            reason.map(|_| Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE)
        })
    }

    /// The limit or state of a partition that keeps a request from starting there.
    pub fn reason_in(&self, spec: &JobSpec, conf: &PartitionConf) -> Option<Reason> {
        match (self.partition_error(spec, conf, spec.uid, false), conf.state) {
            (Some(Errno::ESLURM_INVALID_TIME_LIMIT), _) => Some(Reason::PartitionTimeLimit),
            (Some(Errno::ESLURM_INVALID_NODE_COUNT), _) => Some(Reason::PartitionNodeLimit),
            (Some(_), _) => Some(Reason::PartitionConfig),
            (None, PartitionState::Down) => Some(Reason::PartitionDown),
            (None, PartitionState::Inactive) => Some(Reason::PartitionInactive),
            (None, PartitionState::Up | PartitionState::Drain) => {
                self.request_in(spec, conf).is_none().then_some(Reason::MaxMemPerLimit)
            }
        }
    }

    /// The limit or state of its current partition that keeps a job from starting.
    pub fn partition_reason(&self, job: &Job) -> Option<Reason> {
        let reason = self.reason_in(&job.spec, &self.partition(&job.partition)?.conf);
        reason.filter(|reason| *reason != Reason::PartitionTimeLimit || !job.time_limit_fixed)
    }

    /// The pending reason of a job that a partition's access rules exclude.
    pub fn access_reason(&self, spec: &JobSpec, conf: &PartitionConf) -> Option<Reason> {
        let reason = self.list_reason(spec, conf)?;
        self.reason_in(spec, conf).or(Some(reason))
    }

    /// Like [`Self::access_reason`], but regardless of the partition's limits and state.
    pub(crate) fn list_reason(&self, spec: &JobSpec, conf: &PartitionConf) -> Option<Reason> {
        if self.version() < crate::CLUSTER_VERSION_LIMITS {
            return self.access_error(spec, conf, spec.uid).map(|_| Reason::PartitionConfig);
        }
        Some(match self.access_error(spec, conf, spec.uid)? {
            Errno::ESLURM_INVALID_QOS => Reason::QosNotAllowed,
            _ if self.excludes(Exclusion::Account, spec, conf) => Reason::PartitionConfig,
            _ => Reason::AccountNotAllowed,
        })
    }

    /// The text that Slurm shows in place of [`Reason::QosNotAllowed`] and
    /// [`Reason::AccountNotAllowed`].
    pub fn access_text(&self, job: &Job) -> Option<String> {
        // A job that is submitted held keeps the text of its test at submission, which a limit on
        // wall time ends sooner.
        let at_submission = || {
            let conf = *self.by_tier(&job.partitions).first()?;
            let reason = self.list_reason(&job.spec, conf)?;
            self.reason_in(&job.spec, conf)
                .is_none_or(|it| it == Reason::PartitionTimeLimit)
                .then_some(())?;
            self.limit_in_isolation(&job.spec, &conf.name).is_none().then_some(reason)
        };
        let is_untried = job.reason == Reason::HeldUser && job.spec.priority == Some(0);
        let list = match if is_untried { at_submission()? } else { job.reason } {
            Reason::QosNotAllowed => Exclusion::Qos,
            Reason::AccountNotAllowed if self.unknown_users().contains(&job.spec.uid) => {
                return Some(format!("uid {} is not known to the controllers", job.spec.uid));
            }
            Reason::AccountNotAllowed => Exclusion::Group,
            _ => return None,
        };
        let spec = &*job.spec;
        let conf = self.partitions_of(spec).filter(|it| self.excludes(list, spec, it)).last()?;
        let (name, allowed) = (&conf.name, conf.allow_qos.join(","));
        let refused = "Job's QOS not permitted to use this partition";
        Some(match spec.qos.as_deref() {
            _ if list == Exclusion::Group => format!(
                "uid {} not in group permitted to use this partition ({name}). groups allowed: {}",
                spec.uid,
                conf.allow_groups.join(",")
            ),
            None => format!(
                "Job's QOS not known, so it can't use this partition ({name} allows {allowed})"
            ),
            Some(qos) if allowed.is_empty() => {
                format!("{refused} ({name} denies {} including {qos})", conf.deny_qos.join(","))
            }
            Some(qos) => format!("{refused} ({name} allows {allowed} not {qos})"),
        })
    }
}
