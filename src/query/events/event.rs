//! Events as readers get them: JSON objects, or lines of text.

use std::fmt;

use flurm_base::{Time, calendar, steps};
use flurm_model::{NodeFlags, PartitionState, Reason};
use serde::{Deserialize, Serialize};

use super::cursor::Cursor;
use super::record::{Detail, JobRecord, Record, Subject};

/// Slurm's node base states, by number.
const NODE_STATES: [&str; 7] = ["UNKNOWN", "DOWN", "IDLE", "ALLOCATED", "ERROR", "MIXED", "FUTURE"];
/// The node flags as `scontrol show node` names them.
const NODE_FLAGS: [(u32, &str); 16] = [
    (NodeFlags::CLOUD, "CLOUD"),
    (NodeFlags::COMPLETING, "COMPLETING"),
    (NodeFlags::DRAIN, "DRAIN"),
    (NodeFlags::DYNAMIC_NORM, "DYNAMIC_NORM"),
    (NodeFlags::INVALID_REG, "INVALID_REG"),
    (NodeFlags::FAIL, "FAIL"),
    (NodeFlags::MAINT, "MAINTENANCE"),
    (NodeFlags::POWER_DOWN, "POWER_DOWN"),
    (NodeFlags::POWER_UP, "POWER_UP"),
    (NodeFlags::POWERED_DOWN, "POWERED_DOWN"),
    (NodeFlags::REBOOT_REQUESTED, "REBOOT_REQUESTED"),
    (NodeFlags::REBOOT_ISSUED, "REBOOT_ISSUED"),
    (NodeFlags::RESERVED, "RESERVED"),
    (NodeFlags::NO_RESPOND, "NOT_RESPONDING"),
    (NodeFlags::POWERING_UP, "POWERING_UP"),
    (NodeFlags::POWERING_DOWN, "POWERING_DOWN"),
];

