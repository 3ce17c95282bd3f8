//! Asks jobs that run to make room for one that waits.
//!
//! What is being given up already is counted first, and promised to one job only. Where it does not
//! suffice, victims are chosen, and the pass is rehearsed without them: they are told to go only if
//! the job starts then. Where jobs stand aside already, the rehearsal says where it starts.

use std::collections::BTreeSet;

use flurm_base::JobId;
use flurm_model::{Limit, LimitUsage, PartitionName, Rank, Start};

use crate::backfill::timeline::Placed;
use crate::pass::queue::queue;
use crate::preempt::victims::{Later, Preempt, Room, Victim};
use crate::select::demand::Demand;
use crate::{JobView, NodeView, PartitionView, Snapshot};

/// So often is a pass rehearsed at most; whoever asks after that asks again in the next one.
const REHEARSALS_MAX: u32 = 20;

/// A job that finds no room in a partition.
pub(crate) struct Wanting<'p> {
    pub(crate) job: &'p JobView,
    pub(crate) partition: &'p PartitionView,
    pub(crate) demands: &'p [Demand],
    /// Nodes that it may have, lightest first.
    pub(crate) allowed: &'p [usize],
    /// Those of them where nothing is planned for later.
    pub(crate) unbooked: &'p [usize],
    /// Reservations keep it off some nodes.
    pub(crate) bounded: bool,
    /// Tasks of it that start in this pass.
    pub(crate) started: u32,
}

impl Wanting<'_> {
    /// Where the job stands among those that may make room.
    fn rank(&self, snapshot: &Snapshot) -> Rank {
        let (job, conf) = (self.job, &self.partition.conf);
        let own = job.spec.requests.reservation.as_ref();
        let lends = own.is_some_and(|own| {
            snapshot.reservations.iter().any(|one| one.name == *own && one.lends_for.0 > 0)
        });
        snapshot.room.ranks.rank(&job.spec, job.priority, conf, lends)
    }
}

/// What a job is told that asks for room.
pub(crate) enum Answer {
    /// What is being given up already suffices for it.
    Promised,
    /// These jobs make room.
    Told(Preempt),
    /// It starts where others stand aside.
    Starts(Start),
    /// Nobody makes room.
    Nobody,
}

/// What no victims help: a partition, a rank, a demand and a time limit.
type Vain = (PartitionName, Rank, Demand, Limit);

/// Who may have to make room, and what was learnt of it in a pass.
pub(crate) struct Asking<'a> {
    snapshot: &'a Snapshot,
    /// As it was when the pass began.
    ledger: Option<LimitUsage<'a>>,
    later: Option<Later>,
    rehearsals: u32,
    vain: BTreeSet<Vain>,
}

impl<'a> Asking<'a> {
    pub(crate) fn new(snapshot: &'a Snapshot, ledger: &Option<LimitUsage<'a>>) -> Self {
        let ledger = ledger.as_ref().filter(|_| !snapshot.room.ranks.is_off()).cloned();
        Self { snapshot, ledger, later: None, rehearsals: 0, vain: BTreeSet::new() }
    }

    /// Whether nobody has anything to give up.
    pub(crate) fn is_idle(&self) -> bool {
        let room = &self.snapshot.room;
        room.ranks.is_off() || room.victims.is_empty() && room.going.is_empty()
    }

    /// A job starts.
    pub(crate) fn start(&mut self, placed: &Placed) {
        if let Some(later) = &mut self.later {
            later.promise(placed);
        }
    }

    /// Room for a job, or for the tasks of an array that are next. `nodes` are as they are after all
    /// starts before.
    pub(crate) fn ask(&mut self, wanting: &Wanting<'_>, nodes: &[NodeView]) -> Answer {
        let room = &self.snapshot.room;
        self.later.get_or_insert_with(|| Later::new(nodes, room));
        let aside = self.aside_for(wanting);
        for nth in wanting.started..wanting.job.tasks_startable {
            let later = self.later.as_mut().expect("it was made just now");
            let placed = later.place_without(wanting.demands, wanting.allowed, &aside);
            if placed.is_some()
                && !aside.is_empty()
                && let Some(start) = self.rehearse(wanting, &aside, nth, false)
            {
                flurm_base::sometimes!("a job starts where another stands aside");
                return Answer::Starts(start);
            }
            let Some(placed) = placed else {
                let told = self.tell(wanting, nth);
                let promised =
                    if nth > wanting.started { Answer::Promised } else { Answer::Nobody };
                return told.map_or(promised, Answer::Told);
            };
            let later = self.later.as_mut().expect("it was made just now");
            later.promise(&placed);
        }
        Answer::Promised
    }

