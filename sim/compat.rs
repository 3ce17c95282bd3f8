//! Released names of renamed items. Each group is re-exported by the module that it is named for.

#[cfg(madsim)]
pub(crate) mod cross_check {
    pub use crate::engine::cross_check::{
        ExternalKernel as Judge, ExternalListener as JudgeListener, ExternalNet as JudgeNet,
        ExternalStream as JudgeStream,
    };
}

#[cfg(madsim)]
pub(crate) mod engine {
    pub use crate::engine::cross_check as judge;
}

pub(crate) mod scenario {
    pub use crate::scenario::ConsensusMode as Agreement;
}

pub(crate) mod workload {
    pub use crate::workload::{
        ClientContext as Seat, ClientFuture as Doing, JobRequest as Wanted, Response as Heard,
        StepRequest as StepWanted, StepResult as StepSeen,
    };
}

pub(crate) mod env {
    pub use crate::world::env::ProcessRef as Place;
}

pub(crate) mod net {
    pub use crate::world::net::{
        ConnectOutcome as Knock, ConnectRequest as Ask, ReadOutcome as Found,
    };
}

pub(crate) mod system {
    pub use crate::deploy::{start, start_clients};
}

pub(crate) mod log {
    pub use crate::deploy::start_log as start;
}
