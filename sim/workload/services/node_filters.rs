//! Jobs that need a changeable feature, a node's `Extra`, a hierarchical resource or an external node.

use std::collections::BTreeMap;

use flurm_base::slurm::node_state;
use flurm_wire::Message;
use flurm_wire::records::UpdateNode;
use serde::Deserialize;

use super::{Client, Script, reboot, require};
use crate::spec::CountRange;
use crate::system::mode_of;
use crate::world::history::{Effect, History};
use crate::world::{MILLI, SECOND};

/// The nodes with `{"rack": 1}`, which also form the layer of `seats`.
const RACK: [&str; 2] = ["n1", "n2"];
/// The jobs with `seats` that the layer has room for.
const SEATS: usize = 1;

/// The scenario must configure `extra_constraints`, `MaxNodeCount`, the features `mode0` and `mode1`,
/// and `seats` as [`RACK`] and [`SEATS`] describe.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct FilterNodes {
    /// Number of jobs.
    jobs: CountRange,
}

impl Script for FilterNodes {
    const UID: u32 = 0;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let (node_names, extra) = (Some(RACK.join(",")), Some(r#"{"rack": 1}"#.to_owned()));
        let update = UpdateNode { node_names, extra, ..UpdateNode::default() };
        client.session.change(&Message::RequestUpdateNode(update.into())).await?;
        // The lightest node, which would otherwise get every job first.
        let extra = Some("NodeName=x1 CPUs=4 RealMemory=4000 Weight=0 State=EXTERNAL".to_owned());
        let create =
            Message::RequestCreateNode(UpdateNode { extra, ..UpdateNode::default() }.into());
        while client.node_state("x1").await.is_none() {
            client.session.request(&create).await;
            client.pause().await;
        }
        for number in 0..self.jobs.draw(&mut client.ctx.rng) {
            client.pause().await;
            let kinds = ["mode0", "mode1", "rack", "seats", "plain"];
            let kind = kinds[client.ctx.rng.below(kinds.len() as u64) as usize];
            let run = client.ctx.rng.range(100 * MILLI..=8 * SECOND);
            let mut desc = client.job(&format!("{number}-{kind}"), run);
            desc.features = kind.starts_with("mode").then(|| kind.into());
            desc.extra = (kind == "rack").then(|| "rack>=1".into());
            desc.licenses = (kind == "seats").then(|| "seats:one".into());
            client.submit(desc).await;
        }
        let state = client.node_state("x1").await.unwrap_or(node_state::IDLE);
        let is_idle = state & (node_state::BASE | node_state::NO_RESPOND) == node_state::IDLE;
        require(is_idle, || format!("the external node has the state {state:#x}"))
    }

    fn check(&self, history: &History) -> Result<(), String> {
        let mut seated = BTreeMap::new();
        for (at, effect) in history.effects() {
            if let Effect::Gone(process, _) = effect {
                seated.remove(&(process.machine, process.pid));
            }
            let Effect::Started(process) = effect else { continue };
            let (node, key) = (history.machine_name(process.machine), process.key.as_deref());
            let kind = key.and_then(|key| key.rsplit('-').next()).unwrap_or_default();
            let is_right = match kind {
                "mode0" | "mode1" => kind == format!("mode{}", mode_of(history, node, *at)),
                "rack" => RACK.contains(&node),
                "seats" => {
                    seated.insert((process.machine, process.pid), ());
                    RACK.contains(&node) && seated.len() <= SEATS
                }
                _ => true,
            };
            require(is_right, || format!("job {:?} runs on {node} without {kind}", process.job))?;
        }
        reboot::check_nodes_are_idle(history)
    }
}
