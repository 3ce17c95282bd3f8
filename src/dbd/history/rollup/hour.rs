//! The usage of one hour, in TRES-seconds (sreport(1), "cluster Utilization").

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;
use flurm_store::{StoreError, Tx};

use crate::history::codes::{node, reservation};
use crate::history::period::{Period, or_open, overlap};
use crate::history::rows::{
    AssociationUsage, ClusterUsage, Event, Job, Record, Reservation, ReservationUsage, Suspension,
    WcKeyUsage, suspended_within,
};
use crate::history::tres;

type Interval = (i64, i64);

const MICROSECONDS: i128 = 1_000_000;

/// The seconds of one TRES of the cluster or of a reservation.
#[derive(Clone, Copy, Debug, Default)]
struct Seconds {
    count: u64,
    total: i128,
    allocated: i128,
    down: i128,
    planned_down: i128,
    planned: i128,
}

/// A reservation within the hour.
struct Reserved {
    row: Reservation,
    interval: Interval,
    nodes: BTreeSet<String>,
    tres: BTreeMap<u32, Seconds>,
    unused_us: i128,
}

/// The sums of an hour.
pub(super) struct Hour {
    interval: Interval,
    /// The part of the hour for which the cluster's resources are known.
    known: Option<Interval>,
    cluster: BTreeMap<u32, Seconds>,
    reservations: Vec<Reserved>,
    /// By association, QOS and TRES.
    associations: BTreeMap<(u32, u32, u32), i128>,
    /// By wckey and TRES.
    wckeys: BTreeMap<(u32, u32), i128>,
}

fn clip(interval: Interval, start: i64, end: i64) -> Option<Interval> {
    Some((start.max(interval.0), or_open(end).min(interval.1))).filter(|(start, end)| start < end)
}

fn times(count: u64, seconds: i64) -> i128 {
    i128::from(count) * i128::from(seconds)
}

fn stored(amount: i128) -> u64 {
    amount.clamp(0, i64::MAX.into()) as u64
}

/// Adds resources that exist for `interval`. Nodes are left out, because jobs share them.
fn add_capacity(sums: &mut BTreeMap<u32, Seconds>, text: &str, interval: Interval) {
    for (id, count) in tres::parse(text).filter(|(id, _)| *id != tres::NODE) {
        let seconds = sums.entry(id).or_default();
        seconds.count = count;
        seconds.total += times(count, interval.1 - interval.0);
    }
}

impl Reserved {
    fn new(row: &Reservation, interval: Interval) -> Self {
        let mut tres = BTreeMap::new();
        add_capacity(&mut tres, &row.tres, interval);
        let unused_us = i128::from(interval.1 - interval.0) * MICROSECONDS;
        Self { row: row.clone(), interval, nodes: BTreeSet::new(), tres, unused_us }
    }

    const fn has(&self, flag: u64) -> bool {
        self.row.flags & flag != 0
    }

    fn add_job(&mut self, job: &Job, seconds: i64) {
        let mut share = None;
        for (id, count) in tres::parse(&job.tres_allocated).filter(|(_, count)| *count != 0) {
            if let Some(reserved) = self.tres.get_mut(&id).filter(|reserved| reserved.count != 0) {
                // As in slurmdbd, no time is left for others to pay while any job runs.
                reserved.allocated += times(reserved.count, seconds);
                share.get_or_insert(
                    times(count, seconds) * MICROSECONDS / i128::from(reserved.count),
                );
            }
        }
        self.unused_us -= share.unwrap_or_default();
    }
}

