//! The GRES that clients see in use on a node.

use std::borrow::Cow;

use crate::{Cluster, GresUses, NodeAllocationState};

impl Cluster {
    /// Like [`Self::gres_use`], without the GRES of jobs that are ending on the node.
    pub fn held_gres(&self, name: &str) -> Option<Cow<'_, GresUses>> {
        let all = self.gres_use(name)?;
        if self.node_use(name).ending == 0 {
            return Some(Cow::Borrowed(all));
        }
        let shares = self.jobs_on(name).filter_map(|job| job.allocation.as_ref()?.share(name));
        let shares = shares.filter(|share| share.state == NodeAllocationState::Held);
        let mut uses = GresUses::default();
        for held in shares.flat_map(|share| &share.gres) {
            uses.entry((held.name.clone(), held.kind.clone())).or_default().change(held, true);
        }
        Some(Cow::Owned(uses))
    }
}
