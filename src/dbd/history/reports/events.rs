//! `sacctmgr show event` and `show instance`.

use flurm_wire::UnixTime;
use flurm_wire::dbd::{self as wire, EventCond, Instance, InstanceCond};

use super::{Found, Scope, is_hidden, non_empty};
use crate::history::codes::node;
use crate::history::period::{Period, TIME_MAX, or_open, seconds};
use crate::history::rows::{self, Event};
use crate::history::terms::{self, Names, Nodes, Numbers, is_within, items, mentions};
use crate::history::{denied, tres};
use crate::private;

/// Values of `event_type`.
const CLUSTER: u16 = 1;
const NODE: u16 = 2;
/// The bit of `cond_flags` for events that have not ended.
const OPEN: u32 = 1;

pub(super) fn events(scope: Scope, cond: &EventCond) -> Found<wire::Event> {
    let Scope { cx, catalog, tx } = scope;
    if is_hidden(cx, catalog, private::EVENTS) {
        return Err(denied());
    }
    let nodes = Nodes::new(cond.node_list.as_deref())?;
    let (uids, states) = (Numbers::new(&cond.reason_uid_list), Numbers::new(&cond.state_list));
    let (start, reasons) = (seconds(cond.period_start), items(&cond.reason_list));
    let end = match seconds(cond.period_end) {
        _ if start == 0 || cond.cond_flags & OPEN != 0 => TIME_MAX,
        0 => seconds(cx.now) + 1,
        end => end,
    };
    let kind = |event: &Event| if event.node.is_empty() { CLUSTER } else { NODE };
    let accepts = |event: &Event| {
        let has_state = |state: &u32| match state & node::BASE {
            0 => event.state & state != 0,
            base => event.state & node::BASE == base,
        };
        let is_in_window = match cond.cond_flags & OPEN {
            0 => event.time_start < end && or_open(event.time_end) >= start,
            _ => event.time_start >= start && event.time_end == 0,
        };
        is_in_window
            && (![CLUSTER, NODE].contains(&cond.event_type) || cond.event_type == kind(event))
            && nodes.accepts(&event.node)
            && uids.accepts(event.reason_uid)
            && states.0.as_ref().is_none_or(|states| states.iter().any(has_state))
            && (reasons.is_empty() || reasons.iter().any(|part| mentions(&event.reason, part)))
            && is_within(tres::count(&event.tres, tres::CPU), cond.cpus_min, cond.cpus_max)
    };
    let mut found = Vec::new();
    for cluster in terms::clusters(catalog, &cond.cluster_list) {
        let mut events =
            rows::select(tx, Event::by_end(&cluster).overlapping(start, end), accepts)?;
        events.sort_by(|one, other| {
            (&one.node, one.time_start).cmp(&(&other.node, other.time_start))
        });
        found.extend(events.into_iter().map(|event| wire::Event {
            event_type: kind(&event),
            cluster: Some(event.cluster),
            cluster_nodes: non_empty(event.cluster_nodes),
            node_name: non_empty(event.node),
            period_start: UnixTime(event.time_start),
            period_end: UnixTime(event.time_end),
            reason: non_empty(event.reason),
            reason_uid: event.reason_uid,
            state: event.state,
            tres_str: non_empty(event.tres),
        }));
    }
    Ok(found)
}

/// Returns the intervals between the events in which a node was powered down.
pub(super) fn instances(scope: Scope, cond: &InstanceCond) -> Found<Instance> {
    let Scope { cx, catalog, tx } = scope;
    if is_hidden(cx, catalog, private::EVENTS) {
        return Err(denied());
    }
    let (nodes, extras) = (Nodes::new(cond.node_list.as_deref())?, Names::new(&cond.extra_list));
    let (ids, types) = (Names::new(&cond.instance_id_list), Names::new(&cond.instance_type_list));
    let start = match seconds(cond.time_start) {
        0 => Period::Day.shift(&cx.settings.zone, seconds(cx.now), -1),
        start => start,
    };
    let end = or_open(seconds(cond.time_end));
    let accepts =
        |event: &Event| event.state & node::POWERED_DOWN != 0 && nodes.accepts(&event.node);
    let mut found = Vec::new();
    for cluster in terms::clusters(catalog, &cond.cluster_list) {
        let ranges = Event::by_end(&cluster).overlapping(start, TIME_MAX);
        let mut events = rows::select(tx, ranges, accepts)?;
        events.sort_by(|one, other| {
            (&one.node, other.time_start).cmp(&(&other.node, one.time_start))
        });
        let later = [None].into_iter().chain(events.iter().map(Some));
        for (event, later) in events.iter().zip(later) {
            let later = later.filter(|later| later.node == event.node);
            if (1..end).contains(&event.time_end)
                && extras.accepts(&event.extra)
                && ids.accepts(&event.instance_id)
                && types.accepts(&event.instance_type)
            {
                found.push(Instance {
                    cluster: Some(cluster.clone()),
                    extra: non_empty(event.extra.clone()),
                    instance_id: non_empty(event.instance_id.clone()),
                    instance_type: non_empty(event.instance_type.clone()),
                    node_name: Some(event.node.clone()),
                    time_start: UnixTime(event.time_end),
                    time_end: UnixTime(later.map_or(0, |later| later.time_start)),
                });
            }
        }
    }
    Ok(found)
}
