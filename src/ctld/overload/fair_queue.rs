//! A fixed number of slots, shared max-min fairly between flows of requests.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::Flow;

/// The bounds of a [`FairQueue`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QueueLimits {
    /// Requests in progress.
    pub slots: usize,
    /// Requests in progress of one flow.
    pub flow_slots: usize,
    /// Total weight of the waiting requests.
    pub weight: usize,
    /// Weight of the waiting requests of one flow.
    pub flow_weight: usize,
}

/// Grants slots to requests, and queues the waiters `W` of those that get none.
///
/// A free slot goes to the flow that holds the fewest, round-robin among equals, and within a flow
/// to the oldest request. A full queue drops from the end of its heaviest flow.
#[derive(Debug)]
pub struct FairQueue<W> {
    limits: QueueLimits,
    flows: BTreeMap<Flow, FlowState<W>>,
    /// The flows that wait and are below their limit. It is empty unless every slot is taken.
    ready: BTreeSet<Rank>,
    active: usize,
    waiting: usize,
    weight: usize,
    turns: u64,
}

/// Slots held, then turn.
type Rank = (usize, u64, Flow);

#[derive(Debug)]
struct FlowState<W> {
    active: usize,
    /// When the flow began to wait, or was last granted a slot from the queue.
    turn: u64,
    weight: usize,
    /// Waiters with their weights, oldest first.
    queue: VecDeque<(W, usize)>,
}

impl<W: PartialEq> FairQueue<W> {
    /// Creates a queue whose slots are all free.
    pub fn new(limits: QueueLimits) -> Self {
        let (flows, ready) = Default::default();
        Self { limits, flows, ready, active: 0, waiting: 0, weight: 0, turns: 0 }
    }

    /// Number of slots in use.
    pub fn active(&self) -> usize {
        self.active
    }

    /// Number of waiting requests.
    pub fn waiting(&self) -> usize {
        self.waiting
    }

    /// Takes a slot if the flow may have one at once.
    pub fn try_start(&mut self, flow: Flow) -> bool {
        let QueueLimits { slots, flow_slots, .. } = self.limits;
        self.active < slots
            && self.update(flow, |state| {
                let has_room = state.active < flow_slots;
                state.active += usize::from(has_room);
                has_room
            })
    }

    /// Queues a request for which [`Self::try_start`] has just failed. Returns the waiters that
    /// are dropped for lack of room, possibly this one. A waiter of weight 0 is never dropped.
    pub fn enqueue(&mut self, flow: Flow, waiter: W, weight: usize) -> Vec<W> {
        let turn = self.next_turn();
        let own_weight = self.update(flow, |state| {
            if state.queue.is_empty() {
                state.turn = turn;
            }
            state.weight += weight;
            state.queue.push_back((waiter, weight));
            state.weight
        });
        let mut dropped = Vec::new();
        if own_weight > self.limits.flow_weight {
            dropped.extend(self.drop_newest(flow));
        }
        while self.weight > self.limits.weight {
            let flows = self.flows.iter();
            let heaviest = flows.max_by_key(|(other, state)| (state.weight, **other == flow));
            let Some((&heaviest, _)) = heaviest else { break };
            dropped.extend(self.drop_newest(heaviest));
        }
        dropped
    }

    /// Removes a waiter that is still queued.
    pub fn withdraw(&mut self, flow: Flow, waiter: &W) {
        self.update(flow, |state| {
            let index = state.queue.iter().position(|(queued, _)| queued == waiter)?;
            state.remove(index)
        });
    }

    /// Frees a slot of the flow, and returns the waiter that holds it from here on.
    pub fn finish(&mut self, flow: Flow) -> Option<W> {
        self.update(flow, |state| state.active -= 1);
        let &(_, _, next) = self.ready.first()?;
        let turn = self.next_turn();
        self.update(next, |state| {
            state.active += 1;
            state.turn = turn;
            state.remove(0)
        })
    }

    fn drop_newest(&mut self, flow: Flow) -> Option<W> {
        self.update(flow, |state| {
            let index = state.queue.iter().rposition(|(_, weight)| *weight > 0)?;
            state.remove(index)
        })
    }

    fn next_turn(&mut self) -> u64 {
        self.turns += 1;
        self.turns
    }

    /// Changes a flow, and keeps the totals and [`Self::ready`] consistent with it.
    fn update<T>(&mut self, flow: Flow, change: impl FnOnce(&mut FlowState<W>) -> T) -> T {
        let flow_slots = self.limits.flow_slots;
        let rank = |state: &FlowState<W>| {
            let is_ready = !state.queue.is_empty() && state.active < flow_slots;
            is_ready.then_some((state.active, state.turn, flow))
        };
        let idle = || FlowState { active: 0, turn: 0, weight: 0, queue: VecDeque::new() };
        let state = self.flows.entry(flow).or_insert_with(idle);
        if let Some(rank) = rank(state) {
            self.ready.remove(&rank);
        }
        let (active, waiting, weight) = (state.active, state.queue.len(), state.weight);
        let result = change(state);
        self.active = self.active - active + state.active;
        self.waiting = self.waiting - waiting + state.queue.len();
        self.weight = self.weight - weight + state.weight;
        self.ready.extend(rank(state));
        if state.active == 0 && state.queue.is_empty() {
            self.flows.remove(&flow);
        }
        result
    }
}

impl<W> FlowState<W> {
    fn remove(&mut self, index: usize) -> Option<W> {
        let (waiter, weight) = self.queue.remove(index)?;
        self.weight -= weight;
        Some(waiter)
    }
}
