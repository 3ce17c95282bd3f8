//! Replies about the whole cluster: summary, partitions, plan and timeline.

use std::collections::BTreeMap;

use flurm_base::Time;
use flurm_base::slurm::SHOW_ALL;
use flurm_model::{Job, JobBase, Node, Partition, PartitionState, reservation_flags};

use super::filter::Filter;
use super::query::{ListQuery, PAGE_MAX, QueryError};
use super::reply::{NodeTotals, Plan, Summary, Timeline};
use super::rows::{PartitionRow, ReservationRow};
use super::scan::{Tally, entry, walk};
use super::session::{Session, Viewer};
use super::table::Table;
use super::{jobs, nodes, page};

pub(super) fn summary(session: &Session<'_>) -> Result<Summary, QueryError> {
    let mut states = Tally::new(Some(Job::field("state")?));
    walk(session, &Filter::<Job>::any(false), 1, &mut |viewer, job| states.add(viewer, job));
    let (cluster, jobs_are_private, sees_nodes) = session.read(|viewer| {
        let name = viewer.cluster.settings().cluster_name.clone();
        (name, viewer.visibility.restricts_jobs(), viewer.check_nodes().is_ok())
    });
    let nodes = if sees_nodes { Some(node_totals(session)?) } else { None };
    let caller = session.caller;
    let user = caller.user.as_ref().map(|(name, _)| name.clone());
    Ok(Summary {
        cluster,
        now: session.now.secs(),
        user: user.unwrap_or_else(|| caller.identity.uid.to_string()),
        jobs_are_private,
        jobs: states.finish()?,
        nodes,
    })
}

fn node_totals(session: &Session<'_>) -> Result<NodeTotals, QueryError> {
    let (mut states, mut sum) = (Tally::new(Some(Node::field("state")?)), NodeTotals::default());
    let add = |sum: &mut u64, amount: u64| *sum = sum.saturating_add(amount);
    walk(session, &Filter::<Node>::any(false), 6, &mut |viewer, node| {
        states.add(viewer, node);
        add(&mut sum.cpus, node.conf.cpus.into());
        add(&mut sum.cpus_allocated, nodes::cpus_allocated(viewer, node).into());
        add(&mut sum.memory_mb, node.conf.real_memory_mb);
        add(&mut sum.memory_allocated_mb, viewer.view.shown_use(node).memory_mb);
        add(&mut sum.gpus, nodes::gpus(viewer, node));
        add(&mut sum.gpus_allocated, nodes::gpus_allocated(viewer, node));
    });
    Ok(NodeTotals { states: states.finish()?, ..sum })
}

pub(super) fn partitions(
    session: &Session<'_>,
    all: bool,
) -> Result<Vec<PartitionRow>, QueryError> {
    let names: Vec<_> = session.read(|viewer| {
        viewer.check_partitions()?;
        let flags = if all { SHOW_ALL } else { 0 };
        let listed = viewer.cluster.partitions();
        let listed = listed.filter(|partition| viewer.visibility.lists_partition(partition, flags));
        Ok::<_, QueryError>(listed.map(|partition| partition.conf.name.clone()).collect())
    })?;
    let mut loads = BTreeMap::<String, (u64, u64)>::new();
    walk(session, &Filter::<Job>::any(all), 2, &mut |_, job| {
        for name in jobs::partitions(job) {
            let (running, pending) = entry(&mut loads, name);
            *running += u64::from(jobs::is_running(job));
            *pending += if job.base == JobBase::Pending { job.count() } else { 0 };
        }
    });
    let mut rows = Vec::new();
    for name in names {
        let (running_jobs, pending_jobs) = loads.get(name.as_str()).copied().unwrap_or_default();
        let row = session.read(|viewer| Some(partition(viewer, viewer.cluster.partition(&name)?)));
        rows.extend(row.map(|row| PartitionRow { running_jobs, pending_jobs, ..row }));
    }
    Ok(rows)
}

/// Builds a row without the job counts.
fn partition(viewer: &Viewer<'_>, partition: &Partition) -> PartitionRow {
    let conf = &partition.conf;
    let members: Vec<&Node> = conf.nodes.iter().filter_map(|it| viewer.cluster.node(it)).collect();
    let allocated = members.iter().map(|node| u64::from(nodes::cpus_allocated(viewer, node)));
    let state = match conf.state {
        PartitionState::Up => "up",
        PartitionState::Down => "down",
        PartitionState::Drain => "drain",
        PartitionState::Inactive => "inact",
    };
    PartitionRow {
        name: conf.name.to_string(),
        is_default: conf.is_default,
        state: state.to_owned(),
        time_limit_s: jobs::seconds(conf.time_max),
        priority_tier: conf.priority_tier,
        nodelist: viewer.host_list(&conf.nodes),
        nodes: members.len() as u64,
        cpus: members.iter().map(|node| u64::from(node.conf.cpus)).sum(),
        cpus_allocated: viewer.check_nodes().is_ok().then(|| allocated.sum()),
        ..PartitionRow::default()
    }
}

pub(super) fn plan(session: &Session<'_>, query: &ListQuery) -> Result<Plan, QueryError> {
    let is_planned = |viewer: &Viewer<'_>, job: &Job| viewer.view.expected(job).is_some();
    let jobs = page::list::<Job>(session, query, is_planned, "start")?;
    Ok(Plan { made: session.estimates.made.map(Time::secs), jobs })
}

pub(super) fn timeline(session: &Session<'_>, query: &ListQuery) -> Result<Timeline, QueryError> {
    let running = page::list::<Job>(session, query, |_, job| jobs::is_running(job), "end")?;
    let planned = plan(session, query)?.jobs;
    let reservations = session.read(reservations);
    Ok(Timeline { now: session.now.secs(), running, planned, reservations })
}

fn reservations(viewer: &Viewer<'_>) -> Vec<ReservationRow> {
    let now = viewer.view.now;
    let listed = viewer.cluster.reservations().filter(|one| viewer.visibility.reservation(one));
    let mut listed: Vec<_> = listed.map(|one| (one.times(now), one)).collect();
    listed.retain(|((_, end), _)| *end > now);
    listed.sort_by_key(|(times, _)| *times);
    let rows = listed.into_iter().take(PAGE_MAX).map(|((start, end), one)| ReservationRow {
        name: one.name.clone(),
        start_time: start.secs(),
        end_time: end.secs(),
        nodelist: flurm_base::hostlist::compress(one.nodes.iter().map(|name| name.as_str())),
        nodes: one.nodes.len(),
        is_maintenance: one.flags & reservation_flags::MAINT != 0,
    });
    rows.collect()
}
