//! Reads the cluster through every interface, and compares the replies with the client's own jobs
//! and changes.

mod admin;
mod conf;
mod http;
mod node;
mod operator;
mod rpc;

use flurm_wire::Message;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::{Client, Script, is_finished, require};
use crate::world::history::Answer;
use crate::world::{MILLI, SECOND};

/// Marks the names of this workload's jobs.
const NAME: &str = "queried";
/// `--mail-type=BEGIN,END,FAIL`.
const MAIL_BEGIN_END_FAIL: u16 = 7;

/// The client's jobs. They stay in the queue until it cancels them.
struct Jobs {
    /// A held job.
    held: u32,
    /// A job that runs for long, or waits for resources.
    long: u32,
    /// A job that depends on the held one.
    dependent: u32,
    /// The name of the held job.
    name: String,
}

/// Sends the queries of Slurm's commands, `flurm`, Prometheus and the dashboard.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct QueryEverything {
    /// Also edits slurm.conf, reconfigures and rolls back.
    #[serde(default)]
    reconfigures: bool,
}

impl Script for QueryEverything {
    const UID: u32 = 0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        if let Some(jobs) = submit(client).await {
            client.pause().await;
            operator::run(client, &jobs).await?;
            rpc::run(client, &jobs).await?;
            admin::run(client, &jobs).await?;
            http::run(client, &jobs).await?;
            node::run(client, &jobs).await?;
            if self.reconfigures {
                conf::run(client).await?;
            }
        }
        for job in client.queue().await {
            if job.name.contains(NAME) && !is_finished(&job) {
                let cancel = flurm_wire::messages::JobStepKill {
                    sjob_id: Some(job.job.to_string()),
                    signal: 9,
                    ..Default::default()
                };
                client.session.request(&Message::RequestKillJob(cancel)).await;
            }
        }
        Ok(())
    }
}

async fn submit(client: &mut Client) -> Option<Jobs> {
    let id = |answer| if let Answer::Accepted(id) = answer { Some(id) } else { None };
    let desc = JobDesc { priority: 0, ..client.job(&format!("{NAME}0"), MILLI) };
    let name = desc.name.as_deref()?.to_owned();
    let held = id(client.submit(desc).await)?;
    let desc = client.job(&format!("{NAME}1"), 3_000 * SECOND);
    let desc = JobDesc { time_limit: 60, mail_type: MAIL_BEGIN_END_FAIL, ..desc };
    let long = id(client.submit(desc).await)?;
    let dependency = Some(format!("afterany:{held}").into());
    let desc = JobDesc { dependency, ..client.job(&format!("{NAME}2"), MILLI) };
    Some(Jobs { held, long, dependent: id(client.submit(desc).await)?, name })
}

/// Sends a query, if the client's release has it. The reply's `Debug` text must contain `expected`.
async fn expect(client: &mut Client, query: Message, expected: &str) -> Result<(), String> {
    if Message::registered(query.msg_type(), client.session.release()).is_none() {
        return Ok(());
    }
    let reply = format!("{:?}", client.session.request(&query).await);
    require(reply.contains(expected), || format!("{} lacks {expected}: {reply:.600}", query.name()))
}