impl Hour {
    /// Begins an hour with its resources, reservations and unavailable nodes. `events` are sorted
    /// by start time.
    pub(super) fn new(interval: Interval, events: &[Event], reservations: &[Reservation]) -> Self {
        let reserved = reservations.iter().filter_map(|row| {
            clip(interval, row.time_start, row.time_end).map(|part| Reserved::new(row, part))
        });
        let mut hour = Self {
            interval,
            known: None,
            cluster: BTreeMap::new(),
            reservations: reserved.collect(),
            associations: BTreeMap::new(),
            wckeys: BTreeMap::new(),
        };
        for event in events.iter().filter(|event| event.node.is_empty()) {
            if let Some(part) = clip(interval, event.time_start, event.time_end) {
                add_capacity(&mut hour.cluster, &event.tres, part);
                hour.known = Some((hour.known.map_or(part.0, |known| known.0), part.1));
            }
        }
        // Nodes in maintenance are counted with their reservation.
        let down = events.iter().filter(|event| event.state & node::MAINT == 0);
        let down: Vec<&Event> = down.filter(|event| !event.node.is_empty()).collect();
        for reserved in hour.reservations.iter_mut().filter(|_| !down.is_empty()) {
            reserved.nodes =
                Hostlist::parse(&reserved.row.nodes).unwrap_or_default().iter().collect();
        }
        down.into_iter().for_each(|event| hour.add_down_node(event));
        for reserved in hour.reservations.iter().filter(|one| !one.has(reservation::IGNORE_JOBS)) {
            for (id, seconds) in &reserved.tres {
                let Some(sums) = hour.cluster.get_mut(id) else { continue };
                let is_planned = reserved.has(reservation::MAINTENANCE);
                *if is_planned { &mut sums.planned_down } else { &mut sums.allocated } +=
                    seconds.total;
            }
        }
        hour
    }

    pub(super) const fn start(&self) -> i64 {
        self.interval.0
    }

    fn add_down_node(&mut self, event: &Event) {
        let Some(down) = self.known.and_then(|known| clip(known, event.time_start, event.time_end))
        else {
            return;
        };
        let mut add = |seconds: i64, is_planned: bool| {
            for (id, count) in tres::parse(&event.tres) {
                let Some(sums) = self.cluster.get_mut(&id) else { continue };
                *if is_planned { &mut sums.planned_down } else { &mut sums.down } +=
                    times(count, seconds);
            }
        };
        let mut rest = down.1 - down.0;
        for reserved in self.reservations.iter_mut().filter(|one| one.nodes.contains(&event.node)) {
            let seconds = overlap(down, reserved.interval);
            add(seconds.min(rest), reserved.has(reservation::MAINTENANCE));
            rest -= seconds.min(rest);
            for (id, count) in tres::parse(&event.tres) {
                if let Some(sums) = reserved.tres.get_mut(&id) {
                    sums.total = (sums.total - times(count, seconds)).max(0);
                }
            }
        }
        add(
            rest,
            event.state & node::BASE == node::FUTURE || event.state & node::POWERED_DOWN != 0,
        );
    }

    pub(super) fn add_job(&mut self, job: &Job, suspensions: &[Suspension]) {
        let run = job.run().and_then(|(start, end)| clip(self.interval, start, end));
        // Energy is a total, which is counted once: in the hour of the job's last second.
        let ends =
            job.time_start != 0 && (self.interval.0 + 1..=self.interval.1).contains(&job.time_end);
        let seconds = run.map_or(0, |(start, end)| end - start);
        let suspended = run.map_or(0, |run| suspended_within(suspensions, run));
        for (id, count) in tres::parse(if run.is_some() || ends { &job.tres_allocated } else { "" })
        {
            let amount = match id {
                tres::ENERGY => times(count, ends.into()),
                // A suspended job keeps its other resources.
                tres::CPU => times(count, (seconds - suspended).max(0)),
                _ => times(count, seconds),
            };
            *self.associations.entry((job.assoc_id, job.qos_id, id)).or_default() += amount;
            if job.wckey_id != 0 {
                *self.wckeys.entry((job.wckey_id, id)).or_default() += amount;
            }
            if let Some(sums) = self.cluster.get_mut(&id).filter(|_| job.reservation_id == 0) {
                sums.allocated += amount;
            }
        }
        if job.reservation_id == 0 {
            return add_wait(&mut self.cluster, job, self.known);
        }
        let own = |one: &&mut Reserved| one.row.reservation_id == job.reservation_id;
        for reserved in self.reservations.iter_mut().filter(own) {
            let seconds = run.map_or(0, |run| overlap(run, reserved.interval));
            reserved.add_job(job, seconds);
            // Other reservations count as allocated in full, with their jobs.
            if reserved.has(reservation::IGNORE_JOBS) {
                let (start, end) = reserved.interval;
                add_wait(
                    &mut self.cluster,
                    job,
                    self.known.and_then(|known| clip(known, start, end)),
                );
                for (id, count) in tres::parse(&job.tres_allocated) {
                    if let Some(sums) = self.cluster.get_mut(&id).filter(|_| id != tres::ENERGY) {
                        sums.allocated += times(count, seconds);
                    }
                }
            }
        }
    }

