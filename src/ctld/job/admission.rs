//! Admission: the checks that a new job passes before it is proposed.

use flurm_model::{Cluster, Errno};
use flurm_wire::Errno as WireErrno;
use flurm_wire::records::JobDesc;

use crate::access::identity::Level;
use crate::access::{self, Applicant};
use crate::job::submit::{Submitter, owner_uid};
use crate::refused::Refused;
use crate::request::Request;

/// Who submits. Names and groups are told of those only for whom the asker may speak.
pub(crate) fn submitter_of<'a>(
    request: &'a Request<'_>,
    desc: &JobDesc,
    cluster: &'a Cluster,
) -> Submitter<'a> {
    let asker = &request.identity;
    let settings = cluster.settings();
    let level = asker.level(settings);
    let for_self = owner_uid(desc, asker.uid) == asker.uid;
    let user = request.user.as_ref().filter(|_| for_self || level == Level::SlurmUser);
    Submitter {
        identity: asker,
        user_name: user.map(|(name, _)| name.clone()),
        groups: user.map(|(_, groups)| groups.clone()).unwrap_or_default(),
        level,
        client_release: request.release,
        array_size_max: settings.array_size_max(),
        gres_types: &settings.gres_types,
    }
}

/// Whether the partitions let the job's owner in, and what it names exists. Of several reasons to refuse a job
/// its user is told the same one as by Slurm.
pub(crate) fn check_access(
    request: &Request<'_>,
    spec: &flurm_model::JobSpec,
    cluster: &Cluster,
) -> Result<(), Refused> {
    let applicant = Applicant {
        asker: request.identity,
        owner_uid: spec.uid,
        groups: &request.group_names,
        account: spec.account.as_deref(),
        qos: spec.qos.as_deref(),
    };
    cluster.check_nodes_exist(spec.nodes_required.iter().chain(&spec.nodes_excluded))?;
    if !spec.partitions.is_empty() {
        cluster.known_partitions(&spec.partitions)?;
    }
    access::check(cluster, &spec.partitions, &applicant)?;
    cluster.check_licenses(spec)?;
    crate::launch::prepare::check_display(spec, cluster.settings())?;
    check_frequency(spec, cluster, request.gather_s)?;
    crate::job::constraint::check(cluster, spec.features.as_deref(), Errno::InvalidFeature)?;
    crate::job::constraint::check_batch(spec)?;
    crate::job::constraint::check(cluster, spec.requests.prefer.as_deref(), Errno::InvalidPrefer)
}

/// Whoever has a limit of memory is looked at as often as the site wants, or more often
/// (`acct_gather_check_acct_freq_task`).
fn check_frequency(
    spec: &flurm_model::JobSpec,
    cluster: &Cluster,
    gather_s: u64,
) -> Result<(), Refused> {
    let asked = spec.requests.acctg_freq.as_deref().and_then(flurm_conf::task_frequency_s);
    let has_limit = spec.size.memory.or(cluster.settings().memory_default).is_some();
    if gather_s != 0 && has_limit && asked.is_some_and(|asked| asked == 0 || asked > gather_s) {
        return Err(Refused::plain(WireErrno::ESLURMD_INVALID_ACCT_FREQ.0));
    }
    Ok(())
}
