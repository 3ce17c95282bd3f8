//! A change of slurm.conf: previewed, applied and rolled back.

use flurm_host::admin::Request;
use flurm_wire::Message;
use flurm_wire::messages::InfoRequest;
use serde_json::Value;

use super::admin::{REPLY_MAX, tool};
use super::{Client, require};
use crate::system::CONF;
use crate::workload::services::is_healed;
use crate::{cluster, world};

const LINES: &str = "MaxArraySize=77\nPartitionName=appended Nodes=n1 MaxTime=9\n";

pub(super) async fn run(client: &mut Client) -> Result<(), String> {
    while !is_healed() {
        client.pause().await;
    }
    let tool = tool(client).await?;
    world::evidence::note_alteration();
    for machine in cluster::current().expect("clients run within a cluster").machines() {
        let written = world::with(|w| {
            let disk = &mut w.machine_mut(machine).disk;
            let text = [&disk.peek(CONF.as_ref())?, LINES.as_bytes()].concat();
            disk.install(CONF.as_ref(), &text)
        });
        written.expect("the disk has room for the file");
    }
    if let Ok(diff) = tool.ask::<Value>(&Request::ConfDiff, REPLY_MAX).await {
        let is_whole = ["appended", "77"].iter().all(|part| diff.to_string().contains(part));
        require(is_whole, || format!("the preview omits a change: {diff}"))?;
    }
    client.session.change(&Message::RequestReconfigure).await?;
    require(is_applied(client).await, || "the reconfiguration added no partition".into())?;
    let rollback = tool.ask::<Value>(&Request::ConfRollback(None), REPLY_MAX).await;
    let rollback = rollback.map_err(|error| error.to_string());
    // A repeated reconfiguration is itself the previous configuration.
    let is_strict = rollback.is_ok() && client.session.unanswered == 0;
    let remains = is_applied(client).await;
    require(!is_strict || !remains, || format!("the partition outlives {rollback:?}"))
}

async fn is_applied(client: &mut Client) -> bool {
    let query = Message::RequestPartitionInfo(InfoRequest::default());
    format!("{:?}", client.session.request(&query).await).contains("\"appended\"")
}
