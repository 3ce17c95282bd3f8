//! The requests of users and administrators.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use flurm_wire::messages::{JobInfoRequest, JobQuery};
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, JobRef, Message, Release, UnixTime, names};
use tokio::io::{self, AsyncReadExt, BufReader};
use tokio::task::JoinSet;

use crate::nodes::{CPUS, MEMORY_MB};
use crate::options::Load;
use crate::rpc::{self, Controllers};
use crate::site::ARRAY_PARTITION;
use crate::token::{self, ROOT, Sender};
use crate::workflow::Workflow;

/// Delay between two tries of a submission that times an outage.
const PROBE_PAUSE: Duration = Duration::from_millis(10);
/// Queries for single jobs in one sample; odd, so that the median is one of them.
const QUERIES: u32 = 201;
const LISTING_BUFFER: usize = 1 << 20;

pub(crate) struct Workload {
    controllers: Arc<Controllers>,
    /// They take turns to submit. The first sends all queries.
    users: Vec<(Sender, Option<Workflow>)>,
    load: Load,
    clients: u32,
    /// Accepted jobs, without arrays.
    submitted: AtomicU32,
    newest_job: AtomicU32,
}

impl Workload {
    pub(crate) fn new(controllers: Arc<Controllers>, clients: u32, load: Load) -> Self {
        let (submitted, newest_job) = Default::default();
        let user = |(name, seed): (&&str, u64)| {
            let workflow = (load != Load::Plain).then(|| Workflow::new(seed));
            (flurm_tests::client::identity(name), workflow)
        };
        let users = load.users().iter().zip(0..).map(user).collect();
        Self { controllers, users, load, clients, submitted, newest_job }
    }

    pub(crate) fn submitted(&self) -> u32 {
        self.submitted.load(Ordering::Relaxed)
    }

    /// Calls `request` with each number below `count`, from all clients at once.
    async fn concurrently<F>(
        self: &Arc<Self>,
        count: u32,
        request: impl Fn(Arc<Self>, u32) -> F + Clone + Send + 'static,
    ) -> Result<(), String>
    where
        F: Future<Output = Result<(), String>> + Send,
    {
        let (next, mut clients) = (Arc::new(AtomicU32::new(0)), JoinSet::new());
        for _ in 0..self.clients {
            let (workload, next, request) = (self.clone(), next.clone(), request.clone());
            clients.spawn(async move {
                loop {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= count {
                        return Ok::<(), String>(());
                    }
                    request(workload.clone(), number).await?;
                }
            });
        }
        while let Some(result) = clients.join_next().await {
            result.map_err(|error| error.to_string())??;
        }
        Ok(())
    }

    pub(crate) async fn submit(self: &Arc<Self>, count: u32) -> Result<(), String> {
        let first = self.submitted();
        let submit = move |workload: Arc<Self>, number: u32| async move {
            let request = workload.submission(first + number, job(first + number));
            workload.accepted(&workload.controllers.ask(|| request.clone()).await)
        };
        self.concurrently(count, submit).await
    }

    /// Submits one job without backing off.
    pub(crate) async fn probe(&self) -> Result<(), String> {
        let request = self.submission(self.submitted(), job(self.submitted()));
        loop {
            match self.controllers.ask_each(|| request.clone()).await {
                Some(reply) => return self.accepted(&reply),
                None => tokio::time::sleep(PROBE_PAUSE).await,
            }
        }
    }

    pub(crate) async fn submit_array(&self, tasks: u32) -> Result<(), String> {
        let request = self.submission(
            0,
            JobDesc {
                array_inx: Some(format!("0-{}", tasks - 1).into()),
                partition: Some(ARRAY_PARTITION.into()),
                ..job(0)
            },
        );
        job_id(&self.controllers.ask(|| request.clone()).await).map(drop)
    }

    fn submission(&self, number: u32, mut job: JobDesc) -> Vec<u8> {
        let (user, workflow) = &self.users[number as usize % self.users.len()];
        workflow.iter().for_each(|workflow| workflow.describe(number, &mut job));
        if self.load == Load::Distinct {
            // The period of the time limits is coprime to this one.
            job.pn_min_memory = 1 + u64::from(number) % MEMORY_MB;
        }
        token::signed(&Message::RequestSubmitBatchJob(Box::new(job)), *user)
    }

