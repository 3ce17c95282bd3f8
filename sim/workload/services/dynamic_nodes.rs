//! Nodes that slurm.conf does not list.

use flurm_wire::Message;
use flurm_wire::records::{JobDesc, UpdateNode};
use serde::Deserialize;

use super::{Client, Script, is_finished, require};
use crate::cluster;
use crate::system::start_dynamic_node;
use crate::world::history::{Answer, Effect, Order};
use crate::world::{self, SECOND, process};

/// `JOB_COMPLETE`.
const COMPLETED: u32 = 3;

/// Creates a cloud node with `scontrol`, and starts `flurmd -Z` on a login host. Runs a job on the
/// latter in the partition `dynamic`, and deletes both.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct AddDynamicNode {}

impl Script for AddDynamicNode {
    const UID: u32 = 0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        client.pause().await;
        let extra = Some("NodeName=cloud1 CPUs=2 State=CLOUD".to_owned());
        let create = Box::new(UpdateNode { extra, ..UpdateNode::default() });
        client.session.change(&Message::RequestCreateNode(create)).await?;
        require(client.node_state("cloud1").await.is_some(), || "cloud1 is not listed".into())?;

        let machine = cluster::current().expect("clients run within a cluster").logins[0];
        let name = world::with(|w| w.machine(machine).name.clone());
        let daemon = start_dynamic_node(machine);
        while client.node_state(&name).await.is_none() {
            client.pause().await;
        }
        let (partition, req_nodes) = (Some("dynamic".into()), Some(name.as_str().into()));
        let desc = JobDesc { partition, req_nodes, ..client.job("dynamic", 2 * SECOND) };
        let answer = client.submit(desc).await;
        let jobs = loop {
            let mut jobs = client.queue().await;
            jobs.retain(|job| job.name.ends_with("dynamic"));
            if jobs.iter().all(is_finished) {
                break jobs;
            }
        };
        if let (Answer::Accepted(id), [job]) = (answer, &jobs[..]) {
            let is_start = |(_, effect): &(_, Effect)| matches!(effect, Effect::Started(it) if it.job == Some(id) && it.machine == machine);
            let ran = world::with(|w| w.history.effects().iter().any(is_start));
            require(ran || job.state != COMPLETED, || format!("job {id} did not run on {name}"))?;
        }
        process::kill(daemon);
        for node in [name.as_str(), "cloud1"] {
            while client.node_state(node).await.is_some() {
                client.ctx.order(Order::Down(node.into())).await;
                let node = UpdateNode { node_names: Some(node.into()), ..UpdateNode::default() };
                client.session.request(&Message::RequestDeleteNode(Box::new(node))).await;
                client.pause().await;
            }
        }
        Ok(())
    }
}
