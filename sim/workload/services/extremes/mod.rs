//! Sends every slurmdbd, administration, federation and HTTP request with extreme values, and
//! measures what each costs. `src/ctld/tests/extremes` does the same for the controller's RPCs.
//!
//! Each surface takes its list of requests from the product's declarations, so a request without a
//! generator fails. Every request must be answered, so the scenario can have no faults.

mod accounting;
mod admin;
mod budget;
mod connection;
mod dbd_records;
mod dbd_requests;
mod draw;
mod federation;
mod http;
mod json;

use flurm_wire::Message;
use flurm_wire::messages::JobStepKill;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use self::draw::Draw;
use super::{Client, Script, USER, is_finished};
use crate::system::Session;
use crate::world::MILLI;

const ROOT: u32 = 0;
/// `bob`, who coordinates the account of [`USER`].
const COORDINATOR: u32 = 1002;

/// A protocol.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Surface {
    Accounting,
    Administration,
    /// Needs flurmdbd.
    Federation,
    /// Needs `auth/jwt`, metrics and the dashboard.
    Http,
}

/// A client that sends each request type `rounds` times as each kind of user.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct ExtremeRequests {
    surfaces: Vec<Surface>,
    rounds: usize,
    /// Restricts the slurmdbd requests to these, such as `DBD_MODIFY_JOB`.
    #[serde(default)]
    only: Vec<String>,
}

impl Script for ExtremeRequests {
    const UID: u32 = ROOT;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let long = || Some("%x".repeat(500).into());
        let held =
            JobDesc { priority: 0, comment: long(), std_out: long(), ..client.job("held", MILLI) };
        client.submit(JobDesc { array_inx: Some("0-999".into()), ..held }).await;
        let result = self.send_all(client).await;
        client.session = Session::new(0, ROOT);
        for job in client.queue().await.iter().filter(|job| !is_finished(job)) {
            let kill =
                JobStepKill { sjob_id: Some(job.job.to_string()), signal: 9, ..Default::default() };
            client.session.request(&Message::RequestKillJob(kill)).await;
        }
        result
    }
}

impl ExtremeRequests {
    async fn send_all(&self, client: &Client) -> Result<(), String> {
        let draw = &mut Draw::new(client.ctx.rng.child("extremes"));
        for surface in &self.surfaces {
            match surface {
                Surface::Accounting => accounting::run(draw, self.rounds, &self.only).await?,
                Surface::Administration => admin::run(draw, self.rounds).await?,
                Surface::Federation => federation::run(draw, self.rounds).await?,
                Surface::Http => http::run(draw, self.rounds).await?,
            }
        }
        Ok(())
    }
}
