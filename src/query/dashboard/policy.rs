//! Reservations, licenses and QOS.

use flurm_conf::associations::{Qos, Tres};
use flurm_model::{Cluster, reservation_flags};
use flurm_wire::records::{LicenseInfo, ReservationInfo};
use serde::Serialize;

use crate::inspect::shortened;

/// The flags that tell users what to expect of a reservation.
const FLAGS: [(u64, &str); 10] = [
    (reservation_flags::MAINT, "MAINT"),
    (reservation_flags::HOURLY, "HOURLY"),
    (reservation_flags::DAILY, "DAILY"),
    (reservation_flags::WEEKDAY, "WEEKDAY"),
    (reservation_flags::WEEKEND, "WEEKEND"),
    (reservation_flags::WEEKLY, "WEEKLY"),
    (reservation_flags::FLEX, "FLEX"),
    (reservation_flags::MAGNETIC, "MAGNETIC"),
    (reservation_flags::OVERLAP, "OVERLAP"),
    (reservation_flags::TIME_FLOAT, "TIME_FLOAT"),
];

/// A reservation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ReservationRow {
    name: String,
    start_time: i64,
    end_time: i64,
    nodelist: String,
    tres: String,
    /// Its access list, such as `Users=alice Accounts=lab`.
    access: String,
    flags: Vec<&'static str>,
}

/// A license.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct LicenseRow {
    name: String,
    total: u32,
    used: u32,
    reserved: u32,
}

/// A QOS.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct QosRow {
    name: String,
    priority: u32,
    usage_factor: f64,
    preempts: Vec<String>,
    flags: Vec<String>,
    /// The limits that are set, such as `MaxJobs=4`.
    limits: Vec<String>,
}

/// Converts a listing of reservations, ordered by their start.
pub fn reservations(listed: &[ReservationInfo]) -> Vec<ReservationRow> {
    let text = |text: &Option<String>| shortened(text.as_deref().unwrap_or_default());
    let row = |one: &ReservationInfo| {
        let lists = [
            ("Users", &one.users),
            ("Groups", &one.groups),
            ("Accounts", &one.accounts),
            ("QOS", &one.qos),
        ];
        let set = lists.into_iter().filter(|(_, list)| !text(list).is_empty());
        let access: Vec<String> = set.map(|(key, list)| format!("{key}={}", text(list))).collect();
        ReservationRow {
            name: text(&one.name),
            start_time: one.start_time.0,
            end_time: one.end_time.0,
            nodelist: text(&one.node_list),
            tres: text(&one.tres_str),
            access: access.join(" "),
            flags: FLAGS.iter().filter(|(bit, _)| one.flags & bit != 0).map(|it| it.1).collect(),
        }
    };
    let mut rows: Vec<ReservationRow> = listed.iter().map(row).collect();
    rows.sort_by_key(|row| row.start_time);
    rows
}

/// Converts a listing of licenses.
pub fn licenses(listed: &[LicenseInfo]) -> Vec<LicenseRow> {
    let row = |one: &LicenseInfo| LicenseRow {
        name: one.name.clone().unwrap_or_default(),
        total: one.total,
        used: one.in_use,
        reserved: one.reserved,
    };
    listed.iter().map(row).collect()
}

/// Lists the QOS in force. `sacctmgr show qos` shows them to every user.
pub fn qos(cluster: &Cluster) -> Vec<QosRow> {
    let row = |one: &Qos| QosRow {
        name: one.name.clone(),
        priority: one.priority,
        usage_factor: f64::from(one.usage_thousandths) / 1_000.0,
        preempts: one.preempts.clone(),
        flags: one.flags.clone(),
        limits: limits(one),
    };
    cluster.qos_all().iter().map(row).collect()
}

trait Shown {
    fn shown(&self) -> Option<String>;
}

impl Shown for Option<u32> {
    fn shown(&self) -> Option<String> {
        self.map(|count| count.to_string())
    }
}

impl Shown for Tres {
    fn shown(&self) -> Option<String> {
        let pairs: Vec<String> =
            self.iter().map(|(name, count)| format!("{name}={count}")).collect();
        Some(pairs.join(",")).filter(|text| !text.is_empty())
    }
}

fn limits(qos: &Qos) -> Vec<String> {
    let mut set = Vec::new();
    macro_rules! add {
        ($field:ident, $parser:ident, $name:literal, [$($alias:literal)*]) => {
            set.extend(qos.limits.$field.shown().map(|value| format!("{}={value}", $name)))
        };
    }
    flurm_conf::for_each_limit!(names, add);
    set
}
