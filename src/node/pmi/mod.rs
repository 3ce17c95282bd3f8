//! PMI 1.1 and 2.0 server for a step's tasks on one node (`--mpi=pmi2`).
//!
//! Consumes bytes from tasks and srun and produces [`Action`]s. A put becomes visible to all tasks
//! after the next fence, which srun gathers from every node. Each node contacts srun directly;
//! slurmstepd does so only up to `TreeWidth` nodes. Source of commands, values and error numbers:
//! `mpi/pmi2/pmi1.c`, `pmi2.c`, and the MPICH and libpmi2 clients.

use std::collections::BTreeMap;

use flurm_wire::pmi::{Inbox, Reply, Request, Said, Version, welcome};
use flurm_wire::pmi_launcher::{FenceResponse, Pair, ToSrun, found_port, was_done};

use crate::step::StepOrder;

/// Maximum bytes put on one node between two fences. srun broadcasts all nodes' puts in one
/// message.
const PUT_BYTES_MAX: usize = 16 << 20;
/// Maximum bytes of the key-value space and the node attributes together.
const KNOWN_BYTES_MAX: usize = 256 << 20;
/// Length limits that PMI 1.1 announces (`pmi.h`).
const MAXES: [(&str, i64); 3] = [("kvsname_max", 256), ("keylen_max", 64), ("vallen_max", 1024)];
/// PMI 2.0 error numbers (pmi2.h).
const NO_MEMORY: i64 = 2;
const INVALID_ARG: i64 = 3;
const OTHER: i64 = 14;
/// Key of the task-to-node mapping that MPICH reads.
const MAPPING_KEY: &str = "PMI_process_mapping";

/// I/O that the caller must perform.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Send a reply to a task.
    Answer {
        /// Local task ID.
        task: usize,
        /// The encoded reply.
        bytes: Vec<u8>,
    },
    /// Send a message to srun; call [`KeyValueSpace::on_srun_lost`] on failure.
    Tell(Vec<u8>),
    /// Send a request to srun and pass the reply to [`KeyValueSpace::on_answer`].
    Ask {
        /// Identifies the request.
        question: NameQuery,
        /// The encoded request.
        bytes: Vec<u8>,
    },
    /// Terminate the step on all nodes, for this reason.
    EndStep(String),
}

/// A name service request forwarded to srun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NameQuery {
    /// Local ID of the requesting task.
    pub task: usize,
    version: Version,
    operation: NameOperation,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum NameOperation {
    Publish,
    Unpublish,
    Lookup,
}

/// One node's part of a step's key-value space.
#[derive(Clone, Debug)]
pub struct KeyValueSpace {
    id: String,
    node_id: u32,
    node_name: String,
    ntasks: u32,
    /// Tasks of this node.
    tasks: Vec<Task>,
    known: BTreeMap<Vec<u8>, Vec<u8>>,
    known_bytes: usize,
    /// Put since the last fence.
    put: Vec<Pair>,
    put_bytes: usize,
    /// Sequence number of the current or next fence.
    round: u32,
    fence_sent: bool,
    /// Attributes of this node, and tasks that wait for one.
    attributes: BTreeMap<Vec<u8>, Vec<u8>>,
    waiting: BTreeMap<usize, Vec<u8>>,
}

#[derive(Clone, Debug)]
struct Task {
    /// Global task ID.
    rank: u32,
    inbox: Inbox,
    at_fence: bool,
    is_over: bool,
}

impl KeyValueSpace {
    /// Creates the space before the step's tasks start.
    pub fn new(order: &StepOrder) -> Self {
        let mapping = order.variable("SLURM_PMI2_PROC_MAPPING").unwrap_or_default();
        let task = |rank: &u32| Task {
            rank: order.global_task_id(*rank),
            inbox: Inbox::default(),
            at_fence: false,
            is_over: false,
        };
        let known = [(MAPPING_KEY.into(), mapping.into())];
        Self {
            id: order.pmi_job_id(),
            node_id: order.global_node_id(),
            node_name: order.node_name.clone(),
            ntasks: order.global_task_count(),
            tasks: order.tasks.iter().map(task).collect(),
            known: BTreeMap::from(known),
            known_bytes: MAPPING_KEY.len() + mapping.len(),
            put: Vec::new(),
            put_bytes: 0,
            round: 1,
            fence_sent: false,
            attributes: BTreeMap::new(),
            waiting: BTreeMap::new(),
        }
    }

