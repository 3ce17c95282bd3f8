//! Maintenance of reservations: node replacement, `PURGE_COMP`, `SKIP`, prolog and epilog, and
//! reserved licenses.

use flurm_base::{Span, Time};

use crate::cluster::apply::{Context, Outcome};
use crate::reservation_flags as flags;
use crate::{Cluster, Errno, Event, JobSpec, Limit, NodeName, Refusal, Reply, Reservation};

/// Flags that prevent node replacement.
const FIXED: u64 =
    flags::STATIC | flags::SPEC_NODES | flags::MAINT | flags::ALL_NODES | flags::PART_NODES;

/// Reservations with the licenses that they hold and their jobs do not use.
pub type KeptLicenses = Vec<(Reservation, Vec<(String, u32)>)>;

impl Cluster {
    /// Reservations that need maintenance, for `Operation::EvaluateReservation`.
    pub fn reservations_to_judge(&self, now: Time) -> Vec<String> {
        let due = self.reservations.values().filter(|one| {
            self.is_prolog_due(one, now)
                || self.idle_change(one, now).is_some()
                || self.is_purge_due(one, now)
                || self.refilled(one).is_some()
        });
        due.map(|one| one.name.clone()).collect()
    }

    /// Whether a reservation's start is still to be recorded for `ResvProlog` and `ResvEpilog`.
    fn is_prolog_due(&self, one: &Reservation, now: Time) -> bool {
        let has_program =
            self.settings.reservation_programs.iter().any(|program| !program.is_empty());
        has_program && !one.begun && one.is_active(now)
    }

    /// Queues `ResvProlog` (if `begun`) or `ResvEpilog`, once per transition.
    pub(crate) fn queue_reservation_program(&mut self, name: &str, begun: bool) {
        let Some(one) = self.reservations.get_mut(name).filter(|one| one.begun != begun) else {
            return;
        };
        one.begun = begun;
        let program = self.settings.reservation_programs[usize::from(!begun)].clone();
        self.run_for_slurm_user(program, crate::TriggerArgument::Word(name.to_owned()));
    }

    /// The new idle state of a `PURGE_COMP` reservation, if it has changed.
    fn idle_change(&self, one: &Reservation, now: Time) -> Option<bool> {
        let counts = one.has(flags::PURGE_COMP) && one.is_active(now);
        let idle = !self.index.reserved_jobs.contains_key(&one.name);
        (counts && idle != one.idle_since.is_some()).then_some(idle)
    }

    fn is_purge_due(&self, one: &Reservation, now: Time) -> bool {
        let due = one.idle_since.is_some_and(|since| since + one.purge_after <= now);
        due && one.has(flags::PURGE_COMP) && one.is_active(now)
    }

    /// The node list after replacing unusable nodes and, with `REPLACE`, allocated ones; `None` if
    /// unchanged.
    fn refilled(&self, one: &Reservation) -> Option<Vec<NodeName>> {
        if one.flags & FIXED != 0 || one.nodes_wanted == 0 || one.is_partial() {
            return None;
        }
        let keeps = |name: &&NodeName| {
            let serves = self.nodes.get(*name).is_some_and(crate::Node::is_usable);
            serves && (!one.has(flags::REPLACE) || self.is_vacant(name))
        };
        let (kept, useless): (Vec<&NodeName>, Vec<&NodeName>) = one.nodes.iter().partition(keeps);
        if useless.is_empty() {
            return None;
        }
        let others = self.free_nodes(one).ok()?;
        let fresh = others.iter().filter(|name| !one.nodes.contains(name) && self.is_vacant(name));
        let fresh: Vec<&NodeName> = match one.set_constraint() {
            None => fresh.take(useless.len()).collect(),
            Some(constraint) => {
                let offered: Vec<&NodeName> = fresh.collect();
                self.select_by_features(&constraint, &kept, &offered, useless.len())?
            }
        };
        if fresh.is_empty() {
            return None;
        }
        let rest = useless.into_iter().skip(fresh.len());
        let mut nodes: Vec<NodeName> = kept.into_iter().chain(fresh).chain(rest).cloned().collect();
        nodes.sort_by_key(|name| self.nodes.get(name).map(|node| node.index));
        Some(nodes)
    }

