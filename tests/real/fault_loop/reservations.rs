//! Commands that are not idempotent: a reservation is created, extended by minutes, and deleted.
//!
//! A reservation is left alone after its first failed command, so at most one outcome is unknown.

use std::time::Duration;

use flurm_tests::{Cluster, Ran, Record};

use super::client::{Dice, Violations, Workload, is_acknowledged};

/// Keeps a duration below an hour.
const EXTENSIONS_MAX: usize = 50;

#[derive(Debug)]
struct Reservation {
    name: String,
    /// The acknowledged duration; 0 while it does not exist.
    minutes: usize,
    /// The command that failed, and the duration if it took effect.
    in_doubt: Option<(Ran, usize)>,
}

pub(super) struct Reservations {
    /// The start of this client's reservation names.
    prefix: &'static str,
    dice: Dice,
    all: Vec<Reservation>,
    acknowledged: usize,
}

impl Reservations {
    pub(super) fn new(prefix: &'static str, dice: Dice) -> Self {
        Self { prefix, dice, all: Vec::new(), acknowledged: 0 }
    }
}

impl Workload for Reservations {
    fn step(&mut self, cluster: &Cluster) -> Duration {
        let name = format!("{}{}", self.prefix, self.all.len());
        // In the future and with MAINT, it conflicts with no job and no other reservation.
        let create = "StartTime=now+800days Duration=1 Nodes=n1 Users=root Flags=MAINT,IGNORE_JOBS";
        let mut commands = vec![("create", create, 1)];
        match self.dice.below(EXTENSIONS_MAX * 4) {
            count @ ..EXTENSIONS_MAX => {
                commands.extend((0..count).map(|done| ("update", "Duration+=1", done + 2)));
            }
            _ => commands.push(("delete", "", 0)),
        }
        let mut reservation = Reservation { name, minutes: 0, in_doubt: None };
        for (verb, options, minutes) in commands {
            let line = format!("{verb} ReservationName={} {options}", reservation.name);
            let ran = cluster.client().run("scontrol", &Vec::from_iter(line.split_whitespace()));
            if !is_acknowledged(&ran) {
                reservation.in_doubt = Some((ran, minutes));
                break;
            }
            reservation.minutes = minutes;
            self.acknowledged += 1;
        }
        self.all.push(reservation);
        Duration::from_millis(20)
    }

    fn check(&self, cluster: &Cluster, violations: &mut Violations) -> String {
        let text = cluster.client().run("scontrol", &["-o", "show", "reservations"]).ok();
        for reservation in &self.all {
            let start = format!("ReservationName={} ", reservation.name);
            let record = text.lines().find(|line| line.starts_with(&start)).map(Record::parse);
            let shown = record.as_ref().map_or("00:00:00", |record| record.get("Duration"));
            let is_shown = |minutes: usize| shown == format!("00:{minutes:02}:00");
            let doubt = reservation.in_doubt.as_ref();
            let is_once = is_shown(reservation.minutes) || doubt.is_some_and(|it| is_shown(it.1));
            // The commands are valid, so only a second execution can give these errors.
            let errors = ["Duplicate reservation name", "Requested reservation is invalid"];
            let is_repeated = doubt.is_some_and(|it| errors.iter().any(|e| it.0.err.contains(e)));
            violations.require(
                "commands_apply_once",
                is_once && !is_repeated,
                (reservation, shown),
            );
        }
        violations.require("work_is_done", self.acknowledged > 0, self.all.first());
        format!("{} commands on reservations {}*", self.acknowledged, self.prefix)
    }
}