    /// Divides the unused time of reservations among the associations that could have used it.
    fn charge_unused(&mut self) {
        let ids =
            |text: &str| text.split(',').filter_map(|id| id.parse().ok()).collect::<Vec<u32>>();
        for reserved in &self.reservations {
            let (payers, qos) = (ids(&reserved.row.assoc_ids), ids(&reserved.row.qos_ids));
            for (id, sums) in
                reserved.tres.iter().take_while(|(_, sums)| sums.total > sums.allocated)
            {
                for (payer, qos) in payers.iter().zip(&qos) {
                    let share = (sums.total - sums.allocated) / payers.len() as i128;
                    *self.associations.entry((*payer, *qos, *id)).or_default() += share;
                }
            }
        }
    }

    pub(super) fn save(mut self, tx: &mut dyn Tx, cluster: &str) -> Result<(), StoreError> {
        self.charge_unused();
        let time_start = self.start();
        let names = || (cluster.to_owned(), Period::Hour.name().to_owned());
        for ((assoc_id, qos_id, tres_id), amount) in self.associations {
            let ((cluster, period), allocated) = (names(), stored(amount));
            if allocated != 0 {
                AssociationUsage {
                    cluster,
                    period,
                    time_start,
                    assoc_id,
                    qos_id,
                    tres_id,
                    allocated,
                }
                .put(tx)?;
            }
        }
        for ((wckey_id, tres_id), amount) in self.wckeys {
            let ((cluster, period), allocated) = (names(), stored(amount));
            if allocated != 0 {
                WcKeyUsage { cluster, period, time_start, wckey_id, tres_id, allocated }.put(tx)?;
            }
        }
        for (tres_id, seconds) in self.cluster {
            let (cluster, period) = names();
            ClusterUsage { cluster, period, time_start, tres_id, ..utilization(seconds) }
                .put(tx)?;
        }
        for Reserved { row, unused_us, .. } in self.reservations {
            let (cluster, period) = names();
            let (reservation_id, reservation_start) = (row.reservation_id, row.time_start);
            let unused_microseconds = stored(unused_us);
            ReservationUsage {
                cluster,
                period,
                time_start,
                reservation_id,
                reservation_start,
                unused_microseconds,
            }
            .put(tx)?;
        }
        Ok(())
    }
}

/// Counts the CPUs that `job` waited for within `interval` as planned.
fn add_wait(cluster: &mut BTreeMap<u32, Seconds>, job: &Job, interval: Option<Interval>) {
    if let Some(((wait, interval), cpus)) =
        job.wait().zip(interval).zip(cluster.get_mut(&tres::CPU))
    {
        cpus.planned += job.waiting_cpus() * i128::from(overlap(wait, interval));
    }
}

/// Fits the uses into the total, in the order allocated, down, planned down, planned.
fn utilization(seconds: Seconds) -> ClusterUsage {
    let Seconds { count, total, mut allocated, mut down, mut planned_down, planned } = seconds;
    if total != 0 {
        allocated = allocated.min(total);
        down = down.min(total - allocated);
        planned_down = planned_down.min(total - allocated - down);
    }
    let free = total - allocated - down - planned_down;
    ClusterUsage {
        tres_count: stored(count.into()),
        allocated: stored(allocated),
        down: stored(down),
        planned_down: stored(planned_down),
        idle: stored(free - planned),
        planned: stored(planned.min(free)),
        overcommitted: stored(planned - free),
        ..ClusterUsage::default()
    }
}
