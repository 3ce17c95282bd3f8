//! The [`RequestDetails`] in formats up to 27.
//!
//! Each is an annotation: an entry `=NAME=VALUE` after the variables of
//! [`Requests::spank_environment`]. No variable starts with `=`.

use super::text::Text;
use crate::job::details::Field;
use crate::{RequestDetails, Requests};

/// A field that may be absent.
trait Optional: Sized {
    fn text(&self) -> String;
    fn parse(text: &str) -> Option<Self>;
}

impl Optional for bool {
    fn text(&self) -> String {
        String::new()
    }

    fn parse(_text: &str) -> Option<Self> {
        Some(true)
    }
}

impl<T: Text> Optional for Option<T> {
    fn text(&self) -> String {
        self.as_ref().map(T::encode).unwrap_or_default()
    }

    fn parse(text: &str) -> Option<Self> {
        T::decode(text).map(Some)
    }
}

/// A row has the stored name, and a value that releases have stored.
macro_rules! annotations {
    ($($kind:ident: $field:ident = $name:literal, $sample:literal;)*) => {
        fn entry(details: &RequestDetails, field: Field) -> String {
            match field {
                $(Field::$kind => format!("={}={}", $name, details.$field.text()),)*
            }
        }

        /// Reads an entry into a field that has no value yet, and returns that field.
        fn parse(details: &mut RequestDetails, entry: &str) -> Option<Field> {
            match entry.strip_prefix('=')?.split_once('=')? {
                $(($name, text) if !details.order.contains(&Field::$kind) => {
                    details.fields.$field = Optional::parse(text)?;
                    Some(Field::$kind)
                })*
                _ => None,
            }
        }

        #[cfg(test)]
        const SAMPLES: &[&str] = &[$(concat!("=", $name, "=", $sample)),*];
    };
}

annotations! {
    Command: command = "command", "hostname";
    TaskHosts: task_hosts = "task_hosts", "n2,n[1-2]";
    NodeCounts: node_counts = "node_counts", "2,4-6";
    NodeEstimate: node_estimate = "node_estimate", "3";
    Unselected: is_unselected = "unselected", "";
    LastTried: last_tried = "last_tried", "main,high";
    SortedPartitions: has_sorted_partitions = "sorted_partitions", "";
    FinalFairShare: final_fair_share = "final_fair_share", "4602678819172646912";
    BlockLevel: block_level = "block_level", "1";
    EndOffset: end_offset = "end_offset", "-30000000";
    RecordedTres: recorded_tres = "tres", "4,2048,4500";
    CancelledTasks: cancelled_tasks = "cancelled_tasks", "all";
    Rejection: rejection = "rejection", "2014 no such node";
    ChoicePriorities: choice_priorities = "priorities", "1200,7";
    LostNode: has_lost_node = "lost_node", "";
    PendingDeadline: has_pending_deadline = "pending_deadline", "";
    KeptRequest: has_kept_request = "kept_request", "";
    UnusedCpus: unused_cpus = "unused_cpus", "1,n2=0";
    ChargedUntil: charged_until = "charged_until", "1700000000000000";
    FixedBilling: fixed_billing = "fixed_billing", "2.5,2000";
    PreferenceMet: preference_met = "preference_met", "false";
    LabelSelects: label_selects = "label_selects", "";
    LastBilling: last_billing = "last_billing", "0.25";
    LastTres: last_tres = "last_tres", "0,4,512,1,gres/gpu=2";
    QosRequest: qos_request = "qos", "Low,high";
    QosList: qos_list = "qos_list", "high,low";
    PlacementTried: placement_tried = "placement_tried", "8";
    ImposedTime: has_imposed_time = "imposed_time", "";
    GrantedTres: granted_tres = "granted_tres", "cpu,node";
    Groups: groups = "groups", "users,lab";
    SparedWhileSuspended: is_spared_while_suspended = "spared_while_suspended", "";
    UncheckedLimits: has_unchecked_limits = "unchecked_limits", "";
    ImexChannels: imex_channels = "imex_channels", "1=n[1-2,5] 2=n3";
    Expediting: expediting = "expediting", "node_fault";
    Lease: lease = "lease", "10";
    PreviousNodes: previous_nodes = "previous_nodes", "n[1-4]";
    KeptNodes: kept_nodes = "kept_nodes", "7 1700000000000000 n[1,3]";
}

/// Appends the annotations to the variables.
pub(super) fn write(Requests { details, spank_environment: entries, .. }: &mut Requests) {
    entries.extend(details.order.iter().map(|field| entry(details, *field)));
}

/// Moves the annotations into their fields.
pub(super) fn read(Requests { details, spank_environment: entries, .. }: &mut Requests) {
    while let Some(field) = entries.last().and_then(|entry| parse(details, entry)) {
        details.order.insert(0, field);
        entries.pop();
    }
}

#[test]
fn annotations_become_fields_and_keep_their_bytes_in_any_order() {
    use flurm_base::codec;

    let write = |requests: &Requests| codec::in_version(27, || codec::encode(requests));
    for first in 0..SAMPLES.len() {
        let entries = ["A=1"].iter().chain(&SAMPLES[first..]).chain(SAMPLES[..first].iter().rev());
        let spank_environment = entries.map(|entry| (*entry).to_owned()).collect();
        let bytes = write(&Requests { spank_environment, ..Requests::default() });
        let read: Requests = codec::decode_version(27, &bytes).unwrap();
        assert_eq!(read.spank_environment, ["A=1"]);
        assert_eq!(read.details.lease, Some(flurm_base::Span::secs(10)));
        assert_eq!(write(&read), bytes);
        assert_eq!(codec::decode::<Requests>(&codec::encode(&read)).unwrap(), read);
    }
}