    /// Jobs that stand aside, and would for this one.
    fn aside_for(&self, wanting: &Wanting<'_>) -> Vec<&'a Victim> {
        let (room, rank) = (&self.snapshot.room, wanting.rank(self.snapshot));
        let yields = |one: &&Victim| one.is_aside && room.ranks.yields(&one.rank, &rank);
        room.victims.iter().filter(yields).collect()
    }

    /// Victims that let one more task start beside `before`.
    fn tell(&mut self, wanting: &Wanting<'_>, before: u32) -> Option<Preempt> {
        let Wanting { job, partition, demands, .. } = *wanting;
        let later = self.later.as_mut()?;
        let rank = wanting.rank(self.snapshot);
        let last = demands.last()?.clone();
        let vain = (partition.conf.name.clone(), rank.clone(), last, job.time_limit);
        if !wanting.bounded && self.vain.contains(&vain) {
            return None;
        }
        let room = &self.snapshot.room;
        // Where something is planned for later there may be room, and yet no time.
        let some = later.victims(demands, wanting.unbooked, room, &rank);
        let all = match wanting.unbooked.len() < wanting.allowed.len() {
            true => later.victims(demands, wanting.allowed, room, &rank),
            false => None,
        };
        for victims in [some, all].into_iter().flatten() {
            if self.rehearsals >= REHEARSALS_MAX {
                return None;
            }
            self.rehearsals += 1;
            let gone: Vec<&Victim> =
                victims.iter().copied().chain(self.aside_for(wanting)).collect();
            if self.rehearse(wanting, &gone, before, true).is_some() {
                flurm_base::sometimes!("the planner asked jobs to make room");
                let victims = victims.into_iter().map(|one| (one.job, one.attempt)).collect();
                let partition = partition.conf.name.clone();
                return Some(Preempt { job: job.id, attempt: job.attempt, partition, victims });
            }
        }
        flurm_base::sometimes!("no victims would help a job");
        if !wanting.bounded {
            self.vain.insert(vain);
        }
        None
    }

    /// How the job, or one more task of it, starts when the victims are gone, and all that goes anyway
    /// where `later`: with everything that comes before it in the queue, and its limits.
    fn rehearse(
        &self,
        wanting: &Wanting<'_>,
        victims: &[&Victim],
        before: u32,
        later: bool,
    ) -> Option<Start> {
        let snapshot = self.snapshot;
        let going = snapshot.room.going.iter().filter(|_| later);
        let (mut nodes, mut leaves) = (snapshot.nodes.clone(), snapshot.leaves.clone());
        for part in victims.iter().flat_map(|one| &one.parts).chain(going) {
            part.give_back(&mut nodes);
            part.forget(&mut leaves);
        }
        let (id, name) = (wanting.job.id, &wanting.partition.conf.name);
        let is_it = |(job, partition): &(&JobView, &PartitionView)| {
            job.id == id && partition.conf.name == *name
        };
        let earlier = queue(snapshot).into_iter().take_while(|entry| !is_it(entry));
        let earlier: BTreeSet<JobId> = earlier.map(|(job, _)| job.id).collect();
        let served = |job: &&JobView| job.id == id || earlier.contains(&job.id);
        let rehearsal = Snapshot {
            now: snapshot.now,
            select: snapshot.select,
            planned_max: snapshot.planned_max,
            over_time_limit: snapshot.over_time_limit,
            leaves,
            nodes,
            partitions: snapshot.partitions.clone(),
            pending: snapshot.pending.iter().filter(served).cloned().collect(),
            licenses: snapshot.licenses.clone(),
            reservations: snapshot.reservations.clone(),
            parts: snapshot.parts.clone(),
            room: Room { ranks: snapshot.room.ranks.clone(), ..Room::default() },
            near: snapshot.near,
        };
        let plan = crate::plan_within(&rehearsal, self.ledger.clone());
        let is_its = |start: &Start| start.job == id && start.partition == *name;
        plan.starts.into_iter().filter(is_its).nth(before as usize)
    }
}
