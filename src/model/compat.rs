//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod root {
    pub use crate::{
        AllocationNotice as News, ArrayIndexCopy as ArrayUse, AvailabilityMap as Fences,
        FairShare as Standing, GresGrant as GresTake, GresRequest as GresWish,
        LimitUsage as Ledger, MailEvent as Letter, NodeAllocation as Share,
        NodeAllocationState as ShareState, NodeAvailability as Fence, PreemptGrace as MakingRoom,
        PriorityCalculator as Weigher, TriggerArgument as Told, merge_exclusions as close_too,
    };
}

impl crate::Sharing {
    #[doc(hidden)]
    pub const fn keeps_others_off(self) -> bool {
        self.is_tenant_exclusive()
    }
}

impl crate::JobSpec {
    #[doc(hidden)]
    pub fn keeps_others_off(&self) -> bool {
        self.is_tenant_exclusive()
    }
}

impl crate::Cluster {
    #[doc(hidden)]
    pub fn takes_turns(&self, job: &crate::Job) -> bool {
        self.is_gang_scheduled(job)
    }
}

impl crate::NodeBounds {
    #[doc(hidden)]
    pub fn fences(
        &self,
        parts: &crate::ReservedParts,
        at: Option<flurm_base::Time>,
    ) -> crate::AvailabilityMap {
        self.availability(parts, at)
    }
}