    /// Returns whether the task has finalized or violated the protocol.
    pub fn is_over(&self, task: usize) -> bool {
        self.tasks.get(task).is_none_or(|task| task.is_over)
    }

    /// Handles bytes received from a task.
    pub fn on_bytes(&mut self, task: usize, bytes: &[u8]) -> Vec<Action> {
        let mut actions = Vec::new();
        if self.is_over(task) {
            return actions;
        }
        self.tasks[task].inbox.add(bytes);
        while !self.is_over(task) {
            let inbox = &mut self.tasks[task].inbox;
            match (inbox.read(), inbox.version()) {
                (Ok(None), _) => break,
                (Ok(Some(Said::Opening(version))), _) => {
                    actions.push(Action::Answer { task, bytes: welcome(version) });
                }
                (Ok(Some(Said::Request(request))), Some(version)) => {
                    self.on_request(task, version, &request, &mut actions);
                }
                (Ok(Some(Said::Request(_))), None) => {
                    unreachable!("requests are parsed only after version negotiation")
                }
                // The task sees the error as end of file.
                (Err(_), _) => self.tasks[task].is_over = true,
            }
        }
        actions
    }

    fn on_request(
        &mut self,
        task: usize,
        version: Version,
        request: &Request,
        actions: &mut Vec<Action>,
    ) {
        use Version::{V1_1, V2_0};
        let answer = match (version, request.command.as_str()) {
            (V1_1, "barrier_in") | (V2_0, "kvs-fence") => return self.on_fence(task, actions),
            // A multi-command spawn gets one reply, after the last command.
            (V1_1, "spawn") if request.number("spawnssofar") < request.number("totspawns") => {
                return;
            }
            // `MPI_Abort`. In PMI 2.0 only `isworld` terminates the step.
            (V2_0, "abort") if !request.is_true("isworld") => return,
            (_, "abort") => {
                let rank = self.tasks[task].rank;
                return actions.push(Action::EndStep(format!("task {rank} aborted")));
            }
            (V1_1, "publish_name" | "unpublish_name" | "lookup_name")
            | (V2_0, "name-publish" | "name-unpublish" | "name-lookup") => {
                return actions.push(Self::name_query(task, version, request));
            }
            (V2_0, "info-getnodeattr") => return self.on_node_attribute(task, request, actions),
            (V2_0, "info-putnodeattr") => self.put_node_attribute(request, actions),
            (V1_1, "put") | (V2_0, "kvs-put") => self.put(version, request),
            (_, "finalize") => {
                self.tasks[task].is_over = true;
                let name = if version == V1_1 { "finalize_ack" } else { "finalize-response" };
                Reply::new(version, name).number("rc", 0)
            }
            (V1_1, command) => self.reply_v1(command, request),
            (V2_0, command) => self.reply_v2(task, command, request),
        };
        actions.push(Action::Answer { task, bytes: answer.into_bytes() });
    }

    /// Handles the remaining PMI 1.1 commands.
    fn reply_v1(&self, command: &str, request: &Request) -> Reply {
        let reply = |name: &str| Reply::new(Version::V1_1, name).number("rc", 0);
        match command {
            "get_maxes" => {
                let add = |reply: Reply, (key, value): (&str, i64)| reply.number(key, value);
                MAXES.into_iter().fold(reply("maxes"), add)
            }
            "get_universe_size" => reply("universe_size").number("size", self.ntasks.into()),
            "get_appnum" => reply("appnum").number("appnum", -1),
            "get_my_kvsname" => reply("my_kvsname").with("kvsname", &self.id),
            "get" => match request.value("key").and_then(|key| self.known.get(key)) {
                Some(value) => reply("get_result").with("value", value),
                None => Reply::new(Version::V1_1, "get_result").number("rc", 1),
            },
            other => {
                let name = if other == "spawn" { "spawn_result" } else { other };
                let refusal = Reply::new(Version::V1_1, name).number("rc", -1);
                refusal.with("msg", "not supported by this scheduler")
            }
        }
    }

