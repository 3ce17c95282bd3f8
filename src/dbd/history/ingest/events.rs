//! Reports of nodes and of the cluster's resources.

use flurm_base::hostlist::{Hostlist, NAME_BYTES_MAX};
use flurm_store::StoreError;
use flurm_wire::dbd::{ClusterTres, NodeState};
use flurm_wire::{Errno, NO_VAL};

use super::{Batch, invalid};
use crate::Refusal;
use crate::history::codes::node;
use crate::history::period::{or_open, seconds};
use crate::history::rows::{self, Event, Record, UNFINISHED, length_class};

/// Values of `NodeState::new_state`.
const DOWN: u16 = 1;
const UP: u16 = 2;
const UPDATE: u16 = 3;
/// Return codes that make slurmctld send its jobs, nodes and reservations again.
const FIRST_REGISTRATION: Errno = Errno(10_002);
const TRES_CHANGED: Errno = Errno(10_004);
const NODES_CHANGED: Errno = Errno(10_005);

impl Batch<'_> {
    pub(super) fn set_node_state(&mut self, report: &NodeState) -> Result<(), Refusal> {
        let name = report.hostlist.as_deref().unwrap_or_default();
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(invalid("DBD_NODE_STATE message has an invalid node name"));
        }
        let event = Event {
            cluster: self.cluster.clone(),
            node: name.to_owned(),
            time_start: seconds(report.event_time),
            state: report.state,
            reason: report.reason.clone().unwrap_or_default(),
            reason_uid: report.reason_uid,
            tres: report.tres_str.clone().unwrap_or_default(),
            ..Event::default()
        };
        let latest = Event::of_node(&self.cluster, name).last(self.tx)?;
        match report.new_state {
            DOWN if report.tres_str.is_some() => self.open_event(latest, event).map(|_| ())?,
            DOWN | UP => self.close_event(latest, event.time_start)?,
            UPDATE => self.set_instance(latest.is_none(), event, report)?,
            _ => return Err(invalid("DBD_NODE_STATE message has invalid new_state")),
        }
        Ok(())
    }

    /// Stores the cluster's nodes and TRES, and returns the code that tells what changed.
    pub(super) fn set_resources(&mut self, report: &ClusterTres) -> Result<Errno, StoreError> {
        let Some(tres) = report.tres_str.clone() else { return Ok(Errno::SLURM_SUCCESS) };
        let (nodes, time) = (report.cluster_nodes.clone().unwrap_or_default(), report.event_time);
        let latest = Event::of_node(&self.cluster, "").last::<Event>(self.tx)?;
        let code = match &latest {
            None => FIRST_REGISTRATION,
            Some(latest) if latest.cluster_nodes != nodes => NODES_CHANGED,
            Some(_) => TRES_CHANGED,
        };
        let hosts = Hostlist::parse(&nodes);
        let event = Event {
            cluster: self.cluster.clone(),
            time_start: seconds(time),
            reason: "Cluster Registered TRES".into(),
            reason_uid: NO_VAL,
            tres,
            cluster_nodes: nodes,
            ..Event::default()
        };
        if !self.open_event(latest, event)? {
            return Ok(Errno::SLURM_SUCCESS);
        }
        if let (NODES_CHANGED, Ok(hosts)) = (code, hosts) {
            let open = [Event::by_end(&self.cluster).class(UNFINISHED)];
            let is_gone = |event: &Event| !event.node.is_empty() && !hosts.contains(&event.node);
            for gone in rows::select(self.tx, open, is_gone)? {
                self.close_event(Some(gone), seconds(time))?;
            }
        }
        Ok(code)
    }

    /// Begins `event` after the `latest` one of its node. Returns whether it is news.
    fn open_event(&mut self, latest: Option<Event>, event: Event) -> Result<bool, StoreError> {
        let Some(latest) = latest else { return self.put_event(None, event).map(|()| true) };
        let time = event.time_start;
        if latest.time_start > time || latest.time_end > time {
            return Ok(false);
        }
        let is_same = (latest.state, &latest.tres, &latest.cluster_nodes)
            == (event.state, &event.tres, &event.cluster_nodes)
            && latest.reason.eq_ignore_ascii_case(&event.reason);
        if latest.time_start == time {
            let Event { instance_id, instance_type, extra, .. } = latest.clone();
            self.put_event(Some(&latest), Event { instance_id, instance_type, extra, ..event })?;
        } else if is_same && or_open(latest.time_end) >= time {
            self.put_event(Some(&latest), Event { time_end: 0, ..latest.clone() })?;
        } else {
            self.close_event(Some(latest), time)?;
            self.put_event(None, event)?;
        }
        Ok(!is_same)
    }

    fn close_event(&mut self, event: Option<Event>, time: i64) -> Result<(), StoreError> {
        let Some(open) = event.filter(|event| event.time_end == 0 && event.time_start <= time)
        else {
            return Ok(());
        };
        self.put_event(Some(&open), Event { time_end: time, ..open.clone() })
    }

    /// Notes a cloud instance in the event that ended when its node powered up.
    fn set_instance(
        &mut self,
        is_first: bool,
        event: Event,
        report: &NodeState,
    ) -> Result<(), StoreError> {
        let range = [Event::of_node(&self.cluster, &event.node)];
        let is_powered_down = |event: &Event| event.state & node::POWERED_DOWN != 0;
        let stored = rows::select(self.tx, range, is_powered_down)?.pop();
        let base = stored.clone().or_else(|| {
            let time = if event.time_start == 0 { seconds(self.cx.now) } else { event.time_start };
            let (state, reason) = (event.state | node::POWERED_DOWN, "node-update".into());
            is_first.then_some(Event { time_start: time, time_end: time, state, reason, ..event })
        });
        let Some(mut event) = base else { return Ok(()) };
        event.instance_id = report.instance_id.clone().unwrap_or_default();
        event.instance_type = report.instance_type.clone().unwrap_or_default();
        event.extra = report.extra.clone().unwrap_or_default();
        self.put_event(stored.as_ref(), event)
    }

    fn put_event(&mut self, stored: Option<&Event>, mut event: Event) -> Result<(), StoreError> {
        event.length_class = length_class(event.time_start, event.time_end);
        if stored == Some(&event) {
            return Ok(());
        }
        let interval = |event: &Event| (event.time_start, or_open(event.time_end));
        let is_alike =
            stored.is_some_and(|old| (old.state, &old.tres) == (event.state, &event.tres));
        self.changes.replace(stored.map(interval), Some(interval(&event)), is_alike);
        event.put(self.tx)
    }
}
