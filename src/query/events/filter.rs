//! Selects events by job, user, node and type.

use std::collections::BTreeSet;

use flurm_base::{Hostlist, JobId};
use serde::{Deserialize, Serialize};

use super::EventsError::Invalid;
use super::cursor::EventsError;
use super::record::{EventType, JobRecord, Record, Subject};

/// Maximum number of jobs, users or types in a filter.
const ITEMS_MAX: usize = 1_024;
/// Maximum length of each, and of a node's name.
const ITEM_BYTES_MAX: usize = 256;
/// Maximum number of nodes in a filter.
const NODES_MAX: usize = 65_536;

/// Comma-separated lists, as a user writes them. An event must match one item of each list given.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Filter {
    /// Job IDs: `12` (with all its tasks or components), `12_3` or `12+1`.
    pub jobs: Option<String>,
    /// User names or UIDs.
    pub users: Option<String>,
    /// A hostlist expression. Selects those nodes, and the jobs on them.
    pub nodes: Option<String>,
    /// Types such as `job.finished`, or subjects such as `job`.
    pub types: Option<String>,
}

/// A validated [`Filter`]. The default matches everything.
#[derive(Clone, Debug, Default)]
pub struct Selection {
    /// Job IDs, each with a task ID or hetjob offset if only that is wanted.
    jobs: Option<BTreeSet<(JobId, Option<u32>)>>,
    /// Names and UIDs.
    users: Option<(BTreeSet<String>, BTreeSet<u32>)>,
    nodes: Option<BTreeSet<String>>,
    types: Option<Vec<EventType>>,
}

impl Filter {
    /// Parses the lists.
    ///
    /// # Errors
    /// An item is malformed, or a list is too long.
    pub fn validate(&self) -> Result<Selection, EventsError> {
        Ok(Selection {
            jobs: self.jobs.as_deref().map(parse_jobs).transpose()?,
            users: self.users.as_deref().map(parse_users).transpose()?,
            nodes: self.nodes.as_deref().map(parse_nodes).transpose()?,
            types: self.types.as_deref().map(parse_types).transpose()?,
        })
    }
}

fn items<'a>(list: &'a str, subject: &str) -> Result<Vec<&'a str>, EventsError> {
    let items: Vec<&str> = list.split(',').take(ITEMS_MAX + 1).collect();
    if items.len() > ITEMS_MAX
        || items.iter().any(|item| !(1..=ITEM_BYTES_MAX).contains(&item.len()))
    {
        return Err(Invalid(format!(
            "invalid {subject} list: expected 1 to {ITEMS_MAX} items with commas"
        )));
    }
    Ok(items)
}

fn parse_jobs(list: &str) -> Result<BTreeSet<(JobId, Option<u32>)>, EventsError> {
    // In a URL's query, an unescaped plus sign arrives as a space.
    let parse = |item: &str| match item.split_once(['_', '+', ' ']) {
        Some((id, member)) => Some((JobId(id.parse().ok()?), Some(member.parse().ok()?))),
        None => Some((JobId(item.parse().ok()?), None)),
    };
    let invalid =
        |item| Invalid(format!("invalid job ID {item:?}: expected a form like 12, 12_3 or 12+1"));
    items(list, "job")?.into_iter().map(|item| parse(item).ok_or_else(|| invalid(item))).collect()
}

fn parse_users(list: &str) -> Result<(BTreeSet<String>, BTreeSet<u32>), EventsError> {
    let items = items(list, "user")?;
    let uids = items.iter().filter_map(|item| item.parse().ok()).collect();
    Ok((items.into_iter().map(str::to_owned).collect(), uids))
}

fn parse_nodes(expression: &str) -> Result<BTreeSet<String>, EventsError> {
    let list = Hostlist::parse(expression)
        .map_err(|error| Invalid(format!("invalid node list: {error}")))?;
    if !(1..=NODES_MAX).contains(&list.len()) {
        return Err(Invalid(format!("invalid node list: expected 1 to {NODES_MAX} nodes")));
    }
    let too_long = || Invalid(format!("invalid node list: a name exceeds {ITEM_BYTES_MAX} bytes"));
    let checked =
        |name: String| (name.len() <= ITEM_BYTES_MAX).then_some(name).ok_or_else(too_long);
    list.iter().map(checked).collect()
}

fn parse_types(list: &str) -> Result<Vec<EventType>, EventsError> {
    let is_named = |kind: &EventType, item: &str| {
        kind.name() == item || kind.name().split('.').next() == Some(item)
    };
    let (all, items) = (EventType::ALL.iter(), items(list, "type")?);
    if let Some(item) = items.iter().find(|item| !all.clone().any(|kind| is_named(kind, item))) {
        let names: Vec<&str> = all.map(|kind| kind.name()).collect();
        return Err(Invalid(format!(
            "unknown event type {item:?}: the types are {}",
            names.join(", ")
        )));
    }
    Ok(all.filter(|kind| items.iter().any(|item| is_named(kind, item))).copied().collect())
}

impl Selection {
    pub(super) fn matches(&self, record: &Record) -> bool {
        let job = record.job();
        let is_of_user = |(names, uids): &(BTreeSet<String>, BTreeSet<u32>)| {
            job.map(|job| &job.labels).is_some_and(|labels| {
                let is_named = labels.user.as_deref().is_some_and(|name| names.contains(name));
                is_named || uids.contains(&labels.uid)
            })
        };
        self.types.as_ref().is_none_or(|types| types.contains(&record.kind))
            && self.jobs.as_ref().is_none_or(|ids| job.is_some_and(|job| is_among(job, ids)))
            && self.users.as_ref().is_none_or(is_of_user)
            && self.nodes.as_ref().is_none_or(|names| is_on(record, names))
    }
}

fn is_among(job: &JobRecord, ids: &BTreeSet<(JobId, Option<u32>)>) -> bool {
    let is_in_group = |group: JobId| match job.member {
        Some(member) => ids.contains(&(group, None)) || ids.contains(&(group, Some(member))),
        // A meta record stands for the tasks that have none of their own yet.
        None => ids.range((group, None)..=(group, Some(u32::MAX))).next().is_some(),
    };
    ids.contains(&(job.id, None))
        || job.labels.array.or(job.labels.het_leader).is_some_and(is_in_group)
}

fn is_on(record: &Record, names: &BTreeSet<String>) -> bool {
    match &record.subject {
        Subject::Node { name, .. } => names.contains(name.as_str()),
        Subject::Job(JobRecord { nodes: Some(nodes), .. }) => {
            Hostlist::parse(nodes).is_ok_and(|list| list.iter().any(|name| names.contains(&name)))
        }
        Subject::Job(_) | Subject::Partition { .. } | Subject::Cluster => false,
    }
}
