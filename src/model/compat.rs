//! Released names of renamed items. Each group is re-exported by the module that it is named for.

pub(crate) mod root {
    pub use crate::{
        AllocationNotice as News, FairShare as Standing, GresGrant as GresTake,
        GresRequest as GresWish, LimitUsage as Ledger, MailEvent as Letter,
        NodeAllocation as Share, NodeAllocationState as ShareState, NodeAvailability as Fence,
        PreemptGrace as MakingRoom, PriorityCalculator as Weigher, TriggerArgument as Told,
    };
}
