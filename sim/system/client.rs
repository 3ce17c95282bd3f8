//! The client interface that workloads use, independent of the system under test.

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;
use std::pin::Pin;

use flurm_wire::records::JobDesc;
use flurm_wire::{DbdMessage, Message};
use futures_util::stream::BoxStream;

use crate::world::history::{Order, SeenJob, SeenNode};
use crate::world::script::Plan;
use crate::world::{MachineId, Nanos};

/// The future of a client operation.
pub type ClientFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Result of a client request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response<T> {
    /// A successful reply.
    Answer(T),
    /// A refusal with Slurm's error number.
    Refused(u32),
    /// A timeout or a broken connection.
    Nothing,
}

/// A job to submit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JobRequest {
    /// Unique submission key, also used as the job name.
    pub key: String,
    /// The job's behaviour, CPUs and memory.
    pub plan: Plan,
    /// The partition; the default one when absent.
    pub partition: Option<String>,
    /// Time limit in minutes; the partition's when absent.
    pub time_limit_min: Option<u32>,
    /// Submitted on hold.
    pub held: bool,
    /// `--array`.
    pub array: Option<String>,
    /// `--dependency`, with `--kill-on-invalid-dep`.
    pub dependency: Option<String>,
    /// `--licenses`.
    pub licenses: Option<String>,
    /// `--gres`.
    pub gres: Option<String>,
    /// `--reservation`.
    pub reservation: Option<String>,
    /// `--nodelist`.
    pub node_list: Option<String>,
    /// `--constraint`.
    pub features: Option<String>,
    /// An allocation, as salloc asks for one, in place of a batch job.
    pub interactive: bool,
    /// Number of nodes; 0 means 1.
    pub nodes: u32,
    /// CPUs of each additional heterogeneous component.
    pub components: Vec<u32>,
    /// `--account`.
    pub account: Option<String>,
}

/// A step to run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepRequest {
    /// Job ID of the allocation.
    pub job: u32,
    /// Step name.
    pub name: String,
    /// Number of nodes.
    pub nodes: u32,
    /// Number of tasks.
    pub tasks: u32,
    /// Behaviour of each task.
    pub plan: Plan,
    /// `--time`, minutes.
    pub time_limit_min: Option<u32>,
    /// Whether to launch the tasks; otherwise the step is created and then killed.
    pub launches: bool,
    /// Cancel the whole job this long after the launch begins.
    pub cancels_after: Option<Nanos>,
    /// Time to wait for the tasks before killing the step.
    pub patience: Nanos,
}

/// Result of a step as the client observed it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StepResult {
    /// Step ID.
    pub step: u32,
    /// Wait status of each task.
    pub exits: BTreeMap<u32, u32>,
    /// Bytes that tasks wrote to their standard output.
    pub bytes: BTreeMap<u32, u64>,
    /// Tasks whose output reached EOF.
    pub whole: BTreeSet<u32>,
}

/// An encoded submission; retries send the same bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Prepared(pub Vec<u8>);

/// A client of a system.
pub trait ClientApi: Send {
    /// Encodes a submission. Returns `None` if the local munged does not respond.
    fn prepare<'a>(&'a mut self, wanted: &'a JobRequest) -> ClientFuture<'a, Option<Prepared>>;

    /// Like [`Self::prepare`], after `edit` has changed the job description. A system without job
    /// descriptions ignores it.
    fn prepare_with<'a>(
        &'a mut self,
        wanted: &'a JobRequest,
        _edit: &'a (dyn Fn(&mut JobDesc) + Sync),
    ) -> ClientFuture<'a, Option<Prepared>> {
        self.prepare(wanted)
    }

    /// Sends further requests to another cluster of the world, counted from 0.
    fn select_site(&mut self, _site: usize) {}

    /// Sends any message to a controller once, and returns the reply if one arrives. After no reply
    /// or a transient refusal, the next request goes to another controller.
    fn request<'a>(&'a mut self, _message: &'a Message) -> ClientFuture<'a, Option<Message>> {
        Box::pin(async { None })
    }

    /// Sends a prepared submission once.
    fn submit<'a>(&'a mut self, prepared: &'a Prepared) -> ClientFuture<'a, Response<u32>>;

    /// Sends a submission and disconnects after `after`, ignoring any reply.
    fn hang_up<'a>(&'a mut self, prepared: &'a Prepared, after: Nanos) -> ClientFuture<'a, ()>;

    /// Sends a prepared submission to two controllers at the same time.
    fn submit_twice<'a>(
        &'a mut self,
        prepared: &'a Prepared,
    ) -> ClientFuture<'a, [Response<u32>; 2]>;

    /// Whether a refusal is transient, so that the same bytes may be resent.
    fn may_retry(&self, refusal: u32) -> bool;

    /// Asks to cancel a job.
    fn cancel(&mut self, job: u32) -> ClientFuture<'_, Response<()>>;

    /// Reads the whole queue.
    fn list(&mut self) -> ClientFuture<'_, Response<Vec<SeenJob>>>;

    /// Reads the table of nodes.
    fn nodes(&mut self) -> ClientFuture<'_, Response<Vec<SeenNode>>>;

    /// Sends an `scontrol` request.
    fn order<'a>(&'a mut self, order: &'a Order) -> ClientFuture<'a, Response<()>>;

    /// Sends an `scontrol` request `count` times at once, and yields the replies as they arrive. A
    /// system without `scontrol` yields none.
    fn flood<'a>(&'a mut self, _order: &'a Order, _count: u64) -> BoxStream<'a, Response<()>> {
        Box::pin(futures_util::stream::empty())
    }

    /// Whether an allocation has its nodes. A system without allocations refuses.
    fn is_granted(&mut self, _job: u32) -> ClientFuture<'_, Response<bool>> {
        Box::pin(async { Response::Refused(0) })
    }

    /// Runs steps in an allocation, each by an srun of its own and all at once. A system without steps
    /// refuses.
    fn run_steps<'a>(
        &'a mut self,
        wanted: &'a [StepRequest],
    ) -> ClientFuture<'a, Vec<Response<StepResult>>> {
        Box::pin(async { vec![Response::Refused(0); wanted.len()] })
    }

    /// Speaks the newest release from now on.
    fn use_newest_release(&mut self) {}

    /// Runs swait, and returns whether it has succeeded within `patience`.
    fn wait_for_steps(&mut self, _job: u32, _patience: Nanos) -> ClientFuture<'_, bool> {
        Box::pin(async { false })
    }

    /// Sends a file to the node of a one-node job. A system without allocations refuses.
    fn broadcast<'a>(&'a mut self, _job: u32, _path: &'a str) -> ClientFuture<'a, Response<()>> {
        Box::pin(async { Response::Refused(0) })
    }

    /// Releases an allocation. A system without allocations refuses.
    fn give_back(&mut self, _job: u32, _status: u32) -> ClientFuture<'_, Response<()>> {
        Box::pin(async { Response::Refused(0) })
    }

    /// Sends `requests` on one connection to the accounting store on a machine, until one fails.
    /// Returns the replies that arrived.
    fn accounting<'a>(
        &'a mut self,
        _store: MachineId,
        _requests: &'a [DbdMessage],
    ) -> ClientFuture<'a, Vec<DbdMessage>> {
        Box::pin(async { Vec::new() })
    }

    /// Sleeps on the client's local clock.
    fn nap(&self, span: Nanos) -> ClientFuture<'static, ()>;
}

/// Returns the unique job name of a component after the first.
pub(crate) fn component_name(key: &str, offset: usize) -> String {
    format!("{key}+{offset}")
}
