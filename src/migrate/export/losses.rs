//! The changes since the import that slurmctld's files do not get.

use std::collections::BTreeSet;

use flurm_model::{Cluster, Job, Node, NodeFlags, Queue, Reservation, Storage};

use crate::import::Findings;

pub(super) fn subject(job: &Job) -> String {
    let user = job.spec.user_name.clone().unwrap_or_else(|| job.spec.uid.to_string());
    format!("job {} of {user}", job.name_in_words())
}

/// Reports the options of a pending job that were updated since it was imported as `old`.
pub(super) fn of_job(old: Option<&Job>, job: &Job, findings: &mut Findings) {
    let Some(old) = old else { return };
    let (before, after) = (&*old.spec, &*job.spec);
    let gres = |job: &Job| {
        let requests = &job.spec.requests;
        [&requests.tres_per_job, &requests.tres_per_node, &requests.tres_per_task].map(Clone::clone)
    };
    // The record of a job that had started has the size and the partition that it was given.
    let had_started = old.start.is_some();
    let changes = [
        ("Account", before.account != after.account),
        (
            "Comment",
            (&before.comment, &before.admin_comment) != (&after.comment, &after.admin_comment),
        ),
        ("Deadline", before.deadline != after.deadline),
        ("Features", before.features != after.features),
        ("GRES", gres(old) != gres(job)),
        ("JobName", before.name != after.name),
        ("Licenses", before.requests.licenses != after.requests.licenses),
        ("MailType", before.mail != after.mail),
        ("Nice", before.nice != after.nice),
        ("ReqNodeList", before.nodes_required != after.nodes_required),
        ("ExcNodeList", before.nodes_excluded != after.nodes_excluded),
        ("Partition", !had_started && before.partitions != after.partitions),
        ("QOS", before.qos != after.qos),
        ("Requeue", before.requeue != after.requeue),
        ("Reservation", before.requests.reservation != after.requests.reservation),
        ("size", !had_started && before.size != after.size),
        ("output files", (&before.streams, &before.work_dir) != (&after.streams, &after.work_dir)),
        ("TimeLimit", (old.time_limit, before.time_min) != (job.time_limit, after.time_min)),
    ];
    let changed: Vec<&str> = changes.iter().filter(|it| it.1).map(|it| it.0).collect();
    if !changed.is_empty() {
        let cause = format!("the update of {}; repeat it under Slurm", changed.join(", "));
        findings.lost(subject(job), cause);
    }
}

/// Reports the changes of nodes, reservations, triggers and crontabs, and what accounting lacks.
pub(super) fn of_site(old: &Cluster, new: &Cluster, findings: &mut Findings) {
    of_nodes(old, new, findings);
    let terms = |it: &Reservation| {
        let users = (it.users.clone(), it.accounts.clone(), it.licenses.clone());
        (it.end.since(it.start), it.flags, it.has_fixed_end, it.nodes.clone(), users)
    };
    for reservation in new.reservations() {
        if old.reservation(&reservation.name).is_none_or(|it| terms(it) != terms(reservation)) {
            let subject = format!("reservation {}", reservation.name);
            findings.lost(subject, "created or changed under FLURM; repeat that under Slurm");
        }
    }
    for reservation in old.reservations().filter(|it| new.reservation(&it.name).is_none()) {
        let subject = format!("reservation {}", reservation.name);
        findings.changed(subject, "it was deleted or has ended; slurmctld keeps it until its end");
    }
    let identity =
        |it: &flurm_model::Trigger| (it.uid, it.events, it.is_by_sluid, it.program.clone());
    let known: BTreeSet<_> = old.triggers().map(|(_, trigger)| identity(trigger)).collect();
    for (id, _) in new.triggers().filter(|(_, trigger)| !known.contains(&identity(trigger))) {
        findings.lost(format!("trigger {id}"), "set under FLURM; set it again under Slurm");
    }
    let cron_jobs = old.jobs().chain(new.jobs()).filter(|job| job.is_cron());
    for uid in cron_jobs.map(|job| job.spec.uid).collect::<BTreeSet<u32>>() {
        if old.crontab(uid).map(|it| &it.text) != new.crontab(uid).map(|it| &it.text) {
            let subject = format!("the crontab of uid {uid}");
            findings.lost(subject, "changed under FLURM; save it with `scrontab -l`");
        }
    }
    of_accounting(new, findings);
}

fn of_nodes(old: &Cluster, new: &Cluster, findings: &mut Findings) {
    // An outage is noticed again.
    let is_withdrawn = |node: &Node| node.operator_down || node.flags.has(NodeFlags::DRAIN);
    for node in new.nodes() {
        let subject = format!("node {}", node.conf.name);
        match old.node(&node.conf.name).map(|old| (is_withdrawn(old), is_withdrawn(node))) {
            None => findings.changed(subject, "added under FLURM; it must register again"),
            Some((false, true)) => findings.lost(
                subject,
                format!("taken out of service ({}); drain it again under Slurm", node.reason),
            ),
            Some((true, false)) => findings.changed(subject, "it will be out of service again"),
            Some((false, false) | (true, true)) => {}
        }
    }
}

fn of_accounting(cluster: &Cluster, findings: &mut Findings) {
    let backlog = cluster.outbox(Queue::Accounting).backlog();
    match cluster.settings().recording.storage {
        Storage::None => return,
        Storage::Embedded => findings.lost(
            "embedded accounting",
            "slurmctld cannot use it; export what you need with sacct and `sacctmgr dump`",
        ),
        Storage::External if backlog > 0 => findings.lost(
            format!("{backlog} accounting records"),
            "the storage has not received them; wait, or start it",
        ),
        Storage::External => {}
    }
    findings.changed("fair-share and QOS usage", "it is that of the import again");
}