    fn accepted(&self, reply: &Message) -> Result<(), String> {
        self.newest_job.fetch_max(job_id(reply)?, Ordering::Relaxed);
        self.submitted.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }

    /// Adds `entries` of about `bytes` each to the log, by updating the comment of one job.
    pub(crate) async fn update(self: &Arc<Self>, entries: u32, bytes: usize) -> Result<(), String> {
        let update = move |workload: Arc<Self>, number: u32| async move {
            let job_id = workload.newest_job.load(Ordering::Relaxed);
            let update = Message::RequestUpdateJob(Box::new(JobDesc {
                job_id,
                job_id_str: Some(job_id.to_string().into()),
                admin_comment: Some(format!("{number}{}", "x".repeat(bytes)).into()),
                ..JobDesc::default()
            }));
            let reply = workload.controllers.ask(|| token::signed(&update, ROOT)).await;
            match rpc::return_code(&reply) {
                Some(Errno::SLURM_SUCCESS) => Ok(()),
                _ => Err(format!("update of job {job_id}: {}", rpc::describe(&reply))),
            }
        };
        self.concurrently(entries, update).await
    }

    /// Returns the median latency of queries for single jobs from all over the queue.
    pub(crate) async fn query(&self) -> Result<Duration, String> {
        let stride = self.newest_job.load(Ordering::Relaxed) / QUERIES;
        let mut times = Vec::new();
        for id in (0..QUERIES).map(|number| 1 + number * stride) {
            let query = JobQuery { job: JobRef::job(id), show_flags: 0 };
            let request = token::signed(&Message::RequestJobInfoSingle(query), self.users[0].0);
            let began = Instant::now();
            match self.controllers.ask(|| request.clone()).await {
                Message::ResponseJobInfo(_) => times.push(began.elapsed()),
                reply => return Err(format!("query for job {id}: {}", rpc::describe(&reply))),
            }
        }
        times.sort_unstable();
        Ok(times[times.len() / 2])
    }

    /// Requests all jobs, as `squeue` does, and returns the size of the reply, which is discarded.
    pub(crate) async fn list(&self, release: Release) -> io::Result<u64> {
        let all = JobInfoRequest { last_update: UnixTime(0), show_flags: 0, job_ids: None };
        let request = token::signed_by(release, &Message::RequestJobInfo(all), self.users[0].0);
        let stream = rpc::send(self.controllers.preferred(), &request).await?;
        let mut reply = BufReader::with_capacity(LISTING_BUFFER, stream);
        let length = u64::from(reply.read_u32().await?);
        let mut reply = reply.take(length);
        let (_version_and_flags, msg_type) = (reply.read_u32().await?, reply.read_u16().await?);
        if msg_type != names::RESPONSE_JOB_INFO {
            return Err(io::Error::other(format!("refused with message type {msg_type}")));
        }
        io::copy_buf(&mut reply, &mut io::sink()).await?;
        if reply.limit() == 0 { Ok(length) } else { Err(io::ErrorKind::UnexpectedEof.into()) }
    }
}

fn job_id(reply: &Message) -> Result<u32, String> {
    match reply {
        Message::ResponseSubmitBatchJob(accepted) => Ok(accepted.step_id.job_id),
        other => Err(format!("submission: {}", rpc::describe(other))),
    }
}

/// A job for a whole node, with a name of its own and a time limit of 12 to 36 hours.
fn job(number: u32) -> JobDesc {
    JobDesc {
        name: Some(format!("job{number}").into()),
        script: Some("#!/bin/sh\nexec ./simulate\n".into()),
        environment: vec!["PATH=/usr/local/bin:/usr/bin:/bin".into(), "HOME=/tmp".into()],
        work_dir: Some("/tmp".into()),
        time_limit: 720 + number % 97 * 15,
        num_tasks: 1,
        cpus_per_task: CPUS,
        pn_min_cpus: CPUS,
        min_cpus: CPUS.into(),
        ..JobDesc::default()
    }
}
