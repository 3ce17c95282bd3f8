//! Resource counts and limits of a job request below cluster version 22.

use flurm_base::license::LicenseList;

use crate::{
    Amounts, CLUSTER_VERSION_LIMITS, CLUSTER_VERSION_SHAPES, Cluster, Errno, Job, JobSpec,
    McsSelect, Refusal, Sharing,
};

const RELEASE_23_11: u16 = 40 << 8;

pub(crate) fn requested_tres(cluster: &Cluster, job: &Job) -> Amounts {
    match cluster.version() < CLUSTER_VERSION_SHAPES {
        true => Amounts::asked(&job.spec),
        false => cluster.submitted_tres(job),
    }
}

pub(crate) fn expand_qos(cluster: &Cluster, spec: &JobSpec) -> Result<(), Refusal> {
    match spec.qos.as_ref().is_some_and(|it| it.contains(',')) && !cluster.qos_all().is_empty() {
        true => cluster.require_version(CLUSTER_VERSION_LIMITS, "a list of QOS"),
        false => Ok(()),
    }
}

/// No name has an `=`.
pub(crate) fn check_license_names(text: &str) -> Result<(), Refusal> {
    match text.contains('=') && LicenseList::parse(text).is_some() {
        true => {
            Err(Refusal::new(Errno::ESLURM_INVALID_LICENSES, format!("unknown license {text}")))
        }
        false => Ok(()),
    }
}

/// `MCSParameters=select` takes the place of `--exclusive=mcs`.
pub(crate) fn select_by_label(cluster: &Cluster, spec: &mut JobSpec) {
    if cluster.settings.mcs.select == McsSelect::Always && spec.requests.mcs_label.is_some() {
        spec.sharing.get_or_insert(Sharing::Mcs);
    }
}

/// `SlurmUser` may use any reservation only with a client from 23.11 on.
pub(crate) fn overrides_reservations(cluster: &Cluster, spec: &JobSpec) -> bool {
    [0, cluster.settings.slurm_uid].contains(&spec.uid) && spec.client_release >= RELEASE_23_11
}
