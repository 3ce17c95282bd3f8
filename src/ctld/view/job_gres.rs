//! `JOB_GRES` and each node's `GRES` in `scontrol -d show job`.

use std::borrow::Cow;

use flurm_model::shape::request::gres_requests;
use flurm_model::{
    GresDevice, GresHeld, GresPart, GresRequest, Job, NodeAllocation, is_shared_gres,
};
use flurm_wire::Text;

use crate::node::gres::{label, ranges};
use crate::view::context::ViewContext;

impl ViewContext<'_> {
    /// The job's total of each GRES name and type.
    pub(super) fn gres_total(&self, job: &Job) -> Option<Text> {
        let shares = shares_with_gres(job)?;
        let total = |part: &GresPart| {
            let total = shares.iter().map(|share| count(share, part)).fold(0, u64::saturating_add);
            format!("{}:{total}", label(&part.name, part.kind.as_deref()))
        };
        joined(self.listed_gres(shares, &gres_requests(&job.spec)).iter().map(total))
    }

    /// The job's GRES on each of its nodes.
    pub(super) fn gres_details(&self, job: &Job) -> Vec<Option<Text>> {
        let Some(shares) = shares_with_gres(job) else { return Vec::new() };
        let listed = self.listed_gres(shares, &gres_requests(&job.spec));
        let on_node = |share: &NodeAllocation| {
            let parts = self.configured_parts(share);
            let own = listed.iter().filter_map(|it| parts.iter().find(|part| is_same(part, it)));
            joined(own.filter_map(|part| detail(share, part, &parts)))
        };
        shares.iter().map(on_node).collect()
    }

    /// A node's GRES as slurm.conf lists them: the types that shards take from their GPUs select
    /// devices, but do not appear in a job's allocation.
    fn configured_parts(&self, share: &NodeAllocation) -> Cow<'_, [GresPart]> {
        let mut parts = Cow::Borrowed(self.cluster.gres_of(&share.node));
        if share.gres.iter().any(|held| held.kind.is_some() && is_shared_gres(&held.name)) {
            let text = self.cluster.node(&share.node).and_then(|node| node.conf.gres.as_deref());
            for untyped in GresPart::of_node(text, None).into_iter().filter(is_untyped_shared) {
                let named = parts.to_mut().iter_mut().filter(|part| part.name == untyped.name);
                named.for_each(|part| part.kind = None);
            }
        }
        parts
    }

    /// One part for each name and type to list. An untyped request lists every type of its nodes,
    /// even one of which the job has none.
    fn listed_gres(&self, shares: &[NodeAllocation], requests: &[GresRequest]) -> Vec<GresPart> {
        let mut listed: Vec<GresPart> = Vec::new();
        for share in shares {
            let parts = self.configured_parts(share);
            let requested = requests.iter().filter(|_| !share.whole_node).flat_map(|request| {
                parts.iter().filter(|part| request.is_met_by(&part.name, part.kind.as_deref()))
            });
            for part in requested.chain(parts.iter().filter(|part| count(share, part) > 0)) {
                if !listed.iter().any(|known| is_same(known, part)) {
                    listed.push(GresPart { devices: Vec::new(), ..part.clone() });
                }
            }
        }
        listed
    }
}

fn shares_with_gres(job: &Job) -> Option<&[NodeAllocation]> {
    let shares = &job.allocation.as_ref()?.shares[..];
    shares.iter().any(|share| !share.gres.is_empty()).then_some(shares)
}

fn is_untyped_shared(part: &GresPart) -> bool {
    part.kind.is_none() && is_shared_gres(&part.name)
}

fn is_same(one: &GresPart, other: &GresPart) -> bool {
    one.name == other.name && one.kind == other.kind
}

fn held<'s>(share: &'s NodeAllocation, part: &GresPart) -> impl Iterator<Item = &'s GresHeld> {
    share.gres.iter().filter(|held| {
        held.name == part.name && (held.kind == part.kind || is_untyped_shared(part))
    })
}

fn count(share: &NodeAllocation, part: &GresPart) -> u64 {
    held(share, part).map(|held| held.count).fold(0, u64::saturating_add)
}

fn joined(items: impl Iterator<Item = String>) -> Option<Text> {
    let items: Vec<String> = items.collect();
    (!items.is_empty()).then(|| items.join(",").into())
}

/// `gpu:2(IDX:0-1)`, `shard:1(0/4,1/4)` or `nic(CNT:2)`, for one of a node's `parts`.
fn detail(share: &NodeAllocation, part: &GresPart, parts: &[GresPart]) -> Option<String> {
    let (label, count) = (label(&part.name, part.kind.as_deref()), count(share, part));
    if part.devices.is_empty() {
        return (count > 0).then(|| format!("{label}(CNT:{count})"));
    }
    if !is_shared_gres(&part.name) {
        let devices = held(share, part).flat_map(|held| held.devices.iter().copied());
        return Some(format!("{label}:{count}(IDX:{})", ranges(devices)));
    }
    let fraction = |device: &GresDevice| {
        let own = held(share, part).find(|held| held.devices.contains(&device.number));
        format!("{}/{}", own.map_or(0, |held| held.count.min(device.amount)), device.amount)
    };
    let devices = parts.iter().filter(|other| other.name == part.name).flat_map(|it| &it.devices);
    Some(format!("{label}:{count}({})", devices.map(fraction).collect::<Vec<_>>().join(",")))
}