    /// Handles the remaining PMI 2.0 commands.
    fn reply_v2(&self, task: usize, command: &str, request: &Request) -> Reply {
        let reply = Reply::new(Version::V2_0, &format!("{command}-response"));
        let found = |value: Option<&[u8]>| match value {
            Some(value) => reply.clone().number("rc", 0).with("found", "TRUE").with("value", value),
            None => reply.clone().number("rc", 0).with("found", "FALSE"),
        };
        let key = request.value("key").unwrap_or_default();
        match command {
            "fullinit" => {
                let ends = [("appnum", "-1"), ("debugged", "FALSE"), ("pmiverbose", "FALSE")];
                let reply = reply.number("rc", 0).number("pmi-version", 2);
                let reply = reply.number("pmi-subversion", 0);
                let reply = reply.number("rank", self.tasks[task].rank.into());
                let reply = reply.number("size", self.ntasks.into());
                ends.into_iter().fold(reply, |reply, (key, value)| reply.with(key, value))
            }
            "job-getid" => reply.number("rc", 0).with("jobid", &self.id),
            "kvs-get" => found(self.known.get(key).map(Vec::as_slice)),
            "info-getjobattr" if key == MAPPING_KEY.as_bytes() => {
                found(self.known.get(key).map(Vec::as_slice))
            }
            "info-getjobattr" if key == b"universeSize" => {
                found(Some(self.ntasks.to_string().as_bytes()))
            }
            "info-getjobattr" => found(None),
            _ => reply.number("rc", OTHER).with("errmsg", "not supported by this scheduler"),
        }
    }

    fn put(&mut self, version: Version, request: &Request) -> Reply {
        let pair = request.value("key").zip(request.value("value"));
        let rc = match pair {
            None => INVALID_ARG,
            Some((key, value)) if self.put_bytes + key.len() + value.len() > PUT_BYTES_MAX => {
                NO_MEMORY
            }
            Some((key, value)) => {
                self.put_bytes += key.len() + value.len();
                self.put.push((key.to_vec(), value.to_vec()));
                0
            }
        };
        let name = if version == Version::V1_1 { "put_result" } else { "kvs-put-response" };
        Reply::new(version, name).number("rc", rc)
    }

    /// Enters a task into the fence. Notifies srun once all local tasks have entered.
    fn on_fence(&mut self, task: usize, actions: &mut Vec<Action>) {
        self.tasks[task].at_fence = true;
        if self.fence_sent || !self.tasks.iter().all(|task| task.at_fence) {
            return;
        }
        self.fence_sent = true;
        self.put_bytes = 0;
        let fence = ToSrun::Fence {
            node_id: self.node_id,
            node_name: self.node_name.clone(),
            round: self.round,
            pairs: std::mem::take(&mut self.put),
        };
        actions.push(Action::Tell(fence.to_bytes()));
    }

    /// Handles srun's fence response, forwarded by the node daemon. Ignores duplicates.
    pub fn on_srun(&mut self, bytes: &[u8]) -> Vec<Action> {
        let response = match FenceResponse::from_bytes(bytes) {
            Ok(response) => response,
            Err(error) => return self.fail_fence(&error.to_string()),
        };
        if !self.fence_sent || response.round != self.round {
            return Vec::new();
        }
        for (key, value) in response.pairs {
            insert_counted(&mut self.known, &mut self.known_bytes, key, value);
        }
        if self.known_bytes > KNOWN_BYTES_MAX {
            return self.fail_fence("the key-value space of the step is full");
        }
        self.leave_fence(0, None)
    }

    /// Fails the fence because srun is unreachable; tasks would otherwise block forever.
    pub fn on_srun_lost(&mut self, text: &str) -> Vec<Action> {
        self.fail_fence(text)
    }

    fn fail_fence(&mut self, text: &str) -> Vec<Action> {
        let mut actions = self.leave_fence(OTHER, Some(text));
        actions.push(Action::EndStep(format!("PMI fence failed: {text}")));
        actions
    }

    fn leave_fence(&mut self, rc: i64, text: Option<&str>) -> Vec<Action> {
        self.round += 1;
        self.fence_sent = false;
        let mut actions = Vec::new();
        for (at, task) in self.tasks.iter_mut().enumerate().filter(|(_, task)| task.at_fence) {
            task.at_fence = false;
            let Some(version) = task.inbox.version() else { continue };
            let (name, key) = match version {
                Version::V1_1 => ("barrier_out", "msg"),
                Version::V2_0 => ("kvs-fence-response", "errmsg"),
            };
            let reply = Reply::new(version, name).number("rc", rc);
            let reply = text.iter().fold(reply, |reply, text| reply.with(key, text));
            actions.push(Action::Answer { task: at, bytes: reply.into_bytes() });
        }
        actions
    }

