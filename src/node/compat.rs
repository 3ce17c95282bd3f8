//! Released names of renamed and replaced items. Each group is re-exported by the module that it is named for.

pub(crate) mod binding {
    pub use crate::binding::BindRequest as Wish;
}

pub(crate) mod root {
    pub use crate::{replay as seen, termination as farewell};
}

pub(crate) mod pmi {
    pub use crate::pmi::{Action as Act, KeyValueSpace as Space, NameQuery as Question};
}

pub(crate) mod pmix {
    pub use crate::pmix::{Action as Act, PeerMessage as Word};
}

pub(crate) mod programs {
    pub use crate::programs::{
        JobExit as Ended, ScriptContext as Occasion, TaskPrologOutput as TaskPrologSaid,
    };
}

pub(crate) mod replay {
    pub use crate::replay::ReplayCache as Seen;
}

pub(crate) mod step {
    pub use crate::step::{HetOffsets as HetPlace, X11Forwarding as Windows};
}

pub(crate) mod termination {
    use flurm_base::slurm::signal::SIGCONT;

    use crate::termination::signals;

    /// Returns the first two signals that the steps of a terminated job get.
    pub const fn job_signals(reason: u16) -> [u16; 2] {
        match reason {
            signals::TIME_LIMIT | signals::PREEMPTED => [signals::TERM, SIGCONT],
            _ => [SIGCONT, signals::TERM],
        }
    }
}
