//! The requests of `flurm`, to every kind of daemon.

use flurm_ctld::NodeAction;
use flurm_host::admin::Request;
use flurm_host::admin::user::UserRequest;
use flurm_query::inspect::Query;
use flurm_wire::{Header, Release, frame};
use serde_json::{Value, json};

use super::budget::Measurement;
use super::connection::{Connection, Server, servers};
use super::draw::Draw;
use super::json::{covers, vary};
use super::{ROOT, USER};
use crate::world::{self, SECOND};

const MSG_TYPE: u16 = 0xF100;
/// Requests without fields.
const PLAIN: &str =
    "Daemon Status Daemons Backup Verify Finalize ConfDiff ConfHistory Clock Nodes ConfApply";
/// Zeros in a field that no query has. Parsing buffers 32 bytes for each.
const PADDING_ITEMS: usize = 3 << 20;

fn examples() -> Vec<Value> {
    let lists =
        "jobs count_jobs nodes count_nodes node_map plan timeline".split(' ').map(|query| {
            json!({
                "query": query, "filter": "name!=n1", "search": "1", "all": true,
                "sort": "name", "by": "name", "offset": 0, "limit": 1,
            })
        });
    let others = "summary job explain history node partitions usage controllers".split(' ');
    let queries = lists.chain(others.map(|query| json!({"query": query, "id": "1", "name": "n1"})));
    let actions = [
        json!({"Drain": {"reason": "r", "prefix": null}}),
        json!("Fence"),
        json!({"Delete": {"prefix": null}}),
        json!({"Resume": {"prefix": null}}),
    ];
    let filter = json!({"jobs": "1", "users": "ada", "nodes": "n1", "types": "job"});
    let starts = [json!("Oldest"), json!({"Cursor": "1-1-1-1"})];
    let mut all: Vec<Value> = PLAIN.split(' ').map(Value::from).collect();
    all.extend(queries.map(|query| json!({"Inspect": query})));
    all.extend(actions.map(|action| json!({"ChangeNodes": {"nodes": "n1", "action": action}})));
    all.extend(starts.map(|it| json!({"Events": {"since": it, "filter": filter, "mode": "Read"}})));
    all.push(json!({"ConfRollback": 1}));
    all.push(json!({"ConfRollbackConfirmed": {"number": 1, "replaces": 1}}));
    all.push(json!({"Reload": {"cluster_version": 1}}));
    all.push(json!("Files"));
    let holder = json!({"job": 1, "attempt": 1, "node": "n1"});
    let lease = |action| json!({"Lease": {"holder": holder, "witness": "n1", "action": action}});
    all.extend(["Renew", "Release", "Query", "Revoke"].map(lease));
    all.extend(
        ["Overdue", "Lost"].map(|it| json!({"ReportLease": {"holder": holder, "report": it}})),
    );
    all.push(json!({"Goodput": {"period": "month", "checkpoint_s": 1, "limit": 1}}));
    all.push(json!({"Forecast": "1"}));
    all
}

async fn send(server: Server, uid: u32, body: &str) -> Result<(), String> {
    let mut connection = Connection::open(server, uid).await;
    let measurement = Measurement::begin(uid);
    let reply = connection.call(Header::new(Release::NEWEST, MSG_TYPE), body.as_bytes()).await;
    let reply = reply.filter(|it| frame::split(it).is_ok_and(|it| it.header.msg_type == MSG_TYPE));
    reply.ok_or_else(|| format!("{body:.200} got no reply on port {}", server.1))?;
    measurement.check(body).map(drop)
}

pub(super) async fn run(draw: &mut Draw, rounds: usize) -> Result<(), String> {
    let (examples, servers) = (examples(), servers());
    covers::<Request>(json!("?"), &examples)?;
    covers::<NodeAction>(json!("?"), &examples)?;
    covers::<Query>(json!({"query": "?"}), &examples)?;
    for example in (0..rounds).flat_map(|_| &examples) {
        let other = (draw.pick(&servers.others), draw.pick(&[USER, ROOT]));
        for (server, uid) in [(servers.controller, USER), (servers.controller, ROOT), other] {
            let request: Request = vary(example, draw)?;
            send(server, uid, &json!(request).to_string()).await?;
            if matches!(request, Request::Reload { .. }) && uid == ROOT {
                world::wait(10 * SECOND).await;
            }
        }
    }
    let output =
        json!({"Output": {"id": "1", "is_error": false, "cursor": "1.1.1", "is_tail": false}});
    let of_users = [output, json!("SignInLink")];
    covers::<UserRequest>(json!("?"), &of_users)?;
    for example in (0..rounds).flat_map(|_| &of_users) {
        for (server, uid) in [
            (servers.controller, USER),
            (servers.controller, ROOT),
            (draw.pick(&servers.others), USER),
        ] {
            let request: UserRequest = vary(example, draw)?;
            send(server, uid, &json!(request).to_string()).await?;
        }
    }
    let padding = "0,".repeat(PADDING_ITEMS);
    let padded = format!(r#"{{"Inspect":{{"padding":[{padding}0],"query":"jobs"}}}}"#);
    send(servers.controller, USER, &padded).await
}
