//! Oracles that compare a run with the [reference model](crate::reference).

use super::Oracle;
use crate::reference::Model;
use crate::world::Nanos;
use crate::world::history::History;

type Verdict = Result<(), (Nanos, String)>;
type Check = fn(&Model<'_>) -> Verdict;

/// Returns the formatted message as an error, unless the condition holds.
macro_rules! ensure {
    ($holds:expr, $($message:tt)+) => {
        let holds: bool = $holds;
        if !holds {
            return Err(format!($($message)+));
        }
    };
}

macro_rules! checks {
    ($($name:ident::$oracle:ident),* $(,)?) => {
        /// The oracles by name, for callers that share one model among them.
        pub(super) const CHECKS: &[(&str, Check)] = &[$(($oracle::NAME, $name::check)),*];
        $(
            pub(super) struct $oracle;

            impl Oracle for $oracle {
                const NAME: &'static str = stringify!($name);

                fn judge(history: &History) -> Verdict {
                    Model::new(history).map_or(Ok(()), |model| $name::check(&model))
                }
            }
        )*
    };
}

mod changes_have_causes;
mod constraints_hold;
mod exit_status_is_kept;
mod fair_share;
mod launches_match;
mod listings_match;
mod permissions_hold;
mod priorities_match;
mod processes_have_allocations;
mod purges_are_due;
mod records_match;
mod signals_are_timely;
mod starts_are_justified;
mod victims_are_needed;
mod views_agree;
mod waits_are_justified;

checks! {
    permissions_hold::PermissionsHold,
    starts_are_justified::StartsAreJustified,
    victims_are_needed::VictimsAreNeeded,
    changes_have_causes::ChangesHaveCauses,
    launches_match::LaunchesMatch,
    signals_are_timely::SignalsAreTimely,
    exit_status_is_kept::ExitStatusIsKept,
    waits_are_justified::WaitsAreJustified,
    priorities_match::PrioritiesMatch,
    listings_match::ListingsMatch,
    records_match::RecordsMatch,
    constraints_hold::ConstraintsHold,
    processes_have_allocations::ProcessesHaveAllocations,
    purges_are_due::PurgesAreDue,
    views_agree::ViewsAgree,
}

fn same<T: PartialEq + std::fmt::Debug>(what: &str, found: T, expected: T) -> Result<(), String> {
    ensure!(found == expected, "{what} is {found:?}, not {expected:?}");
    Ok(())
}

/// Turns the message of a failed check of a job into a violation.
fn of_job(job: u32, at: Nanos) -> impl Fn(String) -> (Nanos, String) {
    move |text| (at, format!("job {job}: {text}"))
}

/// The count of one TRES in a list such as `cpu=2,mem=1G` or `1=2,2=1024`; 0 if it is absent.
fn tres_count(list: Option<&str>, name: &str) -> u64 {
    let mut items = list.unwrap_or_default().split(',');
    let count = items.find_map(|item| item.strip_prefix(name)?.strip_prefix('=')).unwrap_or("0");
    let unit = if count.ends_with('G') { 1024.0 } else { 1.0 };
    count.trim_end_matches(['M', 'G']).parse::<f64>().map_or(u64::MAX, |it| (it * unit) as u64)
}
