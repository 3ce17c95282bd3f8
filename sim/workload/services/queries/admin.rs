//! The requests of `flurm status`, `flurm conf`, `flurm explain` and `flurm console`.

use std::time::Duration;

use flurm_ctld::Identity;
use flurm_host::Caller;
use flurm_host::admin::{self, Request};
use flurm_query::inspect::{CountQuery, ListQuery, Query, Selection, job_fields, node_fields};
use serde_json::Value;

use super::{Client, Jobs, require};
use crate::system::CONF;
use crate::workload::services::is_healed;
use crate::world::env::SimEnv;

pub(super) const REPLY_MAX: Duration = Duration::from_secs(8);
/// Tries after healing, which cover the election of a leader.
const TRIES_MAX: u32 = 60;

/// Opens the client of the `flurm` command.
pub(super) async fn tool(client: &Client) -> Result<admin::Client<SimEnv>, String> {
    let caller = Caller { own: Identity { uid: 0, gid: 0 }.into(), jwt: None, sockets: Vec::new() };
    admin::Client::new(client.session.env(), CONF.as_ref(), caller)
        .await
        .map_err(|error| error.to_string())
}

pub(super) async fn run(client: &mut Client, jobs: &Jobs) -> Result<(), String> {
    let tool = tool(client).await?;
    let plain = [
        (Request::Status, "\"voters\""),
        (Request::Daemons, "\"n1\""),
        (Request::Verify, "\"differing\":[]"),
        (Request::ConfDiff, "{"),
        (Request::ConfHistory, "{"),
    ];
    let plain = plain.map(|(request, expected)| (request, expected.to_owned()));
    let queries = queries(client, jobs).into_iter();
    let queries = queries.map(|(query, expected)| (Request::Inspect(query), expected));
    for (request, expected) in plain.into_iter().chain(queries) {
        let mut tries = 0;
        let reply = loop {
            let reply =
                tool.ask::<Value>(&request, REPLY_MAX).await.map_err(|error| error.to_string());
            tries += u32::from(is_healed());
            match reply {
                Ok(reply)
                    if !["unavailable", "busy"].iter().any(|it| reply["Err"]["kind"] == *it) =>
                {
                    break reply.to_string();
                }
                _ if tries < TRIES_MAX => client.pause().await,
                failure => return Err(format!("{request:?} failed: {failure:?}")),
            }
        };
        require(reply.contains(&expected), || {
            format!("{request:?} lacks {expected}: {reply:.600}")
        })?;
    }
    Ok(())
}

/// Each query with a text that its reply must contain.
fn queries(client: &mut Client, jobs: &Jobs) -> Vec<(Query, String)> {
    let mut pick =
        |fields: Vec<&str>| fields[client.ctx.rng.below(fields.len() as u64) as usize].to_owned();
    let select = |filter: &str| Selection { filter: filter.into(), ..Selection::default() };
    let list =
        |filter: &str, sort| ListQuery { selection: select(filter), sort, ..Default::default() };
    let count =
        |filter: &str, by: &str| CountQuery { selection: select(filter), by: Some(by.into()) };
    let own = format!("name={} state=pending cpus>=1 user!=ada", jobs.name);
    let (held, name) = (jobs.held.to_string(), jobs.name.as_str());
    let queries = [
        (Query::Summary, "\"cluster\":\"sim\""),
        (Query::Job { id: held.clone() }, name),
        (Query::Job { id: jobs.long.to_string() }, "\"reply\":\"job\""),
        (Query::Job { id: "999999".into() }, "not_found"),
        (Query::Explain { id: held.clone() }, "JobHeld"),
        (Query::Explain { id: jobs.dependent.to_string() }, "Dependency"),
        (Query::Explain { id: jobs.long.to_string() }, "\"reply\":\"explain\""),
        (Query::History { id: held }, "\"reply\":\"history\""),
        (Query::Jobs(list(&own, String::new())), "\"total\":1"),
        (Query::Jobs(list("name~queried", pick(job_fields()))), name),
        (Query::Jobs(list("cpus>", String::new())), "invalid"),
        (Query::CountJobs(count(&own, "state")), "\"count\":1"),
        (Query::Node { name: "n1".into() }, "rack 7"),
        (Query::Nodes(list("name=n1", pick(node_fields()))), "\"total\":1"),
        (Query::CountNodes(count("name=n1", "state")), "\"count\":1"),
        (Query::NodeMap(Selection::default()), "\"reply\":\"node_map\""),
        (Query::Partitions { all: true }, "\"main\""),
        (Query::Plan(ListQuery::default()), "\"reply\":\"plan\""),
        (Query::Timeline(ListQuery::default()), "\"reply\":\"timeline\""),
        (Query::Usage, "\"reply\":\"usage\""),
        (Query::Controllers, "ctl1"),
    ];
    queries.map(|(query, expected)| (query, expected.to_owned())).into()
}