    fn name_query(task: usize, version: Version, request: &Request) -> Action {
        let key = if version == Version::V1_1 { "service" } else { "name" };
        let value = |key| request.value(key).unwrap_or_default().to_vec();
        let name = value(key);
        let (operation, message) = match request.command.as_str() {
            "publish_name" | "name-publish" => {
                (NameOperation::Publish, ToSrun::Publish { name, port: value("port") })
            }
            "unpublish_name" | "name-unpublish" => {
                (NameOperation::Unpublish, ToSrun::Unpublish { name })
            }
            _ => (NameOperation::Lookup, ToSrun::Lookup { name }),
        };
        let question = NameQuery { task, version, operation };
        Action::Ask { question, bytes: message.to_bytes() }
    }

    /// Handles srun's name service reply; `None` if the request failed.
    pub fn on_answer(&self, question: NameQuery, answer: Option<&[u8]>) -> Action {
        let NameQuery { task, version, operation } = question;
        let answer = answer.unwrap_or_default();
        let port = if operation == NameOperation::Lookup { found_port(answer) } else { None };
        let good = port.is_some() || (operation != NameOperation::Lookup && was_done(answer));
        let reply = match version {
            Version::V1_1 => {
                let name = match operation {
                    NameOperation::Publish => "publish_result",
                    NameOperation::Unpublish => "unpublish_result",
                    NameOperation::Lookup => "lookup_result",
                };
                let reply =
                    Reply::new(version, name).with("info", if good { "ok" } else { "fail" });
                port.iter().fold(reply, |reply, port| reply.with("port", port))
            }
            Version::V2_0 => {
                let name = match operation {
                    NameOperation::Publish => "name-publish-response",
                    NameOperation::Unpublish => "name-unpublish-response",
                    NameOperation::Lookup => "name-lookup-response",
                };
                let reply = Reply::new(version, name).number("rc", i64::from(!good));
                port.iter().fold(reply, |reply, port| reply.with("value", port))
            }
        };
        Action::Answer { task, bytes: reply.into_bytes() }
    }

    /// Looks up a node attribute, optionally blocking until another task puts it.
    fn on_node_attribute(&mut self, task: usize, request: &Request, actions: &mut Vec<Action>) {
        let key = request.value("key").unwrap_or_default();
        let value = self.attributes.get(key);
        if value.is_none() && request.is_true("wait") {
            self.waiting.insert(task, key.to_vec());
            return;
        }
        actions.push(attribute(task, value.map(Vec::as_slice)));
    }

    fn put_node_attribute(&mut self, request: &Request, actions: &mut Vec<Action>) -> Reply {
        let reply = Reply::new(Version::V2_0, "info-putnodeattr-response");
        let Some((key, value)) = request.value("key").zip(request.value("value")) else {
            return reply.number("rc", INVALID_ARG);
        };
        if self.known_bytes + key.len() + value.len() > KNOWN_BYTES_MAX {
            return reply.number("rc", NO_MEMORY);
        }
        insert_counted(&mut self.attributes, &mut self.known_bytes, key.to_vec(), value.to_vec());
        self.waiting.retain(|task, wanted| {
            let is_served = wanted == key;
            actions.extend(is_served.then(|| attribute(*task, Some(value))));
            !is_served
        });
        reply.number("rc", 0)
    }
}

/// Inserts a pair and updates the byte count.
fn insert_counted(
    map: &mut BTreeMap<Vec<u8>, Vec<u8>>,
    bytes: &mut usize,
    key: Vec<u8>,
    value: Vec<u8>,
) {
    let key_bytes = key.len();
    *bytes += key_bytes + value.len();
    if let Some(old) = map.insert(key, value) {
        *bytes -= key_bytes + old.len();
    }
}

fn attribute(task: usize, value: Option<&[u8]>) -> Action {
    let reply = Reply::new(Version::V2_0, "info-getnodeattr-response").number("rc", 0);
    let reply = match value {
        Some(value) => reply.with("found", "TRUE").with("value", value),
        None => reply.with("found", "FALSE"),
    };
    Action::Answer { task, bytes: reply.into_bytes() }
}

#[cfg(test)]
mod tests;
