//! The limits of associations and QOS, and the table from which their conversions are derived.

use serde::{Deserialize, Serialize};

/// Counts of trackable resources by name, such as `cpu` or `gres/gpu`; memory in MB.
pub type Tres = Vec<(String, u64)>;

/// Limits of an association or QOS. `None` and empty lists mean unlimited.
///
/// `Grp` limits apply to the sum over all jobs of the association's subtree or of the QOS.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// `GrpJobs`: running jobs.
    pub grp_jobs: Option<u32>,
    /// `GrpSubmitJobs`: pending and running jobs.
    pub grp_submit: Option<u32>,
    /// `GrpTRES`: allocated TRES.
    pub grp_tres: Tres,
    /// `GrpTRESMins`: accumulated TRES-minutes.
    pub grp_tres_mins: Tres,
    /// `GrpTRESRunMins`: remaining TRES-minutes of running jobs.
    pub grp_tres_run_mins: Tres,
    /// `GrpWall`: accumulated wall time, in minutes.
    pub grp_wall_min: Option<u32>,
    /// `MaxJobs`, `MaxJobsPerUser`: running jobs per user.
    pub max_jobs: Option<u32>,
    /// `MaxJobsPerAccount` (QOS only).
    pub max_jobs_per_account: Option<u32>,
    /// `MaxSubmitJobs`, `MaxSubmitJobsPerUser`: pending and running jobs per user.
    pub max_submit: Option<u32>,
    /// `MaxSubmitJobsPerAccount` (QOS only).
    pub max_submit_per_account: Option<u32>,
    /// `MaxTRESPerJob`.
    pub max_tres_per_job: Tres,
    /// `MaxTRESPerNode`.
    pub max_tres_per_node: Tres,
    /// `MaxTRESPerUser`: allocated TRES (QOS only).
    pub max_tres_per_user: Tres,
    /// `MaxTRESPerAccount`: allocated TRES (QOS only).
    pub max_tres_per_account: Tres,
    /// `MaxTRESMinsPerJob`, in minutes.
    pub max_tres_mins_per_job: Tres,
    /// `MinTRESPerJob` (QOS only).
    pub min_tres_per_job: Tres,
    /// `MaxWallDurationPerJob`, in minutes.
    pub max_wall_min: Option<u32>,
    /// `GrpJobsAccrue`: pending jobs that accrue age priority.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub grp_jobs_accrue: Option<u32>,
    /// `MaxJobsAccrue`, `MaxJobsAccruePerUser`.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub max_jobs_accrue: Option<u32>,
    /// `MaxJobsAccruePerAccount` (QOS only).
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub max_jobs_accrue_per_account: Option<u32>,
    /// `MinPrioThreshold`: the lowest priority for which backfill reserves resources.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub min_priority: Option<u32>,
    /// `MaxTRESRunMins`, `MaxTRESRunMinsPerUser`: remaining TRES-minutes of running jobs.
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub max_tres_run_mins: Tres,
    /// `MaxTRESRunMinsPerAccount` (QOS only).
    #[serde(deserialize_with = "flurm_base::codec::since::<14, _, _>")]
    pub max_tres_run_mins_per_account: Tres,
}