    pub(crate) fn evaluate_reservation(&mut self, cx: &mut Context<'_>, name: &str) -> Reply {
        let at = cx.at;
        let Some(one) = self.reservations.get(name) else { return Reply::Stale };
        if self.is_prolog_due(one, at) {
            self.queue_reservation_program(name, true);
            return Reply::Done;
        }
        let idle = self.idle_change(one, at);
        if idle.is_none() && self.is_purge_due(one, at) {
            flurm_base::sometimes!("a reservation without jobs ended early");
            return match one.has(flags::COMES_AGAIN) {
                true => self.advance_reservation(cx, name),
                false => {
                    self.queue_reservation_program(name, false);
                    self.drop_reservation(cx, name);
                    Reply::Done
                }
            };
        }
        let refilled = self.refilled(one);
        if idle.is_none() && refilled.is_none() {
            return Reply::Stale;
        }
        let before = one.nodes.clone();
        let one = self.reservations.get_mut(name).expect("looked up above");
        if let Some(idle) = idle {
            one.idle_since = idle.then_some(at);
        }
        if let Some(nodes) = refilled {
            flurm_base::sometimes!("a node of a reservation was replaced");
            one.nodes = nodes;
            let after = one.nodes.clone();
            before.iter().chain(&after).for_each(|node| self.touch_node(cx, node));
        }
        self.updated.config = self.updated.config.max(at);
        cx.events.push(Event::Configured);
        Reply::Done
    }

    fn advance_reservation(&mut self, cx: &mut Context<'_>, name: &str) -> Reply {
        self.queue_reservation_program(name, false);
        let one = self.reservations.get_mut(name).expect("the reservation exists");
        one.advance(&self.settings.zone);
        let nodes = one.nodes.clone();
        nodes.iter().for_each(|node| self.touch_node(cx, node));
        self.updated.config = self.updated.config.max(cx.at);
        cx.events.push(Event::Configured);
        Reply::Done
    }

    /// `Flags=SKIP`: skips the current or next occurrence of a recurring reservation.
    pub(crate) fn skip_reservation(
        &mut self,
        cx: &mut Context<'_>,
        wanted: Reservation,
    ) -> Outcome {
        if !wanted.has(flags::COMES_AGAIN) {
            return Err(Refusal::from(Errno::ESLURM_RESERVATION_NO_SKIP));
        }
        let running = |job: &crate::Job| {
            let named = job.spec.requests.reservation.as_ref() == Some(&wanted.name);
            let has_ended = job.base.is_terminal() && wanted.is_revised;
            named && !has_ended && job.allocation.as_deref().is_some_and(crate::Allocation::is_open)
        };
        if self.holding().any(running) {
            return Err(Refusal::from(Errno::ESLURM_RESERVATION_BUSY));
        }
        let name = wanted.name.clone();
        self.reservations.insert(name.clone(), wanted);
        Ok(self.advance_reservation(cx, &name))
    }

    /// Day of the week by local time, 0 for Sunday.
    pub(crate) fn weekday(&self, at: Time) -> u8 {
        let day = self.settings.zone.local(at).div_euclid(flurm_base::calendar::DAY_S);
        u8::try_from(flurm_base::calendar::weekday(day)).unwrap_or(0)
    }

    pub(crate) fn check_reserved_licenses(&self, wanted: &Reservation) -> Result<(), Refusal> {
        let has = |(name, count): &(String, u32)| {
            let known = self.settings.licenses.iter().find(|(known, _)| known == name);
            known.is_some_and(|(_, total)| count <= total)
        };
        match wanted.licenses.iter().find(|one| !has(one)) {
            None => Ok(()),
            Some((name, count)) => {
                let text = format!("fewer than {count} {name} licenses are configured");
                Err(Refusal::new(Errno::ESLURM_INVALID_LICENSES, text))
            }
        }
    }

    /// The reserved licenses that are not in use.
    pub fn kept_licenses(&self) -> KeptLicenses {
        let keeping = self.reservations.values().filter(|one| !one.licenses.is_empty());
        let unused = |one: &Reservation| {
            let mine =
                |job: &&crate::Job| job.spec.requests.reservation.as_ref() == Some(&one.name);
            let used = |name: &str| {
                let held = self.holding().filter(mine).flat_map(|job| &job.licenses);
                held.filter(|(held, _)| held == name).map(|(_, count)| *count).sum::<u32>()
            };
            let left = one.licenses.iter();
            left.map(|(name, count)| (name.clone(), count.saturating_sub(used(name)))).collect()
        };
        keeping.map(|one| (one.clone(), unused(one))).collect()
    }
}

/// How many licenses `name` other reservations withhold from a job that starts at `now`.
pub fn licenses_kept_from(kept: &KeptLicenses, spec: &JobSpec, now: Time, name: &str) -> u32 {
    let until = match spec.time_limit {
        Some(Limit::Max(minutes)) => now + Span::secs(u64::from(minutes) * 60),
        Some(Limit::Unlimited) | None => now + Span::secs(365 * 24 * 3_600),
    };
    let others = kept.iter().filter(|(one, _)| {
        spec.requests.reservation.as_ref() != Some(&one.name) && one.overlaps(now, until)
    });
    let counts = others.flat_map(|(_, left)| left).filter(|(kept, _)| kept == name);
    counts.fold(0, |sum, (_, count)| sum.saturating_add(*count))
}
