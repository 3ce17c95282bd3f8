//! Checks that listings show each field as it was last set, until a request names it again.
//!
//! It polls with `last_update`, as `squeue --iterate` does, so a wrong "no change" shows as a stale
//! field.

use std::collections::BTreeMap;

use flurm_wire::messages::{InfoRequest, JobInfoRequest, ReservationInfoRequest};
use flurm_wire::{Errno, Message, Release, UnixTime, Value};

use super::super::{Client, require};
use crate::inputs::fields::Editor;
use crate::inputs::requests::Kind;
use crate::system::{Session, error_of};
use crate::world::history::Answer;

/// `SHOW_ALL` and `SHOW_DETAIL`.
const SHOW_FLAGS: u16 = 3;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Table {
    Jobs,
    Nodes,
    Partitions,
    Reservations,
}

#[derive(Debug, Default)]
pub(super) struct Listings {
    /// By table, record and field.
    expected: BTreeMap<(Table, String, &'static str), Value>,
    /// The last listing of each table.
    copies: BTreeMap<Table, Value>,
    /// A request without a reply may take effect at any time.
    is_uncertain: bool,
}

/// Continues as root with a client of the newest release, whose listings have every field.
fn log_in(client: &mut Client) {
    let number = Release::ALL.len() as u32 - 1;
    client.session = Session::new(number, 0);
}

impl Table {
    /// The table that a request changes, and the field that names the record.
    fn of(message: &Message) -> Option<(Self, &'static str)> {
        Some(match message {
            Message::RequestSubmitBatchJob(_) | Message::RequestUpdateJob(_) => {
                (Self::Jobs, "job_id_str")
            }
            Message::RequestUpdateNode(_) | Message::RequestDeleteNode(_) => {
                (Self::Nodes, "node_names")
            }
            Message::RequestCreatePartition(_)
            | Message::RequestUpdatePartition(_)
            | Message::RequestDeletePartition(_) => (Self::Partitions, "name"),
            Message::RequestCreateReservation(_)
            | Message::RequestUpdateReservation(_)
            | Message::RequestDeleteReservation(_) => (Self::Reservations, "name"),
            _ => return None,
        })
    }

    fn query(self, last_update: UnixTime) -> Message {
        let all = InfoRequest { last_update, show_flags: SHOW_FLAGS };
        match self {
            Self::Jobs => Message::RequestJobInfo(JobInfoRequest {
                last_update,
                show_flags: SHOW_FLAGS,
                ..Default::default()
            }),
            Self::Nodes => Message::RequestNodeInfo(all),
            Self::Partitions => Message::RequestPartitionInfo(all),
            Self::Reservations => {
                Message::RequestReservationInfo(ReservationInfoRequest { last_update })
            }
        }
    }

    fn record<'v>(self, listing: &'v Value, name: &str) -> Option<&'v Value> {
        let list = ["jobs", "nodes", "partitions", "reservations"][self as usize];
        let Value::List(records) = listing.field(list)? else { return None };
        records.iter().find(|record| match self {
            Self::Jobs => {
                record.field("step_id").and_then(|it| it.field("job_id"))
                    == name.parse().ok().map(Value::Unsigned).as_ref()
            }
            _ => matches!(record.field("name"), Some(Value::Text(it)) if it == name),
        })
    }
}

impl Listings {
    /// Notes a request, which is given before and after its fields were drawn.
    pub(super) fn note(&mut self, kind: &Kind, (base, sent): (&Editor, &Editor), answer: &Answer) {
        self.is_uncertain |= *answer == Answer::None;
        if sent.message == Message::RequestReconfigure {
            self.expected
                .retain(|(table, ..), _| matches!(table, Table::Jobs | Table::Reservations));
        }
        let Some((table, key)) = Table::of(&sent.message) else { return };
        let is_drawn = |name: &str| {
            base.field(name).map(|it| &it.value) != sent.field(name).map(|it| &it.value)
        };
        let name = match (answer, sent.field(key).map(|it| &it.value)) {
            (Answer::Accepted(job), _) => job.to_string(),
            (_, Some(Value::Text(name))) => name.clone(),
            _ => String::new(),
        };
        // A request may name several records, and a refused one may have set some fields.
        if !matches!(sent.message, Message::RequestSubmitBatchJob(_)) {
            let is_update = sent.message.name().contains("UPDATE");
            self.expected.retain(|(of, _, field), _| *of != table || is_update && !is_drawn(field));
        }
        if matches!(answer, Answer::Accepted(_) | Answer::Done) {
            for field in sent.fields.iter().filter(|it| kind.shows(it.name) && is_drawn(it.name)) {
                self.expected.insert((table, name.clone(), field.name), field.value.clone());
            }
        }
    }

    /// Updates the copy of a listing. Returns `None` if there is no reply.
    async fn poll(&mut self, client: &mut Client, table: Table) -> Option<()> {
        let seen = match self.copies.get(&table).and_then(|it| it.field("last_update")) {
            Some(Value::Signed(seconds)) => *seconds,
            _ => 0,
        };
        let reply = client.session.command(&table.query(UnixTime(seen))).await?;
        match error_of(&reply) {
            Some(error) => (error == Errno::SLURM_NO_CHANGE_IN_DATA.0).then_some(())?,
            None => drop(self.copies.insert(table, Value::of(|visitor| reply.view(visitor)))),
        }
        Some(())
    }

    pub(super) async fn check(&mut self, client: &mut Client) -> Result<(), String> {
        log_in(client);
        for table in [Table::Jobs, Table::Nodes, Table::Partitions, Table::Reservations] {
            // `views_agree` reads the jobs and the nodes.
            let is_wanted =
                table <= Table::Nodes || self.expected.keys().any(|(of, ..)| *of == table);
            if !is_wanted || self.poll(client, table).await.is_none() || self.is_uncertain {
                continue;
            }
            for ((_, name, field), sent) in
                self.expected.iter().filter(|((of, ..), _)| *of == table)
            {
                // The record may have been purged.
                let Some(record) = table.record(&self.copies[&table], name) else { continue };
                let shown = record.field(field).unwrap_or(&Value::Null);
                let is_empty =
                    |it: &Value| matches!(it, Value::Null) || *it == Value::Text(String::new());
                require(shown == sent || is_empty(shown) && is_empty(sent), || {
                    format!("{table:?}: {name} has {field} {shown:?}, and was given {sent:?}")
                })?;
            }
        }
        Ok(())
    }
}

/// Once all jobs have finished, no CPU, memory, device or license is in use.
pub(super) async fn check_idle(client: &mut Client) -> Result<(), String> {
    log_in(client);
    if let Message::ResponseNodeInfo(listing) =
        client.session.request(&Table::Nodes.query(UnixTime(0))).await
    {
        for node in &listing.nodes {
            let used = (
                node.alloc_cpus,
                node.alloc_memory,
                node.alloc_tres_fmt_str.as_deref().unwrap_or_default(),
            );
            require(used == (0, 0, ""), || {
                format!("{:?} has {used:?} in use without a job", node.name)
            })?;
        }
    }
    let query = Message::RequestLicenseInfo(InfoRequest::default());
    let Message::ResponseLicenseInfo(listing) = client.session.request(&query).await else {
        return Ok(());
    };
    let used = listing.licenses.iter().find(|it| it.in_use > 0);
    require(used.is_none(), || format!("{used:?} is in use without a job"))
}
