//! The limits that apply to one job, after precedence and inheritance.

use flurm_conf::associations::{Limits, Tres};

use super::reasons::{
    ASSOC, QOS, RUN_MINS_PER_ACCOUNT, RUN_MINS_PER_USER, ReasonTable, reason_for,
};
use super::{LimitOwner, LimitViolation};
use crate::{BUILT_IN_TRES, Cluster, Reason};

/// A kind of limit. The variants have sacctmgr's names, without `Max` and `TRES`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    GrpJobs,
    GrpSubmit,
    GrpWall,
    Grp,
    GrpMins,
    GrpRunMins,
    Jobs,
    JobsPerAccount,
    Submit,
    SubmitPerAccount,
    Wall,
    MinsPerJob,
    PerJob,
    PerNode,
    MinPerJob,
    PerAccount,
    PerUser,
    RunMinsPerAccount,
    RunMinsPerUser,
}

impl Kind {
    /// The values of this kind by TRES. A limit on jobs or wall time has an empty TRES name.
    fn values<'l>(self, limits: &'l Limits) -> impl Iterator<Item = (&'l str, u64)> {
        let table = |table: &'l Tres| (None, &table[..]);
        let (count, entries): (Option<u32>, &[(String, u64)]) = match self {
            Self::GrpJobs => (limits.grp_jobs, &[]),
            Self::GrpSubmit => (limits.grp_submit, &[]),
            Self::GrpWall => (limits.grp_wall_min, &[]),
            Self::Jobs => (limits.max_jobs, &[]),
            Self::JobsPerAccount => (limits.max_jobs_per_account, &[]),
            Self::Submit => (limits.max_submit, &[]),
            Self::SubmitPerAccount => (limits.max_submit_per_account, &[]),
            Self::Wall => (limits.max_wall_min, &[]),
            Self::Grp => table(&limits.grp_tres),
            Self::GrpMins => table(&limits.grp_tres_mins),
            Self::GrpRunMins => table(&limits.grp_tres_run_mins),
            Self::MinsPerJob => table(&limits.max_tres_mins_per_job),
            Self::PerJob => table(&limits.max_tres_per_job),
            Self::PerNode => table(&limits.max_tres_per_node),
            Self::MinPerJob => table(&limits.min_tres_per_job),
            Self::PerAccount => table(&limits.max_tres_per_account),
            Self::PerUser => table(&limits.max_tres_per_user),
            Self::RunMinsPerAccount => table(&limits.max_tres_run_mins_per_account),
            Self::RunMinsPerUser => table(&limits.max_tres_run_mins),
        };
        let count = count.map(|count| ("", u64::from(count)));
        count.into_iter().chain(entries.iter().map(|(tres, limit)| (tres.as_str(), *limit)))
    }

    /// Whether every ancestor's limit applies, and not only the nearest.
    fn is_group(self) -> bool {
        use Kind::{Grp, GrpJobs, GrpMins, GrpRunMins, GrpSubmit, GrpWall};
        matches!(self, GrpJobs | GrpSubmit | GrpWall | Grp | GrpMins | GrpRunMins)
    }

    /// Whether this limit of a QOS overrides the limit `other` of an association.
    fn overrides(self, other: Self) -> bool {
        self == other
            || matches!(
                (self, other),
                (Self::JobsPerAccount, Self::Jobs) | (Self::SubmitPerAccount, Self::Submit)
            )
    }
}

/// One value of one limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Bound<'l> {
    pub(crate) kind: Kind,
    pub(crate) tres: &'l str,
    pub(crate) limit: u64,
    pub(crate) owner: LimitOwner,
}

impl Bound<'_> {
    pub(crate) fn is_of_qos(&self) -> bool {
        matches!(self.owner, LimitOwner::Qos(_))
    }

    pub(crate) fn reason(&self) -> Reason {
        self.name_and_reason().1
    }

    pub(crate) fn violation(&self, used: Option<u64>, requested: u64) -> LimitViolation {
        let (name, reason) = self.name_and_reason();
        let tres = Some(self.tres.to_owned()).filter(|tres| !tres.is_empty());
        LimitViolation { reason, name, tres, limit: self.limit, used, requested, owner: self.owner }
    }

    fn name_and_reason(&self) -> (&'static str, Reason) {
        let of_qos = self.is_of_qos();
        let table: &ReasonTable = if of_qos { &QOS } else { &ASSOC };
        let either = |qos, association| if of_qos { qos } else { association };
        let by_tres = |row| reason_for(row, self.tres);
        match self.kind {
            Kind::GrpJobs => ("GrpJobs", either(Reason::QosGrpJobs, Reason::AssocGrpJobs)),
            Kind::GrpSubmit => {
                ("GrpSubmitJobs", either(Reason::QosGrpSubmitJobs, Reason::AssocGrpSubmitJobs))
            }
            Kind::GrpWall => ("GrpWall", either(Reason::QosGrpWall, Reason::AssocGrpWall)),
            Kind::Grp => ("GrpTRES", by_tres(&table.grp)),
            Kind::GrpMins => ("GrpTRESMins", by_tres(&table.grp_mins)),
            Kind::GrpRunMins => ("GrpTRESRunMins", by_tres(&table.grp_run_mins)),
            Kind::Jobs if of_qos => ("MaxJobsPerUser", Reason::QosMaxJobsPerUser),
            Kind::Jobs => ("MaxJobs", Reason::AssocMaxJobs),
            Kind::JobsPerAccount => ("MaxJobsPerAccount", Reason::QosMaxJobsPerAccount),
            Kind::Submit if of_qos => ("MaxSubmitJobsPerUser", Reason::QosMaxSubmitJobsPerUser),
            Kind::Submit => ("MaxSubmitJobs", Reason::AssocMaxSubmitJobs),
            Kind::SubmitPerAccount => {
                ("MaxSubmitJobsPerAccount", Reason::QosMaxSubmitJobsPerAccount)
            }
            Kind::Wall => ("MaxWall", either(Reason::QosMaxWall, Reason::AssocMaxWall)),
            Kind::MinsPerJob => ("MaxTRESMinsPerJob", by_tres(&table.mins_per_job)),
            Kind::PerJob => ("MaxTRESPerJob", by_tres(&table.per_job)),
            Kind::PerNode => ("MaxTRESPerNode", by_tres(&table.per_node)),
            Kind::MinPerJob => ("MinTRESPerJob", by_tres(&table.least)),
            Kind::PerAccount => ("MaxTRESPerAccount", by_tres(&table.per_account)),
            Kind::PerUser => ("MaxTRESPerUser", by_tres(&table.per_user)),
            Kind::RunMinsPerAccount => ("MaxTRESRunMinsPerAccount", by_tres(&RUN_MINS_PER_ACCOUNT)),
            Kind::RunMinsPerUser => ("MaxTRESRunMinsPerUser", by_tres(&RUN_MINS_PER_USER)),
        }
    }
}