macro_rules! event {
    ($($(#[$doc:meta])* $field:ident: $type:ty,)*) => {
        /// One event. Its JSON form omits the fields that do not apply; only add fields.
        #[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
        pub struct Event {
            /// Resumes the stream after this event.
            pub cursor: Cursor,
            /// The leader's time, in RFC 3339 form and UTC.
            pub time: String,
            /// The same in whole seconds of Unix time.
            pub timestamp: i64,
            /// The name of an [`super::EventType`].
            #[serde(rename = "type")]
            pub kind: String,
            $(
                $(#[$doc])*
                #[serde(default, skip_serializing_if = "Option::is_none")]
                pub $field: Option<$type>,
            )*
        }

        impl Event {
            fn new(cursor: Cursor, time: Time, kind: &str) -> Self {
                let (time, timestamp) = (rfc_3339(time), time.secs());
                Self { cursor, time, timestamp, kind: kind.to_owned(), $($field: None,)* }
            }
        }
    };
}

event! {
    /// The ID of the job record.
    job_id: u32,
    /// The ID as squeue prints it: `12`, `12_3`, `12_[4-9]` or `12+1`.
    job: String,
    /// The job's array.
    array_job_id: u32,
    /// Its task ID there.
    array_task_id: u32,
    /// The first component of the job's hetjob.
    het_job_id: u32,
    /// The step.
    step_id: u32,
    /// The job's name.
    name: String,
    /// Its owner's name, if known.
    user: String,
    /// Its owner's UID.
    uid: u32,
    /// Its account.
    account: String,
    /// The node of a node event.
    node: String,
    /// The job's partition, or that of a partition event.
    partition: String,
    /// The job's nodes, as a hostlist expression.
    nodes: String,
    /// The state of the job, node or partition after the event.
    state: String,
    /// The exit code of a finished job.
    exit_code: u32,
    /// The signal that ended it, or 0.
    signal: u32,
    /// How often the job has been requeued, if ever.
    restarts: u16,
    /// The reason of the job or node.
    reason: String,
}

fn rfc_3339(time: Time) -> String {
    format!("{}Z", calendar::text(time))
}

fn node_state(number: u32) -> String {
    let base = NODE_STATES.get(number as usize & 0xf).unwrap_or(&NODE_STATES[0]);
    let flags = NODE_FLAGS.iter().filter(|(bit, _)| number & bit != 0).map(|(_, name)| name);
    std::iter::once(base).chain(flags).copied().collect::<Vec<&str>>().join("+")
}

fn partition_state(state: PartitionState) -> &'static str {
    match state {
        PartitionState::Up => "UP",
        PartitionState::Down => "DOWN",
        PartitionState::Drain => "DRAIN",
        PartitionState::Inactive => "INACTIVE",
    }
}

impl Event {
    /// Expands a record. `origin` is any cursor of its log.
    pub(super) fn of(record: &Record, origin: Cursor) -> Self {
        let mut event = Self::new(origin.at(record.position), record.time, record.kind.name());
        match &record.subject {
            Subject::Job(job) => event.describe_job(job),
            Subject::Node { name, state, reason } => {
                event.node = Some(name.to_string());
                event.state = state.map(node_state);
                event.reason = (!reason.is_empty()).then(|| reason.to_string());
            }
            Subject::Partition { name, state } => {
                event.partition = Some(name.to_string());
                event.state = state.map(|state| partition_state(state).to_owned());
            }
            Subject::Cluster => {}
        }
        event
    }

    fn describe_job(&mut self, job: &JobRecord) {
        let labels = &job.labels;
        self.job_id = Some(job.id.0);
        self.job = Some(match (labels.array, labels.het_leader, job.member) {
            (Some(array), _, Some(task)) => format!("{array}_{task}"),
            (Some(array), _, None) => {
                format!("{array}_[{}]", labels.tasks.as_deref().unwrap_or(""))
            }
            (None, Some(leader), Some(offset)) => format!("{leader}+{offset}"),
            (None, ..) => job.id.to_string(),
        });
        self.array_job_id = labels.array.map(|array| array.0);
        self.array_task_id = labels.array.and(job.member);
        self.het_job_id = labels.het_leader.map(|leader| leader.0);
        self.name = Some(labels.name.to_string());
        self.user = labels.user.as_deref().map(str::to_owned);
        self.uid = Some(labels.uid);
        self.account = labels.account.as_deref().map(str::to_owned);
        self.partition = Some(labels.partition.to_string());
        match job.detail {
            Detail::Step(number) => {
                self.step_id = Some(steps::split(number).0);
                return;
            }
            Detail::WaitStatus(status) => {
                self.exit_code = Some((status >> 8) & 0xff);
                self.signal = Some(status & 0x7f);
            }
            Detail::None => {}
        }
        self.nodes = job.nodes.as_deref().map(str::to_owned);
        self.state = Some(flurm_ctld::mail_state(job.state).to_owned());
        self.restarts = Some(job.restarts).filter(|restarts| *restarts > 0);
        self.reason = match job.reason {
            _ if job.has_idle_gpus => Some("IdleGPUs".to_owned()),
            Reason::None => None,
            reason => Some(reason.text().to_owned()),
        };
    }

    /// The fields as `Key=value` pairs on one line, without time, cursor and type. A value that is
    /// not a plain word is quoted, with control characters escaped.
    pub fn details(&self) -> String {
        let number = |number: Option<u32>| number.map(|number| number.to_string());
        let (step, restarts) = (number(self.step_id), number(self.restarts.map(u32::from)));
        let user = self.user.clone().or_else(|| number(self.uid));
        let exit = self.exit_code.map(|code| format!("{code}:{}", self.signal.unwrap_or(0)));
        let fields = [
            ("JobId", &self.job),
            ("StepId", &step),
            ("NodeName", &self.node),
            ("State", &self.state),
            ("ExitCode", &exit),
            ("Reason", &self.reason),
            ("Restarts", &restarts),
            ("User", &user),
            ("Account", &self.account),
            ("Partition", &self.partition),
            ("NodeList", &self.nodes),
            ("JobName", &self.name),
        ];
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "+,-./:@[]_".contains(c);
        let pair = |(key, value): (&str, &Option<String>)| match value.as_deref()? {
            value if !value.is_empty() && value.chars().all(is_plain) => {
                Some(format!("{key}={value}"))
            }
            value => Some(format!("{key}={value:?}")),
        };
        fields.into_iter().filter_map(pair).collect::<Vec<String>>().join(" ")
    }
}

impl fmt::Display for Event {
    /// One line: time, cursor, type and [`Event::details`].
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let details = self.details();
        let space = if details.is_empty() { "" } else { " " };
        write!(f, "{} {} {}{space}{details}", self.time, self.cursor, self.kind)
    }
}
