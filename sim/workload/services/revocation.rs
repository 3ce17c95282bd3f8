//! A user who is deleted or leaves a group while a job waits, and who signs out of the dashboard.

use std::time::Duration;

use flurm_ctld::Identity;
use flurm_host::Caller;
use flurm_host::admin;
use flurm_host::admin::user::{SignInLink, UserRequest};
use flurm_query::inspect::QueryError;
use flurm_wire::records::JobDesc;
use flurm_wire::{INFINITE, Message};
use serde::Deserialize;

use super::{Client, Script, is_finished, is_healed, observations, require};
use crate::cluster;
use crate::site::MEMBER;
use crate::spec::CountRange;
use crate::system::CONF;
use crate::world::history::{Answer, Effect, History};
use crate::world::{self, Nanos, SECOND};

const NAME: &str = "eve";
const GROUP: (u32, &str) = (1950, MEMBER.1);
/// Above the time for which the manual lets a daemon cache a user.
const CACHE_MAX: Nanos = 65 * SECOND;
/// Tries after healing within which a sign-out must have reached a controller.
const TRIES_MAX: u32 = 30;
/// The observations around the time in which a job's owner has no access.
const REVOKED: &str = "access revoked";
const RESTORED: &str = "access restored";

/// The scenario must have the dashboard, and a partition `lab` with `AllowGroups=lab`. Its name service
/// must not fail.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct RevokeAccess {
    /// Number of jobs, and of sessions.
    rounds: CountRange,
}

fn grant() {
    world::with(|w| {
        w.users.add(RevokeAccess::UID, NAME);
        w.users.join(RevokeAccess::UID, GROUP);
    });
}

impl Script for RevokeAccess {
    const UID: u32 = MEMBER.0;

    fn install(&self, _rng: &mut flurm_base::Rng) {
        grant();
    }

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        for round in 0..self.rounds.draw(&mut client.ctx.rng) {
            sign_out(client).await?;
            revoke(client, round).await?;
        }
        Ok(())
    }

    fn check(&self, history: &History) -> Result<(), String> {
        for (from, _, job) in observations(history, REVOKED) {
            let until = observations(history, RESTORED).find(|(.., restored)| *restored == job);
            let during = from..until.map_or(Nanos::MAX, |(at, ..)| at);
            let has_started = history.effects().iter().any(|(at, effect)| {
                matches!(effect, Effect::Started(it) if it.job == Some(job as u32))
                    && during.contains(at)
            });
            require(!has_started, || format!("job {job} starts while its owner has no access"))?;
        }
        Ok(())
    }
}

/// Releases a job whose owner has lost access, and waits for its end once the access is back.
async fn revoke(client: &mut Client, round: u64) -> Result<(), String> {
    let desc = client.job(&round.to_string(), SECOND);
    let desc = JobDesc { partition: Some(GROUP.1.into()), priority: 0, ..desc };
    let Answer::Accepted(job) = client.submit(desc).await else {
        return Err("the job of a member was refused".to_owned());
    };
    let observe = |client: &Client, what: &str| {
        client.ctx.tell(Effect::Observed {
            who: NAME.into(),
            what: what.into(),
            value: job.into(),
        });
    };
    let is_deleted = client.ctx.rng.below(2) == 0;
    world::with(|w| match is_deleted {
        true => w.users.remove(RevokeAccess::UID),
        false => w.users.add(RevokeAccess::UID, NAME),
    });
    observe(client, REVOKED);
    client.ctx.api.nap(CACHE_MAX).await;
    let release = JobDesc {
        priority: INFINITE,
        job_id_str: Some(job.to_string().into()),
        ..JobDesc::default()
    };
    client.session.change(&Message::RequestUpdateJob(Box::new(release))).await?;
    client.ctx.api.nap(10 * SECOND).await;
    observe(client, RESTORED);
    grant();
    client.ctx.api.nap(CACHE_MAX).await;
    while client.queue().await.iter().any(|it| it.job == job && !is_finished(it)) {}
    Ok(())
}

/// Signs in and out, and requires that every controller then refuses the session.
async fn sign_out(client: &mut Client) -> Result<(), String> {
    let own = Identity { uid: RevokeAccess::UID, gid: RevokeAccess::UID }.into();
    let caller = Caller { own, jwt: None, sockets: Vec::new() };
    let tool = admin::Client::new(client.session.env(), CONF.as_ref(), caller).await;
    let tool = tool.map_err(|error| error.to_string())?;
    let token = loop {
        client.pause().await;
        if let Some(token) = sign_in(client, &tool).await {
            break token;
        }
    };
    // After a lost reply, the session has ended already.
    while !matches!(post(client, "sign-out", &token).await, Some((200 | 401, _))) {
        client.pause().await;
    }
    let cluster = cluster::current().expect("clients run within a cluster");
    for controller in &cluster.controllers {
        let (server, mut tries) = ((*controller, cluster.client_port), 0);
        while !matches!(
            client.session.http("GET", server, "/dashboard/api/viewer", &token).await,
            Some((401, _))
        ) {
            tries += u32::from(is_healed());
            require(tries < TRIES_MAX, || "a session outlives its sign-out".to_owned())?;
            client.pause().await;
        }
    }
    Ok(())
}

async fn sign_in(client: &mut Client, tool: &admin::Client<world::env::SimEnv>) -> Option<String> {
    let controller = tool.find_ready().await.ok()?;
    let link = tool.call_user(controller, &UserRequest::SignInLink, Duration::from_secs(8)).await;
    let link: Result<SignInLink, QueryError> = link.ok()?;
    let (_, reply) = post(client, "sign-in", link.ok()?.fragment.strip_prefix("#login=")?).await?;
    let reply: serde_json::Value = serde_json::from_str(reply.split_once("\r\n\r\n")?.1).ok()?;
    Some(reply["token"].as_str()?.to_owned())
}

/// Asks a random controller.
async fn post(client: &mut Client, resource: &str, token: &str) -> Option<(u16, String)> {
    let cluster = cluster::current().expect("clients run within a cluster");
    let server = (*client.ctx.rng.pick(&cluster.controllers)?, cluster.client_port);
    client.session.http("POST", server, &format!("/dashboard/api/{resource}"), token).await
}