/// The kinds that one check reads, in the order in which Slurm reports them.
pub(crate) struct Stage {
    pub(crate) of_qos: &'static [Kind],
    pub(crate) of_association: &'static [Kind],
}

/// The QOS and the association whose limits apply to a job in one partition.
pub(crate) struct Scope<'l> {
    pub(crate) cluster: &'l Cluster,
    /// Indexes and absolute limits, in order of precedence.
    pub(crate) qos: Vec<(usize, &'l Limits)>,
    pub(crate) association: Option<usize>,
}

impl<'l> Scope<'l> {
    /// The limits of a stage in Slurm's order, in which an association has what it inherits.
    pub(crate) fn bounds(&self, stage: &Stage) -> Vec<Bound<'l>> {
        let mut bounds = self.bounds_by_owner(stage);
        bounds.sort_by_key(|bound| {
            let (kinds, level) = match bound.owner {
                LimitOwner::Qos(at) => (stage.of_qos, self.qos.iter().position(|qos| qos.0 == at)),
                LimitOwner::Association(at) => {
                    let level = self.ancestors().position(|up| up == at || !bound.kind.is_group());
                    (stage.of_association, level)
                }
            };
            let kind = kinds.iter().position(|kind| *kind == bound.kind);
            (!bound.is_of_qos(), level, kind, self.rank(bound.tres))
        });
        bounds
    }

    /// The limits of a stage, in the order of the records that set them.
    pub(crate) fn bounds_by_owner(&self, stage: &Stage) -> Vec<Bound<'l>> {
        let of_qos = self.qos.iter().map(|(at, limits)| (LimitOwner::Qos(*at), *limits));
        let all = self.cluster.associations();
        let up = self.ancestors().map(|at| (LimitOwner::Association(at), &all[at].limits));
        let mut bounds: Vec<Bound<'l>> = Vec::new();
        for (owner, limits) in of_qos.chain(up) {
            let is_qos = matches!(owner, LimitOwner::Qos(_));
            for &kind in if is_qos { stage.of_qos } else { stage.of_association } {
                for (tres, limit) in kind.values(limits) {
                    let overrides = |earlier: &Bound<'_>| match (earlier.is_of_qos(), is_qos) {
                        (true, false) => earlier.kind.overrides(kind),
                        (true, true) => earlier.kind == kind,
                        (false, _) => earlier.kind == kind && !kind.is_group(),
                    };
                    if !bounds.iter().any(|earlier| earlier.tres == tres && overrides(earlier)) {
                        let scales = !is_qos && matches!(kind, Kind::Grp | Kind::PerJob);
                        let limit = if scales { self.scaled(limit) } else { limit };
                        bounds.push(Bound { kind, tres, limit, owner });
                    }
                }
            }
        }
        bounds
    }

    /// The job's association and its ancestors, nearest first.
    pub(crate) fn ancestors(&self) -> impl Iterator<Item = usize> {
        self.association.into_iter().flat_map(|own| self.cluster.associations_up(own))
    }

    /// Whether the job's or the partition's QOS has a flag.
    pub(crate) fn has_flag(&self, flag: &str) -> bool {
        self.qos.iter().any(|(at, _)| self.cluster.qos_all()[*at].has(flag))
    }

    /// The position of a TRES among those that are tracked.
    pub(crate) fn rank(&self, tres: &str) -> usize {
        let added = self.cluster.settings.accounting.tres.iter().map(String::as_str);
        BUILT_IN_TRES.into_iter().chain(added).position(|name| name == tres).unwrap_or(usize::MAX)
    }

    /// An association's limit under the `LimitFactor` of the first QOS that has one.
    fn scaled(&self, limit: u64) -> u64 {
        let factor = |(at, _): &(usize, _)| self.cluster.qos_all()[*at].limit_factor_millionths;
        match self.qos.iter().find_map(factor) {
            None | Some(0) => limit,
            Some(factor) => u64::try_from(u128::from(limit) * u128::from(factor) / 1_000_000)
                .unwrap_or(u64::MAX),
        }
    }
}
