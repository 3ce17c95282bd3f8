//! Sends every RPC of the permission table, so that a new one cannot be left out.
//!
//! Each is generated from its wire declaration. Those that administer nodes and partitions also get
//! valid names with long texts and large host lists.

use flurm_access::Endpoint;
use flurm_wire::{Gen, Message, Release};

use super::draw::Draw;
use super::leader::{Leader, ROOT, USER};
use super::{Mode, Totals, requests};

const ROUNDS: usize = 4;
/// slurm.h, `NODE_STATE_DOWN`, `NODE_RESUME` and `NODE_STATE_DRAIN`.
const NODE_STATES: [u32; 4] = [1, 1 << 8, 1 << 9, flurm_wire::NO_VAL];

pub(crate) fn run(bytes: &[u8], totals: &mut Totals) {
    let draw = &mut Draw::new(bytes);
    let mut leader = Leader::new(draw.byte(), Mode::Admitted, totals);
    for _ in 0..ROUNDS {
        leader.release = draw.pick(&Release::ALL);
        leader.request(&Message::RequestSubmitBatchJob(requests::batch_job(draw, &[]).into()));
        for rule in Endpoint::Controller.rules() {
            let kind = Message::REGISTERED.iter().find(|it| i32::from(it.msg_type) == rule.request);
            let kind = kind.unwrap_or_else(|| panic!("{} has no generator", rule.name));
            leader.release = draw.pick(&Release::ALL).clamp(kind.since, kind.until);
            leader.caller = draw.pick(&[ROOT, USER]);
            let seed = u16::from_le_bytes([draw.byte(), draw.byte()]);
            leader.request(&kind.sample(&mut Gen::new(leader.release, seed.into())));
            leader.caller = ROOT;
            leader.request(&administration(kind.default(), draw));
        }
        leader.run_duties();
    }
    leader.restart();
}

fn administration(mut message: Message, draw: &mut Draw<'_>) -> Message {
    match &mut message {
        Message::RequestUpdateNode(it) | Message::RequestDeleteNode(it) => {
            (it.node_names, it.node_state) = (Some(draw.hosts()), draw.pick(&NODE_STATES));
            (it.reason, it.comment, it.weight) = (Some(draw.text()), Some(draw.text()), draw.u32());
            it.features = draw.one_in(2).then(|| draw.list("a", ","));
        }
        Message::RequestCreateNode(it) => {
            let (count, features) = draw.pick(&[(2, 1), (2, 10_000), (60_000, 10_000)]);
            let features: String = (0..features).map(|number| format!(",f{number}")).collect();
            let cpus = draw.u16();
            it.extra = Some(format!(
                "NodeName=d[1-{count}] CPUs={cpus} State=FUTURE Features=a{features}"
            ));
        }
        Message::RequestRebootNodes(it) => {
            (it.node_list, it.reason) = (Some(draw.hosts()), Some(draw.text()));
        }
        Message::RequestCreatePartition(it) | Message::RequestUpdatePartition(it) => {
            (it.name, it.nodes) = (Some(draw.pick(&["main", "new"]).into()), Some(draw.hosts()));
            (it.max_time, it.max_nodes, it.grace_time) = (draw.u32(), draw.u32(), draw.u32());
            (it.def_mem_per_cpu, it.priority_tier) = (draw.u64(), draw.u16());
            it.deny_accounts = Some(draw.list("a", ","));
            it.billing_weights_str = Some(format!("CPU={}", draw.u64()));
        }
        _ => {}
    }
    message
}
