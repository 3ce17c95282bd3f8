//! The event queue, ordered by time and then by insertion.
//!
//! Most events are timeouts that get cancelled, so removal only empties a slot. Stale heap entries
//! are skipped when due, or swept once they are the majority.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Event, Nanos};

/// Handle of a scheduled event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct EventKey {
    /// Due time.
    pub at: Nanos,
    sequence: u64,
    place: u32,
}

struct Slot {
    sequence: u64,
    event: Option<Event>,
}

impl Slot {
    fn holds(&self, key: EventKey) -> bool {
        self.sequence == key.sequence && self.event.is_some()
    }
}

/// The pending events.
#[derive(Default)]
pub(super) struct EventQueue {
    order: BinaryHeap<Reverse<EventKey>>,
    places: Vec<Slot>,
    free: Vec<u32>,
    sequence: u64,
}

impl EventQueue {
    /// Adds an event.
    pub(super) fn add(&mut self, at: Nanos, event: Event) -> EventKey {
        if self.order.len() > 2 * self.places.len() {
            self.order.retain(|Reverse(key)| self.places[key.place as usize].holds(*key));
        }
        self.sequence += 1;
        let slot = Slot { sequence: self.sequence, event: Some(event) };
        let place = match self.free.pop() {
            Some(place) => {
                self.places[place as usize] = slot;
                place
            }
            None => {
                self.places.push(slot);
                u32::try_from(self.places.len() - 1).expect("fewer than 2^32 pending events")
            }
        };
        let key = EventKey { at, sequence: self.sequence, place };
        self.order.push(Reverse(key));
        key
    }

    /// Cancels an event, unless it has fired.
    pub(super) fn remove(&mut self, key: EventKey) -> Option<Event> {
        let slot = &mut self.places[key.place as usize];
        if slot.sequence != key.sequence {
            return None;
        }
        let event = slot.event.take();
        if event.is_some() {
            self.free.push(key.place);
        }
        event
    }

    /// When the next event is due.
    pub(super) fn next_at(&mut self) -> Option<Nanos> {
        while let Some(Reverse(key)) = self.order.peek() {
            if self.places[key.place as usize].holds(*key) {
                return Some(key.at);
            }
            self.order.pop();
        }
        None
    }

    /// Takes the next event, if it is due.
    pub(super) fn take_due(&mut self, now: Nanos) -> Option<Event> {
        if self.next_at()? > now {
            return None;
        }
        let Reverse(key) = self.order.pop()?;
        self.remove(key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn nothing() -> Event {
        Event::Call(Box::new(|| {}))
    }

    #[test]
    fn events_come_in_the_order_of_time_and_what_was_taken_out_does_not_come() {
        let mut queue = EventQueue::default();
        let late = queue.add(9, nothing());
        let gone = queue.add(3, nothing());
        queue.add(5, nothing());
        assert!(queue.remove(gone).is_some());
        assert!(queue.remove(gone).is_none(), "it is taken out once");
        assert_eq!(queue.next_at(), Some(5));
        assert!(queue.take_due(4).is_none());
        assert!(queue.take_due(5).is_some());
        let again = queue.add(7, nothing());
        assert!(queue.remove(gone).is_none(), "its place belongs to another event");
        assert_eq!(queue.next_at(), Some(7));
        assert!(queue.remove(again).is_some() && queue.remove(late).is_some());
        assert_eq!(queue.next_at(), None);
    }
}