/// Calls the macro `$each` as a statement for each field of [`Limits`].
///
/// A row has the field, its kind and its parser, the variant under which flurmdbd stores it, its
/// names in sacctmgr, and its fields in Slurm's records. `$view` selects the arguments of `$each`:
///
/// | View | Arguments |
/// |---|---|
/// | `names` | field, parser, name, `[aliases]` |
/// | `stored` | kind, field, variant |
/// | `qos`, `association` | kind, field, the record's field |
/// | `inherited` | kind, field; only for limits that an association passes on |
#[macro_export]
macro_rules! for_each_limit {
    ($view:ident, $each:ident) => {
        $crate::for_each_limit! { @rows $view $each
            grp_jobs: count number, GrpJobs,
                "GrpJobs" [],
                qos grp_jobs, association grp_jobs inherited false;
            grp_submit: count number, GrpSubmitJobs,
                "GrpSubmitJobs" ["grpsubmit"],
                qos grp_submit_jobs, association grp_submit_jobs inherited false;
            grp_tres: tres tres, GrpTres,
                "GrpTRES" [],
                qos grp_tres, association grp_tres inherited false;
            grp_tres_mins: tres tres, GrpTresMins,
                "GrpTRESMins" [],
                qos grp_tres_mins, association grp_tres_mins inherited false;
            grp_tres_run_mins: tres tres, GrpTresRunMins,
                "GrpTRESRunMins" [],
                qos grp_tres_run_mins, association grp_tres_run_mins inherited false;
            grp_wall_min: count minutes, GrpWall,
                "GrpWall" [],
                qos grp_wall, association grp_wall inherited false;
            grp_jobs_accrue: count number, GrpJobsAccrue,
                "GrpJobsAccrue" [],
                qos grp_jobs_accrue, association grp_jobs_accrue inherited false;
            max_jobs: count number, MaxJobs,
                "MaxJobs" ["maxjobsperuser" "maxjobspu"],
                qos max_jobs_pu, association max_jobs inherited true;
            max_jobs_per_account: count number, MaxJobsPerAccount,
                "MaxJobsPerAccount" ["maxjobspa"],
                qos max_jobs_pa;
            max_submit: count number, MaxSubmitJobs,
                "MaxSubmitJobs" ["maxsubmit" "maxsubmitjobsperuser" "maxsubmitpu" "maxsubmitjobspu"],
                qos max_submit_jobs_pu, association max_submit_jobs inherited true;
            max_submit_per_account: count number, MaxSubmitJobsPerAccount,
                "MaxSubmitJobsPerAccount" ["maxsubmitpa" "maxsubmitjobspa"],
                qos max_submit_jobs_pa;
            max_tres_per_job: tres tres, MaxTresPerJob,
                "MaxTRESPerJob" ["maxtres" "maxtrespj"],
                qos max_tres_pj, association max_tres_pj inherited true;
            max_tres_per_node: tres tres, MaxTresPerNode,
                "MaxTRESPerNode" ["maxtrespn"],
                qos max_tres_pn, association max_tres_pn inherited true;
            max_tres_per_user: tres tres, MaxTresPerUser,
                "MaxTRESPerUser" ["maxtrespu"],
                qos max_tres_pu;
            max_tres_per_account: tres tres, MaxTresPerAccount,
                "MaxTRESPerAccount" ["maxtrespa"],
                qos max_tres_pa;
            max_tres_mins_per_job: tres tres, MaxTresMinsPerJob,
                "MaxTRESMinsPerJob" ["maxtresmins" "maxtresminspj"],
                qos max_tres_mins_pj, association max_tres_mins_pj inherited true;
            min_tres_per_job: tres tres, MinTresPerJob,
                "MinTRESPerJob" ["mintres" "mintrespj"],
                qos min_tres_pj;
            max_wall_min: count minutes, MaxWall,
                "MaxWall" ["maxwalldurationperjob" "maxwallpj"],
                qos max_wall_pj, association max_wall_pj inherited true;
            max_jobs_accrue: count number, MaxJobsAccrue,
                "MaxJobsAccrue" ["maxjobsaccrueperuser" "maxjobsaccruepu"],
                qos max_jobs_accrue_pu, association max_jobs_accrue inherited true;
            min_priority: count number, MinPrioThreshold,
                "MinPrioThreshold" ["minpriothresh"],
                qos min_prio_thresh, association min_prio_thresh inherited true;
            max_jobs_accrue_per_account: count number, MaxJobsAccruePerAccount,
                "MaxJobsAccruePerAccount" ["maxjobsaccruepa"],
                qos max_jobs_accrue_pa;
            max_tres_run_mins: tres tres, MaxTresRunMins,
                "MaxTRESRunMins" ["maxtresrunminsperuser" "maxtresrunminspu"],
                qos max_tres_run_mins_pu, association max_tres_run_mins inherited true;
            max_tres_run_mins_per_account: tres tres, MaxTresRunMinsPerAccount,
                "MaxTRESRunMinsPerAccount" ["maxtresrunminsperacct" "maxtresrunminspa"],
                qos max_tres_run_mins_pa;
        }
    };
    (@rows $view:ident $each:ident $(
        $field:ident: $kind:ident $parse:ident, $stored:ident, $name:literal $aliases:tt,
        qos $qos:ident $(, association $association:ident inherited $inherited:tt)?;
    )*) => {
        // A field without a row does not compile.
        let _ = |$crate::associations::Limits { $($field: _),* }| ();
        $($crate::for_each_limit! { @$view $each $kind $field
            ($parse $name $aliases) $stored $qos ($($association $inherited)?)
        })*
    };
    (@names $each:tt $kind:tt $field:tt ($parse:tt $name:tt $aliases:tt) $($rest:tt)*) => {
        $each!($field, $parse, $name, $aliases);
    };
    (@stored $each:tt $kind:tt $field:tt $names:tt $stored:tt $($rest:tt)*) => {
        $each!($kind, $field, $stored);
    };
    (@qos $each:tt $kind:tt $field:tt $names:tt $stored:tt $qos:tt $rest:tt) => {
        $each!($kind, $field, $qos);
    };
    (@association $each:tt $kind:tt $field:tt $names:tt $stored:tt $qos:tt ($($wire:tt $rest:tt)?)) => {
        $($each!($kind, $field, $wire);)?
    };
    (@inherited $each:tt $kind:tt $field:tt $names:tt $stored:tt $qos:tt ($wire:tt true)) => {
        $each!($kind, $field);
    };
    (@inherited $($rest:tt)*) => {};
}

impl Limits {
    /// Takes over the inheritable limits of an ancestor. In a TRES list, the first entry of a name
    /// is then the nearest.
    pub fn inherit(&mut self, ancestor: &Self) {
        macro_rules! inherit {
            (count, $field:ident) => {
                self.$field = self.$field.or(ancestor.$field)
            };
            (tres, $field:ident) => {
                self.$field.extend_from_slice(&ancestor.$field)
            };
        }
        for_each_limit!(inherited, inherit);
    }

    /// Unsets the limits that [`Self::inherit`] would restore.
    pub fn drop_inherited(&mut self, parent: &Self) {
        macro_rules! unset {
            (count, $field:ident) => {
                self.$field.take_if(|own| Some(*own) == parent.$field)
            };
            (tres, $field:ident) => {
                self.$field.retain(|own| !parent.$field.contains(own))
            };
        }
        for_each_limit!(inherited, unset);
    }

    /// The name of each TRES in each limit.
    pub fn tres_names(&self) -> Vec<&str> {
        let mut names = Vec::new();
        macro_rules! collect {
            (count, $field:ident, $stored:ident) => {};
            (tres, $field:ident, $stored:ident) => {
                names.extend(self.$field.iter().map(|(name, _)| name.as_str()))
            };
        }
        for_each_limit!(stored, collect);
        names
    }
}
